/** Lists and counts the jobs of a queue. A waiting job's key shows whether it is due. */
import { compareBytes } from '../../base/bytes.ts'
import type { QuerySettings } from '../../library/index.ts'
import { defaultRange, type KeyRange, type KeyValue, keysWithPrefix } from '../../store/index.ts'
import { textOf } from '../protocol/text.ts'
import { type Job, jobOf, jobStates, type QueueReader, readJob } from './jobs.ts'
import { isDelayedLane, lanes } from './layout.ts'
import { readPages, readsOf, when } from './requests.ts'
import type { JobFilter, ListJobsSettings } from './settings.ts'

export const jobFilters: readonly JobFilter[] = [...jobStates, 'due', 'delayed', 'retrying']

/** The most records that are read at a time. */
const recordsPerRead = 100

/** The most keys that are read at a time to reach an offset. */
const skippedKeysPerRead = 10_000

/** The member sorts a whole range for each read of its newest keys, so these reads are large. */
const newestKeysPerRead = 500

/** Returns the ranges with one key for each job. Those of `retrying` have all delayed jobs. */
function rangesOf({ connection, keys }: QueueReader, filter: JobFilter | 'workers'): KeyRange[] {
  if (filter !== 'due' && filter !== 'delayed' && filter !== 'retrying') {
    return [keysWithPrefix(keys.of(filter))]
  }
  const time = Math.floor(connection.runtime.wallClock()) * 1000 + 1
  return lanes.flatMap((lane) => {
    const whole = keysWithPrefix(keys.lane(lane))
    if (!isDelayedLane(lane)) return filter === 'due' ? whole : []
    const firstDelayed = keys.waiting({ lane, time }, '')
    return filter === 'due' ? { ...whole, end: firstDelayed } : { ...whole, first: firstDelayed }
  })
}

/** Counts jobs or workers at one revision, without fetching them. Only `retrying` reads jobs. */
export async function countJobs<Name extends JobFilter | 'workers'>(
  queue: QueueReader,
  names: readonly Name[],
  settings?: QuerySettings,
): Promise<Record<Name, number>> {
  const ranges = names.map((name) => rangesOf(queue, name))
  const reads = ranges.flat().map((keys) => ({ ...defaultRange, keys, countOnly: true }))
  const results = readsOf(await queue.connection.ask(when([], reads), settings))
  const counts: Record<string, number> = {}
  for (const [at, { length }] of ranges.entries()) {
    const own = results.splice(0, length)
    counts[names[at] as Name] = own.reduce((sum, { count }) => sum + count, 0)
  }
  if (counts.retrying) {
    counts.retrying = 0
    for await (const _ of listJobs(queue, 'retrying', settings)) counts.retrying += 1
  }
  return counts as Record<Name, number>
}

/** Iterates over jobs. By default, waiting jobs are sorted by their lanes, and others by id. */
export async function* listJobs(
  queue: QueueReader,
  filter: JobFilter,
  { offset = 0, limit = Infinity, newestFirst = false, ...settings }: ListJobsSettings = {},
): AsyncGenerator<Job, void> {
  const state = jobStates.find((one) => one === filter) ?? 'waiting'
  const { length: prefixLength } = queue.keys.of(state)
  const jobAt = async ({ key, value }: KeyValue): Promise<Job | null> => {
    const id =
      state === 'waiting' ? queue.keys.parseWaiting(key).id : textOf(key.subarray(prefixLength))
    const hasRecord = !newestFirst && (state === 'done' || state === 'failed')
    return hasRecord ? jobOf(id, state, value) : (await readJob(queue, id, settings)).job
  }
  // Only its record shows whether a job is retrying, so its key cannot be skipped unread.
  let [keysToSkip, jobsToSkip] = filter === 'retrying' ? [0, offset] : [offset, 0]
  let left = limit
  const ranges = rangesOf(queue, filter)
  const pageSize = Math.min(keysToSkip + recordsPerRead, skippedKeysPerRead)
  const pages = newestFirst
    ? newestKeys(queue, ranges, settings)
    : keysInOrder(queue, ranges, pageSize, settings)
  for await (const page of pages) {
    const unread = page.slice(keysToSkip)
    keysToSkip -= page.length - unread.length
    while (unread.length > 0) {
      const count = filter === 'retrying' ? recordsPerRead : Math.min(left, recordsPerRead)
      for (const job of await Promise.all(unread.splice(0, count).map(jobAt))) {
        if (job?.state !== state || (filter === 'retrying' && job.attempt === 0)) continue
        if (jobsToSkip-- > 0) continue
        yield job
        if (--left === 0) return
      }
    }
  }
}

async function* keysInOrder(
  { connection }: QueueReader,
  ranges: readonly KeyRange[],
  pageSize: number,
  settings: QuerySettings,
): AsyncGenerator<readonly KeyValue[], void> {
  for (const range of ranges) yield* readPages(connection, range, settings, pageSize)
}

/** The store's order for the newest keys. The keys of one transaction have the same revision. */
function compareNewestFirst(one: KeyValue, other: KeyValue): number {
  return other.createRevision - one.createRevision || compareBytes(one.key, other.key)
}

/** Iterates over pages of keys without their values, from the one that was created last. */
async function* newestKeys(
  { connection }: QueueReader,
  ranges: readonly KeyRange[],
  settings: QuerySettings,
): AsyncGenerator<readonly KeyValue[], void> {
  const order = { sortBy: 'createRevision', descending: true, keysOnly: true } as const
  let last: KeyValue | undefined
  // A read repeats the keys that have the revision of the last one.
  let repeatedKeys = 0
  for (;;) {
    const limit = repeatedKeys + newestKeysPerRead
    const bounds = { limit, maxCreateRevision: last?.createRevision ?? 0 }
    const reads = ranges.map((keys) => ({ ...defaultRange, ...order, ...bounds, keys }))
    const results = readsOf(await connection.ask(when([], reads), settings))
    const found = results.flatMap(({ entries }) => entries).sort(compareNewestFirst)
    const newest = found.slice(0, limit)
    yield newest.filter((entry) => last === undefined || compareNewestFirst(last, entry) < 0)
    if (found.length <= limit && !results.some(({ more }) => more)) return
    last = newest.at(-1)
    repeatedKeys = newest.filter((one) => one.createRevision === last?.createRevision).length
  }
}
