/**
 * The transactions that end a claim: the job is done, waits again, or has failed. Each applies only
 * while its claim exists, and deletes that claim. So it applies once, however often it is sent.
 */

import { quoted } from '../../api/settings/index.ts'
import { noBytes } from '../../base/bytes.ts'
import { shortened } from '../../base/shortened.ts'
import { isTooLarge } from '../connection/index.ts'
import type { Operation, TransactionRequest } from '../machine/index.ts'
import { isA, type Outcome, PermanentError, RetryLater } from './attempt.ts'
import { backoffMsOf } from './backoff.ts'
import { jobOf } from './jobs.ts'
import {
  decodeRecord,
  delayedPlace,
  encodeRecord,
  encodeWithin,
  invalidRecord,
  isGeneratedId,
  type JobRecord,
  laneOf,
  type Place,
  priorityOf,
  startOfClaim,
  withProgress,
} from './layout.ts'
import { hasValue, put, remove, sizeOf, when } from './requests.ts'
import { checkValue, type DoneAttempt, delayOf } from './settings.ts'
import { messageOf, stackOf } from './stored-errors.ts'
import type { Worker } from './worker.ts'

/** The length of a stored error if the store is nearly full. */
const shortErrorLength = 40

/** The length of the stored reason for a missing result. */
const resultErrorLength = 200

/** A retention up to this long is applied to failed jobs even if the store is nearly full. */
const shortRetentionMs = 60_000

/** A job that a worker has claimed. */
export interface ClaimedJob {
  readonly id: string
  readonly claim: Uint8Array
  /** The stored record, which no handler can change. Empty if its key was deleted. */
  readonly stored: Uint8Array
}

/** The result of a handler, with the error that has kept it from being stored, if there is one. */
interface Done {
  readonly result: unknown
  readonly dropReason: unknown
}

/** The transaction that ends a claim. */
export interface Ending extends TransactionRequest {
  readonly isPostponed?: boolean
  /** The handler's changes in it, if the job is done. */
  readonly changes?: readonly Operation[]
  /** What is reported once the store has recorded that the job is done. */
  readonly done?: Done
  /** Returns the same ending without the result, if this one stores a result. */
  readonly withoutResult?: (dropReason: unknown) => Promise<Ending>
  /** The error of a last attempt. It is reported once the worker knows if the job has failed. */
  readonly last?: { readonly error: unknown }
}

export class JobEndings {
  readonly #worker: Worker

  constructor(worker: Worker) {
    this.#worker = worker
  }

  /** Returns the transaction that records the outcome of an attempt. */
  async after(job: ClaimedJob, record: JobRecord, outcome: Outcome): Promise<Ending> {
    if (outcome.kind === 'done') {
      const { result, changes } = outcome
      const dropReason = this.#keepMsOf(record) > 0 ? problemOf(result) : undefined
      try {
        const operations = this.#worker.encodeChanges(changes)
        return await this.#successTransaction(job, record, { result, dropReason }, operations)
      } catch (error) {
        return this.#invalidChanges(job, error)
      }
    }
    if (isA(RetryLater, outcome.error)) return this.#postponed(job, record, outcome.error)
    if (outcome.kind === 'returned') return this.returned(job)
    if (!this.#isLast(record, outcome.error)) this.report(job, outcome.error)
    return this.#failureTransaction(job, outcome.error, 1, stackOf(outcome.error))
  }

  /** Like `after`, and also records the attempt's last progress unless space is short. */
  async afterProgress(job: ClaimedJob, progress: Uint8Array, outcome: Outcome): Promise<Ending> {
    const { isNearlyFull } = await this.#worker.space.allowanceFor(progress.length)
    const stored = isNearlyFull ? job.stored : withProgress(job.stored, progress)
    const record = decodeRecord(stored) as JobRecord
    // `returned` would leave the record as it is in the store.
    const isReturned = outcome.kind === 'returned' && !isA(RetryLater, outcome.error)
    if (isReturned && !isNearlyFull) return this.#waitAgain(job, record)
    return await this.after({ ...job, stored }, record, outcome)
  }

  /** Passes the error of a failed attempt to `onError`. */
  report({ id, claim, stored }: ClaimedJob, error: unknown, isLast = false): void {
    const { deletedJobs, keys, report } = this.#worker
    const record = decodeRecord(stored)
    const failed = withHiddenInput({ ...endedAttemptOf(record), isLast })
    const { attempt } = failed
    const call = () => report(error, id, failed)
    if (!isLast || this.#keepFailedMsOf(record) > 0) return void call()
    const name = keys.root + id
    const deleted = { ...jobOf(id, 'failed', stored, claim), attempt, error: messageOf(error) }
    deletedJobs.set(name, deleted)
    void call().then(() => {
      if (deletedJobs.get(name) === deleted) deletedJobs.delete(name)
    })
  }

  /** Passes the result of a job that is done to `onDone`, and warns if it was dropped. */
  reportDone({ id, stored }: ClaimedJob, { result, dropReason }: Done): void {
    if (dropReason !== undefined) this.#warnOfDroppedResult(dropReason)
    this.#worker.reportDone?.(result, id, withHiddenInput(endedAttemptOf(decodeRecord(stored))))
  }

  /** Lets a job wait again as it is stored, without counting an attempt. */
  returned(job: ClaimedJob): Ending {
    const record = decodeRecord(job.stored)
    if (record === null) return this.invalid(job)
    return this.#endingTransaction(job, [put(this.#worker.keys.waiting(record, job.id), noBytes)])
  }

  /** Replaces the ending of a done job that the store has refused. */
  refused(job: ClaimedJob, { withoutResult }: Ending, cause: unknown): Promise<Ending> {
    // The result and the changes share one request, and the changes may fit alone.
    if (withoutResult === undefined || !isTooLarge(cause)) return this.#invalidChanges(job, cause)
    return withoutResult(cause).catch((error) => this.#invalidChanges(job, error))
  }

  /**
   * Fails an attempt whose worker has died. Any of its jobs may have caused the crash, so the
   * backoff is randomized. Otherwise they would all run together again, and use up their attempts.
   */
  orphaned(job: ClaimedJob, error: unknown): Promise<Ending> {
    const share = Number(this.#worker.connection.runtime.leaseId() % 1001n) / 1000
    return this.#failureTransaction(job, error, share)
  }

  /** Fails a job whose record cannot be decoded, and keeps the stored bytes. */
  invalid(job: ClaimedJob): Ending {
    if (job.stored.length === 0) return this.#endingTransaction(job, [])
    const moved = this.#moveToFinalState(job, 'failed', job.stored, this.#worker.retention.failed)
    return { ...moved, last: { error: new PermanentError(invalidRecord) } }
  }

  /** Whether the attempt that follows this record is the job's last one. */
  #isLast({ attempt, attempts = this.#worker.rules.attempts }: JobRecord, error: unknown): boolean {
    return attempt + 1 >= attempts || isA(PermanentError, error)
  }

  #keepMsOf({ keepMs }: JobRecord): number {
    return keepMs ?? this.#worker.retention.done
  }

  #keepFailedMsOf(record: JobRecord | null): number {
    return record?.keepFailedMs ?? this.#worker.retention.failed
  }

  #postponed(job: ClaimedJob, { lane }: Place, { delay }: RetryLater): Ending {
    const now = Math.ceil(this.#worker.connection.runtime.wallClock())
    const dueMs = typeof delay === 'object' ? delay.getTime() : now + delayOf(delay, now)
    // Without a delay, the job goes to the back, because due delayed jobs precede all others.
    const back = { lane: laneOf(priorityOf(lane), false), time: (now + 1) * 1000 }
    const place = dueMs > now ? delayedPlace(priorityOf(lane), dueMs) : back
    // Decode the record again, because the handler may have changed its input.
    const record = { ...(decodeRecord(job.stored) as JobRecord), ...place }
    return { ...this.#waitAgain(job, record), isPostponed: true }
  }

  /** Fails a job permanently if its changes cannot be stored: a retry repeats effects. */
  #invalidChanges(job: ClaimedJob, cause: unknown): Promise<Ending> {
    const problem = `the changes cannot be stored: ${messageOf(cause)}`
    return this.#failureTransaction(job, new PermanentError(problem, { cause }), 1)
  }

  async #successTransaction(
    job: ClaimedJob,
    record: JobRecord,
    { result, dropReason }: Done,
    operations: readonly Operation[],
  ): Promise<Ending> {
    const { connection } = this.#worker
    const wantedMs = this.#keepMsOf(record)
    const { lane, time, name, progress, addedAt } = record
    const attempt = record.attempt + 1
    const finishedAt = Math.floor(connection.runtime.wallClock())
    const stored = wantedMs > 0 && dropReason === undefined ? result : undefined
    const times = { addedAt, startedAt: startOfClaim(job.claim), finishedAt }
    const resultError =
      dropReason === undefined ? undefined : shortened(messageOf(dropReason), resultErrorLength)
    const fields = { lane, time, attempt, name, ...times, progress, result: stored, resultError }
    const { done, keepMs } = await this.#whatToKeep(job, fields, wantedMs, sizeOf(operations))
    const moved = this.#moveToFinalState(job, 'done', done, keepMs, operations)
    const ending = { ...moved, changes: operations, done: { result, dropReason } }
    if (stored === undefined) return ending
    const withoutResult = (dropReason: unknown): Promise<Ending> => {
      return this.#successTransaction(job, record, { result, dropReason }, operations)
    }
    return { ...ending, withoutResult }
  }

  /** Returns the stored record of a done job, and its lifetime. Both depend on the free space. */
  async #whatToKeep(job: ClaimedJob, record: JobRecord, wantedMs: number, changesBytes: number) {
    const { connection, keys, space } = this.#worker
    const done = wantedMs > 0 ? encodeRecord(record) : noBytes
    const { keepMs, isNearlyFull } = await space.allowanceFor(done.length + changesBytes)
    const everything = { done, keepMs: wantedMs }
    if (keepMs >= wantedMs || (await space.hasFewDoneJobs(keys, done.length))) {
      return everything
    }
    // An id that the program has chosen prevents duplicates, so it stays for the whole time.
    if (!isGeneratedId(job.id, record)) {
      if (!isNearlyFull) return everything
      return { ...everything, done: encodeWithin(record, job.stored.length) }
    }
    connection.runtime.warn?.(
      'KONTIKI_JOBS_KEPT_BRIEFLY',
      `the store is short of space, so the queue ${quoted(keys.name)} keeps done jobs with ` +
        `generated ids for only ${keepMs / 1000} s: lower keep, delete keys, or raise the quota`,
    )
    return { done, keepMs }
  }

  #warnOfDroppedResult(reason: unknown): void {
    const { connection, keys } = this.#worker
    const subject = `a job of the queue ${quoted(keys.name)} is done without its result`
    const remedy = 'let the handler return a small value of plain JSON, or nothing'
    const text = `${subject}: ${quoted(messageOf(reason))}; ${remedy}`
    connection.runtime.warn?.('KONTIKI_JOB_RESULT_DROPPED', text, subject)
  }

  /** `stack` is kept if the job has failed. A crash or a refusal by the store has no useful one. */
  async #failureTransaction(job: ClaimedJob, error: unknown, backoffShare: number, stack?: string) {
    const { connection, keys, space } = this.#worker
    const before = decodeRecord(job.stored)
    if (before === null) return this.invalid(job)
    const keepFailedMs = this.#keepFailedMsOf(before)
    const ended = { attempt: before.attempt + 1, startedAt: startOfClaim(job.claim) }
    const record = { ...before, ...ended, error: messageOf(error) }
    const isLast = this.#isLast(before, error)
    const errorBytes = record.error.length + (isLast ? (stack?.length ?? 0) : 0)
    const bytes = job.stored.length + errorBytes
    const { isNearlyFull } = await space.allowanceFor(bytes)
    const mayKeepStack = isLast && !isNearlyFull && stack !== undefined && keepFailedMs > 0
    const keepsStack = mayKeepStack && (await space.hasRoomForStack(keys, bytes))
    const now = Math.floor(connection.runtime.wallClock())
    if (isLast) {
      if (isNearlyFull) record.error = shortened(record.error, shortErrorLength)
      const failed = encodeRecord({ ...record, ...(keepsStack && { stack }), finishedAt: now })
      // If space is short, store the job without an expiry: expiries count against the quota.
      const expires = !isNearlyFull || keepFailedMs <= shortRetentionMs
      const keepMs = expires ? keepFailedMs : undefined
      return { ...this.#moveToFinalState(job, 'failed', failed, keepMs), last: { error } }
    }
    // Decode the record again, because the program's function could change the input.
    const backoffMs = backoffMsOf(
      this.#worker,
      job.id,
      decodeRecord(job.stored) as JobRecord,
      error,
    )
    const place = delayedPlace(priorityOf(record.lane), now + backoffShare * backoffMs)
    const waiting = { ...(isNearlyFull ? before : record), ...place, attempt: record.attempt }
    return this.#waitAgain(job, waiting)
  }

  #waitAgain(job: ClaimedJob, record: JobRecord): Ending {
    const { keys } = this.#worker
    return this.#endingTransaction(job, [
      put(keys.of('jobs', job.id), encodeRecord(record)),
      put(keys.waiting(record, job.id), noBytes),
    ])
  }

  /** Moves a job to `done` or `failed`. It expires after `keepMs`, if that is set. */
  #moveToFinalState(
    job: ClaimedJob,
    state: 'done' | 'failed',
    record: Uint8Array,
    keepMs: number | undefined,
    changes: readonly Operation[] = [],
  ): Ending {
    const { keys } = this.#worker
    const kept = keepMs === 0 ? [] : [put(keys.of(state, job.id), record, keepMs)]
    return this.#endingTransaction(job, [remove(keys.of('jobs', job.id)), ...kept, ...changes])
  }

  #endingTransaction({ id, claim }: ClaimedJob, operations: readonly Operation[]): Ending {
    const running = this.#worker.keys.of('running', id)
    return when([hasValue(running, claim)], [remove(running), ...operations])
  }
}

/**
 * Returns why a result cannot be stored, or undefined. Such a result does not fail its job, because
 * the handler has succeeded, and must not run again.
 */
function problemOf(result: unknown): unknown {
  try {
    checkValue('result', result)
    return undefined
  } catch (error) {
    return error ?? 'the result cannot be read'
  }
}

/** Returns the facts about the attempt that has run for a record, which is null if invalid. */
function endedAttemptOf(record: JobRecord | null): DoneAttempt {
  const { attempt = 0, name, input } = record ?? {}
  return { attempt: attempt + 1, ...(name !== undefined && { name }), input }
}

/** Otherwise a callback such as `console.error` would write the job's data to the log. */
function withHiddenInput<Facts extends { input: unknown }>(facts: Facts): Facts {
  return Object.defineProperty(facts, 'input', { enumerable: false })
}
