/**
 * Keeps a program's snapshot as of its call. The chunks may be made lazily from the live state, or
 * share its memory. So the server copies the unread chunks before it applies the next entry.
 */
import { Fifo } from '../../base/fifo.ts'
import { Slab } from '../../base/slab.ts'

/** The approximate memory of a chunk beside its bytes. */
const chunkOverheadBytes = 64

interface Read {
  readonly source: Iterator<Uint8Array>
  readonly copies: Fifo<Uint8Array>
  readonly slab: Slab
  failure: { readonly error: unknown } | null
}

export class SnapshotReads {
  /** Whether the program has chosen that commands wait, so that a long wait needs no warning. */
  readonly isWaitAccepted: boolean
  /** The reads for which commands wait. */
  readonly #blocking = new Set<Read>()

  constructor(isWaitAccepted: boolean) {
    this.isWaitAccepted = isWaitAccepted
  }

  /** Whether `copyNext` must be called before the state changes. */
  get isBlocking(): boolean {
    return this.#blocking.size > 0
  }

  /** Returns the same chunks, as they are now. */
  track(chunks: Iterable<Uint8Array>): Iterable<Uint8Array> {
    const [source, copies] = [chunks[Symbol.iterator](), new Fifo<Uint8Array>()]
    const read: Read = { source, copies, slab: new Slab(), failure: null }
    this.#blocking.add(read)
    const next = (): IteratorResult<Uint8Array> => {
      if (copies.length === 0 && this.#blocking.has(read)) this.#copyNextOf(read)
      if (copies.length > 0) return { done: false, value: copies.shift() as Uint8Array }
      if (read.failure !== null) throw read.failure.error
      return { done: true, value: undefined }
    }
    const end = (): IteratorResult<Uint8Array> => {
      this.#blocking.delete(read)
      source.return?.()
      return { done: true, value: undefined }
    }
    return { [Symbol.iterator]: () => ({ next, return: end }) }
  }

  /** Copies one unread chunk, and returns the memory that it takes. */
  copyNext(): number {
    const [read] = this.#blocking
    return read === undefined ? 0 : this.#copyNextOf(read)
  }

  /** An exception goes to the snapshot's reader. In a command, it would fail on one server only. */
  #copyNextOf(read: Read): number {
    try {
      const { done, value } = read.source.next()
      if (done !== true) {
        // The reader rejects a value that is no chunk.
        const length = value?.BYTES_PER_ELEMENT === 1 ? value.length : 0
        read.copies.push(length > 0 ? read.slab.copy(value) : value)
        return length + chunkOverheadBytes
      }
    } catch (error) {
      read.failure = { error }
    }
    this.#blocking.delete(read)
    return 0
  }
}
