/**
 * What a server remembers of other servers' promises, and how it detects that one has lost data.
 */
import { describe, expect, test } from 'vitest'
import {
  type AppendEntriesRequest,
  acknowledgedBy,
  configuration,
  missingAcknowledgements,
} from '../../src/consensus/raft/index.ts'
import { Bench } from './harness.ts'
import { accepted, appendEntries, refused, requestVote } from './messages.ts'

describe('what is missing of a promise', () => {
  const committed = [{ term: 5, index: 12 }]
  const promised = { incarnation: 1, term: 5, matchIndex: 20, committed }

  test.each<[string, number, number, string | null]>([
    ['nothing is missing', 5, 20, null],
    ['there is more than promised', 5, 21, null],
    ['the term is missing', 4, 30, 'term 5, and it has only heard of 4'],
    ['entries are missing', 5, 19, 'entries through 20, and its log ends with 19'],
    ['entries that a later leader may have replaced are not missing', 6, 12, null],
    [
      'committed entries are missing in any term',
      6,
      11,
      'entries through 12, and its log ends with 11',
    ],
  ])('%s', (_, term, lastIndex, missing) => {
    expect(missingAcknowledgements(promised, { term, lastIndex, rebuildTerm: 0 })).toBe(missing)
  })

  test('nothing is missing of a log that was given up since, if the server knows it', () => {
    const kept = { term: 6, lastIndex: 0 }
    expect(missingAcknowledgements(promised, { ...kept, rebuildTerm: 6 })).toBeNull()
    expect(missingAcknowledgements(promised, { ...kept, rebuildTerm: 5 })).toContain(
      'entries through 12',
    )
    expect(missingAcknowledgements(promised, { term: 4, lastIndex: 0, rebuildTerm: 4 })).toContain(
      'term 5',
    )
  })

  test('what a server promised since it is being rebuilt, and nothing from before', () => {
    const since = { term: 7, matchIndex: 8, committed: [{ term: 7, index: 6 }, ...committed] }
    const rebuilt = { ...promised, ...since }
    const kept = { term: 8, rebuildTerm: 7 }
    expect(missingAcknowledgements(rebuilt, { ...kept, lastIndex: 6 })).toBeNull()
    expect(missingAcknowledgements(rebuilt, { ...kept, lastIndex: 5 })).toContain(
      'entries through 6',
    )
    expect(missingAcknowledgements(rebuilt, { ...kept, term: 7, lastIndex: 7 })).toContain(
      'entries through 8',
    )
    // Without that mark it is another copy of the directory.
    expect(missingAcknowledgements(rebuilt, { term: 8, rebuildTerm: 0, lastIndex: 6 })).toContain(
      'through 12',
    )
  })
})

describe('a server remembers', () => {
  test('of a follower: its term, what it acknowledged, and what of that is committed', () => {
    const bench = new Bench({ voters: 5, log: [1, 1] }).lead(2)
    const [request] = bench.takeSent('appendEntriesRequest').filter(({ to }) => to === 's2')
    expect(acknowledgedBy(bench.state, 's5')).toBeNull()
    expect(acknowledgedBy(bench.state, 's2')).toMatchObject({ term: 2, matchIndex: 0 })
    if (request === undefined) throw new Error('a leader speaks at once')
    bench.receive(accepted(request))
    expect(acknowledgedBy(bench.state, 's2')).toMatchObject({ term: 2, matchIndex: 3 })
    expect(acknowledgedBy(bench.state, 's2')).toMatchObject({ committed: [] })
  })

  test('the promises to a former leader, under the term in which it led', () => {
    const bench = new Bench({ voters: 3, log: [1, 1] }).lead(2).propose('x')
    const sent = bench.takeSent('appendEntriesRequest').filter(({ to }) => to === 's2')
    bench.receive(...sent.map((request) => accepted(request)))
    const before = acknowledgedBy(bench.state, 's2')
    const last = bench.takeSent('appendEntriesRequest').filter(({ to }) => to === 's2')
    bench.receive(...last.map((request) => accepted(request)))
    const { lastIndex } = bench.state.log
    const committed = [{ term: 2, index: lastIndex }]
    const promise = { term: 2, matchIndex: lastIndex, committed }
    expect(acknowledgedBy(bench.state, 's2')).toMatchObject(promise)
    expect(before?.matchIndex).toBeLessThanOrEqual(lastIndex)
    bench.receive(appendEntries('s3', { term: 9, prev: [lastIndex, 2] }))
    expect(bench.state.currentTerm).toBe(9)
    expect(acknowledgedBy(bench.state, 's2')).toMatchObject(promise)
    expect(acknowledgedBy(bench.state, 's3')).toMatchObject({ term: 9, matchIndex: 0 })
  })

  test('of a follower that is rebuilt: what it acknowledges now, and what it did before', () => {
    const options = { appendEntriesBytesMax: 1 }
    const bench = new Bench({ voters: 3, log: [1, 1, 1], options }).lead(2)
    const answerAll = (): void => {
      const requests = bench.takeSent('appendEntriesRequest').filter(({ to }) => to === 's2')
      bench.receive(...requests.map((request) => accepted(request)))
    }
    answerAll()
    bench.propose('x')
    answerAll()
    expect(acknowledgedBy(bench.state, 's2')?.committed).toEqual([{ term: 2, index: 5 }])
    // It has given up its log, and follows a leader in a term that is new to it.
    bench.receive(appendEntries('s3', { term: 8, prev: [5, 2] })).lead(9)
    const probe = (): AppendEntriesRequest => {
      const requests = bench.takeSent('appendEntriesRequest')
      return requests.find(({ to }) => to === 's2') as AppendEntriesRequest
    }
    bench.receive(refused(probe(), [1, 1]))
    bench.receive(accepted(probe()))
    expect(acknowledgedBy(bench.state, 's2')?.committed).toEqual([
      { term: 9, index: 2 },
      { term: 2, index: 5 },
    ])
  })

  test('of a candidate, a voter and a leader: the term', () => {
    const bench = new Bench({ voters: 5, log: [1] })
    bench.receive(requestVote('s2', { term: 4, last: [1, 1] }))
    expect(acknowledgedBy(bench.state, 's2')).toMatchObject({ term: 4, committed: [] })
    bench.receive(appendEntries('s3', { term: 6, prev: [1, 1] }))
    expect(acknowledgedBy(bench.state, 's3')).toMatchObject({ term: 6 })
    bench.lead(7)
    expect(acknowledgedBy(bench.state, 's4')).toBeNull()
    expect(acknowledgedBy(bench.state, 's2')).toMatchObject({ term: 7 })
  })

  test('nothing of unknown servers, since any sender can invent names', () => {
    const bench = new Bench({ voters: 3, log: [1] })
    bench.receive(requestVote('s9', { term: 4, last: [1, 1] }))
    expect(acknowledgedBy(bench.state, 's9')).toBeNull()
  })

  test('the data directory that the configuration names', () => {
    const known = { ...configuration(['s1', 's2', 's3']), incarnations: new Map([['s2', 77]]) }
    const bench = new Bench({ configuration: known, log: [1] })
    bench.receive(requestVote('s2', { term: 4, last: [1, 1] }))
    expect(acknowledgedBy(bench.state, 's2')).toMatchObject({ incarnation: 77, term: 4 })
    bench.receive(requestVote('s3', { term: 5, last: [1, 1] }))
    expect(acknowledgedBy(bench.state, 's3')).toMatchObject({ incarnation: null, term: 5 })
  })
})
