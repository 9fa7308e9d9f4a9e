/** Election timeouts that follow the measured pauses and round trips. */
import { describe, expect, it } from 'vitest'
import { replicaOptions } from '../../src/api/calls/index.ts'
import { Random } from '../../src/base/random.ts'
import { appendEntriesRequest, Raft } from '../../src/consensus/raft/index.ts'
import { type DriverStatus, statusOf } from '../../src/consensus/replica/status.ts'
import { Bench } from './harness.ts'
import { ledCluster, TimedCluster } from './timed-cluster.ts'

const adaptive = { adaptiveTimeoutMaxMs: 5000 }

/** Pauses each server for 0.3 to 1 s, half of the time. */
function runBusy(cluster: TimedCluster, random: Random, ms: number): void {
  cluster.run(ms, () => {
    for (const server of cluster.servers) {
      if (cluster.now < server.pausedUntil + 300 || !random.chance(1 / 350)) continue
      server.pausedUntil = cluster.now + random.between(300, 1000)
    }
  })
}

function afterPauses(options: object, ...pausesMs: number[]) {
  const server = new Bench({ options: replicaOptions({ raft: options }).raft })
  for (const forMs of pausesMs) {
    server.now += forMs + 1
    server.step({ kind: 'paused', forMs })
  }
  return statusOf(server.state, { now: server.now } as DriverStatus)
}

describe('the election timeout', () => {
  it.each([1, 2, 3])('outgrows the pauses of busy programs, and shrinks again (%i)', (seed) => {
    const cluster = ledCluster(3, seed, adaptive)
    const random = new Random(seed)
    runBusy(cluster, random, 10_000)
    const { term } = cluster
    runBusy(cluster, random, 20_000)
    cluster.run(62_000)
    expect(cluster.term).toBe(term)
    for (const { state } of cluster.servers) expect(state.options.electionTimeoutMinMs).toBe(200)
  })

  it('outgrows round trips that are longer than the timeout', () => {
    const cluster = new TimedCluster(3, 1, adaptive)
    cluster.latencyMs = 300
    cluster.elect(20_000)
    const { leader, term } = cluster.run(3000)
    cluster.run(70_000)
    expect([leader.leads, cluster.term]).toEqual([true, term])
  })

  it('ignores slow disks, and a follower that the quorum does not need', () => {
    const cluster = ledCluster(3, 1, adaptive)
    const { leader, followers } = cluster
    for (const server of cluster.servers) server.saveMs = 1300
    for (let round = 0; round < 4; round++) {
      for (const server of followers.slice(1)) server.pausedUntil = cluster.now + 500
      leader.propose('x')
      cluster.run(2000)
    }
    expect(leader.state.options.electionTimeoutMinMs).toBe(200)
  })

  it('does not delay the second read of an entry that the disk has not returned', () => {
    const stored = {
      tailBytes: 0,
      terms: [{ lastIndex: 1, term: 1 }],
      tail: [],
      configurations: [],
    }
    const raft = new Raft({
      id: 's1',
      voters: ['s1', 's2'],
      options: replicaOptions({}).raft,
      random: new Random(1),
      now: 0,
      recovered: { currentTerm: 1, votedFor: null, entries: [], stored },
    })
    for (const now of [3000, 6000]) raft.step({ kind: 'paused', forMs: 2000 }, now)
    const message = appendEntriesRequest('s2', 's1', 1, 1, 1, [], 1, 1)
    const readsAt = (now: number): number => {
      raft.step({ kind: 'receive', message }, now)
      return raft.takeEffects().reads?.length ?? 0
    }
    expect([6000, 7599, 7600].map(readsAt)).toEqual([1, 0, 1])
    expect(raft.state.options.electionTimeoutMinMs).toBe(5000)
  })

  it('is three times the second longest delay, up to its limit', () => {
    expect(afterPauses({}, 9000).electionTimeoutMs).toEqual([200, 400])
    expect(afterPauses({}, 9000, 9000).electionTimeoutMs).toEqual([5000, 10_000])
    expect(afterPauses({}, 300, 9000, 500)).toMatchObject({
      electionTimeoutMs: [1500, 3000],
      electionTimeoutReason: 'its own pauses of 500 ms',
      configuredElectionTimeoutMs: [200, 400],
    })
  })

  it.each([
    [{ electionTimeoutMinMs: 200 }, 'fixed by the settings'],
    [{ electionTimeoutMaxMs: 400 }, 'fixed by the settings'],
    [{ adaptiveTimeoutMaxMs: null }, 'fixed by the settings'],
    [{ leaseClockDriftMax: 0.01 }, 'fixed for leases'],
  ])('stays fixed with %j', (options, electionTimeoutReason) => {
    const status = afterPauses(options, 1000, 1000)
    expect(status).toMatchObject({ electionTimeoutMs: [200, 400], electionTimeoutReason })
  })
})
