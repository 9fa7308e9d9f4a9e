/** Reports of committed entries that a later leader lacks, because a server has lost data. */
import { expect, test } from 'vitest'
import { appendEntriesRequest } from '../../src/consensus/raft/index.ts'
import { Bench, entriesOf } from './harness.ts'

/** Returns the reports of a server with five entries of term 1, whose leader has only two. */
function reportsWith(committed: { index: number; term: number } | null) {
  const disk = { currentTerm: 1, votedFor: null, entries: entriesOf([1, 1, 1, 1, 1]), committed }
  const server = new Bench({ disk })
  server.receive(appendEntriesRequest('s2', 's1', 2, 2, 1, entriesOf([2, 2], 3), 0, 1))
  // The entries that have taken their places were never committed.
  server.receive(appendEntriesRequest('s3', 's1', 3, 2, 1, entriesOf([3], 3), 0, 1))
  expect(server.logTerms).toEqual([1, 1, 3])
  return server.notices.filter(({ kind }) => kind === 'committedEntriesLost')
}

test('a server reports once which committed entries it drops', () => {
  expect(reportsWith({ index: 4, term: 1 })).toEqual([
    { kind: 'committedEntriesLost', leaderId: 's2', from: 3, through: 4 },
  ])
})

test.each([
  ['the dropped entries were not committed', { index: 2, term: 1 }],
  ['nothing is known about commits', null],
  ['the known entry is not in the log', { index: 4, term: 7 }],
  ['the known entry is beyond the log', { index: 9, term: 1 }],
])('there is no report if %s', (_, committed) => {
  expect(reportsWith(committed)).toEqual([])
})
