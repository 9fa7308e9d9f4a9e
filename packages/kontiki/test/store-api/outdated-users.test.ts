/** Requests wait while a server has a change of the users that it has not applied. */
import { expect, test } from 'vitest'
import type { Reply } from '../../src/replica/index.ts'
import { encodeStoreRequest, StoreMachine } from '../../src/store/index.ts'
import { StoreGuard } from '../../src/store-api/guard.ts'
import { clientMethods } from '../../src/wire/client-methods.ts'
import { type ClientRequestMessage, requestOf, responseTo } from '../../src/wire/index.ts'
import { ledCluster } from '../raft/timed-cluster.ts'

const questions = [
  { kind: 'members' },
  { kind: 'change', basedOn: 0, voters: ['a'], learners: [], addresses: {}, force: false },
  { kind: 'transfer', to: null },
  { kind: 'snapshot', to: null },
  { kind: 'observe', after: 0 },
]

/** A watch without a query would be a cancellation. */
const fieldsOf = (method: string) => (method === 'watch' ? { query: Uint8Array.of(1) } : {})

/** Every request except the login. The guard decides by the kind, so the fields can be missing. */
const requests = new Map<string, ClientRequestMessage>([
  ...Object.keys(clientMethods)
    .filter((method) => method !== 'login' && method !== 'admin')
    .map((method) => [method, requestOf(method as never, 1, fieldsOf(method) as never)] as const),
  ...questions.map(
    (one) => [one.kind, requestOf('admin', 1, { json: JSON.stringify(one) })] as const,
  ),
])
const ofUsers = ['register', 'command', 'query', 'watch', 'keepAlive', 'closeSession', 'status']

function handleClient(request: ClientRequestMessage, reply: Reply): void {
  reply(responseTo(request, { json: '{}' }))
}

/** Guards a server. The returned function lists the requests that the guard passes on. */
function guard(replica: object, leadsWithOldState: boolean): () => string[] {
  const server = { member: { replica, handleClient }, leadsWithOldState }
  const storeGuard = new StoreGuard(server as never, new StoreMachine().access, {})
  const guarded = storeGuard.protect({ remote: 'client:1' } as never)
  return () => {
    const names: string[] = []
    for (const [name, request] of requests) {
      guarded.handleClient(request, ({ status }) => void (status === 'ok' && names.push(name)))
    }
    return names
  }
}

test.each([
  ['has restarted', ['command', 'keepAlive', 'status']],
  ['has inherited the change', ofUsers],
  ['has offered the change to a follower', ofUsers],
])('a leader that %s passes on only %j', (situation, harmless) => {
  const cluster = ledCluster()
  cluster.latencyMs = 20
  const { leader, followers } = cluster
  const replica = {
    state: leader.state,
    get lastApplied() {
      return leader.state.lastApplied
    },
  }
  const isOffered = situation.includes('offered')
  const passed = guard(replica, !isOffered)
  // A server has current users once it has been seen to catch up.
  if (situation !== 'has restarted') expect(passed()).toEqual([...requests.keys()])

  const command = encodeStoreRequest({ kind: 'access', change: { action: 'disable' } })
  const origin = isOffered ? { origin: { id: followers[0]?.id ?? '', ticket: 1 } } : {}
  leader.step({ kind: 'propose', proposalId: 1, entryKind: 'command', command, ...origin })
  cluster.run(5)
  expect(passed()).toEqual(harmless)
  cluster.run(200)
  expect(passed()).toEqual([...requests.keys()])
})

test('a restarted follower passes on only harmless requests while it restores a snapshot', () => {
  const { state } = ledCluster().followers[0] ?? expect.fail('there is no follower')
  const snapshot = { lastIndex: state.lastApplied }
  const replica = { state: { ...state, snapshot }, lastApplied: 0, fetch: null }
  const passed = guard(replica, false)
  expect(passed()).toEqual(['command', 'keepAlive', 'status'])
  replica.lastApplied = snapshot.lastIndex
  expect(passed()).toEqual([...requests.keys()])
})

test('a member that fetches its state hides its log, and refuses other requests itself', () => {
  const { state } = ledCluster().followers[0] ?? expect.fail('there is no follower')
  const snapshot = { lastIndex: state.lastApplied }
  const replica = { state: { ...state, snapshot }, lastApplied: 0, fetch: {} }
  expect(guard(replica, false)()).toEqual([...requests.keys()].filter((one) => one !== 'observe'))
})
