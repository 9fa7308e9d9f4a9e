/** `ready` reports that the leader refuses to send its member a copy of the database. */
import type { DiskCalls, DiskMember } from 'kontiki'
import { Deadline } from 'kontiki/internal/api/calls/index.js'
import { readySteps } from 'kontiki/internal/api/runtime/index.js'
import { expect, test, vi } from 'vitest'
import { collectWarnings } from '../../../../test/harness/warnings.ts'
import { Database } from '../../src/client/database.ts'
import { RefusedCopyWatch, refusedCopyWatches } from '../../src/client/refused-copy.ts'
import type { Route } from '../../src/client/route.ts'
import { encode } from '../../src/engine/values.ts'
import { SimulatedClock } from '../clock.ts'

const copyArrivesAtMs = 100_000

/** Member c waits for a copy. At each of these times, a comparison finds that a and b differ. */
function waitingMember(comparedAtMs: number[], lastApplied = (_nowMs: number) => 0) {
  const runtime = new SimulatedClock()
  const query = vi.fn(async () => {
    const runs = comparedAtMs.filter((ms) => ms <= runtime.now())
    const rows = runs.flatMap((ms) => ['["b"]', '["a"]'].map((side) => [`run ${ms}`, side]))
    return encode([[[], rows, 0, 0]])
  })
  const server = {
    id: 'c',
    status: () => ({ leaderId: 'a', lastApplied: lastApplied(runtime.now()) }),
  }
  const arrived = runtime.sleep(copyArrivesAtMs)
  const copy = { migrated: [], reaching: () => arrived, announced: async () => {} }
  const route = { runtime, copy, timeoutMs: 5000, query: async () => encode(9) } as unknown as Route
  const watch = new RefusedCopyWatch(
    { query } as unknown as DiskCalls,
    server as DiskMember['server'],
    runtime,
  )
  refusedCopyWatches.set(route, watch)
  return { runtime, route, query }
}

const limited = { timeoutMs: 2 * copyArrivesAtMs }
const refusal = { code: 'DIVERGED', message: expect.stringMatching(/c gets no .* a against b/) }

test('all callers of ready fail after the second refusal, and share their queries', async () => {
  const { runtime, route, query } = waitingMember([5000, 25_000])
  const db = new Database(route, [])
  const errors = await Promise.all(
    Array.from({ length: 100 }, () => db.ready(limited).catch((e) => e)),
  )
  for (const error of errors) expect(error).toMatchObject(refusal)
  expect(runtime.now()).toBe(25_000)
  // The refusals of an earlier call do not count for the next one.
  await db.ready(limited)
  await runtime.sleep(10_000)
  expect(query.mock.calls.length).toBeLessThan(copyArrivesAtMs / 1000)
})

test('ready without a timeout warns, and keeps waiting', async () => {
  const warnings = collectWarnings()
  const { runtime, route } = waitingMember([5000, 25_000])
  expect(await runtime.timeOf(new Database(route, []).ready())).toBe(copyArrivesAtMs)
  expect(warnings).toEqual([refusal.message])
})

test("a store's ready fails too while its migrations wait for the copy", async () => {
  const { runtime, route } = waitingMember([5000, 25_000])
  const steps = readySteps.get(new Database(route, ['CREATE TABLE t (x)']))
  await expect(steps?.finish(Deadline.start(limited, runtime))).rejects.toMatchObject(refusal)
})

test.each([
  { when: 'the differences are older than the wait', comparedAtMs: [-2000, -1000] },
  { when: 'a repair follows the only difference', comparedAtMs: [-1000, 5000] },
  {
    when: 'the member applies entries',
    comparedAtMs: [5000, 25_000, 45_000],
    lastApplied: (nowMs: number) => Math.floor(nowMs / 20_000),
  },
])('ready keeps waiting if $when', async ({ comparedAtMs, lastApplied }) => {
  const { runtime, route } = waitingMember(comparedAtMs, lastApplied)
  expect(await runtime.timeOf(new Database(route, []).ready(limited))).toBe(copyArrivesAtMs)
})
