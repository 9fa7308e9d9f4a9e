/**
 * The keys of a queue and their values. They are a stored format, which
 * docs/internals/formats.md describes. All values are JSON or empty, so that a program that reads
 * all keys, including the internal ones, can decode them.
 */
import { latin1Encode } from '../../base/bytes.ts'
import { queuesPrefix } from '../machine/index.ts'
import { bytesOf, textOf } from '../protocol/index.ts'

export const priorities = ['high', 'normal', 'low'] as const

/**
 * Workers start all due jobs of a higher priority first. Jobs of the same priority start roughly in
 * the order in which they were added.
 */
export type JobPriority = (typeof priorities)[number]

/**
 * The lanes: lists of waiting jobs, which workers serve in numeric order. Each priority has two.
 * The first has the delayed jobs. The second has all others, which are due regardless of the clock.
 */
export const lanes: readonly number[] = [0, 1, 2, 3, 4, 5]

/** The position of a job among the waiting ones. */
export interface Place {
  readonly lane: number
  /** When the job is due, in microseconds since 1970. */
  readonly time: number
}

const timeDigits = 16

export function laneOf(priority: JobPriority, isDelayed: boolean): number {
  return 2 * priorities.indexOf(priority) + (isDelayed ? 0 : 1)
}

export function priorityOf(lane: number): JobPriority {
  return priorities[lane >> 1] as JobPriority
}

export function isDelayedLane(lane: number): boolean {
  return lane % 2 === 0
}

/** Returns the place of a job that is due at this wall-clock time. */
export function delayedPlace(priority: JobPriority, dueMs: number): Place {
  return { lane: laneOf(priority, true), time: Math.ceil(dueMs) * 1000 }
}

/** The value of `jobs/ID`, `done/ID` and `failed/ID`. */
export interface JobRecord extends Place {
  /** The number of attempts that have ended. */
  readonly attempt: number
  readonly name?: string | undefined
  readonly input?: unknown
  readonly progress?: unknown
  readonly result?: unknown
  /** Why a job that is done has no `result`, although its handler has returned one. */
  readonly resultError?: string | undefined
  readonly error?: string
  /** The stack trace of `error`, once the job has failed. */
  readonly stack?: string | undefined
  readonly addedAt?: number | undefined
  /** When the last attempt that has ended began. The claim has that time for a running job. */
  readonly startedAt?: number | undefined
  readonly finishedAt?: number
  /** The job's own settings, which override those of the worker. */
  readonly attempts?: number | undefined
  readonly backoffMs?: number | undefined
  readonly keepMs?: number | undefined
  readonly keepFailedMs?: number | undefined
}

export function encodeRecord(record: JobRecord): Uint8Array {
  return Buffer.from(JSON.stringify(record))
}

/** Returns a valid stored record with another progress, which is JSON. */
export function withProgress(stored: Uint8Array, progress: Uint8Array): Uint8Array {
  const record = decodeRecord(stored) as JobRecord
  return encodeRecord({ ...record, progress: JSON.parse(textOf(progress)) })
}

/** In the quota, a `done` key with its expiry takes this much more than the keys of its job. */
const doneKeyExtraBytes = 80

/** Returns the size of a done job's record without timestamps, and with at most a tiny result. */
function briefRecordBytes({ name }: JobRecord): number {
  return 96 + (name === undefined ? 0 : Buffer.byteLength(JSON.stringify({ name })))
}

/**
 * Encodes a new job whose id the program has chosen. Spaces reserve the room that the id needs once
 * the job is done, so a backlog that `add` has accepted cannot outgrow the store.
 */
export function encodeWithRoomForId(record: JobRecord): Uint8Array {
  return Buffer.from(JSON.stringify(record).padEnd(briefRecordBytes(record) + doneKeyExtraBytes))
}

/** Encodes as much of a done job as fits into the room of its record before, of `freedBytes`. */
export function encodeWithin(record: JobRecord, freedBytes: number): Uint8Array {
  const { lane, time, attempt, name, result, resultError } = record
  const bytesMax = Math.max(briefRecordBytes(record), freedBytes - doneKeyExtraBytes)
  const choices = [record, { lane, time, attempt, name, result, resultError }].map(encodeRecord)
  const withoutResult = { lane, time, attempt, name, resultError: 'the store was nearly full' }
  return choices.find(({ length }) => length <= bytesMax) ?? encodeRecord(withoutResult)
}

const idTimeDigits = 11

/** A generated id begins with a time that is at most this far from its job's `addedAt`. */
const idTimeToleranceMs = 10_000

/** Returns a new id. Such ids increase, so they are adjacent in the index, and sort by age. */
export function generateId(microseconds: number, random: bigint): string {
  return microseconds.toString(36).padStart(idTimeDigits, '0') + random.toString(36)
}

/** Whether `add` has generated a job's id, so that the id prevents no duplicates. */
export function isGeneratedId(id: string, { addedAt = Number.NaN }: JobRecord): boolean {
  const idMs = Number.parseInt(id.slice(0, idTimeDigits), 36) / 1000
  return id.length > idTimeDigits && Math.abs(idMs - addedAt) <= idTimeToleranceMs
}

function isWholeNumber(value: number): boolean {
  return Number.isInteger(value) && value >= 0
}

/** Decodes a job's record. Returns null if the value is invalid. */
export function decodeRecord(value: Uint8Array): JobRecord | null {
  try {
    const record = JSON.parse(textOf(value)) as JobRecord
    const { lane, time, attempt, name = '', error = '', stack = '', resultError = '' } = record
    const { addedAt = 0, startedAt = 0, finishedAt = 0 } = record
    const { attempts = 0, backoffMs = 0, keepMs = 0, keepFailedMs = 0 } = record
    const hasNumbers =
      [time, attempt, addedAt, startedAt, finishedAt].every(isWholeNumber) &&
      [attempts, backoffMs, keepMs, keepFailedMs].every(isWholeNumber)
    const hasStrings = [name, error, stack, resultError].every((one) => typeof one === 'string')
    return hasNumbers && hasStrings && lanes.includes(lane) ? record : null
  } catch {
    return null
  }
}

/** The error of a job whose record cannot be decoded. */
export const invalidRecord = 'the stored record of the job is not valid'

/**
 * Encodes a claim, the value of `running/ID`. The worker's name and counter make it unique. The `+`
 * precedes the mark of `withMark`.
 */
export function encodeClaim(worker: string, count: number, startedAt: number): Uint8Array {
  return bytesOf(`"${worker}/${count}@${startedAt}+"`)
}

/** Returns when the attempt of a claim began; undefined for a stored claim without `@`. */
export function startOfClaim(claim: Uint8Array): number | undefined {
  const [, digits] = /^"\w+\/\d+@(\d{1,15})\+/.exec(textOf(claim)) ?? []
  return digits === undefined ? undefined : Number(digits)
}

/** Marks a claim whose job was `replaced`, or whose attempt has `ended` after that. */
export function withMark(claim: Uint8Array, mark: 'replaced' | 'ended'): Uint8Array {
  return bytesOf(`${textOf(claim).split('+')[0]}+${mark}"`)
}

/** Returns the mark of a claim, which may be empty; undefined for a stored claim without `+`. */
export function markOf(claim: Uint8Array): string | undefined {
  return textOf(claim).slice(0, -1).split('+')[1]
}

/** Whether two values are the same claim, whatever their marks. */
export function isSameClaim(one: Uint8Array, other: Uint8Array): boolean {
  return textOf(one).split('+')[0] === textOf(other).split('+')[0]
}

export function workerOfClaim(claim: Uint8Array): string {
  return /^"(\w+)\//.exec(textOf(claim))?.[1] ?? ''
}

/** The last value of the key of a worker that leaves no claim behind, and needs no recovery. */
export const cleanStop: Uint8Array = latin1Encode('"stopped"')

/** The value of the key of a worker whose store is closing, while it has outcomes to store. */
export const finishing: Uint8Array = latin1Encode('"finishing"')

/** The key prefixes of a queue. `jobs` has the record of each waiting or running job. */
export type Folder = 'jobs' | 'running' | 'done' | 'failed' | 'waiting' | 'workers'

/** The keys of one queue. */
export class QueueKeys {
  readonly name: string
  /** The prefix of all keys of the queue. A role needs read and write permission for it. */
  readonly root: string
  /** The key that exists while the queue is paused. It is among the `watched` keys. */
  readonly paused: Uint8Array
  /** A later release writes this key to stop the workers that do not know its layout. */
  readonly laterLayout: Uint8Array
  readonly #prefix: string

  constructor(name: string) {
    this.name = name
    this.root = `${queuesPrefix}${encodeURIComponent(name)}/`
    this.#prefix = `${this.root}v1/`
    this.paused = bytesOf(`${this.#prefix}work-paused`)
    this.laterLayout = bytesOf(`${this.#prefix}work-layout`)
  }

  /** Returns the key of a job or of a worker. Without an id, it returns the folder's prefix. */
  of(folder: Folder, id = ''): Uint8Array {
    return bytesOf(`${this.#prefix}${folder}/${id}`)
  }

  lane(lane: number): Uint8Array {
    return this.of('waiting', `${lane}/`)
  }

  waiting({ lane, time }: Place, id: string): Uint8Array {
    return this.of('waiting', `${lane}/${String(time).padStart(timeDigits, '0')}/${id}`)
  }

  /** Returns the parts of a key that `waiting` has returned. */
  parseWaiting(key: Uint8Array): Place & { readonly id: string } {
    const rest = textOf(key.subarray(this.#prefix.length + 'waiting/'.length))
    const time = Number(rest.slice(2, 2 + timeDigits)) || 0
    return { lane: Number(rest[0]), time, id: rest.slice(3 + timeDigits) }
  }

  /** The prefix of `paused`, `laterLayout` and `workers`, so that one read returns them. */
  get control(): Uint8Array {
    return bytesOf(`${this.#prefix}work`)
  }

  /** The prefix of `waiting` and `control`, so that a worker needs only one watch. */
  get watched(): Uint8Array {
    return bytesOf(`${this.#prefix}w`)
  }
}
