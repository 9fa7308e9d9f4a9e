/**
 * Figure 16 of the Raft paper (§9.3 of the dissertation): how long a cluster of five is without a
 * leader after a crash, for ten choices of the election timeout. The published numbers are those in
 * the text of §9.3. The others appear only in the drawing.
 */
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import {
  type Downtime,
  type DowntimeSummary,
  downtimeChart,
  measureDowntime,
  summaryOf,
} from './downtime.ts'
import type { LabOptions } from './lab.ts'
import { type Chart, columns, type ExperimentRun, msUpTo, type Table } from './report.ts'

interface Row {
  readonly timeouts: readonly [Milliseconds, Milliseconds]
  /** The numbers in the text of §9.3. */
  readonly published: string
}

const rows: readonly Row[] = [
  { timeouts: [12, 24], published: 'mean 35, worst 152' },
  { timeouts: [25, 50], published: '' },
  { timeouts: [50, 100], published: '' },
  { timeouts: [100, 200], published: '' },
  { timeouts: [150, 150], published: 'over 10000' },
  { timeouts: [150, 151], published: '' },
  { timeouts: [150, 155], published: 'median 287' },
  { timeouts: [150, 175], published: '' },
  { timeouts: [150, 200], published: 'worst 513' },
  { timeouts: [150, 300], published: '' },
]

/**
 * Trials without a leader by this time are counted as such. The published axis ends a little later.
 */
export const capMs = 10_000

/**
 * A local network, and disks that are usually fast. The slowest of four voters answers about 14 ms
 * after an election begins; in the dissertation it was roughly 15 ms. Here a candidate saves its
 * own vote before it requests others (§3.8), and the voters save theirs, so there are two saves in
 * sequence.
 */
export const surroundings: Pick<LabOptions, 'servers' | 'network' | 'disk'> = {
  servers: 5,
  network: { delay: 'even', delayMinMs: 0.1, delayMeanMs: 0.2 },
  disk: { syncMinMs: 0.5, syncMeanMs: 4 },
}

export interface MeasuredRow extends DowntimeSummary {
  readonly timeouts: readonly [Milliseconds, Milliseconds]
  readonly published: string
  readonly downtimes: readonly Downtime[]
}

/** Measures every row, with this number of trials each. */
export function figure16({ seed, trials, progress }: ExperimentRun): MeasuredRow[] {
  return rows.map(({ timeouts, published }, i) => {
    const downtimes = Array.from({ length: trials }, (_, trial) => {
      progress((i + trial / trials) / rows.length)
      return trialOf(timeouts, `figure 16/${seed}/${timeouts.join('-')}/${trial}`)
    })
    return { timeouts, published, ...summaryOf(downtimes), downtimes }
  })
}

function trialOf(
  [electionTimeoutMinMs, electionTimeoutMaxMs]: readonly [Milliseconds, Milliseconds],
  seed: string,
): Downtime {
  const heartbeatIntervalMs = electionTimeoutMinMs / 2
  const raft = { electionTimeoutMinMs, electionTimeoutMaxMs, heartbeatIntervalMs }
  return measureDowntime(seed, {
    lab: { ...surroundings, raftOf: () => raft },
    heartbeatIntervalMs,
    short: (others, random) => random.shuffle(others).slice(0, 2),
    capMs,
    alsoCrash: () => [],
  })
}

export function figure16Table(measurements: readonly MeasuredRow[]): Table {
  const titles = ['median', 'mean', '95 %', 'worst', 'over 10 s', 'elections lost', 'published']
  return {
    title: 'From the crash of the leader to the next one, in ms (Figure 16; §9.3)',
    columns: columns('timeouts', ...titles),
    rows: measurements.map((row) => [
      nameOf(row),
      msUpTo(capMs, row.median, 0),
      msUpTo(capMs, row.mean, row.withoutLeader),
      msUpTo(capMs, row.p95, 0),
      msUpTo(capMs, row.max, 0),
      `${row.withoutLeader} of ${row.count}`,
      row.electionsLost.toFixed(1),
      row.published,
    ]),
  }
}

export function figure16Charts(measurements: readonly MeasuredRow[]): Chart[] {
  const chart = (title: string, isShown: (row: MeasuredRow) => boolean): Chart => {
    const shown = measurements.filter(isShown)
    return downtimeChart(
      title,
      shown.map((row) => ({ name: nameOf(row), downtimes: row.downtimes })),
    )
  }
  return [
    chart('More or less randomness (Figure 16, above)', ({ timeouts }) => timeouts[0] === 150),
    chart(
      'Shorter or longer timeouts (Figure 16, below)',
      ({ timeouts: [low, high] }) => high === 2 * low,
    ),
  ]
}

function nameOf({ timeouts: [low, high] }: MeasuredRow): string {
  return `${low}-${high} ms`
}
