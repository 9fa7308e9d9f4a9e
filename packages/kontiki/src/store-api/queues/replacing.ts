/**
 * `add` with `replace`. It overwrites the job's record at once, even during an attempt. It then
 * marks the claim too, so that the usual ending does not apply, and the worker requeues the job.
 */
import { noBytes } from '../../base/bytes.ts'
import type { Deadline } from '../../library/index.ts'
import type { Condition, KeyValue, Operation, TransactionRequest } from '../../store/index.ts'
import { abortHandler } from './jobs.ts'
import {
  decodeRecord,
  encodeRecord,
  isDelayedLane,
  type JobRecord,
  type Place,
  type QueueKeys,
  successorOf,
  withSuccessor,
  workerOfClaim,
} from './layout.ts'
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

/** A job that `add` has checked and encoded. */
export interface EncodedJob {
  readonly id: string
  readonly place: Place
  readonly stored: Uint8Array
  /** The caller's `if` and `do`. */
  readonly conditions: readonly Condition[]
  readonly changes: readonly Operation[]
}

export type Send = (command: TransactionRequest) => Promise<TransactionResult>

/** Returns the reads of a job's record and claim. */
export function readsOfJob(keys: QueueKeys, id: string): Operation[] {
  return [get(keys.of('jobs', id)), get(keys.of('running', id))]
}

/**
 * Adds or replaces a job, and resolves with false if a condition of the caller does not hold.
 * `addNew` adds the job unless it is waiting or running, and otherwise returns `readsOfJob`.
 */
export async function replaceJob(
  keys: QueueKeys,
  job: EncodedJob,
  addNew: () => Promise<TransactionResult>,
  send: Send,
): Promise<boolean> {
  for (;;) {
    const added = await addNew()
    let [open, claim] = entriesOf(added)
    if (open === undefined) return added.succeeded
    while (open !== undefined) {
      const { conditions, success } = replacementOf(keys, job, open, claim)
      const change = when(job.conditions, [...success, ...job.changes])
      const result = await send(when(conditions, [change], readsOfJob(keys, job.id)))
      if (result.succeeded) return result.results.every((one) => asTransaction(one).succeeded)
      ;[open, claim] = entriesOf(result)
    }
  }
}

function entriesOf(result: TransactionResult): (KeyValue | undefined)[] {
  return readsOf(result).map(({ entries }) => entries[0])
}

function replacementOf(keys: QueueKeys, job: EncodedJob, open: KeyValue, claim?: KeyValue) {
  const before = claim ? successorOf(claim.value) : decodeRecord(open.value)
  // Without a delay, a job keeps its place, so that frequent edits do not starve it.
  const stays = before?.lane === job.place.lane && !isDelayedLane(before.lane)
  const place = stays ? { lane: before.lane, time: before.time } : job.place
  const record = put(
    open.key,
    encodeRecord({ ...(decodeRecord(job.stored) as JobRecord), ...place }),
  )
  const wait = put(keys.waiting(place, job.id), noBytes)
  if (claim === undefined) {
    const isUnchanged = [writtenAt(open.key, open.modRevision), absent(keys.of('running', job.id))]
    if (before?.lane === place.lane && before.time === place.time)
      return when(isUnchanged, [record])
    const left = before === null ? [] : [remove(keys.waiting(before, job.id))]
    return when(isUnchanged, [record, ...left, wait])
  }
  const marked = withSuccessor(claim.value, place)
  const takeOver = [remove(claim.key), wait]
  const isAlive = present(keys.of('workers', workerOfClaim(claim.value)))
  // A worker of 0.4.0 would delete the new record with its own job, so its attempt is cancelled.
  const changes = marked
    ? [when([isAlive], [put(claim.key, marked)], takeOver)]
    : [...takeOver, abortHandler(keys, claim.value)]
  return when([hasValue(claim.key, claim.value)], [record, ...changes])
}

/** A call that waits for the earlier ones with its id. Later calls can put their `run` into it. */
interface Turn {
  run: () => Promise<boolean>
  isJoinable: boolean
  readonly result: Promise<boolean>
  /** Resolves when this call and all earlier ones have ended. */
  readonly ended: Promise<unknown>
}

/** Runs one program's replacements of each job in the order of their calls. */
export class ReplacementOrder {
  readonly #lastTurns = new Map<string, Turn>()

  /** Of consecutive waiting calls that are `isJoinable`, only the last runs, for all of them. */
  run(key: string, isJoinable: boolean, deadline: Deadline, run: Turn['run']): Promise<boolean> {
    const last = this.#lastTurns.get(key)
    const problem = 'an earlier replacement of the job has not ended'
    if (last?.isJoinable && isJoinable) {
      last.run = run
      return last.result
    }
    const earlier = last && deadline.within(last.ended, problem)
    const close = (): void => {
      turn.isJoinable = false
    }
    const result = Promise.resolve(earlier)
      .finally(close)
      .then(() => turn.run())
    const ended = Promise.allSettled([last?.ended, result]).then(() => {
      if (this.#lastTurns.get(key) === turn) this.#lastTurns.delete(key)
    })
    const turn: Turn = { run, isJoinable, result, ended }
    this.#lastTurns.set(key, turn)
    return result
  }
}
