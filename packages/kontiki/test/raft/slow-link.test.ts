/** Contact between a leader and its followers while large entries are on their way. */
import { describe, expect, it } from 'vitest'
import { leaseDeadline } from '../../src/consensus/raft/leadership.ts'
import { ledCluster, type TimedCluster, type TimedServer } from './timed-cluster.ts'

const large = 'x'.repeat(100_000)

/** Runs the cluster while no message of the leader is completed, but its data is arriving. */
function runWithArrivingData(cluster: TimedCluster, ms: number): void {
  const { leader, followers } = cluster
  cluster.latencyMs = 1e6
  cluster.run(ms, () => {
    if (cluster.now % 50 !== 0) return
    for (const follower of followers) {
      follower.step({ kind: 'arriving', peer: leader.id })
      leader.step({ kind: 'arriving', peer: follower.id })
    }
  })
}

/** Runs the cluster while the entries from this server are lost, but not its pings. */
function runWithLostEntries(cluster: TimedCluster, sender: TimedServer, ms: number): void {
  const take = sender.take.bind(sender)
  sender.take = () => {
    take()
    sender.sent = sender.sent.filter((one) => {
      return one.kind !== 'appendEntriesRequest' || one.prevLogIndex === 0
    })
    return sender
  }
  sender.propose(large)
  cluster.run(ms)
}

describe('data that is arriving', () => {
  it('keeps the leader and its followers in their roles', () => {
    const cluster = ledCluster()
    const { leader, followers } = cluster
    leader.propose(large)
    runWithArrivingData(cluster, 3000)
    expect(leader.leads).toBe(true)
    for (const { state } of followers) expect(state.role.kind).toBe('follower')
  })

  it('does not keep a leader that has sent no entries', () => {
    const cluster = ledCluster()
    const { leader } = cluster
    runWithArrivingData(cluster, 500)
    expect(leader.leads).toBe(false)
  })

  it('does not extend a lease', () => {
    const cluster = ledCluster(3, 1, { leaseClockDriftMax: 0.01 })
    const { leader, now } = cluster
    leader.propose(large)
    runWithArrivingData(cluster, 1000)
    const { role } = leader.state
    expect(role.kind === 'leader' && leaseDeadline(leader.state, role)).toBeLessThan(now + 200)
    expect(leader.leads).toBe(true)
  })

  it('does not delay the election after the leader has closed its connection', () => {
    const { leader, followers } = ledCluster()
    const follower = followers[1] as TimedServer
    const deadline = follower.step({ kind: 'disconnected', from: leader.id }).raft.nextDeadline
    expect(follower.step({ kind: 'arriving', peer: leader.id }).raft.nextDeadline).toBe(deadline)
  })
})

it('an answer that may have waited behind data does not extend a lease', () => {
  const cluster = ledCluster(3, 1, { leaseClockDriftMax: 0.01 })
  const { leader } = cluster
  cluster.latencyMs = 40
  cluster.run(300)
  leader.propose(large)
  let longestMs = 0
  cluster.run(300, () => {
    const { role } = leader.state
    if (role.kind !== 'leader') return
    longestMs = Math.max(longestMs, leaseDeadline(leader.state, role) - cluster.now)
  })
  expect(longestMs).toBeGreaterThan(0)
  expect(longestMs).toBeLessThan(leader.state.options.electionTimeoutMinMs - cluster.latencyMs)
})

it('heartbeats do not repeat a large probe that is on its way', () => {
  const cluster = ledCluster()
  const follower = cluster.followers[0] as TimedServer
  follower.pausedUntil = cluster.now + 11
  cluster.leader.propose(large)
  cluster.run(10)
  follower.inbox = []
  cluster.sent.length = 0
  cluster.latencyMs = 60
  cluster.run(1000)
  const loads = cluster.sent.filter((one) => one.kind === 'appendEntriesRequest' && one.entries[0])
  expect(loads.map(({ to }) => to)).toEqual([follower.id])
})

describe('a leader whose links carry only pings', () => {
  it('is replaced once the slowest supported link would have delivered the entry', () => {
    const cluster = ledCluster()
    const { leader, term } = cluster
    runWithLostEntries(cluster, leader, 19_500)
    expect(cluster.leader).toBe(leader)
    expect(cluster.run(1500).leader).not.toBe(leader)
    expect(cluster.term).toBe(term + 1)
  })

  it('stays if the others are too few to elect another one', () => {
    const cluster = ledCluster(2)
    const { leader, term } = cluster
    runWithLostEntries(cluster, leader, 25_000)
    expect([leader.leads, cluster.term]).toEqual([true, term])
  })
})
