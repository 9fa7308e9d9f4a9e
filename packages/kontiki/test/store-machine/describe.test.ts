/** The words for the commands of the store, as a page shows them in the log. */
import { expect, test } from 'vitest'
import { describeCommand } from '../../src/store/machine/describe.ts'
import { encodeStoreRequest, type StoreCommand } from '../../src/store/machine/index.ts'
import { putOf } from '../../src/store/protocol/index.ts'

const key = Buffer.from('city')
const put = putOf(key, Buffer.from('Zürich'), 0n)

test.each<[string, StoreCommand]>([
  ['put city Zürich', put],
  ['put city (1 bytes)', putOf(key, Uint8Array.of(0xff), 0n)],
  ['delete city', { kind: 'delete', keys: { kind: 'key', key }, withPrevious: false }],
  ['grant a lease of 10 s', { kind: 'grantLease', leaseId: 7n, ttlSeconds: 10 }],
  [
    'put city Zürich, put city Zürich, put city Zürich and 2 more',
    { kind: 'batch', puts: Array(5).fill(put) },
  ],
  ['addUser', { kind: 'access', change: { action: 'addUser', user: 'a', passwordHash: 'hash' } }],
])('%s', (text, command) => {
  expect(describeCommand(encodeStoreRequest(command))).toBe(text)
})
