/** A follower can answer a change of the users before the leader has applied that change. */
import { expect, test } from 'vitest'
import type { Reply } from '../../src/replica/index.ts'
import { encodeStoreRequest, StoreMachine } from '../../src/store/index.ts'
import { StoreGuard } from '../../src/store-api/guard.ts'
import { type ClientRequestMessage, requestOf, responseTo } from '../../src/wire/index.ts'
import { ledCluster } from '../raft/timed-cluster.ts'

test('until then, the leader takes no request of an operator', async () => {
  const cluster = ledCluster()
  cluster.latencyMs = 20
  const { leader, followers } = cluster
  const replica = { state: leader.state, lastApplied: 1 }
  const handleClient = (request: ClientRequestMessage, reply: Reply): void => {
    reply(responseTo(request, { json: '{}' }))
  }
  const server = { member: { replica, handleClient } }
  const guard = new StoreGuard(server as never, new StoreMachine().access, {})
  const guarded = guard.protect({ remote: 'client:1' } as never)
  const request = requestOf('admin', 1, { json: JSON.stringify({ kind: 'transfer', to: null }) })
  const transfer = () => new Promise((reply) => guarded.handleClient(request, reply))

  const command = encodeStoreRequest({ kind: 'access', change: { action: 'disable' } })
  const origin = { id: followers[0]?.id ?? '', ticket: 1 }
  leader.step({ kind: 'propose', proposalId: 1, entryKind: 'command', command, origin })
  cluster.run(5)
  expect(await transfer()).toMatchObject({ status: 'unavailable' })
  replica.lastApplied = 2
  expect(await transfer()).toMatchObject({ status: 'ok' })
})
