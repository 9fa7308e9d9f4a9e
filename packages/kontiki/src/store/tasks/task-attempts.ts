/**
 * The attempts at one slot of a periodic task. Claiming a slot writes the attempt's number to a
 * key, and a successful run deletes that key. So if the next holder of the task's lock finds the
 * key, the last attempt has failed or was interrupted.
 */

import type { StoreConnection } from '../connection/index.ts'
import type { KeyValue, StoreCommand } from '../machine/index.ts'
import { bytesOf, putOf, textOf } from '../protocol/index.ts'
import { readKey } from './task-status.ts'

/** The delay before the second attempt. Each further delay is twice as long, up to the maximum. */
const firstDelayMs = 5000
const delayMaxMs = 600_000

type Operation = Extract<StoreCommand, { kind: 'transaction' }>['success'][number]

/** An attempt that a client may claim. */
export interface Attempt {
  /** The number of the attempt, from 1. */
  readonly number: number
  /** The additional operations of the transaction that claims the slot. */
  readonly claim: readonly Operation[]
  /** The operations that undo `claim` if the run does not begin. */
  readonly undo: readonly Operation[]
}

/** Returns the operation that restores a key to `before`, or deletes it if it did not exist. */
export function restoreOp(key: Uint8Array, before: KeyValue | undefined): Operation {
  if (before !== undefined) return putOf(key, before.value, 0n)
  return { kind: 'delete', keys: { kind: 'key', key }, withPrevious: false }
}

/** Returns a transaction that applies only if the key was last written at this revision. */
export function ifWrittenAt(
  key: Uint8Array,
  operand: number,
  success: readonly Operation[],
): StoreCommand {
  const keys = { kind: 'key', key } as const
  const conditions = [{ keys, comparison: 'equal', target: 'modRevision', operand }] as const
  return { kind: 'transaction', conditions, success, failure: [] }
}

/** One client's view of the attempts. Call its methods only while holding the task's lock. */
export class TaskAttempts {
  readonly #connection: StoreConnection
  readonly #key: string
  readonly #attemptsMax: number
  /** The backoff after a failed attempt: the revision that claimed it, and when the wait ends. */
  #backoff: { readonly revision: number; readonly until: number } | null = null

  constructor(connection: StoreConnection, key: string, max: number) {
    this.#connection = connection
    this.#key = key
    this.#attemptsMax = max
  }

  /** The time until the next attempt is due; infinite if none is. */
  get leftMs(): number {
    return (this.#backoff?.until ?? Infinity) - this.#connection.runtime.now()
  }

  /** Returns the first attempt at a slot. */
  first(): Attempt {
    return this.#createAttempt(1, undefined)
  }

  /** Returns the retry of the attempt that wrote `record`; null if no retry is due. */
  async after(record: KeyValue): Promise<Attempt | null> {
    if (this.#attemptsMax === 1) return null
    const { entry, made } = await this.#readCounter(record)
    if (!(made < this.#attemptsMax)) this.forget()
    else if (this.#backoff?.revision !== record.modRevision) this.failed(made, record.modRevision)
    return this.leftMs > 0 ? null : this.#createAttempt(made + 1, entry)
  }

  /** Whether the attempt that wrote `record` has not succeeded, and attempts are left. */
  async needsRetry(record: KeyValue): Promise<boolean> {
    return this.#attemptsMax > 1 && (await this.#readCounter(record)).made < this.#attemptsMax
  }

  async #readCounter(record: KeyValue): Promise<{ entry: KeyValue | undefined; made: number }> {
    const { entry } = await readKey(this.#connection, this.#key)
    // Ignore a stale counter: a client without `attempts` claims slots without updating it.
    const made =
      entry?.modRevision === record.modRevision ? Number(textOf(entry.value)) : Number.NaN
    return { entry, made }
  }

  /** Starts the backoff after a failed attempt that was claimed at this revision. */
  failed(number: number, revision: number): void {
    const delayMs = Math.min(firstDelayMs * 2 ** (number - 1), delayMaxMs)
    if (number < this.#attemptsMax)
      this.#backoff = { revision, until: this.#connection.runtime.now() + delayMs }
  }

  /** Delays an attempt that is due, because the store has refused its claim. */
  postpone(): void {
    if (this.#backoff !== null && this.leftMs <= 0) this.failed(1, this.#backoff.revision)
  }

  forget(): void {
    this.#backoff = null
  }

  /** Returns the command that ends the attempts after a successful run; null if none is needed. */
  succeeded(revision: number): StoreCommand | null {
    const key = bytesOf(this.#key)
    return this.#attemptsMax === 1 ? null : ifWrittenAt(key, revision, [restoreOp(key, undefined)])
  }

  #createAttempt(number: number, before: KeyValue | undefined): Attempt {
    if (this.#attemptsMax === 1) return { number, claim: [], undo: [] }
    const key = bytesOf(this.#key)
    return { number, claim: [putOf(key, bytesOf(`${number}`), 0n)], undo: [restoreOp(key, before)] }
  }
}
