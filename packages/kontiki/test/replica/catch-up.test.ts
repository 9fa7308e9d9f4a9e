/** When a member is current, in simulated time. */
import { expect, test } from 'vitest'
import { CatchUp } from '../../src/consensus/replica/catch-up.ts'
import { ledCluster } from '../raft/timed-cluster.ts'
import { ReplicaWorld, type TestServer } from './replicas.ts'

const raft = { preVote: true, tolerateSlowDisks: true }

function startWorld() {
  const world = new ReplicaWorld({ raft })
  const [leader, follower, third] = world.electAmong() as [TestServer, TestServer, TestServer]
  world.request(leader, 'first')
  world.run(200)
  return { world, leader, follower, third }
}

/** Lets time pass, and returns each state in which the copy of a server was meanwhile. */
function copiesDuring(world: ReplicaWorld, { replica }: TestServer, ms: number): string[] {
  const seen = new Set<string>()
  for (const end = world.now + ms; world.now < end; world.run(5)) seen.add(replica.catchUp.copy)
  return [...seen]
}

test('a restarted member is current only once it has applied what a leader has committed', () => {
  const { world, leader, follower } = startWorld()
  world.cutOff.add(follower.id)
  const restarted = world.restart(follower)
  world.request(leader, 'missed')
  expect(copiesDuring(world, restarted, 3000)).toEqual(['replaying'])
  expect(restarted.replica.status().notCurrent).toContain('has no leader')
  world.cutOff.clear()
  world.runUntil(() => restarted.replica.catchUp.copy === 'current', 'it is current')
  expect(restarted.replica.lastApplied).toBe(leader.replica.lastApplied)
  expect(restarted.replica.status()).not.toHaveProperty('notCurrent')
})

test('a member stays current in an election, and without a majority', () => {
  const { world, leader, follower, third } = startWorld()
  world.cutOff.add(leader.id)
  expect(copiesDuring(world, follower, 3000)).toEqual(['current'])
  world.cutOff.add(third.id)
  expect(copiesDuring(world, follower, 10_000)).toEqual(['current'])
})

test('a member stays current if it loses messages for a moment', () => {
  const { world, leader, follower } = startWorld()
  world.deaf.add(follower.id)
  world.request(leader, 'missed')
  world.run(1000)
  world.deaf.clear()
  expect(copiesDuring(world, follower, 1000)).toEqual(['current'])
  expect(follower.replica.lastApplied).toBe(leader.replica.lastApplied)
})

/** A follower whose log ends at index 1, and a leader whose messages the test chooses. */
function followerAlone() {
  const { leader, followers } = ledCluster()
  const { state } = followers[0] ?? expect.fail('there is no follower')
  const term = state.currentTerm
  const applier = { lastApplied: state.log.lastIndex, lastAppliedTerm: term }
  const time = { ms: 0 }
  const changes: string[] = []
  const changed = () => void changes.push(catchUp.copy)
  const catchUp = new CatchUp({ state, applier, lacksState: false, now: () => time.ms, changed })
  const hear = (leaderCommit: number, prevLogIndex = state.log.lastIndex, inTerm = term) => {
    const fields = { term: inTerm, prevLogIndex, prevLogTerm: term, entries: [], leaderCommit }
    catchUp.received({ kind: 'appendEntriesRequest', from: leader.id, ...fields } as never)
  }
  const apply = (lastApplied: number, afterMs: number, lastAppliedTerm = term) => {
    time.ms += afterMs
    Object.assign(applier, { lastApplied, lastAppliedTerm })
    catchUp.update()
  }
  return { catchUp, time, changes, term, hear, apply }
}

test('a gap that lasts shows that the member needs a copy, and pings do not hide it', () => {
  const { catchUp, time, changes, hear } = followerAlone()
  hear(1)
  for (; time.ms <= 2000; time.ms += 50) {
    hear(500, 400)
    hear(500, 0)
    expect(catchUp.copy).toBe('current')
  }
  hear(500, 400)
  expect(changes).toEqual(['current', 'behind'])
  expect(catchUp.problem).toContain('it has applied 1 of 500 entries')
})

test.each([
  [2, 'current'],
  [400, 'behind'],
])('after a long time without a leader, a gap up to entry %i leaves it %s', (index, expected) => {
  const { catchUp, time, hear } = followerAlone()
  hear(1)
  time.ms += 2500
  hear(index, index)
  expect(catchUp.copy).toBe(expected)
  time.ms += 2500
  hear(index, index)
  expect(catchUp.copy).toBe('behind')
})

test("a new leader's low commit index is not enough, and an old leader's does not count", () => {
  const { catchUp, term, hear, apply } = followerAlone()
  hear(1, 1, term - 1)
  hear(0, 1, term + 1)
  apply(7, 10)
  expect(catchUp.copy).toBe('behind')
  apply(8, 10, term + 1)
  expect(catchUp.copy).toBe('current')
})

test('after a long catch-up, a member also applies the entries that were added meanwhile', () => {
  const { catchUp, hear, apply } = followerAlone()
  hear(1000)
  hear(1300)
  apply(1000, 30_000)
  hear(1330)
  apply(1300, 3000)
  expect(catchUp.copy).toBe('behind')
  hear(1333)
  apply(1330, 300)
  expect(catchUp.copy).toBe('current')
})

test('a member becomes current although each write takes 10 seconds on all members', () => {
  const { catchUp, hear, apply } = followerAlone()
  hear(2)
  for (const index of [2, 3]) {
    hear(index + 1)
    apply(index, 10_000)
  }
  expect(catchUp.copy).toBe('current')
})

test('a member that has lost data has no copy until it is current again', () => {
  const { catchUp, changes, hear, apply } = followerAlone()
  hear(1)
  catchUp.lostData()
  catchUp.update()
  hear(5)
  apply(4, 10)
  expect(catchUp.copy).toBe('missing')
  apply(5, 10)
  expect(changes).toEqual(['current', 'missing', 'current'])
})
