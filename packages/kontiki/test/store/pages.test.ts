/** `entries` reads pages, or ranges from the servers of a release that has no pages. */
import { expect, test } from 'vitest'
import { prefix, put, range, run, text } from '../../../../test/harness/store-requests.ts'
import { decodeStoreQuery, StoreMachine } from '../../src/store/machine/index.ts'
import { RemoteConnection } from '../../src/store/open-store/connect-store.ts'

class Connection extends RemoteConnection {
  readonly name = 'client'
}

test('all keys are read as of one revision', async () => {
  const machine = new StoreMachine()
  run(machine, ...[...'abcde'].map((name) => put(name)))
  const asked: unknown[] = []
  const query = async (bytes: Uint8Array) => {
    const kind = decodeStoreQuery(bytes)?.kind
    asked.push(kind)
    return machine.query(bytes)
  }
  const connection = new Connection({ query } as never)
  let names = ''
  for await (const { key } of connection.entries(range(prefix(''), { limit: 2 }), () => ({}))) {
    names += text(key)
    run(machine, put('z'))
  }
  expect([names, asked]).toEqual(['abcde', ['page', 'page', 'page']])
})

test('a page that ends with a key is followed by the keys that begin with that key', async () => {
  const machine = new StoreMachine()
  const keys = ['user/1', 'user/1\u0000', 'user/10', 'user/2']
  run(machine, ...keys.map((key) => put(key)))
  const query = async (bytes: Uint8Array) => machine.query(bytes)
  const pages = new Connection({ query } as never).entries(
    range(prefix(''), { limit: 1 }),
    () => ({}),
  )
  const read: string[] = []
  for await (const { key } of pages) read.push(text(key))
  expect(read).toEqual(keys)
})
