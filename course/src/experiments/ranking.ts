/**
 * Experiment L6: ranks instead of randomized timeouts, which Raft's authors tried first (§3.4
 * explains why they gave it up). A candidate that hears of a better-ranked one steps down, so the
 * best one wins. For comparison there is a milder variant: lower-ranked servers wait longer, and
 * none steps down.
 */
import type { Message, Milliseconds, RaftOptions } from 'kontiki/internal/consensus/raft/index.js'
import {
  type Downtime,
  type DowntimeSummary,
  downtimeChart,
  measureDowntime,
  summaryOf,
} from './downtime.ts'
import { surroundings } from './figure-16.ts'
import type { LabHooks, LabServer } from './lab.ts'
import {
  columns,
  type ExperimentReport,
  type ExperimentRun,
  type Measured,
  msUpTo,
  statisticsOf,
} from './report.ts'

const timeoutMs = 150
const heartbeatIntervalMs = timeoutMs / 2
const { servers } = surroundings
const capMs = 10_000

/** A way to decide elections. A server's rank is its index; the last one is the best. */
interface Way {
  readonly name: string
  readonly timeoutsOf: (place: number) => readonly [Milliseconds, Milliseconds]
  readonly hooks: LabHooks
}

const ways: readonly Way[] = [
  { name: 'random', timeoutsOf: () => [timeoutMs, 2 * timeoutMs], hooks: {} },
  { name: 'ranked', timeoutsOf: () => [timeoutMs, timeoutMs], hooks: { arriving: yieldToBetter } },
  {
    name: 'staggered',
    timeoutsOf: (place) => {
      // The best server waits T, the worst nearly 2T, in steps of T/5, well above the broadcast
      // time.
      const wait = timeoutMs * (1 + (servers - 1 - place) / servers)
      return [wait, wait]
    },
    hooks: {},
  },
]

/**
 * Makes a candidate step down if a better-ranked one requests its vote in the same or a later term.
 */
function yieldToBetter(server: LabServer, message: Message): Message {
  const isAsked = message.kind === 'requestVoteRequest' && server.role === 'candidate'
  const rank = Number(message.from.slice(1)) - 1
  if (isAsked && message.term >= server.term && rank > server.place) server.yield()
  return message
}

interface Case {
  readonly name: string
  /** The case as the beginning of a sentence. */
  readonly condition: string
  readonly short: (others: readonly LabServer[]) => readonly LabServer[]
  readonly alsoCrash: (others: readonly LabServer[]) => readonly LabServer[]
}

const cases: readonly Case[] = [
  {
    name: 'the leader crashes',
    condition: 'If the leader crashes',
    short: () => [],
    alsoCrash: () => [],
  },
  {
    name: 'and the best of the others',
    condition: 'If the best-ranked follower crashes too',
    short: () => [],
    alsoCrash: best,
  },
  {
    name: 'and the best lacks an entry',
    condition: 'If the best-ranked follower lacks an entry',
    short: best,
    alsoCrash: () => [],
  },
]

function best(others: readonly LabServer[]): LabServer[] {
  return others.slice(-1)
}

interface Row extends DowntimeSummary {
  readonly way: string
  readonly case: string
  readonly messages: number
}

export const ranking: Measured = {
  kind: 'measured',
  name: 'ranking',
  answers: 'L6',
  question: 'Ranks instead of randomness: what are the benefits and the costs?',
  trials: 300,
  run,
}

function run({ seed, trials, progress }: ExperimentRun): ExperimentReport {
  const kinds = cases.flatMap((which) => ways.map((way) => ({ way, which })))
  const measured = kinds.map(({ way, which }, i) => {
    const downtimes = Array.from({ length: trials }, (_, trial) => {
      progress((i + trial / trials) / kinds.length)
      return trialOf(`ranking/${seed}/${way.name}/${which.name}/${trial}`, way, which)
    })
    return { row: rowOf(way, which, downtimes), downtimes }
  })
  const rows = measured.map(({ row }) => row)
  return {
    setting: [
      `Five servers, T = ${timeoutMs} ms, ranked by their number. Random: timeouts from [T, 2T]. ` +
        'Ranked: T for all, and a candidate that hears of a better one gives up and waits T. ' +
        'Staggered: T for the best, T/5 more for each lower rank, and no candidate gives up.',
    ],
    tables: [
      {
        title: 'From the crash of the leader to the next one, in ms',
        columns: columns(
          'what happens',
          ...['timeouts', 'median', 'mean', 'worst', 'over 10 s', 'elections lost', 'messages'],
        ),
        rows: rows.map((row) => [
          row.case,
          row.way,
          msUpTo(capMs, row.median, 0),
          msUpTo(capMs, row.mean, row.withoutLeader),
          msUpTo(capMs, row.max, 0),
          `${row.withoutLeader} of ${row.count}`,
          row.electionsLost.toFixed(1),
          row.messages.toFixed(0),
        ]),
      },
    ],
    findings: findingsOf(rows),
    charts: cases.map(({ name }) => {
      const here = measured.filter(({ row }) => row.case === name)
      return downtimeChart(
        `Ranks and randomness: ${name}`,
        here.map(({ row, downtimes }) => ({ name: row.way, downtimes })),
      )
    }),
    data: { capMs, rows },
  }
}

function trialOf(seed: string, { timeoutsOf, hooks }: Way, { short, alsoCrash }: Case): Downtime {
  const raftOf = (place: number): Partial<RaftOptions> => {
    const [electionTimeoutMinMs, electionTimeoutMaxMs] = timeoutsOf(place)
    return { electionTimeoutMinMs, electionTimeoutMaxMs, heartbeatIntervalMs }
  }
  const lab = { ...surroundings, raftOf }
  return measureDowntime(seed, { lab, heartbeatIntervalMs, short, capMs, alsoCrash, hooks })
}

function rowOf(way: Way, which: Case, downtimes: readonly Downtime[]): Row {
  const { mean } = statisticsOf(downtimes.map(({ messages }) => messages))
  return { way: way.name, case: which.name, ...summaryOf(downtimes), messages: mean }
}

function findingsOf(rows: readonly Row[]): string[] {
  return cases.map(({ name, condition }) => {
    const here = rows.filter((row) => row.case === name).sort((a, b) => a.median - b.median)
    const medians = here.map(({ way, median }) => `${way} ${msUpTo(capMs, median, 0)} ms`)
    const slowest = here.at(-1)?.way
    return `${condition}, ${slowest} elections are the slowest. Medians: ${medians.join(', ')}.`
  })
}
