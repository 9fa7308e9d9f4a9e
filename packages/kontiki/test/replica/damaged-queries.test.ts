/** A query that meets the damaged files of one server is answered by another server. */
import { expect, test, vi } from 'vitest'
import { QueryService } from '../../src/consensus/replica/queries.ts'
import { clientQueryRequest } from '../../src/consensus/wire/index.ts'

test.each([
  ['SQLITE_NOTADB', ['a', 'b', 'c'], 'unavailable'],
  ['SQLITE_NOTADB', ['a'], 'badRequest'],
  ['OTHER', ['a', 'b', 'c'], 'badRequest'],
])('the error %s among the voters %s is answered with %s', (code, voters, status) => {
  const queryLater = (_: unknown, done: (ended: object) => void) => {
    done({ error: Object.assign(new Error('the cause'), { code }) })
    return true
  }
  const state = { configurations: { newest: { voters } } }
  const catchUp = { copy: 'current' }
  const parts = { server: { state }, catchUp, machine: { queryLater }, options: {} }
  const reply = vi.fn()
  new QueryService(parts as never).ask(clientQueryRequest(1, 'stale', Uint8Array.of(1)), reply)
  expect(reply.mock.calls).toMatchObject([[{ status, message: 'the cause' }]])
})
