/**
 * `store.every`: a task that runs once in each time slot. A lock prevents overlapping runs. Before
 * a client runs a slot, it writes the slot's time to a key, called the task's record. An operator
 * can request an extra run, which takes the lock but does not change the record.
 */

import { onAbort, withAnySignal } from '../../api/calls/index.ts'
import { withoutRequestSpans, withRequestSpans } from '../../api/runtime/index.ts'
import { quoted, warnOfError } from '../../api/settings/index.ts'
import { KontikiError, withSubject } from '../../base/errors.ts'
import { checkCount } from '../../base/options.ts'
import { jsonCodec } from '../../consensus/state-machine/index.ts'
import { type StoreConnection, secondsOf, withRetry } from '../connection/index.ts'
import { exists, type HeldLock, type HeldLocks, holdLock } from '../locks/index.ts'
import {
  type Condition,
  type KeyValue,
  type StoreCommand,
  type StoreResult,
  tasksPrefix,
} from '../machine/index.ts'
import { bytesOf, putOf, StoreError, unexpected } from '../protocol/index.ts'
import type { Schedule } from './schedule.ts'
import { earliestSlotAfter } from './schedule-change.ts'
import { type Attempt, ifWrittenAt, restoreOp, TaskAttempts } from './task-attempts.ts'
import { type Slot, TaskRunner } from './task-runner.ts'
import { readKey, taskKeys } from './task-status.ts'

export type { Slot }

/** Settings of `every`. */
export interface EverySettings {
  /** The time zone of a cron expression, such as `Europe/Berlin`. Default: `UTC`. */
  readonly timeZone?: string | undefined
  /** Ends the repetition, and aborts the signal of a running task. */
  readonly signal?: AbortSignal
  /**
   * Called with the error of a failed run, and with a {@link MissedRunsError} for intervals without
   * a run. Default: the error becomes a warning of the process.
   */
  readonly onError?: (error: unknown) => void
  /**
   * The maximum number of attempts for one slot. A run that fails or is interrupted is tried again,
   * on any instance, until the slot ends. The delays double from 5 seconds to 10 minutes. A run
   * that returns after its signal has aborted counts as interrupted. Default: 1.
   */
  readonly attempts?: number | undefined
  /**
   * The longest time for one run, in seconds or as a text such as `10m`. After that time the run's
   * signal aborts, its lock is released, and the run has failed. Default: no limit.
   */
  readonly timeLimit?: number | string | undefined
}

/** Reports intervals in which a periodic task did not run. They are not run later. */
export class MissedRunsError extends KontikiError<'MISSED_RUNS'> {
  static override readonly brand: string = 'kontiki.MissedRunsError'
  override readonly name = 'MissedRunsError'
  declare readonly code: 'MISSED_RUNS'
  /** The name of the task. */
  readonly task: string
  /** The beginning of the first of these intervals. */
  readonly first: Date
  /** The number of intervals. With a cron expression, at most 100 are counted. */
  readonly count: number

  constructor(task: string, first: Date, count: number, why: string, options?: ErrorOptions) {
    const intervals = count === 1 ? 'the interval' : `${count} intervals`
    super(
      'MISSED_RUNS',
      'notApplied',
      `the task ${quoted(task)} missed ${intervals} from ${first.toISOString()}: ${why}`,
      options?.cause,
    )
    this.task = task
    this.first = first
    this.count = count
  }
}

/**
 * If the last run is recorded for a time further ahead than this, the clock of its server was
 * wrong. Then the record is ignored, so that it cannot prevent all runs until that time.
 */
const clockErrorMaxMs = 60_000

/** A record that is at least this far ahead is reported, because the task waits for its time. */
const clockErrorMinMs = 5000

/** The longest single sleep. The wall clock can be changed, or the host suspended, meanwhile. */
const sleepMaxMs = 60_000

/** A stopping task waits this long for a pending claim of a slot, and again to undo that claim. */
const stopTimeoutMs = 2000

/**
 * The time that a new task may need for its first claim, with an election and a crashed holder of
 * its lock. If less is left of the slot in which it starts, that slot does not count as missed.
 */
const startMaxMs = 30_000

const timeCodec = jsonCodec<string>()

/** Returns the time in a task's record. NaN if it is invalid: the next run then replaces it. */
function recordedTime(record: Uint8Array): number {
  try {
    return Date.parse(timeCodec.decode(record))
  } catch {
    return Number.NaN
  }
}

/** Runs a periodic task in one client, in competition with the other clients. */
export class PeriodicTask {
  readonly #connection: StoreConnection
  readonly #name: string
  readonly #schedule: Schedule
  readonly #onError: (error: unknown) => void
  /** The key that stores the time of the task's last slot. It is also the name of its lock. */
  readonly #key: string
  readonly #requestKey: string
  readonly #runner: TaskRunner
  readonly #attempts: TaskAttempts
  /** No earlier slot is reported as missed, unless this client has claimed it. */
  readonly #firstExpectedSlotMs: number
  /** The first slot that has yet to run. Earlier slots ran, or predate this client. */
  #firstDueSlotMs: number
  /** The last slot that this client has tried to claim. */
  #lastTriedSlotMs = 0

  constructor(
    connection: StoreConnection,
    name: string,
    schedule: Schedule,
    task: (slot: Slot) => unknown,
    { onError: report = warnOfError, attempts = 1, timeLimit }: EverySettings,
  ) {
    checkCount('attempts', attempts)
    // An `onError` that rejects must not crash the process.
    const onError = (error: unknown): void => {
      Promise.resolve(withRequestSpans(() => report(error))).catch(warnOfError)
    }
    const timeLimitMs = timeLimit === undefined ? null : secondsOf('timeLimit', timeLimit) * 1000
    this.#connection = connection
    this.#name = name
    this.#schedule = schedule
    this.#onError = onError
    const { record, request, attempt } = taskKeys(name)
    this.#key = record
    this.#requestKey = request
    const now = connection.runtime.wallClock()
    const nextMs = schedule.after(now)
    this.#firstDueSlotMs = schedule.firstAt(now)
    this.#firstExpectedSlotMs = nextMs - now < startMaxMs ? nextMs : this.#firstDueSlotMs
    const definition = { name, schedule, task, onError, attempts, timeLimitMs }
    this.#runner = new TaskRunner(connection, definition, this.#firstDueSlotMs)
    this.#attempts = new TaskAttempts(connection, attempt, attempts)
  }

  /** Competes for each slot and each requested run, until the signal aborts. */
  async repeat(signal: AbortSignal): Promise<void> {
    const stop = new AbortController()
    await withAnySignal([signal, stop.signal], (ended) => {
      const loops = withoutRequestSpans(() => [
        this.#followSchedule(ended),
        this.#followRequests(ended),
      ])
      return Promise.all(loops.map((loop) => loop.finally(() => stop.abort())))
    })
  }

  async #followSchedule(ended: AbortSignal): Promise<void> {
    const connection = this.#connection
    const runOnce = (lock: HeldLock, held: HeldLocks): Promise<void> => {
      return this.#runOnce(lock, held, ended)
    }
    while (!ended.aborted) {
      this.#lastTriedSlotMs = this.#schedule.slotAt(connection.runtime.wallClock())
      try {
        await withRetry(connection, ended, () => {
          return holdLock(connection, this.#key, runOnce, { signal: ended })
        })
      } catch (error) {
        // Stop quietly: a closing member rejects requests before this task's signal aborts.
        if (error instanceof KontikiError && error.code === 'CLOSED') return
        const isDenied = error instanceof StoreError && error.code === 'permissionDenied'
        const need = `the task ${quoted(this.#name)} reads and writes the prefix ${tasksPrefix}`
        // Report the error and continue: a full store may have space again in the next slot.
        if (!ended.aborted) this.#onError(isDenied ? withSubject(error, need) : error)
        this.#attempts.postpone()
      }
      // Wait for the end of the tried slot, not of the current one, which would then be skipped.
      await this.#waitForNextAttempt(this.#lastTriedSlotMs, ended)
    }
  }

  async #followRequests(ended: AbortSignal): Promise<void> {
    const connection = this.#connection
    const keys = { kind: 'key', key: bytesOf(this.#requestKey) } as const
    const runRequested = (lock: HeldLock, held: HeldLocks): Promise<void> => {
      return this.#runRequested(lock, held, ended)
    }
    const followOne = async (): Promise<unknown> => {
      const { entry, revision } = await readKey(connection, this.#requestKey)
      if (entry === undefined) return connection.watches.changed(keys, revision, ended)
      return holdLock(connection, this.#key, runRequested, { signal: ended })
    }
    while (!ended.aborted) {
      try {
        await withRetry(connection, ended, () => this.#runner.status.announce())
        for (;;) await withRetry(connection, ended, followOne)
      } catch (error) {
        if (!ended.aborted && !(error instanceof KontikiError)) throw error
        // The store is full or denies these keys. Retry later: scheduled runs do not need them.
        await connection.sleep(sleepMaxMs, ended).catch(() => {})
      }
    }
  }

  /** Claims an operator's request by deleting its key, and runs the task. */
  async #runRequested(lock: HeldLock, held: HeldLocks, ended: AbortSignal): Promise<void> {
    const keys = { kind: 'key', key: bytesOf(this.#requestKey) } as const
    const isRequested = { keys, comparison: 'greater', target: 'version', operand: 0 } as const
    const success = [{ kind: 'delete', keys, withPrevious: false }] as const
    const conditions = [exists(held), isRequested]
    ended.throwIfAborted()
    const claim = await this.#propose(
      { kind: 'transaction', conditions, success, failure: [] },
      ended,
    )
    if (claim.kind !== 'transaction' || !claim.succeeded) return
    const slotMs = this.#schedule.slotAt(this.#connection.runtime.wallClock())
    await withAnySignal([lock.signal, ended], async (signal) => {
      if (!held.lease.isValid || signal.aborted) return
      const slot = { time: new Date(slotMs), fencingToken: claim.revision, signal }
      await this.#runner.run(slot, held, true, ended).finally(() => releaseLock(held))
    })
  }

  /** Waits until the slot has ended, or its next attempt is due. */
  async #waitForNextAttempt(slotMs: number, ended: AbortSignal): Promise<void> {
    let now = this.#connection.runtime.wallClock()
    if (this.#schedule.slotAt(now) !== slotMs) return
    const endMs = this.#schedule.after(now)
    while (slotMs <= now && now < endMs && this.#attempts.leftMs > 0 && !ended.aborted) {
      const ms = Math.min(endMs - now, Math.ceil(this.#attempts.leftMs), sleepMaxMs)
      await this.#connection.sleep(ms, ended).catch(() => {})
      now = this.#connection.runtime.wallClock()
    }
  }

  async #runOnce(lock: HeldLock, held: HeldLocks, ended: AbortSignal): Promise<void> {
    const keys = { kind: 'key', key: bytesOf(this.#key) } as const
    const { entry: last } = await readKey(this.#connection, this.#key)
    const firstSlotMs = await this.#readEarliestSlot(last)
    // Read the clock after the stored time, or a time just written could seem to be in the future.
    const now = this.#connection.runtime.wallClock()
    const slotMs = this.#schedule.slotAt(now)
    this.#lastTriedSlotMs = slotMs
    const lastMs = last === undefined ? Number.NaN : recordedTime(last.value)
    const nextMs = this.#schedule.after(now)
    const isBeforeFirst = slotMs < firstSlotMs
    const isTaken = isBeforeFirst || (lastMs >= slotMs && lastMs <= now + clockErrorMaxMs)
    let attempt = isTaken ? null : this.#attempts.first()
    if (last !== undefined && lastMs === slotMs) attempt = await this.#attempts.after(last)
    else this.#attempts.forget()
    if (attempt === null) {
      if (lastMs >= now + clockErrorMinMs) this.#runner.warnOfFutureRun(lastMs)
      this.#firstDueSlotMs = nextMs
      void this.#runner.status.markOlderRunLost(held.revision)
      return
    }
    const operand = last?.modRevision ?? 0
    const isUnchanged = { keys, comparison: 'equal', target: 'modRevision', operand } as const
    const afterLastMs = lastMs < slotMs ? this.#schedule.after(lastMs) : 0
    const expectedMs = Math.max(afterLastMs, this.#firstDueSlotMs, this.#firstExpectedSlotMs)
    // A slot that is being retried does not count as missed.
    const ownMs = isTaken ? nextMs : slotMs
    const dueMs = isTaken ? nextMs : Math.min(slotMs, expectedMs)
    const conditions = [exists(held), isUnchanged]
    const fencingToken = await this.#claim(dueMs, slotMs, conditions, attempt, ended)
    this.#attempts.forget()
    if (ended.aborted && (await this.#undoClaim(fencingToken, last, attempt))) return
    this.#firstDueSlotMs = nextMs
    const why = 'the store was not available, a run took longer, or its instance has crashed'
    this.#reportMissed(dueMs, ownMs, why)
    await withAnySignal([lock.signal, ended], async (signal) => {
      if (!held.lease.isValid || signal.aborted) {
        const why = 'the lock was lost or the task was stopped before the run began'
        this.#reportMissed(ownMs, nextMs, why, signal.reason)
        this.#attempts.failed(attempt.number, fencingToken)
        return
      }
      const slot = { time: new Date(slotMs), fencingToken, signal }
      await this.#runAttempt(slot, attempt, held, ended).finally(() => releaseLock(held))
    })
  }

  /** Resolves with the earliest slot that may run, given the task's record. */
  async #readEarliestSlot(last: KeyValue | undefined): Promise<number> {
    const { status } = this.#runner
    if (last === undefined) return (await status.readSchedule()).firstAt
    // Only a slot from before this client's start can be older than its schedule.
    if (this.#connection.runtime.wallClock() >= this.#firstDueSlotMs) return -Infinity
    if (await this.#attempts.needsRetry(last)) return -Infinity
    return earliestSlotAfter(recordedTime(last.value), await status.readSchedule())
  }

  async #runAttempt(
    slot: Omit<Slot, 'isHeld'>,
    { number }: Attempt,
    held: HeldLocks,
    ended: AbortSignal,
  ): Promise<void> {
    if (await this.#runner.run(slot, held, false, ended)) {
      const command = this.#attempts.succeeded(slot.fencingToken)
      if (command !== null) await this.#propose(command, ended)
    } else this.#attempts.failed(number, slot.fencingToken)
  }

  /** Writes the slot to the record, so that no other client runs it. Returns the fencing token. */
  async #claim(
    dueMs: number,
    slotMs: number,
    conditions: readonly Condition[],
    attempt: Attempt,
    ended: AbortSignal,
  ): Promise<number> {
    const put = putOf(bytesOf(this.#key), timeCodec.encode(new Date(slotMs).toISOString()), 0n)
    const claim = {
      kind: 'transaction',
      conditions,
      success: [put, ...attempt.claim],
      failure: [],
    } as const
    ended.throwIfAborted()
    const result = await this.#propose(claim, ended).catch((error) => {
      if (error instanceof KontikiError && error.outcome !== 'notApplied') {
        const why = 'the store did not confirm the run, which another program may still get'
        this.#reportMissed(dueMs, this.#schedule.after(slotMs), why, error)
      }
      throw error
    })
    if (result.kind !== 'transaction') return unexpected(result)
    // This client has lost the lock. The error makes it acquire the lock again.
    if (!result.succeeded) throw new StoreError('leaseNotFound')
    return result.revision
  }

  /** Undoes the claim of a slot, so that another client can run it. False if that fails. */
  async #undoClaim(
    claimedAt: number,
    last: KeyValue | undefined,
    attempt: Attempt,
  ): Promise<boolean> {
    const key = bytesOf(this.#key)
    const undo = ifWrittenAt(key, claimedAt, [restoreOp(key, last), ...attempt.undo])
    const result = await this.#connection
      .propose(undo, { timeoutMs: stopTimeoutMs })
      .catch(() => null)
    return result?.kind === 'transaction' && result.succeeded
  }

  /** Proposes without a timeout, so the client session retries until an outage is over. */
  async #propose(claim: StoreCommand, ended: AbortSignal): Promise<StoreResult> {
    const late = new AbortController()
    let cancel = (): void => {}
    const forget = onAbort(ended, () => {
      cancel = this.#connection.runtime.after(stopTimeoutMs, () => late.abort(ended.reason))
    })
    try {
      return await this.#connection.propose(claim, { timeoutMs: Infinity, signal: late.signal })
    } finally {
      forget()
      cancel()
    }
  }

  #reportMissed(fromMs: number, toMs: number, why: string, cause?: unknown): void {
    const count = this.#schedule.count(fromMs, toMs)
    if (count === 0) return
    const options = cause === undefined ? {} : { cause }
    this.#onError(new MissedRunsError(this.#name, new Date(fromMs), count, why, options))
  }
}

/** Releases the lock. That aborts the run's signal, which stops any work left running. */
function releaseLock(held: HeldLocks): void {
  void held.lease.close()
}
