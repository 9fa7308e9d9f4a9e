/** Members whose rows differ without a majority, in simulated time. */
import type { DiskCalls, DiskMember } from 'kontiki'
import { beforeEach, expect, test, vi } from 'vitest'
import { disputeReportId, uncompared } from '../../src/engine/dispute.ts'
import { revision6 } from '../../src/engine/features.ts'
import { decode, encode } from '../../src/engine/values.ts'
import type { Transaction } from '../../src/index.ts'
import type { DatabaseFile } from '../../src/member/database-file.ts'
import { keepSettlingDisputes } from '../../src/member/disputes.ts'
import { HelperPool } from '../../src/member/helper-pool.ts'
import { SimulatedClock } from '../clock.ts'
import { newFolder } from '../copy.ts'
import { requireDriver, SimulatedCopy, untilTestEnds } from '../transactions/simulated.ts'

beforeEach(requireDriver)

const insert = 'INSERT INTO t VALUES (1)'
const slowQuery = "SELECT count(*) FROM t WHERE x LIKE '%1'"

test('a dispute refuses each statement, also after a restart, until it ends', async () => {
  const folder = newFolder()
  const definition = { procedures: { add: { 1: (tx: Transaction) => tx.run(insert) } } }
  const copy = new SimulatedCopy(definition, folder)
  await copy.write('CREATE TABLE t (x)', insert)
  const { db } = copy
  const calls = [
    () => db.get('SELECT 1'),
    () => db.all(slowQuery),
    () => db.run(insert),
    () => db.call('add'),
    () => db.transaction((tx) => tx.get(slowQuery)),
  ]
  for (const call of calls) await call()
  const refusal = { code: 'DIVERGED', message: expect.stringContaining('a against b') }
  await copy.propose(['report', disputeReportId, 'a', 'a against b', '[]'])
  for (const call of calls) await expect(call()).rejects.toMatchObject(refusal)
  expect(copy.file.describe()).toHaveProperty('dispute', 'a against b')
  await copy.propose(['report', disputeReportId, 'a', '', '[]'])
  for (const call of calls) await call()
  expect(await copy.rows(slowQuery)).toEqual([[5]])
  expect(copy.file.describe()).not.toHaveProperty('dispute')
  await copy.propose(['report', disputeReportId, 'a', 'a against b', '[]'])
  await copy.file.close()
  const restarted = new SimulatedCopy(definition, folder)
  expect(restarted.file.describe()).toHaveProperty('dispute', 'a against b')
  await expect(restarted.db.get('SELECT 1')).rejects.toMatchObject(refusal)
})

test('a query that has waited for the confirmation of a failure is refused too', async () => {
  const copy = new SimulatedCopy()
  await copy.write('CREATE TABLE t (x)', insert)
  const confirms: (() => void)[] = []
  copy.file.confirmFailure = () => new Promise((confirm) => confirms.push(confirm))
  const readAfterFailure = async (dispute: string): Promise<unknown> => {
    const run = untilTestEnds(vi.spyOn(HelperPool.prototype, 'run'))
    for (const code of ['SIGKILL', 'SIGSEGV']) {
      run.mockRejectedValueOnce(Object.assign(new Error('ended'), { code }))
      await expect(copy.write("DELETE FROM t WHERE x LIKE '%1'")).rejects.toThrow()
    }
    await copy.propose(['report', disputeReportId, 'a', dispute, '[]'])
    const reading = copy.file.read(['SELECT x FROM t', [], false, 1000], 1000)
    expect(confirms).toHaveLength(1)
    confirms.pop()?.()
    return (await reading)[1]
  }
  expect(await readAfterFailure('')).toEqual([[1]])
  await expect(readAfterFailure('a against b')).rejects.toMatchObject({ code: 'DIVERGED' })
})

test.each([
  ['new', '', null],
  ['upgraded from 0.10.0', uncompared, [revision6]],
  ['upgraded from an older one', uncompared, [revision6, 'revision-5', 'revision-4']],
])('a database that is %s begins with the dispute "%s"', async (_, dispute, missing) => {
  const copy = new SimulatedCopy()
  const all = copy.features
  copy.features = all.filter((name) => !missing?.includes(name))
  await copy.write('CREATE TABLE t (x)')
  copy.features = all
  await copy.write(insert)
  expect([copy.file.dispute(), await copy.rows(slowQuery)]).toEqual([dispute, [[1]]])
  await copy.propose(['report', 'run', 'a', 'sum', '[]'])
  expect(copy.file.describe()).not.toHaveProperty('dispute')
})

/**
 * Returns the dispute after a minute. Each letter of `sums` is one voter's; `-` is no report.
 * `checksum` returns the position of the next range.
 */
async function disputeAfter(
  first: string,
  sums: string,
  resultsDiffer = true,
  checksum: (clock: SimulatedClock, store: (dispute: string) => void) => string[] | null = () =>
    null,
): Promise<string> {
  const clock = new SimulatedClock()
  const voters = [...'abc'].slice(0, sums.length)
  const reports = new Map(voters.map((id, at) => [id, sums[at]]))
  for (const [id, sum] of reports) if (sum === '-') reports.delete(id)
  let dispute = first
  const store = (next: string): void => {
    dispute = next
  }
  const propose = async (command: Uint8Array): Promise<Uint8Array> => {
    const [kind, , , verdict] = decode(command) as string[]
    if (kind === 'report') store(verdict as string)
    return encode([['', kind === 'checksum' ? checksum(clock, store) : null]])
  }
  const server = { id: 'a', on() {}, status: () => ({ role: 'leader', voters, resultsDiffer }) }
  const file = {
    runtime: clock,
    requests: { lock: { isExclusive: false, transactionMs: 0 } },
    reports: () => reports,
    dispute: () => dispute,
  }
  keepSettlingDisputes(
    { propose } as DiskCalls,
    server as unknown as DiskMember['server'],
    file as unknown as DatabaseFile,
  )
  await clock.sleep(60_000)
  return dispute
}

test.each([
  ['three that differ are in dispute', '', 'xyz', 'a against b against c'],
  ['two that differ are in dispute', '', 'xy', 'a against b'],
  ['one that differs stops no other', '', 'xyy', ''],
  ['equal rows with different results are not in dispute', '', 'xxx', ''],
  ['a voter that is down may be on either side', '', 'xy-', ''],
  ['a difference from before the upgrade is no dispute', uncompared, 'xyz', uncompared],
  ['an agreement after the upgrade makes disputes possible', uncompared, 'xxx', ''],
  ['a majority ends a dispute', 'a against b against c', 'xx-', ''],
  ['a missing voter ends no dispute', 'a against b', 'x-', 'a against b'],
])('%s', async (_, first, sums, last) => {
  expect(await disputeAfter(first, sums, first === '')).toBe(last)
})

test('a sole voter is a majority, and reads no rows for that', async () => {
  const checksum = vi.fn(() => null)
  expect(await disputeAfter(uncompared, 'x', false, checksum)).toBe('')
  expect(checksum).not.toHaveBeenCalled()
})

test('the comparison after an upgrade leaves most of the time to other calls', async () => {
  let ranges = 0
  await disputeAfter(uncompared, 'xxx', false, (clock) => {
    clock.nowMs += 100
    return ++ranges < 400 ? ['t'] : null
  })
  expect(ranges).toBeGreaterThan(40)
  expect(ranges).toBeLessThan(60)
})

test('a comparison that has failed does not begin again at once', async () => {
  const checksum = vi.fn((clock: SimulatedClock) => {
    clock.nowMs += 2000
    throw new Error('too large')
  })
  expect(await disputeAfter(uncompared, 'xxx', false, checksum)).toBe(uncompared)
  expect(checksum).toHaveBeenCalledOnce()
})

test("a pause does not delay the end of another leader's dispute", async () => {
  let isFirst = true
  const last = await disputeAfter('', 'xxx', true, (clock, store) => {
    if (isFirst) clock.after(15_000, () => store('a against b against c'))
    isFirst = false
    clock.nowMs += 2000
    return null
  })
  expect(last).toBe('')
})
