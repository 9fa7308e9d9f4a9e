/** The recent events of a server: the latest ones, with repetitions counted. */
import { expect, test } from 'vitest'
import type { Notice } from '../../src/consensus/raft/index.ts'
import { RecentEvents, recentEventsMax } from '../../src/consensus/replica/status.ts'

function refusal(candidate: string, term: number): Notice {
  return { kind: 'voteRefused', candidate, term, isPreVote: true, why: 'it hears a leader' }
}

const text = (candidate: string, term: number): string =>
  `refuses to pre-vote for ${candidate} in term ${term}: it hears a leader`

test('events are listed in their order, with their age', () => {
  const events = new RecentEvents()
  events.add(refusal('b', 1), 1000)
  events.add(refusal('c', 1), 1400.4)
  expect(events.list(2000)).toEqual([
    { agoMs: 1000, kind: 'voteRefused', text: text('b', 1), count: 1 },
    { agoMs: 600, kind: 'voteRefused', text: text('c', 1), count: 1 },
  ])
})

test('a repeated event is counted, and becomes the latest', () => {
  const events = new RecentEvents()
  for (const at of [1, 2, 3]) events.add(refusal('b', 1), at)
  events.add(refusal('c', 1), 4)
  events.add(refusal('b', 1), 5)
  expect(events.list(10).map((event) => [event.text, event.count, event.agoMs])).toEqual([
    [text('c', 1), 1, 6],
    [text('b', 1), 4, 5],
  ])
})

test('the oldest events are dropped', () => {
  const events = new RecentEvents()
  for (let term = 1; term <= recentEventsMax + 3; term++) events.add(refusal('b', term), term)
  const listed = events.list(100).map((event) => event.text)
  expect(listed).toHaveLength(recentEventsMax)
  expect([listed[0], listed.at(-1)]).toEqual([text('b', 4), text('b', recentEventsMax + 3)])
})
