/**
 * A shift: the work that a worker does under one lease. Each of its `concurrency` slots runs jobs
 * one by one, and finishes a job in the transaction that claims the next. These transactions apply
 * only while the worker's leased key exists, so a worker that was paused too long changes nothing.
 */

import { AsyncResource } from 'node:async_hooks'
import { onAbort, withAnySignal } from '../../api/calls/index.ts'
import { errorAttributes, markFailed, type Span, waitAtMost } from '../../api/runtime/index.ts'
import { latin1Encode, noBytes } from '../../base/bytes.ts'
import { KontikiError } from '../../base/errors.ts'
import type { Lease } from '../connection/index.ts'
import type { Operation } from '../machine/index.ts'
import { putOf, StoreError } from '../protocol/index.ts'
import { Attempt, blockedWorkerAdvice, type Outcome, type UnsuccessfulOutcome } from './attempt.ts'
import { Backlog } from './backlog.ts'
import { waitForClosingWorkers } from './closing.ts'
import { type ClaimedJob, type Ending, JobEndings } from './endings.ts'
import { TransactionGroups } from './groups.ts'
import type { Candidate } from './lane.ts'
import {
  cleanStop,
  decodeRecord,
  encodeClaim,
  finishing,
  isSameClaim,
  withMark,
  workerOfClaim,
} from './layout.ts'
import { warnOfOverruns } from './overruns.ts'
import { ProgressWriter } from './progress.ts'
import { recoverJobs } from './recovery.ts'
import {
  absent,
  asTransaction,
  get,
  hasValue,
  present,
  put,
  readsOf,
  remove,
  type TransactionResult,
  when,
  writtenAt,
} from './requests.ts'
import { isClosed } from './sending.ts'
import { encodeProgress } from './settings.ts'
import type { Worker } from './worker.ts'

/** How long an aborted handler may run. `close` waits longer than this plus `outcomesTimeoutMs`. */
const handlerStopMs = 3000

/** How long a stopping worker waits for the transactions that store its last outcomes. */
const outcomesTimeoutMs = 1500

/** The claim of one job, from the time at which it is sent until its handler has ended. */
interface Claim {
  readonly candidate: Candidate
  readonly value: Uint8Array
  readonly attempt: Attempt
}

/** The outcome of a job's attempt that is not stored yet. */
interface PendingOutcome {
  readonly job: ClaimedJob
  readonly operation: Ending
  /** The async context that the handler has left, in which its last error is reported. */
  readonly context: AsyncResource
}

/** The record of a job whose claim the store has granted; null if the claim was refused. */
type Grant = { readonly stored: Uint8Array; readonly revision: number } | null

export class Shift {
  readonly #worker: Worker
  readonly #lease: Lease
  readonly #stopSignal: AbortSignal
  readonly #workerName: string
  readonly #workerKey: Uint8Array
  readonly #endings: JobEndings
  readonly #groups: TransactionGroups
  readonly #progress: ProgressWriter
  readonly #runningSlots = new Set<Promise<void>>()
  readonly #claims = new Set<Claim>()
  /** The claims that may be in the store. Each is removed once its job's outcome is stored. */
  readonly #storedClaims = new Set<Uint8Array>()
  /** Aborts when the lease is lost, the store is closed, or the store refuses the worker. */
  readonly #lossController = new AbortController()
  /** Aborts when the shift is over, and no further transaction may be sent. */
  readonly #endController = new AbortController()
  /** The view of the waiting jobs; null before the shift starts, and once it stops claiming. */
  #backlog: Backlog | null = null
  #claimCount = 0
  #unfinishedRecoveries = 0

  constructor(worker: Worker, lease: Lease, stopped: AbortSignal) {
    this.#worker = worker
    this.#lease = lease
    this.#stopSignal = stopped
    this.#workerName = lease.id.toString(36)
    this.#workerKey = worker.keys.of('workers', this.#workerName)
    this.#endings = new JobEndings(worker)
    const isAlive = [present(this.#workerKey)]
    this.#groups = new TransactionGroups(worker, isAlive, this.#endController.signal)
    this.#progress = new ProgressWriter(worker, isAlive, this.#endController.signal)
    onAbort(lease.signal, () => this.#abortShift(lease.signal.reason))
  }

  /** Runs jobs until the worker stops or loses its lease. Rejects once the running jobs end. */
  async run(): Promise<void> {
    const stopped = this.#stopSignal
    // Interrupt at once, since a handler that uses the same signal throws before `#drain` runs.
    const forget = onAbort(stopped, () => {
      if (this.#worker.rules.graceMs === 0) this.#interrupt('returned', stopped.reason)
    })
    try {
      await withAnySignal([stopped, this.#lossController.signal], (signal) =>
        this.#claimJobs(signal),
      )
    } finally {
      const { closed, leaderContact, runtime } = this.#worker.connection
      let untilMs = 0
      const forgetClose = onAbort(closed, () => {
        untilMs = runtime.now() + handlerStopMs
        if (this.#storedClaims.size > 0) this.#announce(finishing)
      })
      await this.#drain(stopped)
      forget()
      forgetClose()
      this.#endController.abort()
      if (this.#storedClaims.size + this.#unfinishedRecoveries === 0) this.#announce(cleanStop)
      // The majority does not need a client.
      if (closed.aborted && leaderContact === null) {
        // After the wait, the majority may be gone.
        void this.#lease.close()
        await waitForClosingWorkers(this.#worker, this.#workerKey, untilMs).catch(() => {})
      }
    }
  }

  #announce(state: Uint8Array): void {
    this.#worker.connection.propose(putOf(this.#workerKey, state, null)).catch(() => {})
  }

  async #claimJobs(signal: AbortSignal): Promise<void> {
    const registration = putOf(this.#workerKey, noBytes, this.#lease.id)
    await this.#worker.connection.propose(registration, { signal })
    const failed = (error: unknown): void => {
      if (!signal.aborted) this.#abortShift(error)
    }
    // The watch outlasts `signal`, so that `cancel` reaches the handlers that run during `grace`.
    const ended = this.#endController.signal
    const backlog = new Backlog(this.#worker, this.#workerName, ended, {
      changed: () => this.#fillSlots(),
      workerEnded: (living) => {
        this.#unfinishedRecoveries += 1
        const recovery = recoverJobs(this.#worker, living, (claim) => this.#hasEnded(claim), ended)
        recovery.then(() => this.#unfinishedRecoveries--, failed)
      },
      cancelled: (value) => this.#cancel(value),
      failed,
    })
    this.#backlog = backlog
    onAbort(signal, () => {
      this.#backlog = null
    })
    if (this.#worker.rules.timeLimitMs === null) {
      warnOfOverruns(this.#worker, this.#claims, ended).catch(failed)
    }
    await untilAborted(signal, backlog.follow().catch(failed))
    throw signal.reason
  }

  /** Whether this shift has made the claim, and has already stored its outcome. */
  #hasEnded(claim: Uint8Array): boolean {
    if (workerOfClaim(claim) !== this.#workerName) return false
    return ![...this.#storedClaims].some((value) => isSameClaim(value, claim))
  }

  get #freeSlots(): number {
    return this.#worker.rules.concurrency - this.#runningSlots.size
  }

  #fillSlots(): void {
    while (this.#freeSlots > 0) {
      const claim = this.#nextClaim(this.#freeSlots)
      if (claim === null) return
      this.#startSlot(claim)
    }
  }

  #startSlot(claim: Claim): void {
    const slot: Promise<void> = this.#runSlot(claim)
      .catch((error) => this.#abortShift(error))
      .then(() => {
        this.#runningSlots.delete(slot)
        this.#fillSlots()
      })
    this.#runningSlots.add(slot)
  }

  #nextClaim(freeSlots: number, ending?: PendingOutcome | null): Claim | null {
    const candidate = this.#backlog?.take(freeSlots, ending?.job.id, ending?.operation.isPostponed)
    if (!candidate) return null
    const now = Math.floor(this.#worker.connection.runtime.wallClock())
    const value = encodeClaim(this.#workerName, ++this.#claimCount, now)
    const claim = { candidate, value, attempt: new Attempt(this.#lease, this.#stopSignal) }
    this.#claims.add(claim)
    this.#storedClaims.add(value)
    return claim
  }

  /** Runs jobs in one slot, until none is due. */
  async #runSlot(first: Claim): Promise<void> {
    let claim: Claim | null = first
    let granted = await this.#finishAndClaim(null, first)
    for (;;) {
      if (claim !== null && granted === null) this.#storedClaims.delete(claim.value)
      const ending: PendingOutcome | null =
        claim && granted && (await this.#runInOwnContext(claim, granted))
      if (claim !== null) this.#claims.delete(claim)
      claim = this.#nextClaim(this.#freeSlots + 1, ending)
      if (claim === null && ending === null) return
      granted = await this.#finishAndClaim(ending, claim)
      if (ending !== null) this.#storedClaims.delete(ending.job.claim)
    }
  }

  /** Stores one job's outcome and claims the next job. Null if no job was claimed. */
  async #finishAndClaim(
    ending: PendingOutcome | null,
    claim: Claim | null,
    wasSent = false,
  ): Promise<Grant> {
    const { runtime } = this.#worker.connection
    const operationsOf = (isRepeated: boolean): Operation[] => {
      wasSent ||= isRepeated
      const operations: Operation[] = ending === null ? [] : [ending.operation]
      if (claim !== null) operations.push(this.#claimTransaction(claim, wasSent))
      return operations
    }
    const sentAtMs = runtime.now()
    let result: TransactionResult
    let hasEnded = false
    try {
      result = await this.#groups.send(operationsOf, claim !== null)
      hasEnded = result.results[0] !== undefined && asTransaction(result.results[0]).succeeded
    } catch (error) {
      if (!ending?.operation.changes || this.#isOver(error)) throw error
      const operation = await this.#endings.refused(ending.job, ending.operation, error)
      return this.#finishAndClaim({ ...ending, operation }, claim, true)
    } finally {
      const last = ending?.operation.last
      if (last)
        ending.context.runInAsyncScope(() => this.#endings.report(ending.job, last.error, hasEnded))
    }
    if (!result.succeeded) throw new StoreError('leaseNotFound')
    const done = hasEnded ? ending?.operation.done : undefined
    if (done) ending?.context.runInAsyncScope(() => this.#endings.reportDone(ending.job, done))
    this.#backlog?.recordClaimTime(runtime.now() - sentAtMs)
    if (ending && !hasEnded) {
      const { job, operation } = ending
      await this.#endIfReplaced(job.id, job.claim, operation.changes).catch((error) => {
        if (this.#isOver(error)) throw error
        // The store has refused the changes.
        ending.context.runInAsyncScope(() => this.#endings.report(job, error))
        return this.#endIfReplaced(job.id, job.claim)
      })
    }
    const granted = grantOf(result)
    // The first try may have claimed a job that was replaced before this one.
    if (claim && !granted && wasSent) await this.#endIfReplaced(claim.candidate.id, claim.value)
    return granted
  }

  #isOver(error: unknown): boolean {
    return this.#endController.signal.aborted || isClosed(error)
  }

  /**
   * If the job of a claim was replaced, commits `changes` and lets the job wait again. Further
   * replacements cannot delay that: once the claim is `ended`, they requeue the job themselves.
   */
  async #endIfReplaced(id: string, own: Uint8Array, changes: readonly Operation[] = []) {
    const { keys } = this.#worker
    const [running, read] = [keys.of('running', id), get(keys.of('jobs', id))]
    const [replaced, claim] = [withMark(own, 'replaced'), withMark(own, 'ended')]
    const again = when([hasValue(running, claim)], [read])
    const end = when(
      [hasValue(running, replaced)],
      [put(running, claim), ...changes, read],
      [again],
    )
    const next = grantOf(await this.#groups.send(() => [end]))
    if (next) await this.#groups.send(() => [this.#endings.returned({ id, claim, ...next })])
  }

  /** Returns the transaction that claims and reads a job. A retry succeeds if the first try did. */
  #claimTransaction({ candidate, value }: Claim, isRepeated: boolean): Operation {
    const { keys } = this.#worker
    const [waiting, running] = [latin1Encode(candidate.key), keys.of('running', candidate.id)]
    const read = get(keys.of('jobs', candidate.id))
    const isWaiting = writtenAt(waiting, candidate.revision)
    const claim = [remove(waiting), put(running, value), read]
    if (!isRepeated) return when([isWaiting], claim)
    return when([isWaiting, absent(keys.paused)], claim, [when([hasValue(running, value)], [read])])
  }

  /** Runs an attempt so that an `enterWith` of its handler does not reach the slot's next job. */
  #runInOwnContext(
    claim: Claim,
    { stored, revision }: NonNullable<Grant>,
  ): Promise<PendingOutcome> {
    const job = { id: claim.candidate.id, claim: claim.value, stored }
    return new AsyncResource('kontiki.job').runInAsyncScope(async () => {
      const operation = await this.#runAttempt(claim, job, revision)
      return { job, operation, context: new AsyncResource('kontiki.job') }
    })
  }

  async #runAttempt(claim: Claim, job: ClaimedJob, revision: number): Promise<Ending> {
    const { connection, handle, keys, rules } = this.#worker
    const record = decodeRecord(job.stored)
    if (!record) return this.#endings.invalid(job)
    // Return the job unstarted if the shift has stopped while the claim was pending.
    if (this.#backlog === null) claim.attempt.interrupt({ kind: 'returned', error: null })
    const attempt = record.attempt + 1
    let progress: Uint8Array | undefined
    const updateProgress = (value: unknown): void => {
      progress = encodeProgress(value)
      this.#progress.update(job, progress)
    }
    const runHandler = async (span?: Span): Promise<Ending> => {
      const outcome = await claim.attempt.run(
        (run) => handle(record.input, run),
        { id: job.id, name: record.name, attempt, fencingToken: revision, updateProgress },
        connection.runtime,
        rules.timeLimitMs,
      )
      this.#progress.forget(job)
      const ending = await (progress === undefined
        ? this.#endings.after(job, record, outcome)
        : this.#endings.afterProgress(job, progress, outcome))
      if (span !== undefined) reportOutcome(span, outcome, ending)
      return ending
    }
    if (connection.spans === null || !claim.attempt.canStart) return await runHandler()
    return await connection.spans.process(keys.name, attempt, runHandler)
  }

  #cancel(value: Uint8Array): void {
    for (const claim of this.#claims) {
      if (!isSameClaim(claim.value, value)) continue
      const error = new KontikiError('ABORTED', 'unknown', 'the job was cancelled')
      claim.attempt.interrupt({ kind: 'returned', error })
      const abandon = (): void => claim.attempt.abandon()
      this.#worker.connection
        .sleep(handlerStopMs, this.#endController.signal)
        .then(abandon, abandon)
    }
  }

  /** Ends the shift. Running attempts count as failed, as a handler may have blocked renewals. */
  #abortShift(reason: unknown): void {
    this.#lossController.abort(reason)
    const hasExpired = reason instanceof StoreError && reason.code === 'leaseNotFound'
    const problem = 'the worker has lost its lease, through an outage or a pause longer than ttl'
    const text = `${problem}; ${blockedWorkerAdvice}`
    const error = hasExpired ? new KontikiError('WORKER_LOST', 'unknown', text) : reason
    this.#interrupt(this.#worker.connection.closed.aborted ? 'returned' : 'failed', error)
  }

  #interrupt(kind: UnsuccessfulOutcome['kind'], error: unknown): void {
    for (const { attempt } of this.#claims) attempt.interrupt({ kind, error })
  }

  /** Lets the handlers end, and waits until the store has their outcomes. */
  async #drain(stopped: AbortSignal): Promise<void> {
    const { connection, rules } = this.#worker
    const wait = (ms: number, end: Promise<unknown>) => waitAtMost(connection.runtime, ms, end)
    const idle = Promise.all(this.#runningSlots)
    if (rules.graceMs > 0)
      await wait(rules.graceMs, untilAborted(this.#lossController.signal, idle))
    this.#interrupt('returned', stopped.reason)
    // Wait half the time to live at most, because a closed store does not renew the lease.
    await wait(Math.min(handlerStopMs, (1000 * rules.ttlSeconds) / 2), idle)
    for (const { attempt } of this.#claims) attempt.abandon()
    // Keep waiting in an outage: a new leader extends the lease, and accepts the outcomes.
    await untilAborted(stopped, idle)
    await wait(outcomesTimeoutMs, idle)
  }
}

/** Adds the outcome to an attempt's span. A returned job, as after `RetryLater`, is no error. */
function reportOutcome(span: Span, outcome: Outcome, { last }: Ending): void {
  const failure = outcome.kind === 'failed' ? outcome : last
  span.setAttributes({ 'kontiki.job.outcome': failure ? 'failed' : outcome.kind })
  if (failure) markFailed(span, errorAttributes(failure.error))
}

/** Returns the value that a transaction has read, or null if it has made no read. */
function grantOf(result: TransactionResult): Grant {
  const [read] = readsOf(result)
  return read ? { stored: read.entries[0]?.value ?? noBytes, revision: result.revision } : null
}

/** Waits for a promise, or until the signal aborts. */
function untilAborted(signal: AbortSignal, promise: Promise<unknown>): Promise<void> {
  return new Promise((resolve) => {
    const forget = onAbort(signal, () => resolve())
    void promise.then(forget).then(resolve)
  })
}
