/** The beginning of a client's watch, if answers overtake each other. */

import { setImmediate as nextTurn } from 'node:timers/promises'
import fc from 'fast-check'
import { expect, onTestFinished, test } from 'vitest'
import { put, run } from '../../../../test/harness/store-requests.ts'
import { jsonCodec, type Lease, Store } from '../../src/index.ts'
import { decodeStoreQuery, StoreMachine } from '../../src/store/machine/index.ts'
import { RemoteConnection, type WatchingClient } from '../../src/store/open-store/connect-store.ts'
import { WatchStartRevisions } from '../../src/store/watches/watch-start-revisions.ts'

class Connection extends RemoteConnection {
  readonly name = 'client'
}

function answerFrom(machine: StoreMachine): WatchingClient['watch'] {
  return (query, _, done) => {
    queueMicrotask(() => done({ error: null, changes: machine.query(query) }))
    return { cancel: () => {} }
  }
}

test.each<[string, (store: Store) => Promise<unknown>, number]>([
  ['put', (store) => store.put('key', 1), 1],
  ['transaction', (store) => store.transaction({ do: [{ put: 'key', value: 1 }] }), 1],
  ['get', (store) => store.get('key'), 2],
])('a watch leaves no gap if the answer to a later %s is overtaken', async (_, act, value) => {
  const machine = new StoreMachine()
  const late = async (answer: Uint8Array) => nextTurn(await nextTurn(answer))
  const connection = new Connection({
    propose: (command) => late(machine.apply(command, { term: 1, index: 1 })),
    query: async (query) => {
      if (decodeStoreQuery(query)?.kind !== 'stats') return late(machine.query(query))
      await nextTurn()
      run(machine, put('key', '2'))
      return machine.query(query)
    },
    watch: answerFrom(machine),
    close: async () => {},
  })
  const store = new Store(connection, jsonCodec())
  const changes = store.watch('key')
  await act(store)
  run(machine, put('key', '3'))
  expect((await changes.next()).value).toMatchObject({ entry: { value } })
})

test.each<[string, (store: Store, lease: Lease) => Promise<unknown>]>([
  ['a deletion of nothing', (store) => store.delete('other')],
  ['a transaction that fails', (store) => store.transaction({ if: [{ key: 'key', version: 0 }] })],
  ['a lease', (store) => store.lease('1m')],
  ['the end of a lease', (_, lease) => lease.close()],
])('a watch reports no earlier change after %s, or an earlier answer', async (_, act) => {
  const machine = new StoreMachine()
  const connection = new Connection({
    propose: async (command) => machine.apply(command, { term: 1, index: 1 }),
    query: (query) => nextTurn(machine.query(query)),
    watch: answerFrom(machine),
    close: async () => {},
  })
  const store = new Store(connection, jsonCodec())
  onTestFinished(() => store.close())
  const lease = await store.lease('1m')
  const earlier = store.get('key')
  run(machine, put('key', '1'))
  const changes = store.watch('key')
  await Promise.all([earlier, act(store, lease)])
  run(machine, put('key', '2'))
  expect((await changes.next()).value).toMatchObject({ entry: { value: 2 } })
})

/** Begins a watch. The result answers its query, and resolves with its beginning. */
function begin(watchStarts: WatchStartRevisions): (revision: number) => Promise<number> {
  let answer = (_: never): void => {}
  const beginning = watchStarts.add(
    () => 0,
    () => new Promise((resolve) => (answer = resolve)),
  )
  return (revision) => {
    answer({ revision } as never)
    return beginning
  }
}

test('a watch begins at the lowest limit between its query and the answer', async () => {
  const steps = fc.array(fc.tuple(fc.constantFrom('watch', 'limit', 'answer'), fc.nat(50)), {
    size: 'medium',
  })
  const check = fc.asyncProperty(steps, async (all) => {
    const watchStarts = new WatchStartRevisions()
    const waiting: { lowest: number; readonly answer: ReturnType<typeof begin> }[] = []
    for (const [step, number] of all) {
      if (step === 'watch') waiting.push({ lowest: 40, answer: begin(watchStarts) })
      else if (step === 'limit') {
        watchStarts.limit(Promise.resolve(number))
        for (const one of waiting) one.lowest = Math.min(one.lowest, number)
      } else {
        const [one] = waiting.splice(number % waiting.length, 1)
        expect(await one?.answer(40)).toBe(one?.lowest)
      }
    }
  })
  await fc.assert(check, { seed: 1 })
})

test('all waiting watches together read each limit once', async () => {
  const watchStarts = new WatchStartRevisions()
  let reads = 0
  // biome-ignore lint/suspicious/noThenProperty: the object counts how often it is awaited.
  const limit = { then: (resolve: (revision: number) => void) => resolve(++reads) }
  const answers = Array.from({ length: 300 }, () => {
    const answer = begin(watchStarts)
    watchStarts.limit(limit as Promise<number>)
    return answer
  })
  await Promise.all(answers.map((answer) => answer(1000)))
  expect(reads).toBe(300)
})
