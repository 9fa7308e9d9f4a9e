/**
 * Reads, retries and cancels jobs. These functions need only a connection: the
 * console and the metrics use them too. Any client can write the texts: escape them for display.
 */
import { unescape as decodeName } from 'node:querystring'
import { Deadline, type OperationSettings, type QuerySettings } from '../../api/calls/index.ts'
import { concatBytes, noBytes } from '../../base/bytes.ts'
import { withoutUndefined } from '../../base/options.ts'
import type { StoreConnection } from '../connection/index.ts'
import {
  type KeyValue,
  type Operation,
  queuesPrefix,
  type RangeResult,
  type TransactionRequest,
} from '../machine/index.ts'
import { bytesOf, putOf, StoreError, textOf } from '../protocol/index.ts'
import { retryConflicts } from './conflicts.ts'
import {
  decodeRecord,
  encodeRecord,
  invalidRecord,
  isDelayedLane,
  type JobPriority,
  type JobRecord,
  laneOf,
  lanes,
  priorityOf,
  type QueueKeys,
  startOfClaim,
  workerOfClaim,
} from './layout.ts'
import {
  asTransaction,
  get,
  present,
  put,
  readPage,
  readsOf,
  remove,
  type StoreReader,
  stillAsRead,
  when,
  writtenAt,
} from './requests.ts'
import { isIdentifier } from './settings.ts'

export const jobStates = ['waiting', 'running', 'done', 'failed'] as const
export const clearableStates = ['waiting', 'done', 'failed'] as const

/** A job with a delay, or between two attempts, is `waiting` too. */
export type JobState = (typeof jobStates)[number]

/** A job, as `get`, `jobs` and `finished` return it. Times are milliseconds since 1970. */
export interface Job<Input = unknown, Result = unknown> {
  /** Identifies the job in its queue. `add` returns it. */
  readonly id: string
  /** The `name` that the job was added with. Otherwise absent. */
  readonly name?: string
  /** The job's state. A job with a delay, or between two attempts, is `waiting`. */
  readonly state: JobState
  /** The number of attempts that have started. */
  readonly attempt: number
  /** The job's priority. Workers start all due jobs of a higher priority first. */
  readonly priority: JobPriority
  /** When the next or the last attempt was due, in milliseconds since 1970. */
  readonly dueAt: number
  /** Absent when the job is done. */
  readonly input?: Input
  /** The last value that a handler has passed to `updateProgress`. Otherwise absent. */
  readonly progress?: unknown
  /** What the handler has returned. */
  readonly result?: Result
  /** Why the job is done without the value that its handler has returned. Otherwise absent. */
  readonly resultError?: string
  /** The message of the last failed attempt. Absent when the job is done. */
  readonly error?: string
  /** The beginning of the stack trace of `error`, if the job has failed in its handler. */
  readonly stack?: string
  /** When the job was added or replaced. A stored job can lack this field. */
  readonly addedAt?: number
  /** When the last attempt began. Absent before the first. A stored job can lack this field. */
  readonly startedAt?: number
  /** When the job was done, or has failed, in milliseconds since 1970. */
  readonly finishedAt?: number
}

/** A connection, with the keys of one queue. */
export interface QueueAccess<Connection = StoreConnection> {
  readonly connection: Connection
  readonly keys: QueueKeys
}

/** Like `QueueAccess`, for functions that only read. */
export type QueueReader = QueueAccess<StoreReader>

/** `claim` is that of an attempt which the record does not include yet. */
export function jobOf(id: string, state: JobState, value: Uint8Array, claim?: Uint8Array): Job {
  const invalid: JobRecord = { lane: 3, time: 0, attempt: 0, error: invalidRecord }
  const record = decodeRecord(value) ?? invalid
  // The job's own settings are not among its public fields.
  const { lane, time, attempt, attempts, backoffMs, keepMs, keepFailedMs, ...rest } = record
  const started = state === 'running' ? attempt + 1 : attempt
  const dueAt = Math.floor(time / 1000)
  const shown = withoutUndefined({ ...rest, ...(claim && { startedAt: startOfClaim(claim) }) })
  return { ...shown, id, state, attempt: started, priority: priorityOf(lane), dueAt } as Job
}

async function readKeys({ connection, keys }: QueueReader, id: string, settings?: QuerySettings) {
  const reads = (['jobs', 'running', 'done', 'failed'] as const).map((one) => get(keys.of(one, id)))
  const result = asTransaction(await connection.ask(when([], reads), settings))
  const [open, claim, done, failed] = readsOf(result).map(({ entries }) => entries[0])
  return { open, claim, done, failed, revision: result.revision }
}

/** Resolves with a job and its stored record, if it exists, and with the store's revision. */
export async function readJob(
  queue: QueueReader,
  id: string,
  settings?: QuerySettings,
): Promise<{ job: Job | null; stored: Uint8Array | undefined; revision: number }> {
  const { open, claim, done, failed, revision } = await readKeys(queue, id, settings)
  const state = open ? (claim ? 'running' : 'waiting') : done ? 'done' : 'failed'
  const stored = (open ?? done ?? failed)?.value
  return { job: stored ? jobOf(id, state, stored, open && claim?.value) : null, stored, revision }
}

/** Resolves with the waiting job that has been due for the longest time; null if none is due. */
export async function oldestDueJob(
  { connection, keys }: QueueReader,
  settings?: QuerySettings,
): Promise<{ id: string; dueAt: number } | null> {
  const reads = lanes.map((lane) => readPage(connection, keys.lane(lane), null, 1, settings))
  const [oldest] = (await Promise.all(reads))
    .flatMap(({ entries }) => entries.map(({ key }) => keys.parseWaiting(key)))
    .filter(
      ({ lane, time }) => !isDelayedLane(lane) || time / 1000 <= connection.runtime.wallClock(),
    )
    .sort((a, b) => a.time - b.time)
  return oldest ? { id: oldest.id, dueAt: Math.floor(oldest.time / 1000) } : null
}

/** Iterates over the names of the queues that have jobs or workers, with one read for each. */
export async function* listQueues(
  connection: StoreReader,
  settings?: QuerySettings,
): AsyncGenerator<string, void> {
  const prefix = bytesOf(queuesPrefix)
  for (let after: Uint8Array | null = null; ; ) {
    const page: RangeResult = await readPage(connection, prefix, after, 1, settings)
    const key = page.entries[0]?.key
    if (key === undefined) return
    const end = key.indexOf('/'.charCodeAt(0), prefix.length)
    // Continue after `NAME0`, which sorts just after `NAME/`, to skip this queue's other keys.
    after = end < 0 ? key : concatBytes([key.subarray(0, end), bytesOf('0')])
    const encoded = textOf(key.subarray(prefix.length, Math.max(end, 0)))
    const name = decodeName(encoded)
    if (isIdentifier(name) && encodeURIComponent(name) === encoded) yield name
  }
}

export async function isPaused(queue: QueueReader, settings?: QuerySettings): Promise<boolean> {
  const query = when([present(queue.keys.paused)], [])
  return asTransaction(await queue.connection.ask(query, settings)).succeeded
}

/** Requeues a failed job, and resets its attempts. Resolves with false for any other job. */
export async function retryJob(
  queue: QueueAccess,
  id: string,
  settings?: OperationSettings,
): Promise<boolean> {
  const { failed } = await readKeys(queue, id, settings)
  const command = failed && retryTransaction(queue, failed)
  return !!command && asTransaction(await queue.connection.propose(command, settings)).succeeded
}

/** Returns the transaction that requeues a failed job; null if its record is invalid. */
export function retryTransaction(
  { connection, keys }: QueueAccess,
  failed: KeyValue,
): TransactionRequest | null {
  const record = decodeRecord(failed.value)
  if (!record) return null
  const id = textOf(failed.key.subarray(keys.of('failed').length))
  const lane = laneOf(priorityOf(record.lane), false)
  const place = { lane, time: Math.floor(connection.runtime.wallClock()) * 1000 }
  const { error, stack, progress, startedAt, finishedAt, ...asAdded } = record
  const again = encodeRecord({ ...asAdded, ...place, attempt: 0 })
  const changes = [
    remove(failed.key),
    put(keys.of('jobs', id), again),
    put(keys.waiting(place, id), noBytes),
  ]
  return when([writtenAt(failed.key, failed.modRevision)], changes)
}

/** Writes a claim to its worker's key. The worker watches that key, and aborts the handler. */
export function abortHandler(keys: QueueKeys, claim: Uint8Array): Operation {
  const worker = keys.of('workers', workerOfClaim(claim))
  return when([present(worker)], [putOf(worker, claim, null)])
}

/** Deletes a waiting, running or failed job. Resolves with false if there is no such job. */
export async function cancelJob(
  queue: QueueAccess,
  id: string,
  settings?: OperationSettings,
): Promise<boolean> {
  const { connection, keys } = queue
  const deadline = Deadline.start(settings, connection.runtime, connection.conflictTimeoutMs)
  return await retryConflicts(connection, keys.root + id, deadline, async () => {
    const { open, claim, failed } = await readKeys(queue, id, settings)
    const entry = open ?? failed
    if (entry === undefined) return false
    const changes = [remove(entry.key)]
    const record = open && decodeRecord(open.value)
    if (claim) changes.push(remove(claim.key))
    else if (record) changes.push(remove(keys.waiting(record, id)))
    const conditions = stillAsRead(entry, keys.of('running', id), claim)
    const send = (all: Operation[]) => connection.propose(when(conditions, all), settings)
    const abort = claim ? [abortHandler(keys, claim.value)] : []
    const result = await send([...changes, ...abort]).catch((error) => {
      // A full store accepts only deletions. The handler then continues, but commits nothing.
      if (error instanceof StoreError && error.code === 'noSpace') return send(changes)
      throw error
    })
    return asTransaction(result).succeeded ? true : 'conflict'
  })
}
