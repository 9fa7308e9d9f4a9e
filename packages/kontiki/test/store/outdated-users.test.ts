/** Requests wait while a server has a change of the users that it has not applied. */
import { expect, test } from 'vitest'
import { failure, type Reply } from '../../src/consensus/replica/index.ts'
import { clientMethods } from '../../src/consensus/wire/client-methods.ts'
import { type ClientRequestMessage, requestOf, responseTo } from '../../src/consensus/wire/index.ts'
import { StoreGuard } from '../../src/store/access/guard.ts'
import { encodeStoreRequest, StoreMachine } from '../../src/store/machine/index.ts'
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

/** Guards a member. The returned function lists the requests that the guard passes on. */
function guard(member: object, leadsWithOldState = false): () => string[] {
  const server = { member: Object.assign(member, { handleClient }), leadsWithOldState }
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
  const copy = situation === 'has restarted' ? 'replaying' : 'current'
  const passed = guard({ id: leader.id, copy, replica }, !isOffered)
  expect(passed()).toEqual([...requests.keys()])

  const command = encodeStoreRequest({ kind: 'access', change: { action: 'disable' } })
  const origin = isOffered ? { origin: { id: followers[0]?.id ?? '', ticket: 1 } } : {}
  leader.step({ kind: 'propose', proposalId: 1, entryKind: 'command', command, ...origin })
  cluster.run(5)
  expect(passed()).toEqual(harmless)
  cluster.run(200)
  expect(passed()).toEqual([...requests.keys()])
})

function follower(copy: string, lastApplied: number) {
  const { id, state } = ledCluster().followers[0] ?? expect.fail('there is no follower')
  const log = { baseIndex: 5, lastIndex: 5, tailIndex: 6, epoch: 1 }
  const redirection = (why: string) => failure('notLeader', why)
  const replica = { state: { ...state, log, lastApplied: 5 }, lastApplied, redirection }
  return { id, copy, replica, whyNotCurrent: 'it is behind' }
}

test.each(['missing', 'new'])('a follower whose copy is %s passes on only the status', (copy) => {
  expect(guard(follower(copy, 0))()).toEqual(['status'])
})

test("a follower hides a leader's snapshot and the log after it, until it is restored", () => {
  const member = follower('behind', 2)
  const passed = guard(member)
  expect(passed()).toEqual(ofUsers)
  member.replica.lastApplied = 5
  expect(passed()).toEqual([...requests.keys()])
})
