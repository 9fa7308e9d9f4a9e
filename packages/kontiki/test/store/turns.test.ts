/** How long an update yields to another program, and a worker leaves a job to another worker. */
import { expect, test } from 'vitest'
import { noBytes } from '../../src/base/bytes.ts'
import type { StoreConnection } from '../../src/store/connection/connection.ts'
import { UpdateTurns } from '../../src/store/keys/update-turns.ts'
import { Backlog } from '../../src/store/queues/backlog.ts'
import type { QueueAccess } from '../../src/store/queues/jobs.ts'
import { QueueKeys } from '../../src/store/queues/layout.ts'
import { manualClock } from './manual-clock.ts'

const { signal } = new AbortController()
const nothing = (): void => {}

test('only frequent updates of a key look for a turn, and at most every 100 ms', async () => {
  const runtime = manualClock()
  const turns = new UpdateTurns({ runtime } as unknown as StoreConnection)
  const looks: boolean[] = []
  for (const ms of [0, 99, 1, 99, 1, 799, 1, 100, 2000]) {
    await runtime.pass(ms)
    looks.push(turns.shouldCheckPriority('key'))
  }
  expect(looks).toEqual([false, false, true, false, true, true, false, true, false])
})

test.each([
  [20, Infinity, []],
  [21, Infinity, [1]],
  [80, Infinity, [60, 40, 20]],
  [80, 1, [60, 40]],
])('with %i ms, and a turn for %d queries, these have timeouts of %j', async (ms, count, all) => {
  const runtime = manualClock()
  const timeouts: number[] = []
  const askQuietly = async (_: unknown, { timeoutMs }: { timeoutMs: number }) => {
    if (timeouts.push(timeoutMs) > count) throw new Error('the lease does not exist')
  }
  const sleep = (forMs: number) => new Promise<void>((resolve) => runtime.after(forMs, resolve))
  const turns = new UpdateTurns({ runtime, askQuietly, sleep } as unknown as StoreConnection)
  const endMs = runtime.now() + ms
  await Promise.all([turns.yieldToOthers('key', () => endMs, signal), runtime.pass(ms)])
  expect(timeouts).toEqual(all)
})

/** Returns the time after which each of four workers takes one waiting job, sorted. */
async function delaysOfWorkers(claimsMs: readonly number[]): Promise<number[]> {
  const [runtime, keys, names] = [manualClock(), new QueueKeys('q'), ['a', 'b', 'c', 'd']]
  const stored = names.map((name) => keys.of('workers', name))
  stored.push(keys.waiting({ lane: 1, time: 0 }, 'job'))
  const connection = {
    ...{ runtime, ready: nothing },
    until: (_: unknown, action: (ended: AbortSignal) => unknown) => action(signal),
    ask: ({ keys: { first } }: { keys: { first: Uint8Array } }) => {
      const found = stored.filter((key) => first.every((byte, at) => key[at] === byte))
      return { kind: 'range', entries: found.map((key) => ({ key, value: noBytes })), more: false }
    },
    watches: {
      changes: () => ({ [Symbol.asyncIterator]: () => ({ next: () => new Promise(nothing) }) }),
    },
  }
  const [startMs, delays] = [runtime.now(), [] as number[]]
  for (const name of names) {
    const backlog = new Backlog({ connection, keys } as unknown as QueueAccess, name, signal, {
      changed: () => backlog.take(2) && delays.push(runtime.now() - startMs),
      ...{ workerEnded: nothing, cancelled: nothing, failed: nothing },
    })
    for (const ms of claimsMs) backlog.recordClaimTime(ms)
    void backlog.follow()
  }
  await runtime.pass(1000)
  return delays
}

test.each([
  ['no claims', [], [0, 25, 40, 50]],
  ['quick claims', Array<number>(400).fill(0), [0, 5, 8, 10]],
  ['one claim that hung', [60_000], [0, 48, 76, 95]],
  ['slow claims', Array<number>(20).fill(500), [0, 100, 159, 200]],
])('after %s, each worker waits for its turn at a job', async (_, claimsMs, expected) => {
  expect(await delaysOfWorkers(claimsMs)).toEqual(expected)
})
