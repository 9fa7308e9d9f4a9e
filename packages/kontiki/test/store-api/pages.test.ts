/** `entries` reads pages, or ranges from the servers of a release that has no pages. */
import { expect, test } from 'vitest'
import { prefix, put, range, run, text } from '../../../../test/harness/store-requests.ts'
import { decodeStoreQuery, StoreMachine } from '../../src/store/index.ts'
import { RemoteConnection } from '../../src/store-api/connect-store.ts'

class Connection extends RemoteConnection {
  readonly name = 'client'
}

test.each([
  [true, ['page', 'page', 'page']],
  [false, ['page', 'range', 'range', 'range']],
])('all keys are read as of one revision (pages: %s)', async (hasPages, expected) => {
  const machine = new StoreMachine()
  run(machine, ...[...'abcde'].map((name) => put(name)))
  const asked: unknown[] = []
  const query = async (bytes: Uint8Array) => {
    const kind = decodeStoreQuery(bytes)?.kind
    asked.push(kind)
    return machine.query(kind === 'page' && !hasPages ? Uint8Array.of(1, 255) : bytes)
  }
  const connection = new Connection({ query } as never)
  let names = ''
  for await (const { key } of connection.entries(range(prefix(''), { limit: 2 }), () => ({}))) {
    names += text(key)
    run(machine, put('z'))
  }
  expect([names, asked]).toEqual(['abcde', expected])
})
