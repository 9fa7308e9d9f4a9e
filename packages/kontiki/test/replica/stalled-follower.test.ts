/** A follower whose state machine has stalled sends its clients to the leader. */
import { expect, test } from 'vitest'
import { failure, serviceOptions } from '../../src/consensus/replica/index.ts'
import { QueryService } from '../../src/consensus/replica/queries.ts'
import { clientQueryRequest, requestOf } from '../../src/consensus/wire/index.ts'
import { ReplicaWorld, resultOf, type TestServer } from './replicas.ts'

test('queries and watches are refused from the stall until the follower has caught up', () => {
  const world = new ReplicaWorld({ raft: { preVote: true, tolerateSlowDisks: true } })
  const [leader, follower] = world.electAmong() as [TestServer, TestServer]
  world.run(100)
  // The follower counts as behind until it has applied two further entries.
  const { state } = follower.replica
  const index = state.lastApplied + 1
  Object.assign(state, {
    applyBacklog: { goalIndex: index + 1, since: state.now, successorMs: Infinity },
  })
  const refusal = 'notLeader (the state machine of this server has stalled)'
  const ask = () => {
    const asked = [world.query(follower), world.query(follower, '', 'stale')]
    const query = Uint8Array.of(1)
    asked.push(world.ask(follower, requestOf('watch', world.nextRequestId(), { query })))
    world.run(100)
    return asked.map((one) => resultOf(one)?.startsWith(refusal))
  }
  expect(ask()).toEqual([false, false, false])
  world.run(2000)
  expect(ask()).toEqual([true, true, true])
  for (const text of ['x', 'y']) world.request(leader, text)
  world.run(100)
  expect(ask()).toEqual([false, false, false])
})

test.each([
  [true, 'ok'],
  [false, 'notLeader'],
])(
  'with a wait for a snapshot %s, a stalled follower answers a stale query with %s',
  (waits, is) => {
    const state = { machineIsStalled: true, role: { kind: 'follower', leaderId: 'a' } }
    const service = new QueryService({
      ...{ server: { state }, machine: { query: () => Uint8Array.of() } },
      ...{
        catchUp: { copy: 'current' },
        waitsForSnapshot: () => waits,
        options: serviceOptions({}),
      },
      refusals: { notLeader: (why: string) => failure('notLeader', why) },
    } as never)
    const statuses: string[] = []
    for (const consistency of ['stale', 'linearizable'] as const) {
      const request = clientQueryRequest(1, consistency, Uint8Array.of(1))
      service.ask(request, ({ status }) => statuses.push(status))
    }
    expect(statuses).toEqual([is, 'notLeader'])
  },
)
