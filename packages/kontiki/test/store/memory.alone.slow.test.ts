/** No operation of a store leaves memory behind, also not in a signal that outlives it. */
import { getEventListeners } from 'node:events'
import { createRequire } from 'node:module'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Store } from '../../src/index.ts'

// The compiled code is much faster than the sources in the test runner.
const { connectStore, openStore }: typeof import('../../src/index.ts') = createRequire(
  import.meta.url,
)('../../dist/index.js')

type Operation = (store: Store, name: string, signal: AbortSignal) => Promise<unknown>

async function first(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items) return
}

const operations: Record<string, Operation> = {
  'get, put and delete': async (store, name, signal) => {
    await store.put(name, 1, { signal })
    await store.get(name, { signal })
    await store.delete(name, { signal })
  },
  'update, transaction and entries': async (store, name, signal) => {
    await store.update(name, () => 1, { signal })
    await store.transaction({ do: [{ put: name, value: 2 }] }, { signal })
    await first(store.entries(name, { signal }))
  },
  'retry and ready': (store, _, signal) => store.retry(() => store.ready({ signal }), { signal }),
  // The history is short, so a pause of the process can end a watch with `compacted`.
  'watch and observe': (store, name, signal) => {
    return store.retry(async () => {
      const states = store.observe(name, { signal })
      await states.next()
      const reported = [first(states), first(store.watch(name, { signal }))]
      await Promise.all([...reported, store.put(name, 1)])
    })
  },
  'lease and lock': (store, name, signal) => store.lock(name, () => {}, { signal, ttl: '5m' }),
  'campaign and observe': async (store, name, signal) => {
    const election = store.election(name)
    const { resign } = await election.campaign({ signal, ttl: '5m' })
    await first(election.observe({ signal }))
    await resign()
  },
  'run and leader': (store, name, signal) => {
    const election = store.election(name)
    return election.run(() => election.leader({ signal }), { signal, ttl: '5m' })
  },
  // It ends only with its signal, so the signal that outlives it is that of the store.
  every: async (store, name) => {
    const stop = new AbortController()
    await store.every(name, '1h', () => stop.abort(), { signal: stop.signal })
    await store.delete(`every/${name}`)
  },
}

const count = 20_000
const lanes = 250

/** A leak of one object for each operation would take at least twice as much. */
const growthBytesMax = 16 * count

async function heapBytes(): Promise<number> {
  setFlagsFromString('--expose-gc')
  const collectGarbage = runInNewContext('gc') as () => void
  for (let round = 0; round < 3; round++) {
    await nextTurn()
    collectGarbage()
  }
  return process.memoryUsage().heapUsed
}

// The other operations are made of these.
describe.each([
  ['openStore', Object.keys(operations)],
  ['connectStore', ['get, put and delete', 'watch and observe', 'lease and lock']],
])('after %s', { timeout: 900_000 }, (kind, names) => {
  test.each(names)('the heap stays flat with %s', async (name) => {
    const operation = operations[name] as Operation
    const member = await openStore({
      ...{ id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' },
      ...{ timeoutMs: Infinity, historyMs: 1000 },
      // The log and the history must not look like a leak.
      snapshots: { logEntriesMax: 1000 },
      raft: { trailingEntriesMax: 10, diskStallTimeoutMs: 60_000 },
    })
    const servers = member.server.address
    const store = kind === 'openStore' ? member : connectStore({ servers, timeoutMs: Infinity })
    onTestFinished(() => store.close().then(() => member.close()))
    const { signal } = new AbortController()
    const repeat = async (times: number): Promise<void> => {
      const lane = async (_: unknown, at: number): Promise<void> => {
        for (let done = 0; done < times; done += lanes) await operation(store, `k${at}`, signal)
      }
      await Promise.all(Array.from({ length: lanes }, lane))
    }
    await repeat(count / 4)
    const growthInRound = async (): Promise<number> => {
      const before = await heapBytes()
      await repeat(count)
      // Recent history goes away after a while.
      for (const deadline = performance.now() + 4000; ; ) {
        const growth = (await heapBytes()) - before
        if (growth < growthBytesMax || performance.now() > deadline) return growth
      }
    }
    // Compiled code and the capacities of tables grow once. A leak grows in each round.
    let growth = await growthInRound()
    for (let round = 2; round <= 5 && growth >= growthBytesMax; round++)
      growth = await growthInRound()
    expect(growth).toBeLessThan(growthBytesMax)
    expect(getEventListeners(signal, 'abort')).toEqual([])
  })
})
