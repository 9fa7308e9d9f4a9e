/**
 * The iterator of a watch or a subscription. It behaves like an async generator, with two
 * differences. `return` and `throw` end a `next` that waits, so a destroyed stream does not keep
 * its subscription until the next message. And it needs far less memory than nested generators.
 */
import { assert } from '../../base/assert.ts'
import { Fifo } from '../../base/fifo.ts'
import type { KeyRange, KeyValue } from '../machine/index.ts'
import type { ChangeConsumer, ChangeReader, WatchClass } from './change-reader.ts'
import { consumerHasLeft, endWith } from './interruptible.ts'
import { throwIfAborted } from './shared-call.ts'
import type { WatchedConnection } from './watched-connection.ts'

/** The first revision, or the function that finds it. */
export type Start = number | ((signal: AbortSignal) => number | Promise<number>)

interface IteratorSettings {
  readonly keys: KeyRange
  readonly start: Start
  readonly watchClass: WatchClass
  readonly signal: AbortSignal | undefined
}

/** An iterator that has not been read yet. The connection holds nothing for it. */
interface Unopened {
  readonly keys: KeyRange
  readonly watchClass: WatchClass
  /** Undefined until the start is known. */
  fromRevision: number | undefined
  /** The cluster to which the revision belongs, even if the iteration starts much later. */
  history: AbortSignal
}

/** Settles a call of `next`. */
type Call<Item> = (result: IteratorResult<Item, void> | Promise<never>) => void

/**
 * Ends the readers of iterators that the program has dropped without `return` or an abort. It holds
 * them weakly: through its signal or an error's stack trace, a reader can refer to its iterator.
 */
const droppedIterators = new FinalizationRegistry<WeakRef<ChangeReader>>((reader) => {
  reader.deref()?.end(consumerHasLeft)
})

export abstract class ChangeIterator<Item> implements AsyncGenerator<Item, void>, ChangeConsumer {
  readonly #connection: WatchedConnection
  readonly #signal: AbortSignal | undefined
  #unopened: Unopened | null
  #reader: ChangeReader | null = null
  /** Aborts the work of `pauseFor`, while there is some. */
  #work: AbortController | null = null
  #failedWork: { readonly error: unknown } | null = null
  /** The oldest call that waits, and the calls behind it. */
  #call: Call<Item> | null = null
  #laterCalls: Fifo<Call<Item>> | null = null
  #isDone = false
  /** Whether the next call lets the event loop run first, if this turn is long. */
  #shouldYield = false

  static {
    // Inherits what the running version of Node.js gives to generators, such as `asyncDispose`.
    const ofGenerators = Object.getPrototypeOf(async function* () {}).prototype
    Object.setPrototypeOf(ChangeIterator.prototype, ofGenerators)
  }

  declare [Symbol.asyncIterator]: () => this
  declare [Symbol.asyncDispose]: () => Promise<void>

  constructor(
    connection: WatchedConnection,
    { keys, start, watchClass, signal }: IteratorSettings,
  ) {
    this.#connection = connection
    this.#signal = signal
    // Programs detach these methods, spread the iterator into a wrapper, or put a proxy around it.
    this.next = this.next.bind(this)
    this.return = this.return.bind(this)
    this.throw = this.throw.bind(this)
    const { history } = connection
    const unopened: Unopened = { keys, watchClass, fromRevision: undefined, history }
    this.#unopened = unopened
    if (typeof start !== 'function') {
      unopened.fromRevision = start
      return
    }
    this.pauseFor(async (ended) => {
      unopened.fromRevision = await start(ended)
      unopened.history = connection.history
    })
  }

  next(): Promise<IteratorResult<Item, void>> {
    return new Promise((call) => {
      if (this.#call !== null) {
        this.#laterCalls ??= new Fifo()
        this.#laterCalls.push(call)
      } else if (this.#isDone) call({ value: undefined, done: true })
      else {
        this.#call = call
        this.#answerCalls()
      }
    })
  }

  async return(value?: void | PromiseLike<void>): Promise<IteratorResult<Item, void>> {
    this.#end()
    await this.next()
    return { value: await value, done: true }
  }

  async throw(error: unknown): Promise<IteratorResult<Item, void>> {
    await this.return()
    throw error
  }

  wake(): void {
    void Promise.resolve().then(() => this.#answerCalls())
  }

  /** Returns the next item. Returns null if the reader has returned null, or after `pauseFor`. */
  protected abstract take(reader: ChangeReader): Item | null

  /** Returns the error that the consumer gets. */
  protected explain(error: unknown): unknown {
    return error
  }

  /** As in {@link ChangeReader}; null until the start is known. */
  protected get nextRevision(): number | null {
    const revision = this.#reader?.nextRevision ?? this.#unopened?.fromRevision
    return typeof revision === 'number' ? revision : null
  }

  /**
   * Keeps a loop of calls from blocking the event loop. `paceMethods` would delay an item after it
   * has been taken. This delays the taking, so `nextRevision` never runs ahead of the consumer.
   */
  protected paceNextCall(): void {
    if (this.#connection.runtime.pace?.()) this.#shouldYield = true
  }

  /** Takes no item until `work` has ended. Its signal aborts if the consumer leaves or aborts. */
  protected pauseFor(work: (signal: AbortSignal) => Promise<void>): void {
    const ended = new AbortController()
    const forgetSignal = endWith(this.#signal, ended)
    const resume = (): void => {
      this.#work = null
      forgetSignal()
      this.#answerCalls()
    }
    this.#work = ended
    work(ended.signal).then(resume, (error) => {
      this.#failedWork = { error }
      resume()
    })
  }

  #answerCalls(): void {
    while (this.#call !== null && this.#work === null) {
      const turn = this.#shouldYield ? this.#connection.runtime.pace?.() : null
      this.#shouldYield = false
      if (turn) {
        this.pauseFor(() => turn)
        return
      }
      const result = this.#nextResult()
      if (result === null) return
      this.#call(result)
      this.#call = this.#laterCalls?.shift() ?? null
      if (this.#isDone) this.#finishCalls()
    }
  }

  #finishCalls(): void {
    for (; this.#call !== null; this.#call = this.#laterCalls?.shift() ?? null) {
      this.#call({ value: undefined, done: true })
    }
  }

  /** Returns null if the call must wait. */
  #nextResult(): Parameters<Call<Item>>[0] | null {
    try {
      if (this.#failedWork !== null) throw this.#failedWork.error
      const value = this.take(this.#reader ?? this.#open())
      return value === null ? null : { value, done: false }
    } catch (error) {
      this.#end()
      if (error === consumerHasLeft) return { value: undefined, done: true }
      return Promise.reject(error === this.#signal?.reason ? error : this.explain(error))
    }
  }

  #open(): ChangeReader {
    const connection = this.#connection
    const signal = this.#signal
    const { keys, watchClass, fromRevision, history } = this.#unopened as Unopened
    assert(fromRevision !== undefined, 'a reader is opened after its start is known')
    if (this.#isDone) throw consumerHasLeft
    throwIfAborted([connection.closed, signal, history])
    const reader = connection.openReader({ keys, fromRevision, watchClass, signal })
    this.#reader = reader
    this.#unopened = null
    // Only programs drop iterators. Their watches begin as `new`.
    if (watchClass === 'new' && connection.runtime.endsDroppedWatches) {
      droppedIterators.register(this, new WeakRef(reader))
    }
    return reader
  }

  #end(): void {
    this.#isDone = true
    this.#work?.abort(consumerHasLeft)
    this.#reader?.end(consumerHasLeft)
  }
}

/** Iterates over the changes as the store reports them. */
export class RawChanges extends ChangeIterator<KeyValue> {
  protected take(reader: ChangeReader): KeyValue | null {
    return reader.take(this)
  }
}
