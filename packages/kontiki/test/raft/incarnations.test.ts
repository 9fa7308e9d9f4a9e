/**
 * The configuration contains the incarnation of each server's data directory: it is recorded when a
 * server is added, kept while the server stays, and removed with it.
 */
import { describe, expect, test } from 'vitest'
import {
  describeNotice,
  type Entry,
  emptyConfiguration,
  encodeConfiguration,
  entry,
  incarnationOf,
  type Leader,
  makeConfiguration,
} from '../../src/consensus/raft/index.ts'
import { beat, configurationAt, lastRefusal, settled } from './changing.ts'
import type { Cluster } from './cluster.ts'
import { Bench, type DiskContent } from './harness.ts'
import { appendEntries, type Place } from './messages.ts'

const three = ['s1', 's2', 's3']

function incarnationsAt(cluster: Cluster, at: string): Record<string, number> {
  return Object.fromEntries(cluster.server(at).state.configuration.incarnations ?? [])
}

function change(
  cluster: Cluster,
  voters: readonly string[],
  learners: readonly string[],
  incarnations: Readonly<Record<string, number>> = {},
): void {
  const noticesAfter = { incarnations: new Map(Object.entries(incarnations)) }
  cluster.at('s1', (s1) => s1.change(voters, learners, noticesAfter)).settle()
  beat(beat(cluster))
}

/** The data of all voters is recorded, and s4 was added as a learner. */
function withLearner(): Cluster {
  const cluster = settled(3, ['s4'])
  change(cluster, three, ['s4'], { s1: 1, s2: 2, s3: 3, s4: 4 })
  return cluster
}

describe('the incarnation of a server’s data', () => {
  test('is sent to every server with the change that adds it', () => {
    const cluster = withLearner()
    for (const id of [...three, 's4']) {
      expect(incarnationsAt(cluster, id)).toEqual({ s1: 1, s2: 2, s3: 3, s4: 4 })
    }
    expect(incarnationOf(cluster.server('s1').state.configuration, 's4')).toBe(4)
    expect(incarnationOf(cluster.server('s1').state.configuration, 's5')).toBeNull()
  })

  test('stays through changes that do not mention it, joint ones included', () => {
    const cluster = withLearner()
    cluster.at('s1', (s1) => s1.change(['s1', 's2', 's4']))
    expect(configurationAt(cluster.server('s1'))).toBe('124/123')
    expect(incarnationsAt(cluster, 's1')).toEqual({ s1: 1, s2: 2, s3: 3, s4: 4 })
    cluster.settle()
    beat(beat(cluster))
    expect(configurationAt(cluster.server('s4'))).toBe('124')
    expect(incarnationsAt(cluster, 's4')).toEqual({ s1: 1, s2: 2, s4: 4 })
  })

  test('is removed with a learner, also while the voters change', () => {
    const cluster = withLearner()
    change(cluster, ['s1', 's2'], [])
    expect(configurationAt(cluster.server('s1'))).toBe('12')
    expect(incarnationsAt(cluster, 's2')).toEqual({ s1: 1, s2: 2 })
  })

  test('of a voter is never replaced: the voter must be removed and added again', () => {
    const cluster = withLearner()
    change(cluster, three, ['s4'], { s3: 33 })
    expect(lastRefusal(cluster.server('s1'))).toBe('unchanged')
    change(cluster, three, [], { s3: 33 })
    expect(incarnationsAt(cluster, 's1')).toEqual({ s1: 1, s2: 2, s3: 3 })
    change(cluster, ['s1', 's2'], [])
    expect(incarnationsAt(cluster, 's1')).toEqual({ s1: 1, s2: 2 })
    change(cluster, ['s1', 's2'], ['s3'], { s3: 33 })
    expect(incarnationsAt(cluster, 's2')).toEqual({ s1: 1, s2: 2, s3: 33 })
  })

  test('may be added later for a learner, and for a voter without one', () => {
    const cluster = settled(3, ['s4'])
    change(cluster, three, ['s4'])
    expect(incarnationsAt(cluster, 's1')).toEqual({})
    change(cluster, three, ['s4'], { s3: 3, s4: 4 })
    change(cluster, three, ['s4'], { s3: 33, s4: 44 })
    expect(incarnationsAt(cluster, 's1')).toEqual({ s3: 3, s4: 44 })
  })

  test('resets the matchIndex of a learner when it changes', () => {
    const cluster = withLearner()
    const peerOf = () => (cluster.server('s1').state.role as Leader).peers.get('s4')
    const before = peerOf()?.matchIndex
    expect(before).toBeGreaterThan(0)
    cluster.at('s1', (s1) => s1.change(three, ['s4'], { incarnations: new Map([['s4', 44]]) }))
    expect(peerOf()?.matchIndex).toBe(0)
    // It may not vote either before it has caught up with its new data.
    cluster.settle(three)
    cluster.at('s1', (s1) => s1.change([...three, 's4']))
    expect(lastRefusal(cluster.server('s1'))).toBe('notCaughtUp s4')
    beat(beat(cluster))
    expect(peerOf()?.matchIndex).toBeGreaterThan(before ?? 0)
  })
})

describe('a server that returns empty under its old name', () => {
  const disk = (): DiskContent => ({ currentTerm: 0, votedFor: null, entries: [] })

  function configurationWith(
    index: number,
    learners: readonly string[],
    mine: number | null,
  ): Entry {
    const named = new Map(mine === null ? [] : [['s3', mine]])
    const made = makeConfiguration(['s1', 's2'], null, learners, new Map(), named)
    return entry(index, 1, 'configuration', encodeConfiguration(made))
  }

  function noticesAfter(bench: Bench, ...entries: readonly Entry[]): string[] {
    const first = entries[0]?.index ?? 1
    const commit = first + entries.length - 1
    const prev: Place = first === 1 ? [0, 0] : [first - 1, 1]
    bench.notices.length = 0
    const fields = { to: 's3', term: 1, prev, entries, leaderCommit: commit }
    bench.receive(appendEntries('s1', fields))
    expect(bench.state.commitIndex).toBe(commit)
    return bench.notices
      .filter(({ kind }) => kind === 'removed' || kind === 'added')
      .map((notice) => describeNotice(notice))
  }

  function joining(content = disk(), incarnation = 33): Bench {
    return new Bench({ id: 's3', incarnation, configuration: emptyConfiguration, disk: content })
  }

  const [before, removal] = [configurationWith(1, ['s3'], 3), configurationWith(2, [], null)]

  test.each([
    [3, 'leader'],
    [33, 'follower'],
  ])('with incarnation %i is %s, if its log ends where 3 was the only voter', (own, role) => {
    const alone = makeConfiguration(['s3'], null, [], new Map(), new Map([['s3', 3]]))
    const bench = joining(disk(), own)
    noticesAfter(bench, entry(1, 1, 'configuration', encodeConfiguration(alone)))
    bench.save().timeOut().save()
    expect(bench.state.role.kind).toBe(role)
  })

  test('ignores the removal of its predecessor, and reports when it is added itself', () => {
    const content = disk()
    const bench = joining(content)
    expect(noticesAfter(bench, before)).toEqual([])
    expect(noticesAfter(bench, removal)).toEqual([])
    expect(bench.state.wasMember).toBe(false)
    // Also after a restart with these entries.
    const again = joining(content)
    expect(again.state.wasMember).toBe(false)
    expect(noticesAfter(again, configurationWith(3, ['s3'], 33))).toEqual([
      'was added by configuration 3',
    ])
    expect(noticesAfter(again, configurationWith(4, ['s3'], 33))).toEqual([])
    expect(noticesAfter(again, configurationWith(5, [], null))).toEqual([
      'was removed by configuration 5',
    ])
    expect(again.state.wasMember).toBe(true)
    expect(joining(content).state.wasMember).toBe(true)
  })

  test('reports its own removal', () => {
    const bench = joining(disk(), 3)
    expect(noticesAfter(bench, before)).toEqual(['was added by configuration 1'])
    expect(noticesAfter(bench, removal)).toEqual(['was removed by configuration 2'])
  })

  test('reports that of any server with its name, if no incarnation is recorded', () => {
    const bench = joining()
    expect(noticesAfter(bench, configurationWith(1, ['s3'], null), removal)).toEqual([
      'was removed by configuration 2',
    ])
  })
})
