/** The metrics of the database of `--sql-listen`. */
import type { ServerStatus, Telemetry } from 'kontiki'
import type { RunningStore } from 'kontiki/internal/store/open-store/index.js'
import { formatMetrics, Histogram, labelText, type MetricTable, type Sample } from './prometheus.ts'

/** The histograms of each instrument of OpenTelemetry, by their labels. */
type Instruments = ReadonlyMap<string, Map<string, Histogram>>

const operations = 'db.client.operation.duration'
const lockWaits = 'kontiki.write_lock.wait.duration'

const instrumentsByMember = new WeakMap<RunningStore, Instruments>()
const refusedTokensByMember = new WeakMap<RunningStore, { readonly count: number }>()

/** Lets {@link sqlMetrics} report the counter of a member's port. */
export function reportRefusedTokens(
  member: RunningStore,
  counter: { readonly count: number },
): void {
  refusedTokensByMember.set(member, counter)
}

/** Returns the meter for a member's database, whose durations {@link sqlMetrics} reports. */
export function createSqlMeter(member: RunningStore): Telemetry['meter'] {
  const instruments: Instruments = new Map([operations, lockWaits].map((name) => [name, new Map()]))
  instrumentsByMember.set(member, instruments)
  return {
    createHistogram: (name) => ({
      record(seconds, { 'db.operation.name': operation = '', 'error.type': error }) {
        const histograms = instruments.get(name)
        if (histograms === undefined) return
        const labels = labelText({ operation, ...(error && { error }) }).slice(1, -1)
        // The buckets of a program's database: 0.25 ms to 8 s.
        const histogram = histograms.get(labels) ?? new Histogram(0.00025, 16)
        histograms.set(labels, histogram)
        histogram.add(seconds * 1000)
      },
    }),
    // A database creates no gauges.
    createObservableGauge: () => ({ addCallback() {}, removeCallback() {} }),
  }
}

/** Returns the metrics of a member's database; '' if it has none. */
export function sqlMetrics(member: RunningStore, { machine }: ServerStatus): string {
  const instruments = instrumentsByMember.get(member)
  if (instruments === undefined) return ''
  const [database] = member.disks.keys()
  const stat = (key: string): number => Number(machine[`${database}.${key}`] ?? 0)
  const samples = (name: string): Sample[] =>
    [...(instruments.get(name) ?? [])].flatMap(([labels, one]) => one.samples(labels))
  const gauges: MetricTable = {
    kontiki_sql_file_bytes: ['Size of the database file.', stat('fileBytes')],
    kontiki_sql_wal_bytes: ["Size of SQLite's write-ahead log.", stat('walBytes')],
  }
  const refused = refusedTokensByMember.get(member)?.count ?? 0
  const counters: MetricTable = {
    kontiki_sql_unauthorized_total: ['Requests with a missing or wrong token.', refused],
  }
  const histograms: MetricTable = {
    kontiki_sql_duration_seconds: ['Time of a statement or transaction.', samples(operations)],
    kontiki_sql_write_lock_wait_seconds: ['Time until a call has the lock.', samples(lockWaits)],
  }
  return (
    formatMetrics('gauge', gauges) +
    formatMetrics('counter', counters) +
    formatMetrics('histogram', histograms)
  )
}
