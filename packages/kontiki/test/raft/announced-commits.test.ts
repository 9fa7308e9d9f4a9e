/** When followers learn of a commit, and how many messages that takes. */
import { describe, expect, it } from 'vitest'
import { ledCluster } from './timed-cluster.ts'

describe('followers learn of a commit', () => {
  it.each([
    [['x'], 1, {}],
    [['x', 'y'], 3, {}],
    [['x', 'y'], 1, { announceDelayMs: 0 }],
  ])('of %j within %i ms with %j', (commands, ms, options) => {
    const cluster = ledCluster(3, 1, { heartbeatIntervalMs: 190, ...options })
    const { leader, followers } = cluster
    const index = 1 + commands.length
    leader.batch(() => leader.propose(...commands))
    while (leader.state.commitIndex < index) cluster.run(1)
    cluster.run(ms)
    expect(followers.map(({ state }) => state.commitIndex)).toEqual([index, index])
  })

  it('without answering', () => {
    const cluster = ledCluster(3, 1, { heartbeatIntervalMs: 190 })
    const before = cluster.sent.length
    cluster.leader.propose('x')
    const kinds = cluster.run(10).sent.map(({ kind }) => kind)
    const [request, response] = ['appendEntriesRequest', 'appendEntriesResponse']
    expect(kinds.slice(before)).toEqual([request, request, response, response, request, request])
  })

  it('also if they answer, as those of earlier releases do', () => {
    const cluster = ledCluster(3, 1, { heartbeatIntervalMs: 190 })
    const { leader, followers } = cluster
    for (const follower of followers) {
      const receive = follower.receive.bind(follower)
      follower.receive = (...all) =>
        receive(...all.map((one) => ({ ...one, isAnnouncement: false })))
    }
    for (const command of ['x', 'y']) cluster.run(10, () => leader.propose(command)).run(10)
    expect(followers.map(({ state }) => state.commitIndex)).toEqual([21, 21])
    expect(leader.notices.filter(({ kind }) => kind === 'contradiction')).toEqual([])
  })

  it.each(['steadily', 'after each commit'])('from further entries that come %s', (when) => {
    const [without, withThem] = [false, true].map((announceCommits) => {
      const cluster = ledCluster(3, 1, { announceCommits })
      const { leader } = cluster
      const before = cluster.sent.length
      cluster.run(1000, () => {
        const isIdle = leader.state.commitIndex === leader.state.log.lastIndex
        if (isIdle || when === 'steadily') leader.batch(() => leader.propose('x', 'y'))
      })
      return cluster.sent.length - before
    })
    expect(withThem).toBe(without)
  })
})
