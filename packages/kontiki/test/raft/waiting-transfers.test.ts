/** Requests for a leadership transfer leave the leader most of its time for proposals. */
import { describe, expect, it } from 'vitest'
import { Bench } from './harness.ts'
import { accepted, acceptedBy } from './messages.ts'
import { ledCluster, type TimedCluster, type TimedServer } from './timed-cluster.ts'

function propose(leader: TimedServer): void {
  leader.step({ kind: 'propose', proposalId: 1, entryKind: 'command', command: Uint8Array.of(1) })
}

const transferAnswers = ({ answers }: TimedServer) => answers.filter((one) => 'transferId' in one)

/**
 * Proposes every 10 ms for four seconds, and asks for a transfer as soon as the last request has an
 * answer. Returns the share of the proposals that were refused.
 */
function refusedShare(cluster: TimedCluster, to: string | null): number {
  const { leader } = cluster
  let asked = 0
  cluster.run(4000, () => {
    if (cluster.now % 10 !== 0) return
    propose(leader)
    if (transferAnswers(leader).length < asked) return
    leader.step({ kind: 'transfer', transferId: asked++, to })
  })
  return leader.answers.filter(({ kind }) => kind === 'refused').length / 400
}

/** Returns a cluster in which `target` has been down, or slow to save, for half a second. */
function withTarget(fault: 'down' | 'slow') {
  const cluster = ledCluster()
  const { leader } = cluster
  const [target, other] = cluster.followers as [TimedServer, TimedServer]
  if (fault === 'down') target.pausedUntil = Infinity
  else target.saveMs = 1000
  propose(leader)
  return { cluster: cluster.run(500), leader, target, other }
}

/** Drops each TimeoutNow before the server receives it. */
function ignoreTimeoutNow(server: TimedServer): void {
  const receive = server.receive.bind(server)
  server.receive = (...all) => receive(...all.filter(({ kind }) => kind !== 'timeoutNowRequest'))
}

describe('repeated requests for a transfer', () => {
  it.each([
    ['down', 'unreachable'],
    ['slow', 'behind'],
  ] as const)('refuse no proposal if the target is %s', (fault, obstacle) => {
    const { cluster, leader, target } = withTarget(fault)
    expect(refusedShare(cluster, target.id)).toBe(0)
    expect(transferAnswers(leader)[0]).toMatchObject({ refusal: 'timedOut', obstacle })
  })

  it('refuse proposals for one election timeout if the target dies in the middle', () => {
    const cluster = ledCluster()
    const target = cluster.followers[0] as TimedServer
    target.pausedUntil = Infinity
    expect(refusedShare(cluster, target.id)).toBeCloseTo(0.1, 1)
  })

  it('refuse a fifth of the proposals if the target answers, but never takes over', () => {
    const cluster = ledCluster()
    const target = cluster.followers[0] as TimedServer
    ignoreTimeoutNow(target)
    expect(refusedShare(cluster, target.id)).toBeCloseTo(0.2, 1)
    expect(transferAnswers(cluster.leader)[1]).toMatchObject({ obstacle: 'failedRecently' })
  })

  it('without a target choose another successor after a failure', () => {
    const cluster = ledCluster()
    const { leader } = cluster
    const [target, other] = cluster.followers as [TimedServer, TimedServer]
    ignoreTimeoutNow(other)
    target.saveMs = 20
    // Under this load, `other` has the longer log at all times.
    const write = () => void (cluster.now % 5 === 0 && propose(leader))
    for (const transferId of [1, 2]) {
      cluster.run(500, write)
      leader.step({ kind: 'transfer', transferId, to: null })
    }
    expect(transferAnswers(leader)).toMatchObject([{ refusal: 'timedOut' }])
    expect(cluster.run(200, write).leader).toBe(target)
  })
})

describe('a transfer that waits for its target', () => {
  it('begins when the target has caught up', () => {
    const { cluster, leader, target } = withTarget('down')
    leader.step({ kind: 'transfer', transferId: 1, to: target.id })
    target.pausedUntil = cluster.now + 100
    cluster.run(300)
    expect(transferAnswers(leader)).toMatchObject([{ kind: 'transferred', leaderId: target.id }])
  })

  it('then has a whole election timeout, which a slow target needs under load', () => {
    const cluster = ledCluster()
    const { leader } = cluster
    const target = cluster.followers[0] as TimedServer
    target.saveMs = 150
    const write = () => void (cluster.now % 10 === 0 && propose(leader))
    cluster.run(500, write)
    leader.step({ kind: 'transfer', transferId: 1, to: target.id })
    cluster.run(1000, write)
    expect(transferAnswers(leader)).toMatchObject([{ kind: 'transferred', leaderId: target.id }])
  })

  it('does not delay the transfer of a closing leader', () => {
    const { cluster, leader, target, other } = withTarget('down')
    leader.step({ kind: 'transfer', transferId: 1, to: target.id })
    leader.step({ kind: 'transfer', transferId: 2, to: null })
    cluster.run(20)
    expect(transferAnswers(leader)).toMatchObject([
      { transferId: 1, refusal: 'transferring' },
      { transferId: 2, kind: 'transferred', leaderId: other.id },
    ])
  })

  it('is refused when the leader steps down', () => {
    const { cluster, leader, target, other } = withTarget('down')
    other.pausedUntil = Infinity
    cluster.run(200)
    leader.step({ kind: 'transfer', transferId: 1, to: target.id })
    cluster.run(300)
    expect(transferAnswers(leader)).toMatchObject([{ refusal: 'notLeader' }])
  })
})

it.each([
  [299, 's2'],
  [300, undefined],
])('after %i ms of silence, with a timeout of 300 ms, a transfer begins to %s', (ms, to) => {
  const bench = new Bench({ options: { electionTimeoutMaxMs: 300 } }).lead()
  bench.receive(...bench.takeSent('appendEntriesRequest').map(accepted))
  for (let left = ms; left > 0; left--) {
    bench.elapse(1).receive(...acceptedBy('s3', bench.takeSent('appendEntriesRequest')))
  }
  expect(bench.step({ kind: 'transfer', transferId: 1, to: 's2' }).state.transfer?.to).toBe(to)
})
