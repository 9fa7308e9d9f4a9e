/** A client logs in at a server that has not applied the users yet, as during a repair. */
import { expect, test, vi } from 'vitest'
import type { Reply } from '../../src/consensus/replica/index.ts'
import { type ClientRequestMessage, requestOf, responseTo } from '../../src/consensus/wire/index.ts'
import { noSenderError } from '../../src/store/access/as-member.ts'
import { StoreGuard } from '../../src/store/access/guard.ts'
import { StoreMachine } from '../../src/store/machine/index.ts'
import { ledCluster } from '../raft/timed-cluster.ts'

const bytes = Uint8Array.of(1)

/** Behind the guard, the store has applied the users, and so refuses requests without a user. */
function connect(hasOldUsers: boolean, certifiedName = '') {
  const handleClient = (request: ClientRequestMessage, reply: Reply): void => {
    reply(responseTo(request, { changes: noSenderError, response: noSenderError } as never))
  }
  const { state } = ledCluster().leader
  const replica = { state, lastApplied: state.lastApplied }
  const member = { id: state.id, copy: hasOldUsers ? 'missing' : 'current', replica, handleClient }
  const server = { member, leadsWithOldState: true, status: () => ({ leaderId: null }) }
  const close = vi.fn()
  const guard = new StoreGuard(server as never, new StoreMachine().access, {})
  const guarded = guard.protect({ remote: 'client:1', certifiedName, close } as never)
  const send = (request: ClientRequestMessage) =>
    new Promise((reply) => guarded.handleClient(request, reply))
  return { send, close }
}

test.each([
  [requestOf('watch', 2, { query: bytes }), 1],
  [
    requestOf('query', 2, { query: bytes, consistency: 'linearizable', origin: '', originTerm: 0 }),
    1,
  ],
  [{ kind: 'clientRequest', requestId: 2, command: bytes } as ClientRequestMessage, 0],
])('only a client with credentials must repeat its request (%#)', async (request, closings) => {
  const { send, close } = connect('command' in request)
  expect(await send(request)).toMatchObject({ status: 'ok' })
  await send(requestOf('login', 1, { user: 'app', password: 'right' }))
  expect(await send(request)).toMatchObject({ status: 'unavailable' })
  expect(close).toHaveBeenCalledTimes(closings)
  const certified = connect('command' in request, 'app')
  expect(await certified.send(request)).toMatchObject({ status: 'unavailable' })
})
