/** A server does not take its own pause for the silence of the others. */
import { expect, test } from 'vitest'
import { accepted, appendEntries } from '../raft/messages.ts'
import { leadingRig, Rig } from './fakes.ts'

const fixed = { electionTimeoutMinMs: 200, electionTimeoutMaxMs: 400 }
const adaptive = { ...fixed, adaptiveTimeoutMaxMs: 5000 }

function followingRig({ options }: { options: typeof fixed }): Rig {
  const rig = new Rig({ currentTerm: 1, options: { ...options, preVote: true } }).start()
  rig.receive(appendEntries('s2', { term: 1 })).clock.turn()
  return rig
}

/** Pauses the server for a second. Returns how long it then keeps its role without any message. */
function graceMs(rig: Rig): number {
  const { role } = rig.raft.state
  rig.clock.pass(1000)
  const resumedAt = rig.clock.time
  for (let i = 0; i < 100 && rig.raft.state.role === role; i++) rig.ring()
  return Math.round(rig.clock.time - resumedAt)
}

test('a leader stays if a second pause lengthens its timeouts', () => {
  const rig = leadingRig({ options: adaptive })
  rig.clock.pass(1000)
  rig.ring().clock.pass(1000)
  for (let i = 0; i < 20; i++) {
    rig.receive(...rig.takeMessages('appendEntriesRequest').map(accepted)).clock.turn()
    rig.ring()
  }
  expect(rig.raft.state.role.kind).toBe('leader')
})

test.each([
  ['leader', leadingRig],
  ['follower', followingRig],
])('a %s that hears nothing waits for one timeout, if timeouts adapt', (_role, start) => {
  expect(graceMs(start({ options: adaptive }))).toBe(200)
  expect(graceMs(start({ options: fixed }))).toBe(0)
})

test('a follower does not wait for a leader whose connection has closed', () => {
  const rig = followingRig({ options: adaptive })
  rig.raft.step({ kind: 'disconnected', from: 's2' }, rig.clock.time)
  expect(graceMs(rig)).toBe(0)
})

test.each([1000, 4000, 60_000])('pauses of %i ms in a row do not prevent an election', (ms) => {
  const rig = followingRig({ options: adaptive })
  for (let i = 0; i < 3; i++) rig.clock.pass(ms)
  expect(rig.raft.state.role.kind).toBe('preCandidate')
})
