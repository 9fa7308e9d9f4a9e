/** The statistics of a store's queues, for the metrics, the diagnosis and the console. */

import { quoted } from '../../api/settings/index.ts'
import { counted } from '../../base/counted.ts'
import { printable } from '../../base/printable.ts'
import {
  isPaused,
  type JobState,
  jobStates,
  listQueues,
  oldestDueJob,
  type QueueReader,
} from './jobs.ts'
import { type Folder, QueueKeys } from './layout.ts'
import { countJobs } from './listing.ts'
import { readPage, type StoreReader } from './requests.ts'

/** The most queues in a survey, which reads them in the order of their names. */
const surveyedQueuesMax = 100

export interface QueueFigures extends Readonly<Record<JobState | 'workers', number>> {
  readonly name: string
  readonly isPaused: boolean
  /** How many of the waiting jobs are not due yet. */
  readonly delayed: number
  /** The waiting job that has been due for the longest time. */
  readonly oldest: { readonly id: string; readonly dueForMs: number } | null
}

export interface QueueSurvey {
  readonly rows: readonly QueueFigures[]
  readonly isComplete: boolean
}

/**
 * Reads the figures of all queues or of `only` one, with at most nine queries for each. The first
 * `skip` queues are omitted.
 */
export async function surveyQueues(
  connection: StoreReader,
  only?: string,
  skip = 0,
): Promise<QueueSurvey> {
  const names: string[] = []
  let passed = 0
  for await (const name of only === undefined ? listQueues(connection) : [only]) {
    if (passed++ < skip) continue
    if (names.push(name) > surveyedQueuesMax) break
  }
  const rows: QueueFigures[] = []
  for (const name of names.slice(0, surveyedQueuesMax)) {
    const queue = { connection, keys: new QueueKeys(name) }
    const counts = await countJobs(queue, [...jobStates, 'delayed', 'workers'])
    const job = counts.waiting === 0 ? null : await oldestDueJob(queue)
    const now = connection.runtime.wallClock()
    const oldest = job && { id: job.id, dueForMs: Math.max(0, now - job.dueAt) }
    rows.push({ name, ...counts, oldest, isPaused: await isPaused(queue) })
  }
  return { rows, isComplete: names.length <= surveyedQueuesMax }
}

/** For each job state: the folder of its records, the overhead per job in bytes, and a remedy. */
const spaceUseByState = [
  ['waiting', 'jobs', 250, 'let its workers catch up'],
  ['failed', 'failed', 280, 'retry or clear them, lower keepFailed'],
  ['done', 'done', 280, 'clear them, lower keep'],
] as const

/** Resolves with the mean size of the first records of a folder. */
export async function typicalRecordSize(queue: QueueReader, folder: Folder): Promise<number> {
  const { entries } = await readPage(queue.connection, queue.keys.of(folder), null, 8)
  return entries.reduce((sum, { value }) => sum + value.length / entries.length, 0)
}

/** Returns what takes the most space, and a remedy. It estimates sizes from a few records. */
export async function adviceOnSpace(connection: StoreReader, usedBytes: number): Promise<string> {
  let most = { bytes: 0, text: '' }
  let otherBytes = usedBytes
  for (const row of (await surveyQueues(connection)).rows) {
    for (const [state, folder, overhead, remedy] of spaceUseByState) {
      if (row[state] === 0) continue
      const queue = { connection, keys: new QueueKeys(row.name) }
      const bytes = row[state] * ((await typicalRecordSize(queue, folder)) + overhead)
      const text = `the queue ${quoted(row.name)} has ${counted(row[state], `${state} job`)}`
      if (bytes > most.bytes) most = { bytes, text: `${text}: ${remedy}` }
      otherBytes -= bytes
    }
  }
  return otherBytes < usedBytes / 2 ? most.text : 'most of the data is not jobs: delete keys'
}

interface QueueGauge {
  readonly description: string
  readonly samples: (survey: QueueSurvey) => [labels: Record<string, string>, value: number][]
}

/** The gauges of queues, by the suffixes of their metric names. */
export const queueGauges: Readonly<Record<string, QueueGauge>> = {
  jobs: {
    description: 'Jobs of a queue, by their state',
    samples: ({ rows }) =>
      rows.flatMap((row) => jobStates.map((state) => [{ ...labelOf(row), state }, row[state]])),
  },
  workers: {
    description: 'Workers of a queue',
    samples: ({ rows }) => rows.map((row) => [labelOf(row), row.workers]),
  },
  paused: {
    description: '1 if a queue is paused',
    samples: ({ rows }) => rows.map((row) => [labelOf(row), Number(row.isPaused)]),
  },
  oldest_due_seconds: {
    description: 'How long the oldest waiting job of a queue has been due',
    samples: ({ rows }) => rows.map((row) => [labelOf(row), (row.oldest?.dueForMs ?? 0) / 1000]),
  },
  list_is_incomplete: {
    description: `1 if only the first ${surveyedQueuesMax} queues are reported`,
    samples: ({ isComplete }) => [[{}, Number(!isComplete)]],
  },
}

/** Returns a queue's metric label. Backslashes are doubled, so escaped names cannot collide. */
function labelOf({ name }: QueueFigures): { queue: string } {
  return { queue: printable(name.replaceAll('\\', '\\\\')) }
}
