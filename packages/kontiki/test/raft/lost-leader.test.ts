/** Elections after the leader's connection has closed. */
import { describe, expect, it } from 'vitest'
import { ledCluster } from './timed-cluster.ts'

describe('a closed connection', () => {
  it.each([
    [[0, 0], 1],
    [[0, 8], 1],
    [[20, 0], 1],
    [[0, 0], 20],
    [[0, 0, 0, 0], 1],
    [[3, 0, 9, 5], 1],
    [[0, 0, 0, 0], 20],
  ])('noticed after %j ms, with messages of %i ms, causes one election', (noticeMs, latencyMs) => {
    for (let seed = 1; seed <= 5; seed++) {
      const cluster = ledCluster(noticeMs.length + 1, seed)
      const { term } = cluster
      cluster.latencyMs = latencyMs
      cluster.killLeader(noticeMs)
      expect(cluster.elect()).toBeLessThan(6 * latencyMs + 10)
      expect(cluster.run(500).term).toBe(term + 1)
    }
  })

  it('elects the follower with the longer log, although its turn is later', () => {
    const cluster = ledCluster()
    const { leader, followers } = cluster
    leader.propose('x')
    leader.sent = leader.sent.filter(({ to }) => to === followers[1]?.id)
    cluster.run(2).killLeader()
    expect(cluster.elect()).toBeLessThan(40)
    expect(cluster.leader).toBe(followers[1])
  })

  it.each([2, 3, 5])('of one follower after the other leaves the leader of %i alone', (voters) => {
    const cluster = ledCluster(voters)
    const { leader, followers, term } = cluster
    for (const follower of followers) {
      follower.step({ kind: 'disconnected', from: leader.id })
      cluster.run(100)
      expect(follower.state.role).toMatchObject({ kind: 'follower', leaderId: leader.id })
    }
    expect([leader.leads, cluster.term]).toEqual([true, term])
  })

  it('of another follower means nothing', () => {
    const [one, other] = ledCluster().followers
    const deadline = one?.raft.nextDeadline
    expect(one?.step({ kind: 'disconnected', from: `${other?.id}` }).raft.nextDeadline).toBe(
      deadline,
    )
  })

  it.each([{ leaseClockDriftMax: 0.01 }, { preVote: false }])('is ignored with %j', (options) => {
    const cluster = ledCluster(3, 1, options)
    const heardAt = Math.min(...cluster.followers.map(({ state }) => state.leaderContactAt))
    cluster.killLeader()
    cluster.elect()
    expect(cluster.now - heardAt).toBeGreaterThan(200)
  })
})
