/** Reads the jobs of a queue: a page with the starts of their texts, or one complete job. */
import { KontikiError, OptionError } from 'kontiki'
import { bytesOf } from 'kontiki/internal/store/protocol/index.js'
import {
  countJobs,
  type Job,
  jobFilters,
  listJobs,
  type QueueReader,
  readJob,
} from 'kontiki/internal/store/queues/index.js'
import { previewOf } from './keys.ts'
import type { JobDetails, JobPage, JobRow, ShownJob } from './messages.ts'

const rowsMax = 50

/** A search for retrying jobs can read every delayed job, and the page repeats it each second. */
const searchedJobsMax = 10_000

/** Lists ended jobs from the latest, and other jobs in the order in which they start. */
export async function readJobPage(
  queue: QueueReader,
  state: string,
  skip: number,
): Promise<JobPage> {
  const filter = jobFilters.find((one) => one === state)
  if (filter === undefined) {
    throw new OptionError('state', `must be one of ${jobFilters.join(', ')}`)
  }
  if (filter === 'retrying') await requireFewDelayedJobs(queue)
  const newestFirst = filter === 'failed' || filter === 'done'
  const rows: JobRow[] = []
  for await (const job of listJobs(queue, filter, {
    offset: skip,
    limit: rowsMax + 1,
    newestFirst,
  })) {
    const [error, input, result] = [job.error ?? null, jsonOf(job.input), jsonOf(job.result)].map(
      (text) => (text === null ? null : previewOf(bytesOf(text))),
    )
    rows.push({ ...shownJob(queue, job), error: error ?? null, data: input ?? result ?? null })
  }
  return { rows: rows.slice(0, rowsMax), next: rows.length > rowsMax ? skip + rowsMax : null }
}

async function requireFewDelayedJobs(queue: QueueReader): Promise<void> {
  const { delayed } = await countJobs(queue, ['delayed'])
  if (delayed <= searchedJobsMax) return
  const problem = `the console searches at most ${searchedJobsMax} delayed jobs for retrying ones`
  const remedy = 'open Delayed, which includes them, or run kontiki queue jobs NAME retrying'
  throw new KontikiError('TOO_LARGE', 'notApplied', `${problem}: ${remedy}`)
}

export async function readJobDetails(queue: QueueReader, id: string): Promise<JobDetails | null> {
  const { job } = await readJob(queue, id)
  if (job === null) return null
  const { priority, error = null, stack = null, resultError = null } = job
  const [input, result] = [jsonOf(job.input), jsonOf(job.result)]
  return { ...shownJob(queue, job), priority, error, stack, input, result, resultError }
}

function shownJob({ connection }: QueueReader, job: Job): ShownJob {
  const { id, name = null, attempt, dueAt } = job
  const { addedAt = null, startedAt = null, finishedAt = null } = job
  const isDue = dueAt <= connection.runtime.wallClock()
  const ofWaiting = isDue ? 'due' : attempt > 0 ? 'retrying' : 'delayed'
  const state = job.state === 'waiting' ? ofWaiting : job.state
  const progress = jsonOf(job.progress)
  return { id, name, state, attempt, progress, addedAt, dueAt, startedAt, finishedAt }
}

function jsonOf(value: unknown): string | null {
  return JSON.stringify(value) ?? null
}
