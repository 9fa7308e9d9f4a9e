/**
 * Checks `every`. Runs do not overlap, no interval runs twice, and later runs have higher tokens.
 * An interval must run or be reported as missed if a program recorded it and is still alive, if the
 * program that ran the next one was already waiting for it, or if no fault or long run interfered.
 */

import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import {
  decodeStoreCommand,
  decodeTransactions,
  splitPrincipal,
} from 'kontiki/internal/store/machine/index.js'
import { textOf } from 'kontiki/internal/store/protocol/index.js'
import { MissedRunsError, type Slot } from 'kontiki/internal/store/tasks/index.js'
import type { ProcessRuntime } from '../simulated-program.ts'
import type { Holders } from './holders.ts'
import { isOwnFailure } from './outages.ts'
import type { Stage } from './stage.ts'

export const taskName = 'task'

/** The interval of the periodic task, before scaling by `options.pace`. */
export const intervalSeconds = 2

/** The key that stores the time of the last interval. It is also the name of the task's lock. */
const recordKey = `every/${taskName}`

/** The TTL of the task's lock. It does not scale with `options.pace`. */
const lockTtlMs = 10_000

/** A program's attempt to store the time of an interval while it holds the task's lock. */
interface RecordAttempt {
  readonly timeMs: Milliseconds
  readonly lockToken: number
}

interface TaskRun {
  readonly timeMs: Milliseconds
  readonly token: number
  /** The number of restores and recoveries before the run; NaN if the history missed its write. */
  readonly generation: number
  endMs: Milliseconds
}

export class Intervals {
  readonly #stage: Stage
  readonly #holders: Holders
  readonly #runs: TaskRun[] = []
  /** The last interval that each program has tried to record. */
  readonly #lastAttempts = new Map<ProcessRuntime, RecordAttempt>()
  /** Intervals that were skipped without a record. Each must be reported as an error. */
  readonly #skippedIntervals: Milliseconds[] = []
  readonly #intervalMs: Milliseconds
  /** Intervals that may lack a run: they were reported as missed, or their program ended. */
  readonly #excusedIntervals = new Set<Milliseconds>()

  constructor(stage: Stage, holders: Holders) {
    this.#holders = holders
    this.#stage = stage
    this.#intervalMs = intervalSeconds * 1000 * stage.options.pace
  }

  /** Inspects a command that a program sends. Returns whether it stores the time of an interval. */
  inspectCommand(program: ProcessRuntime, bytes: Uint8Array): boolean {
    const [, rest] = splitPrincipal(bytes)
    const batch = decodeTransactions(rest)
    if (batch !== null) return batch.some((part) => this.inspectCommand(program, part))
    const command = decodeStoreCommand(rest)
    if (command?.kind !== 'transaction') return false
    const [put] = command.success
    if (put?.kind !== 'put' || put.value === null || textOf(put.key) !== recordKey) return false
    const held = command.conditions.find(({ target }) => target === 'createRevision')
    // A put without the lock condition comes from a closing program that releases its interval.
    if (held === undefined) return false
    const lockToken = Number(held.operand)
    this.#lastAttempts.set(program, { timeMs: parseRecordedTime(textOf(put.value)), lockToken })
    return true
  }

  /** Checks a starting run, and returns a callback for its end. `every` was called at `sinceMs`. */
  checkRunStart(
    program: ProcessRuntime,
    { time, fencingToken: token, signal, isHeld }: Slot,
    sinceMs: Milliseconds,
  ): () => void {
    const stage = this.#stage
    const timeMs = time.getTime()
    const what = `${program.process.host} runs the interval of ${timeMs} ms with the token ${token}`
    stage.trace(what)
    stage.marks.hit('interval ran')
    const record = stage.history.changes.findLast(({ revision }) => revision === token)
    const generation = record?.generation ?? Number.NaN
    const isRecorded = record?.key === recordKey && parseRecordedTime(`${record.value}`) === timeMs
    if (!stage.hadRestore(sinceMs))
      stage.check('slots run once', !isRecorded && `${what}, unrecorded`)
    stage.check('slots run once', stage.now < timeMs && `${what}, before its time`)
    for (const run of this.#runs) {
      const isEarlier = (run.generation - generation || run.timeMs - timeMs) < 0
      // An interval may run again after a restore, which can lose the record of the last runs.
      if (run.generation === generation)
        stage.check('slots run once', run.timeMs === timeMs && `${what}, as did ${run.token}`)
      if (isEarlier) stage.check('tokens rise', run.token >= token && `${what}, after ${run.token}`)
    }
    const run = { timeMs, token, generation, endMs: Infinity }
    this.#runs.push(run)
    const afterMs = Math.max(sinceMs, ...this.#recordedIntervals().filter((ms) => ms < timeMs))
    for (let ms = timeMs - this.#intervalMs; ms > afterMs; ms -= this.#intervalMs) {
      this.#skippedIntervals.push(ms)
    }
    const lock = { fencingToken: this.#lastAttempts.get(program)?.lockToken ?? 0, signal, isHeld }
    const released = this.#holders.acquired(program, recordKey, lock, sinceMs, lockTtlMs)
    return () => {
      run.endMs = stage.now
      released()
    }
  }

  checkReportedError(program: ProcessRuntime, error: unknown): void {
    this.#stage.trace(`${program.process.host} reports of its task: ${String(error)}`)
    this.#stage.marks.hit('interval reported an error')
    if (error instanceof MissedRunsError) {
      for (let at = 0; at < error.count; at++)
        this.#excusedIntervals.add(error.first.getTime() + at * this.#intervalMs)
    } else this.#stage.check('slots run once', !isOwnFailure(error, program) && `a task: ${error}`)
  }

  /** Whether any interval later than `ms` has run. */
  hasRunSince(ms: Milliseconds): boolean {
    return this.#runs.some(({ timeMs }) => timeMs > ms)
  }

  /** Returns an interval that has neither run nor been reported as missed, or null. */
  findMissingInterval(): Milliseconds | null {
    const { begunAtMs, faultsFromMs } = this.#stage
    const intervalMs = this.#intervalMs
    for (const [{ process }, { timeMs }] of this.#lastAttempts)
      if (process.isGone) this.#excusedIntervals.add(timeMs)
    const due = [...this.#recordedIntervals(), ...this.#skippedIntervals]
    const firstMs = Math.ceil(begunAtMs / intervalMs + 0.5) * intervalMs
    for (let ms = firstMs; ms + intervalMs < faultsFromMs; ms += intervalMs) {
      if (!this.#runs.some(({ timeMs, endMs }) => timeMs < ms && endMs > ms)) due.push(ms)
    }
    const hasRun = (ms: Milliseconds): boolean => this.#runs.some(({ timeMs }) => timeMs === ms)
    return due.find((ms) => !hasRun(ms) && !this.#excusedIntervals.has(ms)) ?? null
  }

  #recordedIntervals(): Milliseconds[] {
    return this.#stage.history.changes.flatMap(({ key, value }) => {
      return key === recordKey && value !== null ? [parseRecordedTime(value)] : []
    })
  }
}

function parseRecordedTime(record: string): Milliseconds {
  return Date.parse(JSON.parse(record) as string)
}
