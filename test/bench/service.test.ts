/** The judges of the benchmark `service`: its search for a rate, and its check of the data. */
import { describe, expect, test } from 'vitest'
import { Ledger, type StoredData } from '../../bench/service/ledger.ts'
import { findHighestRate } from '../../bench/service/rate-search.ts'
import { accountCount, range } from '../../bench/service/requests.ts'

describe('the search', () => {
  test.each([400, 700, 1000, 1300, 2500])('finds a capacity of %i within 10 %%', async (limit) => {
    const found = await findHighestRate(1000, async (rate) => rate <= limit)
    expect(found).toBeLessThanOrEqual(limit)
    expect(found).toBeGreaterThan(0.9 * limit)
  })

  test('climbs above a rate that has failed by chance', async () => {
    let steps = 0
    const found = await findHighestRate(1000, async (rate) => steps++ > 0 && rate <= 1500)
    expect(found).toBeGreaterThan(1350)
  })

  test('does not end while it is still climbing', async () => {
    let steps = 0
    const found = await findHighestRate(1000, async (rate) => steps++ > 3 && rate <= 800)
    expect(found).toBeGreaterThan(700)
  })

  test('ends with 0 if no rate passes', async () => {
    expect(await findHighestRate(1000, async () => false)).toBe(0)
  })
})

describe('the ledger', () => {
  const ledger = new Ledger()
  ledger.record({ id: 1, user: 10, kind: 'insert', products: [7, 8] }, true)
  ledger.record({ id: 2, user: 10, kind: 'insert', products: [5, 6] }, false)
  ledger.record({ id: 3, user: 1, kind: 'transaction', source: 0, target: 1, amount: 9 }, true)
  ledger.record({ id: 4, user: 1, kind: 'update', product: 7 }, true)
  ledger.record({ id: 5, user: 1, kind: 'job' }, true)
  const untouched = range(accountCount).fill(0)
  const right: StoredData = {
    orders: { 1: '7,8' },
    transfers: { 3: '0,1,9' },
    receipts: { 5: 'done' },
    counters: { 10: 1 },
    updates: { 7: 1 },
    balances: { ...untouched, 0: -9, 1: 9 },
    taskRuns: 1,
  }

  test('accepts a failed request with and without its effect', () => {
    expect(ledger.problemsOf(right)).toEqual([])
    const effect = { orders: { 1: '7,8', 2: '5,6' }, counters: { 10: 2 } }
    expect(ledger.problemsOf({ ...right, ...effect })).toEqual([])
  })

  test.each<[string, Partial<StoredData>]>([
    ['order 1 is missing', { orders: {} }],
    ['order 2 is 5, but should be 5,6', { orders: { 1: '7,8', 2: '5' } }],
    ['order 9 is 5, but should be absent', { orders: { 1: '7,8', 9: '5' } }],
    ['transfer 3 is missing', { transfers: {}, balances: untouched }],
    ['account 1 has 0, but should have 9', { balances: { ...untouched, 0: -9 } }],
    ['the receipt of job 5 is missing', { receipts: {} }],
    ['the counter of user 10 is 0, but should be from 1 to 2', { counters: {} }],
    ['the counter of user 10 is 3, but should be from 1 to 2', { counters: { 10: 3 } }],
    ['the number of updates of product 7 is 2, but should be from 1 to 1', { updates: { 7: 2 } }],
    ['the task has never run', { taskRuns: 0 }],
  ])('finds that %s', (problem, damage) => {
    expect(ledger.problemsOf({ ...right, ...damage })).toEqual([problem])
  })
})
