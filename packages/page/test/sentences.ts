/** Checks the sentences of a story against the recorded state of the servers. */
import { bareId, type Moment, protocolOf, type ServerView } from '../src/engine/recording.ts'

/** What a sentence is checked against: the server that it names first, and that cluster. */
interface Facts {
  readonly before: ServerView
  readonly after: ServerView
  readonly cluster: readonly ServerView[]
  readonly time: number
  /** The numbers in the sentence, after that of the first server. */
  readonly numbers: readonly number[]
}

function termAt({ log }: ServerView, index = 0): number | undefined {
  return log.find((entry) => entry.index === index)?.term
}

/** Whether a running election timer had ended. A script may end a timer that stands still. */
function hasTimedOut({ before: { timer }, time }: Facts): boolean {
  return timer !== null && (!timer.isRunning || timer.left - (time - timer.at) < 0.1)
}

function isCandidateIn(term: number | undefined, { after }: Facts): boolean {
  return after.role === 'candidate' && after.currentTerm === term
}

const claims: readonly (readonly [RegExp, (facts: Facts) => boolean])[] = [
  [/has heard no leader/, (facts) => hasTimedOut(facts) && isCandidateIn(facts.numbers[0], facts)],
  [/has not won term/, (facts) => hasTimedOut(facts) && isCandidateIn(facts.numbers[1], facts)],
  [/times out early/, (facts) => isCandidateIn(facts.numbers[0], facts)],
  [
    /becomes leader/,
    ({ after, cluster, numbers: [, total, term] }) =>
      after.role === 'leader' && after.currentTerm === term && cluster.length === total,
  ],
  [
    /votes for|has voted for/,
    ({ after, numbers }) =>
      after.votedFor === String(numbers.at(-2)) && after.currentTerm === numbers.at(-1),
  ],
  [/it is in term/, ({ after, numbers }) => after.currentTerm === numbers.at(-1)],
  [
    /its own log/,
    ({ after, numbers: [candidate, index, term] }) =>
      termAt(after, index) === term && [null, String(candidate)].includes(after.votedFor),
  ],
  [
    /learns of term/,
    ({ before, after, numbers: [term] }) => after.currentTerm === term && before.currentTerm < term,
  ],
  [/reached no majority/, ({ before }) => before.status === 'running' && before.role === 'leader'],
  [
    /after its pause/,
    ({ before, after }) => before.status === 'paused' && after.role === 'follower',
  ],
  [/has no entry/, ({ after, numbers: [index, term] }) => termAt(after, index) !== term],
  [
    /the leader's log differs there/,
    ({ before, after, cluster, numbers: [index] }) =>
      !cluster.some(
        (one) => isLeaderOf(after, one) && termAt(one, index) === termAt(before, index),
      ),
  ],
  [/is committed|: committed/, ({ after, numbers: [index] }) => after.commitIndex === index],
  [/stops\./, ({ after }) => after.status === 'stopped'],
  [/starts again|continues\./, ({ after }) => after.status === 'running'],
  [/is paused/, ({ after }) => after.status === 'paused'],
  [
    /loses its disk/,
    ({ after }) => after.currentTerm === 0 && after.votedFor === null && after.log.length === 0,
  ],
  [/it does not lead/, ({ after }) => after.role !== 'leader' || after.status !== 'running'],
  [/which appends/, ({ after, numbers }) => after.log.at(-1)?.index === numbers.at(-1)],
]

function isLeaderOf(follower: ServerView, { role, currentTerm }: ServerView): boolean {
  return role === 'leader' && currentTerm === follower.currentTerm
}

/** Returns the sentences that contradict the servers before and after their event. */
export function falseSentences(moments: readonly Moment[]): string[] {
  return moments.flatMap(({ time, servers, news }, at) =>
    news.flatMap(({ text, weight, protocol }) => {
      if (weight === 'chapter') return []
      const [, name, rest = ''] = /\bs(\d)\b(.*)/.exec(text) ?? []
      const cluster = servers.filter(({ id }) => protocolOf(id) === protocol)
      const after = cluster.find(({ id }) => bareId(id) === name)
      const before = moments[at - 1]?.servers.find(({ id }) => id === after?.id)
      if (before === undefined || after === undefined) return []
      const numbers = (rest.match(/\d+/g) ?? []).map(Number)
      const facts = { before, after, cluster, time, numbers }
      const isTrue = claims.every(([pattern, holds]) => !pattern.test(text) || holds(facts))
      return isTrue ? [] : [`${time} ms: ${text}`]
    }),
  )
}
