/**
 * The checks of configurations (§4), each with a violation. Quorums are those of the configuration
 * in the log, also of joint ones.
 */

import {
  configuration,
  describeConfiguration,
  makeConfiguration,
} from 'kontiki/internal/consensus/raft/index.js'
import { describe, expect, test } from 'vitest'
import { configurationEntry } from '../../../../../test/harness/configurations.ts'
import { RelayedReads } from '../../../../kontiki/src/consensus/raft/reads.ts'
import { InvariantError } from '../../../src/sim/checkers/index.ts'
import { disjointQuorums, isQuorum } from '../../../src/sim/checkers/membership.ts'
import { FakeCluster } from './cluster.ts'

/** The violation that `action` causes. Null if there is none. */
function violationIn(action: () => void): string | null {
  try {
    action()
    return null
  } catch (error) {
    if (error instanceof InvariantError) return `${error.invariant}: ${error.detail}`
    throw error
  }
}

/** s1 of three or more servers leads term 1. Its no-op is on all disks and committed. */
function withLeader(size = 3): FakeCluster {
  const cluster = new FakeCluster(size)
  cluster.lead(1, 1)
  cluster.look(1)
  for (let place = 2; place <= size; place++) cluster.server(place).append(1).up.currentTerm = 1
  for (let place = 1; place <= size; place++) cluster.save(place)
  cluster.server(1).up.commitIndex = 1
  cluster.look()
  return cluster
}

function append(
  cluster: FakeCluster,
  place: number,
  term: number,
  voters: readonly string[],
  votersOld: readonly string[] | null = null,
): void {
  const { log } = cluster.server(place).up
  log.append(configurationEntry(log.lastIndex + 1, term, voters, votersOld))
}

describe('a new configuration', () => {
  test('is valid if it is joint, and the leader has committed an entry of its term', () => {
    const cluster = withLeader()
    append(cluster, 1, 1, ['s1', 's2', 's4'], ['s1', 's2', 's3'])
    expect(violationIn(() => cluster.look())).toBeNull()
  })

  test('is invalid before that', () => {
    const cluster = new FakeCluster()
    cluster.lead(1, 1)
    append(cluster, 1, 1, ['s1', 's2', 's4'], ['s1', 's2', 's3'])
    expect(violationIn(() => cluster.look())).toContain('before it has committed an entry')
  })

  test('is invalid after one that is not committed', () => {
    const cluster = withLeader()
    append(cluster, 1, 1, ['s1', 's2', 's4'], ['s1', 's2', 's3'])
    append(cluster, 1, 1, ['s1', 's2', 's4'])
    expect(violationIn(() => cluster.look())).toContain('before the one at 2 is committed')
  })

  test('is invalid if its quorums could decide independently of the current ones', () => {
    const cluster = withLeader()
    append(cluster, 1, 1, ['s3', 's4', 's5'])
    expect(violationIn(() => cluster.look())).toContain('are majorities without a common server')
  })

  test('no longer counts after it was cut off', () => {
    const cluster = withLeader()
    append(cluster, 1, 1, ['s1', 's2', 's4'], ['s1', 's2', 's3'])
    cluster.look()
    const { up } = cluster.server(1)
    up.role = { kind: 'follower', leaderId: null, reads: new RelayedReads(), offeredIndex: 0 }
    up.log.truncateSuffix(2)
    cluster.look()
    cluster.lead(1, 2)
    cluster.save(1)
    for (const place of [2, 3]) {
      cluster.server(place).append(2).up.currentTerm = 2
      cluster.save(place)
    }
    cluster.server(1).up.commitIndex = 2
    append(cluster, 1, 2, ['s1', 's2', 's3'], ['s1', 's2', 's3'])
    expect(violationIn(() => cluster.look())).toBeNull()
  })
})

test('a configuration may be committed even if its leader has stepped down at once', () => {
  const cluster = withLeader()
  append(cluster, 1, 1, ['s2', 's3'], ['s1', 's2', 's3'])
  cluster.server(1).up.role = {
    kind: 'follower',
    leaderId: null,
    reads: new RelayedReads(),
    offeredIndex: 0,
  }
  cluster.look()
  cluster.server(1).restart().append(1).up.currentTerm = 1
  append(cluster, 1, 1, ['s2', 's3'], ['s1', 's2', 's3'])
  cluster.look(1)
  const possible = cluster.checkers.possibleConfigurations()
  expect(possible.map(describeConfiguration)).toEqual([
    'voters s1 s2 s3',
    'voters s2 s3, old voters s1 s2 s3',
  ])
})

describe('an entry is committed by a quorum of the configuration in the log', () => {
  function joint(holders: readonly number[]): string | null {
    const cluster = withLeader(5)
    for (const place of holders) {
      append(cluster, place, 1, ['s1', 's4', 's5'], ['s1', 's2', 's3', 's4', 's5'])
      cluster.save(place)
    }
    cluster.server(1).up.commitIndex = 2
    return violationIn(() => cluster.look())
  }

  test('which needs both groups of a joint one', () => {
    expect(joint([1, 4, 5])).toBeNull()
    expect(joint([1, 2, 4])).toBeNull()
    expect(joint([1, 2, 3])).toContain('committed on a majority')
    expect(joint([1, 4])).toContain('committed on a majority')
  })
})

describe('quorums', () => {
  const joint = makeConfiguration(['s1', 's4', 's5'], ['s1', 's2', 's3'], ['s6'], new Map())

  test('are majorities of each group', () => {
    expect(isQuorum(joint, new Set(['s1', 's4', 's2']))).toBe(true)
    expect(isQuorum(joint, new Set(['s4', 's5', 's2', 's6']))).toBe(false)
  })

  test('are disjoint if two groups of servers can decide separately', () => {
    const three = configuration(['s1', 's2', 's3'])
    expect(disjointQuorums(three, configuration(['s1', 's2', 's3', 's4']))).toBeNull()
    expect(disjointQuorums(three, joint)).toBeNull()
    expect(disjointQuorums(three, configuration(['s3', 's4', 's5']))).not.toBeNull()
    expect(disjointQuorums(three, configuration(['s2', 's3', 's4', 's5', 's1']))).not.toBeNull()
  })
})
