/** Programs can read the core's state, so a public field stays for ever. New ones are internal. */
import { expect, test } from 'vitest'
import { ledCluster } from './timed-cluster.ts'

test('the state of the core has no new public field', () => {
  const { leader, followers } = ledCluster()
  leader.step({ kind: 'transfer', transferId: 1, to: null })
  const { state } = leader
  if (state.role.kind !== 'leader') expect.fail('the leader has stepped down')
  const [peer] = state.role.peers.values()
  const parts = {
    state,
    leader: state.role,
    follower: followers[0]?.state.role,
    peer,
    reads: state.role.reads,
    transfer: state.transfer,
    outbox: state.outbox,
  }
  const counts = Object.entries(parts).map(([name, part]) => {
    return [name, Object.keys(part ?? {}).filter((key) => key !== 'internal').length]
  })
  expect(Object.fromEntries(counts), 'put new fields into a field `internal`').toEqual({
    state: 38,
    leader: 12,
    follower: 4,
    peer: 38,
    reads: 3,
    transfer: 5,
    outbox: 16,
  })
})
