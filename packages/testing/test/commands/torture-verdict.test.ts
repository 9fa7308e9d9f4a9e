/**
 * What `kontiki torture` counts: exactly-once effects and the order of changes, in constructed
 * histories.
 */

import type { ServerStatus } from 'kontiki'
import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import {
  defaultRange,
  everyKey,
  type KeyValue,
  type Operation,
} from 'kontiki/internal/store/machine/index.js'
import { putOf } from 'kontiki/internal/store/protocol/index.js'
import { describe, expect, test } from 'vitest'
import { emptyStore, executeInModel, StoreHistory } from '../../src/linearizability/index.ts'
import { checkChurnCoverage } from '../../src/torture/churn.ts'
import { judge } from '../../src/torture/judgement.ts'
import type { Attempt } from '../../src/torture/recorder.ts'
import { whyUnsettled } from '../../src/torture/torture.ts'

describe('answers and changes', () => {
  const key = utf8Encode('k')
  const put = (serial: string) => putOf(key, utf8Encode(serial), 0n)
  const remove = { kind: 'delete', keys: { kind: 'key', key }, withPrevious: false } as const
  const read = { ...defaultRange, keys: everyKey }

  /** Executes the requests one after the other, and judges the run after `falsify`. */
  function judged(
    requests: readonly Operation[],
    falsify: (attempts: Attempt[], second: KeyValue[]) => void = () => {},
  ) {
    let state = emptyStore
    const attempts = requests.map((request): Attempt => {
      const minRevision = state.revision
      const next = executeInModel(state, request, 1)
      state = next.state
      return { request, minRevision, outcome: next.result }
    })
    const changes = new StoreHistory(state).revisions.flat()
    const second = [...changes]
    falsify(attempts, second)
    return judge(
      attempts,
      [changes, second].map((own) => ({ keys: everyKey, changes: own })),
    )
  }

  const withLast = (fields: Partial<Attempt>) => (attempts: Attempt[]) =>
    Object.assign(attempts.at(-1) as Attempt, fields)

  test('pass if unknown requests took effect once or never', () => {
    const judgement = judged([put('1'), read, remove, put('2'), remove], (attempts) => {
      for (const attempt of attempts.slice(2)) attempt.outcome = 'unknown'
      attempts.push({ request: put('3'), minRevision: 1, outcome: 'unknown' })
    })
    expect(judgement).toEqual({ linearizable: 'ok', unknownApplied: 3, problems: [] })
  })

  const answer = (revision: number) => ({ kind: 'put', revision, previous: null }) as const
  const nothing = { kind: 'range', revision: 2, entries: [], count: 0, more: false } as const

  test.each<[string, Operation, Partial<Attempt>, string]>([
    ['an old read', read, { minRevision: 3 }, 'but 3 was in an answer before'],
    ['a change before its request', put('2'), { minRevision: 3 }, 'but 3 was in an answer before'],
    ['a wrong read', read, { outcome: nothing }, 'its answer is wrong'],
    ['a lost change', put('2'), { outcome: answer(4) }, 'which no watch has reported'],
    ['another change', put('2'), { request: put('3') }, 'a watch reports other changes'],
    ['a revision that is used twice', put('2'), { outcome: answer(2) }, 'like another change'],
    ['a change that was denied', put('2'), { outcome: 'notApplied' }, 'revision 3 puts 2 to k'],
    ['a deletion that was denied', remove, { outcome: 'notApplied' }, 'revision 3 deletes k'],
    [
      'an early unknown change',
      put('2'),
      { outcome: 'unknown', minRevision: 3 },
      'revision 3 puts 2',
    ],
  ])('fail with %s', (_, request, fields, problem) => {
    const { linearizable, problems } = judged([put('1'), request], withLast(fields))
    expect([linearizable, problems[0]]).toEqual(['illegal', expect.stringContaining(problem)])
  })

  test.each([{}, { outcome: 'unknown' as const }])('fail with a second execution: %j', (fields) => {
    const { problems } = judged([put('1'), put('1')], (attempts) => {
      attempts.pop()
      withLast(fields)(attempts)
    })
    expect(problems).toEqual([expect.stringContaining('revision 3 puts 1 to k')])
  })

  test('fail if a watch misses a change', () => {
    const { problems } = judged([put('1'), put('2')], (_, second) => second.shift())
    expect(problems).toEqual([expect.stringContaining('a watch is wrong: revision 2 is missing')])
  })

  test('have no verdict without watches', () => {
    expect(judge([], []).linearizable).toBe('unknown')
  })
})

describe('the changes of members', () => {
  const churn = { add: 1, remove: 1, replace: 1, transfer: 0, attemptsFailed: 0 }
  const bytes = { directoryBytes: 0, directoryBytesMax: 1 }
  const sights = { leaders: 2, snapshotsTaken: 1, snapshotsInstalled: 1, ...bytes }

  test('pass with some of each kind', () => {
    expect(checkChurnCoverage(churn, sights, 90_000)).toEqual([])
  })

  test.each([
    [{ ...churn, add: 0 }, sights, 'no server was added'],
    [{ ...churn, remove: 0 }, sights, 'no server was removed'],
    [{ ...churn, replace: 0 }, sights, 'no server was replaced'],
    [churn, { ...sights, snapshotsTaken: 0 }, 'no snapshot was taken'],
    [churn, { ...sights, snapshotsInstalled: 0 }, 'no new server received a snapshot'],
    [churn, { ...sights, leaders: 1 }, 'the leader never changed'],
    [churn, { ...sights, leaders: 0 }, 'the leader never changed'],
  ])('are reported after a minute if one kind is missing: %#', (counts, seen, what) => {
    expect(checkChurnCoverage(counts, seen, 59_999)).toEqual([`${what} within 60 s of churn`])
    expect(checkChurnCoverage(counts, seen, 59_000)).toEqual([])
    expect(checkChurnCoverage(null, seen, 59_999)).toEqual([])
  })
})

describe('a cluster at rest', () => {
  const status = (id: string, given: Partial<ServerStatus> = {}): ServerStatus =>
    ({
      ...{ id, role: id === 'a' ? 'leader' : 'follower', leaderId: 'a', term: 3 },
      ...{ lastApplied: 7, lastLogIndex: 7, digest: 'd' },
      ...given,
    }) as ServerStatus

  test('has one leader, which all follow, with the same log and state', () => {
    expect(whyUnsettled([status('a'), status('b'), status('c')])).toBeNull()
  })

  test.each([
    [[status('a'), null], '1 of 2 servers do not answer'],
    [[status('b'), status('c')], '0 servers lead'],
    [[status('a'), status('b', { role: 'leader' })], '2 servers lead'],
    [[status('a'), status('b', { leaderId: null })], 'b does not follow a in term 3'],
    [[status('a'), status('b', { term: 2 })], 'b does not follow a in term 3'],
    [[status('a', { lastApplied: 6 })], 'a has applied 6 of 7 entries'],
    [[status('a'), status('b', { lastApplied: 6 })], 'b has applied 6 of 7 entries'],
    [[status('a'), status('b', { lastLogIndex: 8 })], 'b has applied 7 of 7 entries'],
    [[status('a'), status('b', { digest: 'e' })], 'the states of b and a differ'],
  ])('does not have one of these problems', (statuses, reason) => {
    expect(whyUnsettled(statuses)).toBe(reason)
  })
})
