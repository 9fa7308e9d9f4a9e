/** Leaders and elections while saves take longer than an election timeout. */
import { describe, expect, it } from 'vitest'
import type { Leader } from '../../src/consensus/raft/index.ts'
import { Bench } from './harness.ts'
import { acceptedBy } from './messages.ts'
import { ledCluster, TimedCluster } from './timed-cluster.ts'

const slowMs = 1300

function write(cluster: TimedCluster, ms: number): void {
  cluster.run(ms, () => {
    if (cluster.now % 300 === 0) cluster.servers.find(({ leads }) => leads)?.propose('x')
  })
}

describe('slow disks', () => {
  it.each([
    ['all', [slowMs, slowMs, slowMs]],
    ['the followers', [1, slowMs, slowMs]],
    ['all, a little less on a follower', [slowMs, 0.8 * slowMs, slowMs]],
  ])('on %s keep the leader, which commits', (_, saveMs) => {
    const cluster = ledCluster()
    const { leader, followers, term } = cluster
    for (const [i, server] of [leader, ...followers].entries()) server.saveMs = saveMs[i] as number
    write(cluster, 6000)
    cluster.run(2 * slowMs)
    expect([leader.leads, cluster.term]).toEqual([true, term])
    expect(leader.state.commitIndex).toBe(21)
  })

  it('delay no read, and let nothing be committed before it is saved', () => {
    const cluster = ledCluster()
    for (const server of cluster.servers) server.saveMs = slowMs
    const { leader } = cluster
    leader.propose('x').read(7)
    cluster.run(100)
    expect(leader.answers).toContainEqual({ kind: 'readGranted', readId: 7, index: 1 })
    cluster.run(1100)
    expect(leader.state.commitIndex).toBe(1)
  })

  it('make a leader hand over to the one server with a faster disk', () => {
    const cluster = ledCluster()
    const { leader, followers, term } = cluster
    for (const server of [leader, ...followers.slice(0, 1)]) server.saveMs = slowMs
    write(cluster, 10_000)
    expect([cluster.leader.id, cluster.term]).toEqual([followers[1]?.id, term + 1])
  })

  it('that never save again keep no leader in place', () => {
    const cluster = ledCluster()
    const { leader, followers } = cluster
    for (const server of followers) server.saveMs = Number.POSITIVE_INFINITY
    write(cluster, 15_000)
    expect(leader.leads).toBe(true)
    write(cluster, 2000)
    expect(leader.leads).toBe(false)
  })

  it.each([
    [[slowMs, slowMs, slowMs]],
    [[1, slowMs, slowMs]],
    [[1, 1, slowMs, slowMs, slowMs]],
    [[slowMs, 900, 2000, slowMs, 700]],
  ])('of %j ms elect a leader that stays', (saveMs) => {
    for (let seed = 1; seed <= 4; seed++) {
      const cluster = new TimedCluster(saveMs.length, seed)
      for (const [i, server] of cluster.servers.entries()) server.saveMs = saveMs[i] as number
      cluster.elect(12_000)
      const { leader, term } = cluster
      cluster.run(3000)
      expect([leader.leads, cluster.term]).toEqual([true, term])
    }
  })
})

it("a lost heartbeat does not count into the time of a follower's save", () => {
  const bench = new Bench().lead()
  const answer = () => bench.receive(...acceptedBy('s2', bench.takeSent('appendEntriesRequest')))
  answer().wake().takeSent('appendEntriesRequest')
  bench.elapse(3).propose('x').elapse(2)
  answer()
  expect((bench.state.role as Leader).peers.get('s2')?.health.saveMs).toBe(2)
})
