/** Figure 3.2: a violation of each guarantee is detected, and similar valid behaviour is not. */
import { describe, expect, test } from 'vitest'
import { InvariantError } from '../../../src/sim/checkers/index.ts'
import { command, FakeCluster, noop } from './cluster.ts'

/** The guarantee that `action` violates. Null if there is none. */
function violationIn(action: () => void): string | null {
  try {
    action()
    return null
  } catch (error) {
    if (error instanceof InvariantError) return error.invariant
    throw error
  }
}

describe('election safety', () => {
  test('detects two leaders in one term', () => {
    const cluster = new FakeCluster()
    cluster.lead(1, 3)
    cluster.look()
    cluster.lead(2, 3)
    expect(violationIn(() => cluster.look())).toBe('election safety')
  })

  test('detects a leader that leads one term twice, with a crash in between', () => {
    const cluster = new FakeCluster()
    cluster.lead(1, 3)
    cluster.look()
    cluster.server(1).restart()
    cluster.look()
    cluster.lead(1, 3)
    expect(violationIn(() => cluster.look(1))).toBe('election safety')
  })

  test('detects a leader without a majority of the votes that were sent', () => {
    const vote = (cluster: FakeCluster, voter: number, term: number): void => {
      const { id, up } = cluster.server(voter)
      up.currentTerm = term
      cluster.save(voter, 's1')
      cluster.checkers.sent({
        kind: 'requestVoteResponse',
        from: id,
        to: 's1',
        term,
        voteGranted: true,
        requestId: 1,
      })
    }
    const cluster = new FakeCluster(4, false)
    vote(cluster, 2, 3)
    vote(cluster, 2, 3)
    cluster.lead(1, 3)
    expect(violationIn(() => cluster.look(1))).toBe('election safety')

    const fine = new FakeCluster(4, false)
    vote(fine, 2, 3)
    vote(fine, 4, 3)
    fine.lead(1, 3)
    expect(violationIn(() => fine.look(1))).toBeNull()
  })

  test('accepts leaders of different terms, one after the other', () => {
    const cluster = new FakeCluster()
    cluster.lead(1, 3)
    cluster.look()
    cluster.server(2).append(3)
    cluster.lead(2, 4)
    expect(violationIn(() => cluster.look())).toBeNull()
  })
})

describe('leader append-only', () => {
  test('detects a leader that cuts its log, even if it appends as much again', () => {
    const cluster = new FakeCluster()
    const { up } = cluster.server(1).append(1, 1)
    cluster.lead(1, 2)
    cluster.look()
    up.log.truncateSuffix(3)
    up.log.append(noop(3, 2))
    expect(violationIn(() => cluster.look(1))).toBe('leader append-only')
  })

  test('accepts a follower that cuts its log, and reports where', () => {
    const cluster = new FakeCluster()
    const { up } = cluster.server(1).append(1, 1, 2)
    cluster.look()
    up.log.truncateSuffix(2)
    up.log.append(noop(2, 3))
    expect(violationIn(() => cluster.look(1))).toBeNull()
    expect(cluster.cuts).toEqual([['s1', 2]])
  })
})

describe('log matching', () => {
  test('detects two contents for one index and term', () => {
    const cluster = new FakeCluster()
    cluster.server(1).up.log.append(command(1, 1, 7))
    cluster.look()
    cluster.server(2).up.log.append(command(1, 1, 8))
    expect(violationIn(() => cluster.look(2))).toBe('log matching')
  })

  test('detects different entries before an equal one', () => {
    const cluster = new FakeCluster()
    cluster.server(1).append(1, 3)
    cluster.look()
    cluster.server(2).append(2, 3)
    expect(violationIn(() => cluster.look(2))).toBe('log matching')
  })

  test('detects this also for a log that is gone', () => {
    const cluster = new FakeCluster()
    cluster.server(1).append(1, 3)
    cluster.look()
    cluster.server(1).restart()
    cluster.look()
    cluster.server(2).append(2, 3)
    expect(violationIn(() => cluster.look(2))).toBe('log matching')
  })

  test('accepts logs that differ where their terms do', () => {
    const cluster = new FakeCluster()
    cluster.server(1).append(1, 2, 2)
    cluster.server(2).append(1, 3)
    cluster.server(3).append(1, 2, 4)
    expect(violationIn(() => cluster.look())).toBeNull()
  })
})

/** The leader of term 2, s1, has committed entry 2 of term 2. It is on the disks of s1 and s2. */
function committed(): FakeCluster {
  const cluster = new FakeCluster()
  cluster.server(1).append(1)
  cluster.server(2).append(1)
  cluster.lead(1, 2)
  cluster.server(2).up.currentTerm = 2
  cluster.server(2).append(2)
  cluster.save(1)
  cluster.save(2)
  cluster.server(1).up.commitIndex = 2
  cluster.look()
  return cluster
}

describe('leader completeness', () => {
  test('detects a later leader without a committed entry', () => {
    const cluster = committed()
    cluster.server(3).append(1)
    cluster.lead(3, 3)
    expect(violationIn(() => cluster.look(3))).toBe('leader completeness')
  })

  test('accepts a later leader with it', () => {
    const cluster = committed()
    cluster.lead(2, 3)
    expect(violationIn(() => cluster.look(2))).toBeNull()
  })

  test('detects a leader without an entry that was committed in an earlier term', () => {
    const cluster = new FakeCluster()
    cluster.server(1).append(1)
    cluster.server(2).append(1)
    cluster.lead(1, 2)
    cluster.save(1)
    cluster.server(2).up.currentTerm = 2
    cluster.server(2).append(2)
    cluster.save(2)
    cluster.look()
    cluster.server(3).append(1)
    cluster.lead(3, 3)
    cluster.look()
    cluster.server(1).up.commitIndex = 2
    expect(violationIn(() => cluster.look(1))).toBe('leader completeness')
  })
})

describe('state machine safety', () => {
  test('detects two servers with different entries at one index', () => {
    const cluster = new FakeCluster()
    cluster.checkers.applied('s1', noop(1, 1))
    expect(violationIn(() => cluster.checkers.applied('s2', noop(1, 2)))).toBe(
      'state machine safety',
    )
    expect(violationIn(() => cluster.checkers.applied('s3', command(1, 1, 7)))).toBe(
      'state machine safety',
    )
  })

  test('detects entries that are skipped or applied again', () => {
    const cluster = new FakeCluster()
    cluster.checkers.applied('s1', noop(1, 1))
    expect(violationIn(() => cluster.checkers.applied('s1', noop(3, 1)))).toBe(
      'state machine safety',
    )
    expect(violationIn(() => cluster.checkers.applied('s1', noop(1, 1)))).toBe(
      'state machine safety',
    )
  })

  test('accepts a restarted server that applies from the beginning', () => {
    const cluster = new FakeCluster()
    cluster.checkers.applied('s1', noop(1, 1))
    cluster.server(1).restart()
    expect(violationIn(() => cluster.checkers.applied('s1', noop(1, 1)))).toBeNull()
  })
})

describe('a committed entry', () => {
  test('must not change', () => {
    const cluster = committed()
    const { up } = cluster.server(3).append(1, 3)
    up.commitIndex = 2
    expect(violationIn(() => cluster.look(3))).toBe('committed for good')
  })

  test('must not be cut off', () => {
    const cluster = committed()
    cluster.server(2).up.log.truncateSuffix(2)
    expect(violationIn(() => cluster.look(2))).toBe('committed for good')
  })

  test('may be replaced by a late leader of an earlier term that did not know of it', () => {
    const cluster = new FakeCluster()
    for (const place of [1, 2, 3]) cluster.server(place).append(1)
    cluster.server(3).append(2)
    cluster.look()
    const replace = (term: number): string | null => {
      cluster.server(3).up.log.truncateSuffix(2)
      cluster.server(3).append(term)
      return violationIn(() => cluster.look(3))
    }
    // The leader of term 5 has committed entry 2 of term 2.
    for (const place of [1, 2]) cluster.server(place).append(2).up.currentTerm = 2
    cluster.lead(1, 5)
    for (const place of [1, 2]) cluster.save(place)
    cluster.server(1).up.commitIndex = 2
    cluster.look(1)
    expect(replace(4)).toBeNull()
    expect(replace(2)).toBeNull()
    expect(replace(6)).toBe('committed for good')
  })

  test('may be cut off also if that leader has sent only the entries before it', () => {
    const cutTo = (length: number, term: number | null): string | null => {
      const cluster = new FakeCluster()
      for (const place of [1, 2, 3]) cluster.server(place).append(1, 2, 2).up.currentTerm = 2
      cluster.look()
      cluster.lead(1, 5)
      for (const place of [1, 2]) cluster.save(place)
      cluster.server(1).up.commitIndex = 3
      cluster.look(1)
      cluster.server(3).up.log.truncateSuffix(length + 1)
      if (term !== null) cluster.server(3).append(term)
      return violationIn(() => cluster.look(3))
    }
    expect(cutTo(1, 4)).toBeNull()
    expect(cutTo(1, 6)).toBe('committed for good')
    expect(cutTo(2, null)).toBe('committed for good')
  })

  test('must be on the disks of a majority', () => {
    const cluster = new FakeCluster()
    cluster.lead(1, 1)
    cluster.save(1)
    cluster.server(1).up.commitIndex = 1
    expect(violationIn(() => cluster.look(1))).toBe('committed on a majority')
  })

  test('that no server has saved is reported as that', () => {
    const cluster = new FakeCluster()
    cluster.lead(1, 1)
    cluster.server(1).up.commitIndex = 1
    expect(() => cluster.look(1)).toThrow('as committed, but it is on no disk')
  })
})
