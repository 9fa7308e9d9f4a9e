/** The first election after a start, with `campaignsEarly`. */
import { expect, it } from 'vitest'
import { ledCluster, TimedCluster, TimedServer } from './timed-cluster.ts'

const slow = { electionTimeoutMinMs: 1000, electionTimeoutMaxMs: 2000, campaignsEarly: true }

it.each([
  [{}, true],
  [{ campaignsEarly: false }, false],
  [{ preVote: false }, false],
  [{ leaseClockDriftMax: 0.01 }, false],
])('with %j comes before the election timeout: %s', (options, isEarly) => {
  const ms = new TimedCluster(3, 1, { ...slow, ...options }).elect(5000)
  expect(ms < slow.electionTimeoutMinMs).toBe(isEarly)
})

it('does not depose a working leader that the server has not heard yet', () => {
  const cluster = ledCluster(3, 1, slow)
  const { leader, term, now } = cluster
  const { id, voters, disk, state } = cluster.followers[0] as TimedServer
  const started = new TimedServer({ id, voters, disk, now, options: state.configured })
  const receive = started.receive.bind(started)
  started.receive = (...all) => receive(...all.filter(({ kind }) => kind === 'preVoteResponse'))
  cluster.servers = cluster.servers.map((one) => (one.id === id ? started : one))
  cluster.run(500)
  expect(started.state.role.kind).toBe('preCandidate')
  expect([cluster.leader, cluster.term]).toEqual([leader, term])
})
