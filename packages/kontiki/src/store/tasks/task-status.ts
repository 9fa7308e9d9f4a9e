/**
 * The status of a periodic task, which the console shows: its schedule and its latest runs.
 * `every` needs it only for the first run of a new or changed schedule, so a task also runs if its
 * status cannot be written.
 */
import { inspect } from 'node:util'
import { shortened } from '../../base/shortened.ts'
import type { StoreConnection } from '../connection/index.ts'
import { decodeHolder, encodeHolder, type LockHolder, ownLockHolder } from '../locks/index.ts'
import { defaultRange, type KeyValue, tasksPrefix } from '../machine/index.ts'
import { bytesOf, putOf, StoreError, textOf } from '../protocol/index.ts'
import type { Schedule } from './schedule.ts'

/** The keys of one task. */
interface TaskKeys {
  /** The key with the time of the last slot that had a run, and the name of the task's lock. */
  readonly record: string
  /** The key with the {@link TaskStatus}, as JSON. */
  readonly status: string
  /** The key that exists while an operator's request for an extra run is pending. */
  readonly request: string
  /** The key with the number of attempts at the current slot, until one succeeds. */
  readonly attempt: string
}

/**
 * Returns the keys of a task. The name is URL-encoded, because the lock `a` would include the keys
 * of a task `a/b`. For the same reason, the other keys use `:` and not `/`.
 */
export function taskKeys(name: string): TaskKeys {
  const record = tasksPrefix + encodeURIComponent(name)
  return {
    record,
    status: `${record}:status`,
    request: `${record}:request`,
    attempt: `${record}:attempt`,
  }
}

/** A task's schedule. Times are milliseconds since 1970, by the writer's clock. */
export interface StoredSchedule {
  /** The interval or the cron expression. */
  readonly schedule: string
  /** Null for an interval. */
  readonly timeZone: string | null
  /** The schedule's first slot. It matters only until the schedule's first run. */
  readonly firstAt: number
  /** The schedule that this one has replaced. A stored status can lack this field. */
  readonly previous?: (Omit<StoredSchedule, 'previous'> & { readonly endedAt: number }) | undefined
}

/** A task's schedule and latest runs. */
export interface TaskStatus extends StoredSchedule {
  /**
   * Equals `firstAt` if that slot stays due across restarts. A stored status can lack this field,
   * and its `firstAt` has then moved at each start.
   */
  readonly keptFirstAt?: number
  /** A run that has begun, and has not reported its end. */
  readonly running: TaskRun | null
  readonly last: EndedRun | null
  /** The number of failed runs since the last successful run. */
  readonly failures: number
}

export interface TaskRun {
  /** The creation revision of the run's lock key. Later runs have higher revisions. */
  readonly lock: number
  readonly slotAt: number
  readonly beganAt: number
  readonly instance: LockHolder
  readonly isRequested: boolean
}

interface EndedRun extends TaskRun {
  /** `stopped`: the task threw after its program had stopped it. `lost`: no end was reported. */
  readonly outcome: (typeof outcomes)[number]
  readonly tookMs: number | null
  /** The result or the error as text, truncated. */
  readonly text: string
}

const outcomes = ['ok', 'failed', 'stopped', 'lost'] as const

const textLengthMax = 500

/** A longer value is treated as invalid, and is not parsed. */
const statusBytesMax = 16 * 1024

/** A status update is abandoned after this many conflicts with other instances. */
const attemptsMax = 5

/** A missed first slot whose status does not keep it due is run if it is at most this old. */
const inheritedSlotAgeMaxMs = 3_600_000

/** Decodes a status; null if it is invalid. Its strings are untrusted: escape them for display. */
export function decodeTaskStatus(value: Uint8Array): TaskStatus | null {
  if (value.length > statusBytesMax) return null
  try {
    const status = JSON.parse(textOf(value)) as TaskStatus
    const { schedule, timeZone, firstAt, running, last, failures } = status
    const isValid =
      [schedule, timeZone ?? ''].every((text) => typeof text === 'string') &&
      [firstAt, failures].every(Number.isFinite) &&
      (running === null || isRun(running)) &&
      (last === null || (isRun(last) && outcomes.includes(last.outcome))) &&
      (last === null || (typeof last.text === 'string' && Number.isFinite(last.tookMs ?? 0)))
    return isValid ? status : null
  } catch {
    return null
  }
}

function isRun({ lock, slotAt, beganAt, instance }: TaskRun): boolean {
  const hasNumbers = [lock, slotAt, beganAt].every(Number.isFinite)
  return hasNumbers && decodeHolder(encodeHolder(instance)) !== null
}

/** Returns the `lost` outcome for a run whose instance has crashed, or lost the cluster. */
export function lostRun(run: TaskRun): EndedRun {
  return { ...run, outcome: 'lost', tookMs: null, text: '' }
}

/** Reads one key. The revision is that of the store. */
export async function readKey(
  connection: StoreConnection,
  key: string,
): Promise<{ readonly entry: KeyValue | undefined; readonly revision: number }> {
  const keys = { kind: 'key', key: bytesOf(key) } as const
  const { entries, revision } = await connection.range({ ...defaultRange, keys })
  return { entry: entries[0], revision }
}

/** Writes the status of a task for one client. */
export class StatusWriter {
  readonly #connection: StoreConnection
  readonly #key: string
  readonly #definition: StoredSchedule
  readonly #startedAt: number
  readonly #onLost: (run: TaskRun) => void

  /** `onLost` is called only in the client that marks a run as lost. */
  constructor(
    connection: StoreConnection,
    key: string,
    schedule: Schedule,
    firstAt: number,
    onLost: (run: TaskRun) => void,
  ) {
    this.#onLost = onLost
    this.#connection = connection
    this.#key = key
    this.#startedAt = connection.runtime.wallClock()
    this.#definition = { schedule: schedule.text, timeZone: schedule.timeZone, firstAt }
  }

  /** Writes the schedule, so that the task is visible before its first run. */
  announce(): Promise<void> {
    return this.#updateStatus((status) => status)
  }

  /** Resolves with this client's schedule, which an earlier instance may have announced. */
  async readSchedule(): Promise<StoredSchedule> {
    try {
      const { entry } = await readKey(this.#connection, this.#key)
      return this.#scheduleAfter(entry === undefined ? null : decodeTaskStatus(entry.value))
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'permissionDenied')) throw error
      return this.#definition
    }
  }

  #scheduleAfter(stored: TaskStatus | null): StoredSchedule {
    const own = this.#definition
    if (stored === null) return own
    const { schedule, timeZone, firstAt, previous } = stored
    if (schedule !== own.schedule || timeZone !== own.timeZone) {
      return { ...own, previous: { schedule, timeZone, firstAt, endedAt: this.#startedAt } }
    }
    const ageMs = this.#connection.runtime.wallClock() - firstAt
    const isDue = stored.keptFirstAt === firstAt || ageMs <= inheritedSlotAgeMaxMs
    return { ...own, firstAt: isDue ? Math.min(own.firstAt, firstAt) : own.firstAt, previous }
  }

  /** Marks the recorded run as lost if it began under a lock older than `lock`. Never rejects. */
  async markOlderRunLost(lock: number): Promise<void> {
    await this.#updateStatus((status) => {
      const { running } = status
      if (running === null || running.lock >= lock) return null
      return { ...status, running: null, last: lostRun(running) }
    }).catch(() => {})
  }

  /** Writes the beginning of a run. The returned function writes its end, and never rejects. */
  begin(
    given: Pick<TaskRun, 'lock' | 'slotAt' | 'isRequested'>,
  ): (outcome: EndedRun['outcome'], value: unknown) => Promise<void> {
    const { runtime } = this.#connection
    const run = {
      ...given,
      beganAt: runtime.wallClock(),
      instance: ownLockHolder(this.#connection),
    }
    const beganMs = runtime.now()
    const begun = this.#updateStatus((status) => withRunStarted(status, run)).catch(() => {})
    return async (outcome, value) => {
      const tookMs = Math.round(runtime.now() - beganMs)
      const ended = { ...run, outcome, tookMs, text: summarize(value, outcome !== 'ok') }
      await begun
      await this.#updateStatus((status) => withRunEnded(status, ended)).catch(() => {})
    }
  }

  async #updateStatus(change: (status: TaskStatus) => TaskStatus | null): Promise<void> {
    const keys = { kind: 'key', key: bytesOf(this.#key) } as const
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const { entry } = await readKey(this.#connection, this.#key)
      const stored = entry === undefined ? null : decodeTaskStatus(entry.value)
      const schedule = this.#scheduleAfter(stored)
      const definition = { ...schedule, keptFirstAt: schedule.firstAt }
      const status = { running: null, last: null, failures: 0, ...stored, ...definition }
      const changed = change(status)
      const json = JSON.stringify(changed)
      if (changed === null || json === JSON.stringify(stored)) return
      const operand = entry?.modRevision ?? 0
      const result = await this.#connection.propose({
        kind: 'transaction',
        conditions: [{ keys, comparison: 'equal', target: 'modRevision', operand }],
        success: [putOf(keys.key, bytesOf(json), 0n)],
        failure: [],
      })
      if (result.kind !== 'transaction' || !result.succeeded) continue
      if (changed.last !== status.last && changed.last?.outcome === 'lost')
        this.#onLost(changed.last)
      return
    }
  }
}

/** Records a run's start, unless a later run is recorded already, as after a process pause. */
function withRunStarted(status: TaskStatus, run: TaskRun): TaskStatus {
  const { running, last } = status
  if (((running ?? last)?.lock ?? 0) > run.lock) return status
  return { ...status, running: run, last: running === null ? last : lostRun(running) }
}

function withRunEnded(status: TaskStatus, run: EndedRun): TaskStatus {
  const { running, last } = status
  if (last !== null && last.lock > run.lock) return status
  const failures = run.outcome === 'ok' ? 0 : status.failures + Number(run.outcome === 'failed')
  return {
    ...status,
    running: (running?.lock ?? 0) > run.lock ? running : null,
    last: run,
    failures,
  }
}

/**
 * Returns a short text for the result or the error of a run. Nested objects and objects of classes
 * are left out: a task may return a response or a client by accident, and those hold secrets.
 */
function summarize(value: unknown, isError: boolean): string {
  try {
    const isPlain = Object(value) !== value || Object.getPrototypeOf(value) === Object.prototype
    const { name, message } = Object(value) as Partial<Error>
    let text = ''
    if (typeof value === 'string') text = value
    else if (isError && typeof message === 'string') text = `${name ?? 'Error'}: ${message}`
    else if (isError || (isPlain && value !== undefined)) {
      text = inspect(value, { depth: 0, breakLength: Infinity, maxStringLength: textLengthMax })
    }
    return text.length > textLengthMax ? `${shortened(text, textLengthMax)}…` : text
  } catch {
    // A getter or a proxy has thrown.
    return ''
  }
}
