/** Lists and counts the jobs of a queue. A waiting job's key shows whether it is due. */

import type { QuerySettings } from '../../api/calls/index.ts'
import { compareBytes } from '../../base/bytes.ts'
import { isTooLarge } from '../connection/index.ts'
import {
  defaultRange,
  type KeyRange,
  type KeyValue,
  keysWithPrefix,
  type RangeResult,
} from '../machine/index.ts'
import { textOf } from '../protocol/index.ts'
import { type Job, jobOf, jobStates, type QueueReader, readJob } from './jobs.ts'
import { decodeRecord, isDelayedLane, lanes } from './layout.ts'
import { get, readPages, readsOf, when } from './requests.ts'
import type { JobFilter, ListJobsSettings } from './settings.ts'

export const jobFilters: readonly JobFilter[] = [...jobStates, 'due', 'delayed', 'retrying']

/** The most records that are read at a time. */
const recordsPerRead = 100

/** This many records fit into one answer, whatever their size. */
const recordsPerAnswer = 20

/** The most keys that are read at a time to reach an offset. */
const skippedKeysPerRead = 10_000

/** The member sorts a whole range for each read of its newest keys, so these reads double. */
const newestKeysPerRead = { first: 500, most: 16_000 }

type KeyPages = AsyncGenerator<readonly KeyValue[], void>

/** Returns the ranges with one key for each job. Those of `retrying` have all delayed jobs. */
function rangesOf({ keys }: QueueReader, filter: JobFilter | 'workers', nowMs: number): KeyRange[] {
  if (filter !== 'due' && filter !== 'delayed' && filter !== 'retrying') {
    return [keysWithPrefix(keys.of(filter))]
  }
  const time = Math.floor(nowMs) * 1000 + 1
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
  const nowMs = queue.connection.runtime.wallClock()
  const ranges = names.map((name) => rangesOf(queue, name, nowMs))
  const reads = ranges.flat().map((keys) => ({ ...defaultRange, keys, countOnly: true }))
  const results = readsOf(await queue.connection.ask(when([], reads), settings))
  const counts: Record<string, number> = {}
  for (const [at, { length }] of ranges.entries()) {
    const own = results.splice(0, length)
    counts[names[at] as Name] = own.reduce((sum, { count }) => sum + count, 0)
  }
  if (counts.retrying) {
    counts.retrying = 0
    const delayed = rangesOf(queue, 'delayed', nowMs)
    const pages = keysInOrder(queue, delayed, skippedKeysPerRead, settings)
    for await (const { length } of retryingKeys(queue, pages, settings)) counts.retrying += length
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
  let [keysToSkip, left] = [offset, limit]
  const ranges = rangesOf(queue, filter, queue.connection.runtime.wallClock())
  const pageSize = Math.min(offset + recordsPerRead, skippedKeysPerRead)
  const pages = newestFirst
    ? newestKeys(queue, ranges, settings)
    : keysInOrder(queue, ranges, pageSize, settings)
  for await (const page of filter === 'retrying' ? retryingKeys(queue, pages, settings) : pages) {
    const unread = page.slice(keysToSkip)
    keysToSkip -= page.length - unread.length
    while (unread.length > 0) {
      const next = unread.splice(0, Math.min(left, recordsPerRead))
      for (const job of await Promise.all(next.map(jobAt))) {
        if (job?.state !== state || (filter === 'retrying' && job.attempt === 0)) continue
        yield job
        if (--left === 0) return
      }
    }
  }
}

/** Selects the waiting keys of jobs that have had an attempt. Only their records show that. */
async function* retryingKeys(
  { connection, keys }: QueueReader,
  pages: KeyPages,
  settings: QuerySettings | undefined,
): KeyPages {
  const select = async (some: readonly KeyValue[]): Promise<KeyValue[]> => {
    const reads = some.map(({ key }) => get(keys.of('jobs', keys.parseWaiting(key).id)))
    const records = readsOf(await connection.ask(when([], reads), settings))
    return some.filter((_, at) => {
      const stored = records[at]?.entries[0]?.value
      return stored !== undefined && (decodeRecord(stored)?.attempt ?? 0) > 0
    })
  }
  for await (const page of pages) {
    for (const part of slicesOf(page, recordsPerRead)) {
      yield (await Promise.all(slicesOf(part, recordsPerAnswer).map(select))).flat()
    }
  }
}

function slicesOf(page: readonly KeyValue[], size: number): KeyValue[][] {
  const length = Math.ceil(page.length / size)
  return Array.from({ length }, (_, at) => page.slice(at * size, (at + 1) * size))
}

async function* keysInOrder(
  { connection }: QueueReader,
  ranges: readonly KeyRange[],
  pageSize: number,
  settings: QuerySettings | undefined,
): KeyPages {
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
): KeyPages {
  const order = { sortBy: 'createRevision', descending: true, keysOnly: true } as const
  let last: KeyValue | undefined
  // A read repeats the keys that have the revision of the last one.
  let repeatedKeys = 0
  let sizeMax = newestKeysPerRead.most
  for (let size = newestKeysPerRead.first; ; size = Math.min(2 * size, sizeMax)) {
    const limit = repeatedKeys + size
    const bounds = { limit, maxCreateRevision: last?.createRevision ?? 0 }
    const reads = ranges.map((keys) => ({ ...defaultRange, ...order, ...bounds, keys }))
    let results: RangeResult[]
    try {
      results = readsOf(await connection.ask(when([], reads), settings))
    } catch (error) {
      if (!isTooLarge(error) || size === 1) throw error
      sizeMax = Math.ceil(size / 2)
      continue
    }
    const found = results.flatMap(({ entries }) => entries).sort(compareNewestFirst)
    const newest = found.slice(0, limit)
    yield newest.filter((entry) => last === undefined || compareNewestFirst(last, entry) < 0)
    if (found.length <= limit && !results.some(({ more }) => more)) return
    last = newest.at(-1)
    repeatedKeys = newest.filter((one) => one.createRevision === last?.createRevision).length
  }
}
