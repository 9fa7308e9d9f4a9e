/**
 * `store.every`: a task that runs once in each slot of time. A lock keeps runs apart, and a record
 * has the time of the last slot. A client runs a slot only after it has written that record.
 */
import { KontikiError } from '../client/index.ts'
import { quoted, withFirstOf } from '../library/index.ts'
import { jsonCodec } from '../state-machine/index.ts'
import { type Condition, wholeRange } from '../store/index.ts'
import { bytesOf, putOf, type StoreConnection, unexpected } from './connection.ts'
import { StoreError } from './errors.ts'
import { exists } from './lock-queue.ts'
import { type HeldLock, type Holding, holdLock } from './locks.ts'
import { patiently } from './retry.ts'

/** One run of a periodic task, which no other client of the store gets. */
export interface Slot extends HeldLock {
  /** When the slot began: a multiple of the interval since 1970, in UTC. */
  readonly time: Date
}

/** Settings of `every`. */
export interface EverySettings {
  /** Ends the repetition, and aborts the signal of a running task. */
  readonly signal?: AbortSignal
  /**
   * Called with the error of a failed run, and with a {@link MissedRunsError} for intervals without
   * a run. Default: the error becomes a warning of the process.
   */
  readonly onError?: (error: unknown) => void
}

/** Intervals of a periodic task had no run. They are not made up for. */
export class MissedRunsError extends Error {
  override readonly name = 'MissedRunsError'
  readonly code = 'MISSED_RUNS'
  /** The name of the task. */
  readonly task: string
  /** The beginning of the first of these intervals. */
  readonly first: Date
  /** The number of intervals. */
  readonly count: number

  constructor(task: string, first: Date, count: number, why: string, options?: ErrorOptions) {
    const intervals = count === 1 ? 'the interval' : `${count} intervals`
    super(
      `the task ${quoted(task)} missed ${intervals} from ${first.toISOString()}: ${why}`,
      options,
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

const times = jsonCodec<string>()

/** One client's part in a periodic task. */
export class PeriodicTask {
  readonly #connection: StoreConnection
  readonly #name: string
  readonly #intervalMs: number
  readonly #task: (slot: Slot) => unknown
  readonly #onError: (error: unknown) => void
  /** The name of the lock, and the key of the record. */
  readonly #key: string
  /** Earlier slots are from before this client began, or it has seen them recorded. */
  #dueMs: number
  /** The last slot that this client has tried to get. */
  #triedMs = 0

  constructor(
    connection: StoreConnection,
    name: string,
    intervalMs: number,
    task: (slot: Slot) => unknown,
    onError: (error: unknown) => void = warn,
  ) {
    this.#connection = connection
    this.#name = name
    this.#intervalMs = intervalMs
    this.#task = task
    this.#onError = onError
    // The locks of `a` would include the keys of `a/b`.
    this.#key = `every/${encodeURIComponent(name)}`
    this.#dueMs = this.#slotAt(connection.runtime.date())
  }

  /** Tries to get each slot, until the signal aborts. */
  async repeat(ended: AbortSignal): Promise<void> {
    const connection = this.#connection
    const runOnce = (lock: HeldLock, held: Holding): Promise<void> => {
      return this.#runOnce(lock, held, ended)
    }
    while (!ended.aborted) {
      this.#triedMs = this.#slotAt(connection.runtime.date())
      try {
        await patiently(connection, ended, () => {
          return holdLock(connection, this.#key, runOnce, { signal: ended })
        })
      } catch (error) {
        // A member refuses requests before it has finished closing.
        if (error instanceof KontikiError && error.code === 'CLOSED') return
        // A full store can have space again in the next slot.
        if (!ended.aborted) this.#onError(error)
      }
      // If another slot has begun in the meantime, it is not left out.
      const now = connection.runtime.date()
      if (this.#slotAt(now) !== this.#triedMs) continue
      await connection.sleep(this.#triedMs + this.#intervalMs - now, ended).catch(() => {})
    }
  }

  async #runOnce(lock: HeldLock, held: Holding, ended: AbortSignal): Promise<void> {
    const keys = { kind: 'key', key: bytesOf(this.#key) } as const
    const [last] = (await this.#connection.range({ ...wholeRange, keys })).entries
    // Only a time from after the read shows whether the record is ahead of it.
    const now = this.#connection.runtime.date()
    const slotMs = this.#slotAt(now)
    this.#triedMs = slotMs
    const lastMs = last === undefined ? Number.NaN : Date.parse(times.decode(last.value))
    if (lastMs >= slotMs && lastMs <= now + clockErrorMaxMs) {
      this.#dueMs = slotMs + this.#intervalMs
      return
    }
    const operand = last?.modRevision ?? 0
    const isUnchanged = { keys, comparison: 'equal', target: 'modRevision', operand } as const
    const afterLastMs = lastMs < slotMs ? this.#slotAt(lastMs) + this.#intervalMs : 0
    const dueMs = Math.min(slotMs, Math.max(afterLastMs, this.#dueMs))
    const fencingToken = await this.#claim(dueMs, slotMs, [exists(held), isUnchanged], ended)
    this.#dueMs = slotMs + this.#intervalMs
    this.#reportMissed(dueMs, slotMs, 'the store was not available, or a run took longer')
    await withFirstOf([lock.signal, ended], async (signal) => {
      if (!held.lease.isValid || signal.aborted) {
        const why = 'the lock was lost or the task was stopped before the run began'
        this.#reportMissed(slotMs, slotMs + this.#intervalMs, why, signal.reason)
        return
      }
      try {
        await this.#task({ time: new Date(slotMs), fencingToken, signal })
      } catch (error) {
        if (!ended.aborted) this.#onError(error)
      } finally {
        // This aborts the signal, which ends what the task has left running.
        void held.lease.close()
      }
    })
  }

  /** Records a slot, which takes it and those from `dueMs` away from all other clients. */
  async #claim(
    dueMs: number,
    slotMs: number,
    conditions: readonly Condition[],
    signal: AbortSignal,
  ): Promise<number> {
    const put = putOf(bytesOf(this.#key), times.encode(new Date(slotMs).toISOString()), 0n)
    const claim = { kind: 'transaction', conditions, success: [put], failure: [] } as const
    // Without a time limit, the session brings the answer after an outage.
    const patient = { timeoutMs: Infinity, signal }
    const result = await this.#connection.propose(claim, patient).catch((error) => {
      if (error instanceof KontikiError && error.outcome !== 'notApplied') {
        const why = 'the store did not confirm the run, which another program may still get'
        this.#reportMissed(dueMs, slotMs + this.#intervalMs, why, error)
      }
      throw error
    })
    if (result.kind !== 'transaction') return unexpected(result)
    // This client has lost the lock. It tries again.
    if (!result.succeeded) throw new StoreError('leaseNotFound')
    return result.revision
  }

  #reportMissed(fromMs: number, toMs: number, why: string, cause?: unknown): void {
    const count = (toMs - fromMs) / this.#intervalMs
    if (count === 0) return
    const options = cause === undefined ? {} : { cause }
    this.#onError(new MissedRunsError(this.#name, new Date(fromMs), count, why, options))
  }

  #slotAt(ms: number): number {
    return ms - (ms % this.#intervalMs)
  }
}

function warn(error: unknown): void {
  process.emitWarning(error instanceof Error ? error : String(error))
}
