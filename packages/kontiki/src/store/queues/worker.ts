/** `queue.work`: runs jobs under a lease, and gets a new lease after each loss, until stopped. */

import { onAbort } from '../../api/calls/index.ts'
import { outsideCallbacks, waitAtMost, withRequestSpans } from '../../api/runtime/index.ts'
import { quoted } from '../../api/settings/index.ts'
import { withSubject } from '../../base/errors.ts'
import { isTemporary, retryMs, withRetry } from '../connection/index.ts'
import type { TransactionParts } from '../keys/index.ts'
import type { Operation } from '../machine/index.ts'
import { StoreError } from '../protocol/index.ts'
import type { JobRun } from './attempt.ts'
import type { Job, QueueAccess } from './jobs.ts'
import { isClosed } from './sending.ts'
import type { FailedAttempt, Retention, WorkerConfig, WorkSettings } from './settings.ts'
import { Shift } from './shift.ts'
import type { StoreSpace } from './space.ts'
import { messageOf } from './stored-errors.ts'

/** The pause before a worker retries after a permanent error, such as a denied permission. */
const refusalPauseMs = 1000

/** A worker waits this long for the revocation of its lease. Otherwise the lease expires. */
const revocationTimeoutMs = 1000

/** The same error of the worker itself is reported at most once in this time. */
const reportIntervalMs = 60_000

/** A stopped worker waits this long for its callbacks, even if `grace` is over. */
const callbacksTimeoutMs = 3000

type PendingCallbacks = Set<Promise<void>>

/** What the parts of a worker share. */
export interface Worker extends QueueAccess {
  readonly space: StoreSpace
  /** Sends a transaction. Leases replace its expiries until those are active in the cluster. */
  readonly send: TransactionParts<unknown>['send']
  /** See `QueueContext.deletedJobs`. */
  readonly deletedJobs: Map<string, Job>
  readonly retention: Retention
  readonly rules: WorkerConfig
  readonly handle: (input: unknown, run: JobRun) => unknown
  /** Throws if the changes are not valid. */
  readonly encodeChanges: (changes: unknown) => Operation[]
  /** Reports a job's error, or the worker's own error if `id` is absent. It never rejects. */
  readonly report: (error: unknown, id?: string, failed?: FailedAttempt) => Promise<void>
  /** Calls the program's `onDone`, if it has one. It never throws. */
  readonly reportDone?: WorkSettings['onDone']
  /** The calls of `onError` and `onDone` that have not ended. */
  readonly callbacks: PendingCallbacks
}

export async function work(worker: Worker, stopped: AbortSignal): Promise<void> {
  const { callbacks, connection, rules } = worker
  const { runtime } = connection
  let graceEndMs = 0
  onAbort(stopped, () => {
    graceEndMs = runtime.now() + rules.graceMs
  })
  await outsideCallbacks(() => runShifts(worker, stopped))
  if (callbacks.size === 0) return
  const graceLeftMs = connection.closed.aborted ? 0 : graceEndMs - runtime.now()
  await waitAtMost(runtime, Math.max(graceLeftMs, callbacksTimeoutMs), Promise.all(callbacks))
}

async function runShifts(worker: Worker, stopped: AbortSignal): Promise<void> {
  const { connection, keys, rules } = worker
  const { leases } = connection
  while (!stopped.aborted) {
    try {
      const ttl = `${rules.ttlSeconds}s`
      const lease = await withRetry(connection, stopped, (signal) => leases.open(ttl, { signal }))
      const shift = new Shift(worker, lease, stopped).run()
      const revoked = leases.holding(lease, () => shift)
      await shift.finally(() => waitAtMost(connection.runtime, revocationTimeoutMs, revoked))
    } catch (error) {
      if (stopped.aborted || isClosed(error)) return
      const isDenied = error instanceof StoreError && error.code === 'permissionDenied'
      const need = `a worker reads and writes the prefix ${keys.root}`
      if (!isTemporary(error)) void worker.report(isDenied ? withSubject(error, need) : error)
      await connection.sleep(isTemporary(error) ? retryMs : refusalPauseMs, stopped).catch(() => {})
    }
  }
}

/** Returns the function that passes a worker's errors to `onError`, or emits them as warnings. */
export function createErrorReporter(
  { connection: { runtime }, keys }: QueueAccess,
  onError: WorkSettings['onError'],
  callbacks: PendingCallbacks,
): Worker['report'] {
  const warn = (error: unknown, id?: string): void => {
    const problem = `of the queue ${quoted(keys.name)} has failed: ${quoted(messageOf(error))}`
    const subject = id === undefined ? 'a worker' : `an attempt at the job ${quoted(id)}`
    // Many jobs with the same error cause one warning.
    runtime.warn?.('KONTIKI_JOB_FAILED', `${subject} ${problem}`, problem)
  }
  let last = { message: '', atMs: -Infinity }
  const report = async (error: unknown, id?: string, failed?: FailedAttempt): Promise<void> => {
    if (id === undefined) {
      const [message, atMs] = [messageOf(error), runtime.now()]
      if (message === last.message && atMs - last.atMs < reportIntervalMs) return
      last = { message, atMs }
    }
    await (onError && failed ? onError(error, id, failed) : (onError ?? warn)(error, id))
  }
  return (...given) => {
    const call = withRequestSpans(() => report(...given)).catch((thrown) => warn(thrown))
    return track(callbacks, call)
  }
}

/** Returns the function that calls `onDone`. Its errors go to `report`, and change no job. */
export function createDoneReporter(
  onDone: WorkSettings['onDone'],
  report: Worker['report'],
  callbacks: PendingCallbacks,
): Worker['reportDone'] {
  if (onDone === undefined) return undefined
  return (...given) => {
    const call = withRequestSpans(async () => void (await onDone(...given))).catch(report)
    void track(callbacks, call)
  }
}

function track(callbacks: PendingCallbacks, call: Promise<void>): Promise<void> {
  callbacks.add(call)
  return call.then(() => void callbacks.delete(call))
}
