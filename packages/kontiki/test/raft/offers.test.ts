/** A follower learns the commit of its own proposals from the leader's disk and its own. */
import { describe, expect, it } from 'vitest'
import { appendEntriesRequest, entry } from '../../src/raft/index.ts'
import { ledCluster, type TimedCluster, type TimedServer } from './timed-cluster.ts'

const latencyMs = 20

/** Returns a cluster whose leader has just received the entry at index 2 from `follower`. */
function forwarded(voters = 3, prepare = (_: TimedCluster): void => {}) {
  const cluster = ledCluster(voters, 1, { heartbeatIntervalMs: 150 })
  cluster.latencyMs = latencyMs
  const { leader } = cluster
  const [follower, other] = cluster.followers as [TimedServer, TimedServer]
  prepare(cluster)
  const [command, origin] = [Uint8Array.of(1), { id: follower.id, ticket: 7 }]
  leader.step({ kind: 'propose', proposalId: 1, entryKind: 'command', command, origin })
  const offers = () => cluster.sent.filter((one) => 'offer' in one && one.offer !== undefined)
  return { cluster, leader, follower, other, offers }
}

describe('an offer', () => {
  it('lets the follower commit before the leader, and names its proposal', () => {
    const { cluster, leader, follower, offers } = forwarded()
    cluster.run(latencyMs + 5)
    expect([follower.state.commitIndex, leader.state.commitIndex]).toEqual([2, 1])
    expect(offers()).toMatchObject([{ to: follower.id, offer: [{ ticket: 7, index: 2 }] }])
  })

  it.each(['leader', 'follower'] as const)('waits for the disk of the %s', (slow) => {
    const { cluster, ...servers } = forwarded()
    servers.other.pausedUntil = Infinity
    servers[slow].saveMs = 60
    cluster.run(latencyMs + 55)
    expect(servers.follower.state.commitIndex).toBe(1)
    cluster.run(10)
    expect(servers.follower.state.commitIndex).toBe(2)
  })

  it('ends with its term', () => {
    const { cluster, follower, other } = forwarded()
    follower.saveMs = 1000
    cluster.run(latencyMs + 5)
    const [from, to, term] = [other.id, follower.id, follower.state.currentTerm + 1]
    follower.receive({ kind: 'readIndexRequest', from, to, term, requestId: 1 })
    follower.save(follower.saves.length)
    expect(follower.state).toMatchObject({ durableIndex: 2, commitIndex: 1 })
  })

  it('is not taken in a later term', () => {
    const { cluster, follower, other, offers } = forwarded()
    cluster.run(5)
    const [from, to, term] = [other.id, follower.id, follower.state.currentTerm + 1]
    const entries = [entry(2, term, 'noop', new Uint8Array(0))]
    follower.receive(appendEntriesRequest(from, to, term, 1, term - 1, entries, 1, 1))
    follower.save(follower.saves.length)
    follower.receive(...offers())
    expect(follower.state).toMatchObject({ durableIndex: 2, commitIndex: 1 })
  })

  it('is not made among five voters', () => {
    const { cluster, follower, offers } = forwarded(5)
    cluster.run(4 * latencyMs)
    expect([follower.state.commitIndex, offers()]).toEqual([2, []])
  })

  it('is not made during a change of the members', () => {
    const { cluster, offers } = forwarded(3, ({ leader }) => {
      const { voters, addresses } = leader.state.configuration
      const change = { voters, learners: ['new'], addresses, force: false }
      leader.step({ kind: 'changeMembership', changeId: 1, ...change })
    })
    cluster.run(latencyMs + 5)
    expect(offers()).toEqual([])
  })
})

describe('a read that a follower forwards', () => {
  it.each([
    ['is granted at once, at the highest offer', 3, 0, [2]],
    ['needs a round if the follower was in another term', 3, 1, []],
    ['needs a round among five voters', 5, 0, []],
  ])('%s', (_, voters, termsAhead, indexes) => {
    const { cluster, leader, other } = forwarded(voters)
    cluster.run(5)
    const origin = { id: other.id, term: leader.state.currentTerm + termsAhead }
    leader.step({ kind: 'read', readId: 9, consistency: 'linearizable', origin })
    const granted = leader.answers.flatMap((one) => (one.kind === 'readGranted' ? [one.index] : []))
    expect(granted).toEqual(indexes)
  })
})
