/** More slow queries and writes than a member can run, in simulated time. */
import { onAbort, sleep } from 'kontiki/internal/api/calls/index.js'
import { beforeAll, describe, expect, test } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { runTrial, startDeadline } from '../../src/client/route.ts'
import { encode } from '../../src/engine/values.ts'
import { DatabaseFile } from '../../src/member/database-file.ts'
import type { Helper } from '../../src/member/helper-pool.ts'
import { SimulatedClock } from '../clock.ts'
import { Copy, newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const timeoutMs = 5000
const startMs = 200
const sql = "SELECT count(*) FROM sqlite_schema a, sqlite_schema b WHERE a.sql LIKE '%x%'"
const results = new Map<unknown, unknown>([
  ['read', [[], [], 0, 0]],
  ['runTrial', ['passed']],
])

/** Returns a helper in which each query or trial takes `workMs`. */
function startHelper(clock: SimulatedClock, workMs: number): Helper {
  const killed = new AbortController()
  const started = clock.sleep(startMs)
  return {
    started,
    ended: new Promise((resolve) => onAbort(killed.signal, resolve)),
    get isUsable() {
      return !killed.signal.aborted
    },
    async run([name], signal) {
      await started
      const stopListening = onAbort(signal, () => killed.abort(signal?.reason))
      await sleep(clock, results.has(name) ? workMs : 0, killed.signal).finally(stopListening)
      return { value: results.get(name) }
    },
    kill: async () => killed.abort(),
  }
}

function open(workMs: number) {
  const clock = new SimulatedClock()
  const folder = newFolder()
  const settings = { runtime: clock, startHelper: () => startHelper(clock, workMs) }
  const { file, route } = new Copy({}, folder, new DatabaseFile(folder, settings))
  const query = async () => file.read([sql, [], false, timeoutMs], 1000)
  const trial = () => {
    const write = {
      kind: 'write',
      ticket: `${clock.newId()}/1`,
      command: encode(['batch']),
    } as const
    return runTrial(route, startDeadline(route, { timeoutMs }), (place, leftMs) => ({
      ...write,
      place: place ?? 'helper',
      timeoutMs: leftMs,
    }))
  }
  return { clock, calls: { query, trial } }
}

describe.each([
  { kind: 'query', workMs: 400, perSecond: 10 },
  { kind: 'trial', workMs: 100, perSecond: 10 },
  { kind: 'trial', workMs: 330, perSecond: 3 },
] as const)('a $kind of $workMs ms', ({ kind, workMs, perSecond }) => {
  test.each([2, 5])('keeps its rate at %i times the capacity', async (factor) => {
    const { clock, calls } = open(workMs)
    const outcomes: Promise<string>[] = []
    let successes = 0
    const succeed = (): string => {
      successes += 1
      return 'ok'
    }
    while (clock.now() < 30_000) {
      outcomes.push(calls[kind]().then(succeed, (error) => `${error.code} ${error.message}`))
      await clock.sleep(1000 / perSecond / factor)
    }
    expect(successes).toBeGreaterThan(0.85 * 30 * perSecond)
    for (const outcome of new Set(await Promise.all(outcomes))) {
      expect(outcome).toMatch(/^ok$|^TIMEOUT .*overloaded/)
    }
  })

  test('recovers from an overload, although loops keep the queue from emptying', async () => {
    const { clock, calls } = open(workMs)
    const failedAt: number[] = []
    const call = () => calls[kind]().catch(() => failedAt.push(clock.now()))
    const loop = async (): Promise<void> => {
      while (clock.now() < 60_000) await call()
    }
    // Alone, these loops wait for two seconds.
    const loops = Array.from({ length: 2 * perSecond }, loop)
    while (clock.now() < 10_000) {
      void call()
      await clock.sleep(1000 / perSecond / 2)
    }
    await Promise.all(loops)
    expect(failedAt.length).toBeGreaterThan(0)
    expect(Math.max(...failedAt)).toBeLessThan(30_000)
  })

  test('succeeds in a burst that needs most of the timeout', async () => {
    const { clock, calls } = open(workMs)
    await calls[kind]()
    const burst = Promise.all(Array.from({ length: 4 * perSecond + 2 }, () => calls[kind]()))
    expect(await clock.timeOf(burst)).toBeGreaterThan(0.8 * timeoutMs)
  })
})
