/** What a server reports to a page in another process, which asks for it again and again. */
import { Random } from 'kontiki/internal/base/random.js'
import {
  configuration,
  encodeConfiguration,
  entry,
  Raft,
} from 'kontiki/internal/consensus/raft/index.js'
import {
  type Observation,
  Observations,
  observedEntry,
} from 'kontiki/internal/consensus/replica/index.js'
import { beforeEach, expect, test } from 'vitest'
import { Bench } from '../raft/harness.ts'
import { appendEntries } from '../raft/messages.ts'

let time: number
let raft: Raft
let observations: Observations

beforeEach(() => {
  time = 1000
  const recovered = { currentTerm: 0, votedFor: null, entries: [] }
  const random = new Random('observations')
  raft = new Raft({ id: 'a', voters: ['a', 'b'], random, now: time, recovered })
  observations = new Observations({
    clock: { now: () => time, soon: (callback) => callback() },
    state: () => raft.state,
    isSuspended: () => false,
  })
})

/** Lets an election timeout pass. */
function nextTerm(): void {
  time += 400
  raft.step({ kind: 'tick' }, time)
  observations.observer?.scheduleReport()
}

/** The terms that a page learns, and the number to continue with. */
function ask(after: number): { readonly terms: (number | undefined)[]; readonly last: number } {
  const { observations: all, last } = observations.take(after)
  const terms = all.map((text) => (JSON.parse(text) as Observation).changed.currentTerm)
  return { terms, last }
}

test('a page gets the whole state, and then each change once', () => {
  const first = ask(0)
  const second = ask(first.last)
  expect([first.terms, second.terms]).toEqual([[], [0]])
  nextTerm()
  nextTerm()
  expect(ask(second.last).terms).toEqual([1, 2])
  // Another page has seen less.
  expect(ask(second.last).terms).toEqual([1, 2])
  const unknown = ask(7)
  expect(ask(unknown.last).terms).toEqual([2])
})

test('a busy server omits messages, but no change of its state', () => {
  const { last } = ask(0)
  const message = { kind: 'requestVoteResponse', from: 'b', to: 'a', term: 0 } as const
  for (let i = 0; i < 1000; i++) {
    observations.observer?.received({ ...message, voteGranted: false, requestId: i })
  }
  const { observations: some, last: next } = observations.take(last)
  expect(some.length).toBeGreaterThan(20)
  expect(some.length).toBeLessThan(500)
  nextTerm()
  expect(ask(next).terms).toEqual([1])
})

test('a server that no page asks about is not observed', () => {
  expect(observations.observer).toBe(null)
  ask(0)
  for (let i = 0; i < 24; i++) nextTerm()
  expect(observations.observer).not.toBe(null)
  nextTerm()
  nextTerm()
  expect(observations.observer).toBe(null)
})

test('the observations add up to the log, also when leaders replace its entries', () => {
  const [bench, random] = [new Bench(), new Random('logs')]
  const observed = new Observations({
    clock: { now: () => 0, soon: (callback) => callback() },
    state: () => bench.state,
    isSuspended: () => false,
  })
  let [{ last }, shown] = [observed.take(0), [] as number[]]
  for (let term = 1; term < 100; term++) {
    const terms = bench.logTerms
    const kept = Math.max(0, terms.length - random.integer(0, 2))
    const entries = Array<number>(random.integer(0, 3)).fill(term)
    const message = appendEntries('s2', { term, prev: [kept, terms[kept - 1] ?? 0], entries })
    bench.receive(message)
    observed.observer?.received(message)
    const answer = observed.take(last)
    last = answer.last
    for (const { log } of answer.observations.map((text) => JSON.parse(text) as Observation)) {
      if (log) shown = [...shown.slice(0, log.after), ...log.entries.map((one) => one.term)]
    }
    expect(shown).toEqual(bench.logTerms)
  }
})

test.each([
  ['noop', new Uint8Array(), /^$/],
  ['command', Uint8Array.of(1), /^described$/],
  ['configuration', encodeConfiguration(configuration(['one', 'two'])), /one.+two/],
] as const)('an entry of kind %s is shown with its index, term and text', (kind, bytes, text) => {
  const shown = observedEntry(entry(7, 3, kind, bytes), () => 'described')
  expect(shown).toEqual({ index: 7, term: 3, kind, text: expect.stringMatching(text) })
})
