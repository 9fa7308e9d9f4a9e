/** The core acts at its deadlines, so additional ticks change neither its messages nor answers. */
import { expect, test } from 'vitest'
import { Bench } from './harness.ts'
import { accepted, appendEntries } from './messages.ts'

const following = () => new Bench().receive(appendEntries('s2', { term: 1 }))

function leading(): Bench {
  const bench = new Bench().lead()
  return bench.receive(...bench.takeSent('appendEntriesRequest').map(accepted))
}

/** Lists what the server sends and answers in each millisecond, while it receives nothing. */
function outputs(bench: Bench, hasExtraTicks: boolean): string[] {
  const lines: string[] = []
  for (let ms = 0; ms < 700; ms++) {
    bench.elapse(1)
    if (hasExtraTicks) bench.step({ kind: 'tick' })
    const all = [...bench.sent.splice(0), ...bench.takeAnswers()]
    lines.push(...all.map(({ kind }) => `${bench.now} ${kind}`))
  }
  return lines
}

test.each<[string, () => Bench]>([
  ['a follower', following],
  ['a follower with reads', () => following().read(1).elapse(20).read(2).read(3)],
  ['a server in a pre-vote', () => new Bench({ options: { preVote: true } }).timeOut()],
  ['a candidate', () => new Bench().timeOut()],
  ['an idle leader', leading],
  ['a leader with entries', () => leading().elapse(20).propose('x')],
  ['a leader with reads', () => leading().elapse(20).read(1)],
])('%s', (_, make) => {
  const expected = outputs(make(), false)
  expect(expected).not.toEqual([])
  expect(outputs(make(), true)).toEqual(expected)
})
