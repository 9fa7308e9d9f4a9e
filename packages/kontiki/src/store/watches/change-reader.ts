/**
 * The place of one watch in the store's history. A process can have very many readers, so a reader
 * has no promise and no abort controller.
 */

import { onAbort } from '../../api/calls/index.ts'
import { assert } from '../../base/assert.ts'
import type { KeyRange, KeyValue } from '../machine/index.ts'

/**
 * Decides what happens to a watch if its server has too many.
 *
 * - `new`: it fails with `OVERLOADED`, unless it has already begun.
 * - `established`: it continues an earlier one, and may use the server's reserve.
 * - `urgent`: a lock, a task or a worker depends on it. These watches have their own limit.
 */
export type WatchClass = 'new' | 'established' | 'urgent'

export interface ReaderSettings {
  readonly keys: KeyRange
  readonly fromRevision: number
  readonly watchClass: WatchClass
  /** Ends the reader, with the signal's reason. */
  readonly signal: AbortSignal | undefined
}

export interface ChangeConsumer {
  /** May be called while a command is applied, so it must not take a change at once. */
  wake(): void
}

/** A reader refers to its consumer only while that waits, so a dropped consumer is collected. */
export abstract class ChangeReader {
  readonly #openReaders: Set<ChangeReader>
  readonly #forgetSignal: (() => void) | null
  #consumer: ChangeConsumer | null = null
  #ending: { readonly reason: unknown } | null = null

  /** The reader is in `openReaders` until it ends. The signal must not have aborted yet. */
  constructor(openReaders: Set<ChangeReader>, signal: AbortSignal | undefined) {
    this.#openReaders = openReaders.add(this)
    this.#forgetSignal = signal ? onAbort(signal, () => this.end(signal.reason)) : null
  }

  /** The lowest revision that can have a change which `take` has not returned. */
  abstract get nextRevision(): number

  /**
   * Returns the next change, or null until it wakes the consumer. Throws the reason for which the
   * reader has ended.
   */
  take(consumer: ChangeConsumer): KeyValue | null {
    assert(this.#consumer === null, 'a consumer that waits takes no change')
    const change = this.read()
    if (change === null) this.#consumer = consumer
    return change
  }

  /** Frees all that the connection holds for this reader. Only the first reason counts. */
  end(reason: unknown): void {
    if (this.#ending !== null) return
    this.#ending = { reason }
    const wasOpen = this.#openReaders.delete(this)
    assert(wasOpen, 'a reader is open until it ends')
    this.#forgetSignal?.()
    this.release()
    this.wake()
  }

  /** Like `take`. After a result of null, `wake` must be called later. */
  protected abstract read(): KeyValue | null

  /** Called once, when the reader ends. `nextRevision` must keep its value. */
  protected abstract release(): void

  throwIfEnded(): void {
    if (this.#ending !== null) throw this.#ending.reason
  }

  protected wake(): void {
    this.#consumer?.wake()
    this.#consumer = null
  }

  protected wakeAfter(turn: Promise<void>): void {
    void turn.then(() => this.wake())
  }
}
