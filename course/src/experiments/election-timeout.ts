/**
 * Experiment about the choice of the election timeout: question L5 by a sweep, L10 by Figure 16.
 */
import { capMs, figure16, figure16Charts, figure16Table, type MeasuredRow } from './figure-16.ts'
import { type ExperimentReport, type ExperimentRun, type Measured, ms, percent } from './report.ts'
import {
  broadcastMs,
  type SweepRow,
  sweep,
  sweepCharts,
  sweepTable,
  sweepTrials,
} from './timeout-sweep.ts'

/** Share of the sweep in the whole work, for the progress bar. */
const sweepShare = 0.4

export const electionTimeout: Measured = {
  kind: 'measured',
  name: 'election-timeout',
  answers: 'L5, L10',
  question: 'What if T is near the broadcast time? How long does it take to replace a leader?',
  trials: 1000,
  run,
}

function run({ seed, trials, progress }: ExperimentRun): ExperimentReport {
  const swept = sweep(
    { seed, trials, progress: (share) => progress(sweepShare * share) },
    Math.min(trials, sweepTrials),
  )
  const rows = figure16({
    seed,
    trials,
    progress: (share) => progress(sweepShare + (1 - sweepShare) * share),
  })
  return {
    setting: [
      'Five servers: the real core and driver in a simulated network. First, whole clusters are ' +
        'started and observed. Then leaders are crashed at a random time between two heartbeats. ' +
        'The last heartbeat has reached all others at once, and two of them lack an entry.',
    ],
    tables: [sweepTable(swept), figure16Table(rows)],
    findings: findingsOf(swept, rows),
    charts: [...sweepCharts(swept), ...figure16Charts(rows)],
    data: {
      broadcastMs,
      capMs,
      sweep: swept,
      figure16: rows.map(({ downtimes: _downtimes, ...row }) => row),
    },
  }
}

function findingsOf(swept: readonly SweepRow[], rows: readonly MeasuredRow[]): string[] {
  const at = (ratio: number): string =>
    percent(swept.find((row) => row.ratio === ratio)?.ledShare ?? Number.NaN)
  const row = (low: number, high: number): MeasuredRow | undefined =>
    rows.find(({ timeouts }) => timeouts[0] === low && timeouts[1] === high)
  const none = row(150, 150)
  return [
    `There was a leader for ${at(0.25)} of the time if T was a quarter of the broadcast time, ` +
      `for ${at(1)} if T was equal to it, and for ${at(10)} if T was ten times longer.`,
    `Without randomness ${none?.withoutLeader} of ${none?.count} clusters had no leader after ` +
      `10 s; with 5 ms of randomness the median is ${ms(row(150, 155)?.median ?? Number.NaN)} ms.`,
  ]
}
