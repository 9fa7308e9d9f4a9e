/** The judges of the benchmark `service`: its search, its ratios, and its check of the data. */
import { describe, expect, test } from 'vitest'
import { Ledger, type StoredData } from '../../bench/service/ledger.ts'
import { RateSearch } from '../../bench/service/rate-search.ts'
import { accountCount, range } from '../../bench/service/requests.ts'
import { Rounds } from '../../bench/service/rounds.ts'

describe('the search', () => {
  async function find(passes: (rate: number, step: number) => boolean, isNear = false) {
    const search = new RateSearch(1000, { isNear })
    let steps = 0
    while (!search.isOver) await search.step(async (rate) => passes(rate, steps++))
    return { rate: search.highest, steps }
  }

  const limits = [90, 400, 700, 1000, 1300, 2500]

  test.each(limits)('finds a capacity of %i within 5 %%', async (limit) => {
    const { rate } = await find((tried) => tried <= limit)
    expect(rate).toBeLessThanOrEqual(limit)
    expect(rate).toBeGreaterThan(limit / 1.05)
  })

  test.each(limits)('loses at most 5 %% of %i if any one step fails by chance', async (limit) => {
    for (const isNear of [false, true]) {
      const undisturbed = await find((rate) => rate <= limit, isNear)
      for (const unlucky of range(undisturbed.steps)) {
        const { rate } = await find((tried, step) => step !== unlucky && tried <= limit, isNear)
        expect(undisturbed.rate / rate).toBeLessThan(1.051)
      }
    }
  })

  test('climbs again after several early failures', async () => {
    const { rate } = await find((tried, step) => step > 3 && tried <= 800)
    expect(rate).toBeGreaterThan(800 / 1.05)
  })

  test('confirms an earlier result in three steps', async () => {
    expect(await find((rate) => rate <= 1020, true)).toEqual({ rate: 1000, steps: 3 })
  })

  test('ends with 0 if no rate passes', async () => {
    expect((await find(() => false)).rate).toBe(0)
  })
})

test('a ratio is taken within each round, and shown with its range', () => {
  const rounds = new Rounds()
  for (const rate of [100, 400, 150]) rounds.add('ours', { 'rate, /s': rate })
  for (const rate of [200, 500, 600]) rounds.add('peer', { 'rate, /s': rate })
  expect(rounds.table()).toMatch(/rate, \/s +150 \(100 to 400\) +500 \(200 to 600\)/)
  expect(rounds.ratios(['ours'], ['rate, /s'])).toMatch(/ours \/ peer +0.5 \(0.25 to 0.8\)/)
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
