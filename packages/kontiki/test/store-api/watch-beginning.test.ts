/** The beginning of a client's watch, if answers overtake each other. */

import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { put, run } from '../../../../test/harness/store-requests.ts'
import { jsonCodec, type Lease, Store } from '../../src/index.ts'
import { decodeStoreQuery, StoreMachine } from '../../src/store/index.ts'
import { RemoteConnection } from '../../src/store-api/connect-store.ts'

class Connection extends RemoteConnection {
  readonly name = 'client'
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
    watch: async (query) => machine.query(query),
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
    watch: async (query) => machine.query(query),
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
