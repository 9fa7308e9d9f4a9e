/** Every refused vote is reported with the reason. A granted one is not. */
import { describe, expect, test } from 'vitest'
import { describeNotice, preVoteRequest } from '../../src/consensus/raft/index.ts'
import { Bench, type BenchSetup } from './harness.ts'
import { accepted, appendEntries, preVote, requestVote } from './messages.ts'

function refusals(bench: Bench): string[] {
  return bench.notices.filter(({ kind }) => kind === 'voteRefused').map(describeNotice)
}

function voter(setup: BenchSetup = {}): Bench {
  return new Bench({ log: [1, 1, 2], currentTerm: 4, ...setup })
}

describe('a vote is refused', () => {
  test('because another candidate has it', () => {
    const bench = voter({ votedFor: 's3' })
    bench.receive(requestVote('s2', { term: 4, last: [9, 4] }))
    expect(refusals(bench)).toEqual([
      'refuses to vote for s2 in term 4: it has voted for s3 in that term',
    ])
  })

  test('because the term is over', () => {
    const bench = voter().receive(requestVote('s2', { term: 3, last: [9, 3] }))
    expect(refusals(bench)).toEqual(['refuses to vote for s2 in term 3: it is already in term 4'])
  })

  test.each<[readonly [number, number], string]>([
    [[2, 2], '2@2'],
    [[9, 1], '9@1'],
  ])('because the log of the candidate ends earlier: %j', (last, text) => {
    const bench = voter().receive(requestVote('s2', { term: 5, last: [last[0], last[1]] }))
    expect(refusals(bench)).toEqual([
      `refuses to vote for s2 in term 5: the candidate's log ends with ${text}, its own with 3@2`,
    ])
  })

  test('because the server hears a leader', () => {
    const bench = voter({ options: { preVote: true } })
    bench.receive(appendEntries('s3', { term: 4, prev: [3, 2] }))
    bench.receive(requestVote('s2', { term: 5, last: [9, 4] }))
    expect(refusals(bench)).toEqual(['refuses to vote for s2 in term 5: it hears a leader'])
  })

  test('because the server itself leads', () => {
    const bench = new Bench({ options: { preVote: true } }).timeOut()
    bench.receive(preVote('s2', { term: 0, requestId: 1 })).lead(1)
    bench.receive(...bench.takeSent('appendEntriesRequest').map(accepted))
    bench.receive(requestVote('s3', { term: 2, last: [9, 1] }))
    expect(refusals(bench)).toEqual(['refuses to vote for s3 in term 2: it leads'])
  })

  test('but not reported if it is granted', () => {
    const bench = voter().receive(requestVote('s2', { term: 5, last: [3, 2] }))
    expect(bench.takeSent('requestVoteResponse')).toMatchObject([{ voteGranted: true }])
    expect(refusals(bench)).toEqual([])
  })
})

describe('a pre-vote is refused', () => {
  const ask = (bench: Bench, term: number, last: readonly [number, number]): Bench =>
    bench.receive(preVoteRequest('s2', 's1', term, last[0], last[1], 1))

  test('and reported with the reason', () => {
    const options = { preVote: true }
    expect(refusals(ask(voter({ options }), 4, [9, 4]))).toEqual([
      'refuses to pre-vote for s2 in term 4: it is already in term 4',
    ])
    expect(refusals(ask(voter({ options }), 5, [1, 1]))).toEqual([
      "refuses to pre-vote for s2 in term 5: the candidate's log ends with 1@1, its own with 3@2",
    ])
    const following = voter({ options }).receive(appendEntries('s3', { term: 4, prev: [3, 2] }))
    expect(refusals(ask(following, 5, [9, 4]))).toEqual([
      'refuses to pre-vote for s2 in term 5: it hears a leader',
    ])
  })

  test('but not reported if it is granted, even if another server has the vote of the term', () => {
    const bench = ask(voter({ options: { preVote: true }, votedFor: 's3' }), 5, [3, 2])
    expect(bench.takeSent('preVoteResponse')).toMatchObject([{ voteGranted: true }])
    expect(refusals(bench)).toEqual([])
  })
})
