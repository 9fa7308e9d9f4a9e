/**
 * Experiment L2: Raft without its rule about terms. No server rejects a message because of an old
 * term, or steps down because of a later one. To achieve this, the experiment rewrites the terms of
 * messages on arrival. Everything else is Raft.
 */
import { bothWays, splitOffServer } from '@kontiki/testing/internal/sim/index.js'
import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import {
  type Entry,
  type Message,
  type Milliseconds,
  type RaftState,
  raftOptions,
  type ServerId,
} from 'kontiki/internal/consensus/raft/index.js'
import { surroundings } from './figure-16.ts'
import { Lab, type LabServer } from './lab.ts'
import { columns, type ExperimentReport, type ExperimentRun, type Measured } from './report.ts'

/** How long a cluster runs, and how its leader is cut off and reconnected meanwhile. */
const watchedMs = 10_000
const cutEveryMs = 1500
/**
 * Long enough for the others to elect a new leader, too short for the old one to step down because
 * it receives no responses (§6.2).
 */
const cutForMs = 250
const proposeEveryMs = 40

const { electionTimeoutMaxMs, heartbeatIntervalMs } = raftOptions()

/** Once all links work, an old leader's next heartbeat brings it the term that deposes it. */
const healedMs = 2 * heartbeatIntervalMs

interface Run {
  readonly seed: string
  /**
   * When there were two leaders although every link had worked for {@link healedMs}; null if never.
   */
  readonly twoLeadersAtMs: Milliseconds | null
  /** When two servers had applied different entries at one index; null if never. */
  readonly dividedAtMs: Milliseconds | null
  /** Describes these entries. */
  readonly divided: string | null
  readonly committed: number
  /** The events until there were two leaders. */
  readonly story: readonly string[]
}

export const noTerm: Measured = {
  kind: 'measured',
  name: 'no-term',
  answers: 'L2',
  question: 'What would happen without a term?',
  trials: 50,
  run,
}

function run({ seed, trials, progress }: ExperimentRun): ExperimentReport {
  const runsOf = (isRuleOn: boolean, done: number): Run[] =>
    Array.from({ length: trials }, (_, trial) => {
      progress((done + trial / trials) / 2)
      return watch(`${seed}/${trial + 1}`, isRuleOn)
    })
  const kinds = [
    { name: 'term rule off', runs: runsOf(false, 0) },
    { name: 'Raft', runs: runsOf(true, 1) },
  ]
  const [off] = kinds
  return {
    setting: [
      `Five servers for ${watchedMs / 1000} s. Every leader gets a command every ` +
        `${proposeEveryMs} ms. Every ${cutEveryMs} ms a leader is disconnected for ` +
        `${cutForMs} ms. Two leaders count only if all links have worked for ${healedMs} ms.`,
    ],
    tables: [
      {
        title: `${trials} seeds each`,
        columns: columns('', 'two leaders', 'logs divided', 'entries committed'),
        rows: kinds.map(({ name, runs }) => [
          name,
          String(runs.filter(({ twoLeadersAtMs }) => twoLeadersAtMs !== null).length),
          String(runs.filter(({ dividedAtMs }) => dividedAtMs !== null).length),
          String(runs.reduce((sum, { committed }) => sum + committed, 0)),
        ]),
      },
    ],
    findings: findingsOf(off?.runs ?? []),
    charts: [],
    data: Object.fromEntries(
      kinds.map(({ name, runs }) => [name, runs.map(({ story: _story, ...rest }) => rest)]),
    ),
  }
}

function findingsOf(runs: readonly Run[]): string[] {
  const first = runs.find(({ twoLeadersAtMs }) => twoLeadersAtMs !== null)
  const split = runs.find(({ dividedAtMs }) => dividedAtMs !== null)
  if (first === undefined) return ['In no seed were there two leaders at the same time.']
  return [
    `The first seed with two leaders is ${first.seed}:`,
    ...first.story,
    'Without terms, neither of them can find out that it is the old one. Two rules still protect ' +
      'most logs: a leader steps down if no majority answers it (§6.2), and a server never ' +
      'replaces an entry that it knows to be committed.',
    split === undefined
      ? 'They protected all logs in these seeds.'
      : `They did not protect them in seed ${split.seed}: ${split.divided}.`,
  ]
}

function watch(seed: string, isRuleOn: boolean): Run {
  const story: string[] = []
  const applied = new Map<number, string>()
  let dividedAtMs: Milliseconds | null = null
  let divided: string | null = null
  let twoLeadersAtMs: Milliseconds | null = null
  let isWholeSince: Milliseconds = 0
  const tell = (what: string): void => {
    if (twoLeadersAtMs === null) story.push(`${lab.now.toFixed(1).padStart(8)} ms  ${what}`)
  }
  const lab: Lab = new Lab(
    `no-term/${seed}`,
    { ...surroundings, raftOf: () => ({}) },
    {
      ...(isRuleOn ? {} : { arriving: withoutTerm }),
      noticed: ({ id }, notice) => {
        if (notice.kind !== 'roleChanged' || notice.role === 'preCandidate') return
        const { role, why } = notice
        if (role === 'leader' || role === 'candidate') tell(`${id} became ${role}: ${why}`)
      },
      applied: ({ id }, entry) => {
        const before = applied.get(entry.index)
        const what = nameOf(entry)
        if (before === undefined) applied.set(entry.index, what)
        if (before === undefined || before === what || dividedAtMs !== null) return
        divided = `${id} applies ${what} at ${entry.index}, but ${before} was applied there before`
        dividedAtMs = lab.now
      },
    },
  )
  lab.start(electionTimeoutMaxMs)
  work(lab)
  cutOff(lab, tell, (isWhole) => {
    isWholeSince = isWhole ? lab.now : Number.POSITIVE_INFINITY
  })
  lab.runUntil(watchedMs, () => {
    if (twoLeadersAtMs === null && lab.now > isWholeSince + healedMs && lab.leaders.length > 1) {
      tell(`${lab.leaders.map(({ id }) => id).join(' and ')} are leaders, and all links work`)
      twoLeadersAtMs = lab.now
    }
    return false
  })
  return { seed, twoLeadersAtMs, dividedAtMs, divided, committed: applied.size, story }
}

/**
 * Returns the message with a term that the server accepts. Candidates and leaders keep their role.
 * Followers vote for every candidate, and follow every server that sends AppendEntries. For that,
 * the term is raised by one, because the core would not accept two leaders or two votes in one
 * term.
 */
function withoutTerm({ role, term, state }: LabServer, message: Message): Message {
  const isNews =
    message.kind === 'requestVoteRequest' ||
    (message.kind === 'appendEntriesRequest' && leaderOf(state) !== message.from)
  if (role === 'follower' && isNews) return { ...message, term: Math.max(term + 1, message.term) }
  const isFollowed = message.kind === 'appendEntriesRequest' && role !== 'leader'
  return { ...message, term: isFollowed ? Math.max(term, message.term) : term }
}

function leaderOf(state: RaftState | null): ServerId | null {
  return state?.role.kind === 'follower' ? state.role.leaderId : null
}

/** Sends commands to every leader, including those that have been replaced without noticing. */
function work(lab: Lab): void {
  let count = 0
  const next = (): void => {
    for (const leader of lab.leaders) leader.propose(utf8Encode(`c${++count}-${leader.id}`))
    lab.later(proposeEveryMs, next)
  }
  next()
}

function cutOff(lab: Lab, tell: (what: string) => void, changed: (isWhole: boolean) => void): void {
  const next = (): void => {
    const { leader } = lab
    lab.later(cutEveryMs, next)
    if (leader === null) return
    const links = bothWays(...splitOffServer(leader.place, lab.servers.length))
    tell(`${leader.id} is disconnected`)
    lab.network.cut(links)
    changed(false)
    lab.later(cutForMs, () => {
      tell(`${leader.id} is connected again`)
      lab.network.mend(links)
      changed(true)
    })
  }
  lab.later(cutEveryMs, next)
}

function nameOf({ term, kind, command }: Entry): string {
  return `${kind === 'command' ? String.fromCharCode(...command) : kind} of term ${term}`
}
