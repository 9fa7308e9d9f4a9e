/** Adds, deletes and retries many jobs, in small requests that do not delay other calls. */

import { Deadline, type OperationSettings } from '../../api/calls/index.ts'
import { copyError, KontikiError } from '../../base/errors.ts'
import { defineLimit } from '../../base/limits.ts'
import type { KeyValue, TransactionRequest } from '../machine/index.ts'
import type { JobState, QueueAccess } from './jobs.ts'
import { asTransaction, readPage, readPages, remove, sizeOf, when, writtenAt } from './requests.ts'
import type { JobSettings } from './settings.ts'
import { StoreSpace } from './space.ts'
import { messageOf } from './stored-errors.ts'

/** The most jobs that `addAll` has in flight. */
const pendingAddsMax = defineLimit('queue.pendingAddsMax', 256, 2)

/**
 * `addAll` also limits its bytes in flight, so that a slow link causes no timeout. Each job that is
 * answered within `promptShare` of its timeout raises the limit by its size. The congestion window
 * cannot replace this, because a job's timeout also runs while it waits there. Other calls wait
 * behind these bytes, so a long timeout counts only up to `promptMsMax`.
 */
const bytesInFlight = { firstLimit: 512 * 1024, promptShare: 0.1, promptMsMax: 500 }

/** A transaction takes no further job once it writes this much, so that it fits a small quota. */
const sliceBytes = defineLimit('queue.sliceBytes', 16 * 1024, 1)

/** The most operations that change one job. They count against the limit of their transaction. */
const operationsPerJob = 3

/** A job for `queue.addAll`: its input, and the settings that `add` has for it. */
export interface NewJob<Input = unknown, Value = unknown>
  extends Omit<JobSettings<Value>, 'timeoutMs' | 'signal' | 'session'> {
  /** The input of the job. */
  readonly input: Input
}

/** The result of `queue.add`. */
export interface AddResult {
  /** The id of the job. */
  id: string
  /** False if the id was in use, or a condition did not hold. */
  added: boolean
}

/**
 * `queue.addAll` has stopped at an error, which is the `cause`.
 *
 * @example
 * ```ts
 * await store.queue('mails').addAll([{ input: 'ada' }]).catch((error) => {
 *   if (error instanceof AddAllError) console.log(error.results.map(({ status }) => status))
 * })
 * ```
 */
export class AddAllError extends KontikiError<'PARTLY_ADDED'> {
  static override readonly brand: string = 'kontiki.AddAllError'
  override readonly name: 'AddAllError' | (string & {}) = 'AddAllError'
  declare readonly code: 'PARTLY_ADDED'
  /** The outcomes of the first jobs, as from `Promise.allSettled`. Later jobs were not sent. */
  readonly results: readonly PromiseSettledResult<AddResult>[]

  constructor(results: readonly PromiseSettledResult<AddResult>[], cause: unknown) {
    const { length } = results.filter((one) => one.status === 'fulfilled' && one.value.added)
    const problem = `addAll has stopped after adding ${length} of its jobs: ${messageOf(cause)}`
    super('PARTLY_ADDED', results.length === 0 ? 'notApplied' : 'unknown', problem, cause)
    this.results = results
  }
}

/**
 * Calls `add` for each job, in their order. After an error, it waits for the pending calls. `add`
 * passes the size of its job to `onEncoded` before it returns.
 */
export async function addEach<Job>(
  jobs: Iterable<Job> | AsyncIterable<Job>,
  deadline: Deadline,
  timeoutMs: number,
  add: (job: Job, onEncoded: (bytes: number) => void) => Promise<AddResult>,
): Promise<AddResult[]> {
  const calls: Promise<AddResult>[] = []
  const pending: { readonly call: Promise<unknown>; readonly bytes: number }[] = []
  const promptMs = Math.min(bytesInFlight.promptShare * timeoutMs, bytesInFlight.promptMsMax)
  let pendingBytes = 0
  let pendingBytesMax = bytesInFlight.firstLimit
  let hasFailed = false
  const feed = async (fail: (error: unknown) => void): Promise<void> => {
    for await (const job of jobs) {
      if (hasFailed) return
      let bytes = 0
      const call = add(job, (size) => {
        bytes = size
      })
      const promptUntilMs = deadline.clock.now() + promptMs
      call.then(() => {
        if (deadline.clock.now() < promptUntilMs) pendingBytesMax += bytes
      }, fail)
      calls.push(call)
      pending.push({ call, bytes })
      pendingBytes += bytes
      while (pending.length >= pendingAddsMax() || pendingBytes >= pendingBytesMax) {
        const oldest = pending.shift()
        await oldest?.call
        pendingBytes -= oldest?.bytes ?? 0
      }
    }
  }
  try {
    const fed = new Promise((resolve, reject) => feed(reject).then(resolve, reject))
    await deadline.within(fed, 'the call was aborted')
    return await Promise.all(calls)
  } catch (error) {
    hasFailed = true
    throw new AddAllError(await Promise.allSettled(calls), error)
  }
}

/** Returns the transaction for a job's key. `revision` is the store's at the start of the call. */
type Change = (queue: QueueAccess, entry: KeyValue, revision: number) => TransactionRequest | null

/** Deletes a job unless it has changed. `replace` can change a waiting job's record alone. */
export function deletionIn(state: JobState): Change {
  return ({ keys }, { key, modRevision }, revision) => {
    if (state !== 'waiting') return when([writtenAt(key, modRevision)], [remove(key)])
    const record = keys.of('jobs', keys.parseWaiting(key).id)
    const isOld = { ...writtenAt(record, revision + 1), comparison: 'less' } as const
    return when([writtenAt(key, modRevision), isOld], [remove(key), remove(record)])
  }
}

/** Applies a transaction to each job that was in a state at the start, and counts the successes. */
export async function changeEach(
  queue: QueueAccess,
  state: JobState,
  changeOf: Change,
  settings: OperationSettings,
): Promise<number> {
  const { connection, keys } = queue
  const space = new StoreSpace(connection)
  const { revision } = await readPage(connection, keys.of(state), null, 1, settings)
  const pageSize = Math.max(1, Math.min(100, connection.operationsMax - operationsPerJob))
  let count = 0
  try {
    for await (const page of readPages(connection, keys.of(state), settings, pageSize)) {
      const old = page.filter(({ modRevision }) => modRevision <= revision)
      const left = old.flatMap((one) => changeOf(queue, one, revision) ?? [])
      while (left.length > 0) {
        let [length, bytes] = [0, 0]
        while (length < left.length && bytes < sliceBytes()) {
          bytes += sizeOf((left[length++] as TransactionRequest).success)
        }
        const deadline = Deadline.start(settings, connection.runtime, connection.timeoutMs)
        // This waits for a compaction if the history of the rewritten records has filled the store.
        if (bytes > 0) await deadline.within(space.allowanceFor(bytes), 'no member has answered')
        const result = await connection.propose(when([], left.splice(0, length)), settings)
        count += asTransaction(result).results.filter((one) => asTransaction(one).succeeded).length
      }
    }
  } catch (error) {
    if (count === 0 || !(error instanceof KontikiError)) throw error
    const partial = copyError(error, `after ${count} jobs: ${error.message}`)
    throw Object.assign(partial, { outcome: 'unknown' })
  }
  return count
}
