/** The iterator of `watch`. */
import { bindAsyncContext } from '../../api/runtime/index.ts'
import type { StoreConnection } from '../connection/index.ts'
import type { KeyRange, KeyValue } from '../machine/index.ts'
import { ChangeIterator, type ChangeReader } from '../watches/index.ts'
import type { DataFilter } from './data-changes.ts'

interface KeyWatchParts<Item> {
  readonly keys: KeyRange
  readonly fromRevision: number | undefined
  readonly signal: AbortSignal | undefined
  /** Null if internal keys are reported too. */
  readonly filter: DataFilter | null
  /** Returns null for a change that is left out. */
  readonly decode: (change: KeyValue) => Item | null
}

export class KeyWatch<Item> extends ChangeIterator<Item> {
  readonly #filter: DataFilter | null
  readonly #decode: KeyWatchParts<Item>['decode']
  /** A change that the filter has accepted after a read. */
  #accepted: KeyValue | null = null
  /** The program's codec and `onError` run in the async context of the latest call of `next`. */
  #takeInContext: ((reader: ChangeReader) => Item | null) | null = null

  constructor(connection: StoreConnection, parts: KeyWatchParts<Item>) {
    const { keys, fromRevision, signal } = parts
    const start = (ended: AbortSignal): number | Promise<number> => {
      return fromRevision === undefined ? connection.nextRevision(ended) : fromRevision
    }
    super(connection, { keys, start, watchClass: 'new', signal })
    this.#filter = parts.filter
    this.#decode = parts.decode
  }

  override next(): Promise<IteratorResult<Item, void>> {
    this.#takeInContext = bindAsyncContext((reader: ChangeReader) => this.#takeItem(reader))
    return super.next()
  }

  protected take(reader: ChangeReader): Item | null {
    return this.#takeInContext?.(reader) ?? null
  }

  #takeItem(reader: ChangeReader): Item | null {
    for (;;) {
      const change = this.#accepted ?? this.#takeData(reader)
      this.#accepted = null
      if (change === null) return null
      const item = this.#decode(change)
      if (item !== null) return item
    }
  }

  #takeData(reader: ChangeReader): KeyValue | null {
    const filter = this.#filter
    for (;;) {
      const change = reader.take(this)
      if (change === null || filter === null) return change
      const isData = filter.isData(change)
      if (isData === false) continue
      if (isData === true) return change
      this.pauseFor(async (signal) => {
        if (await filter.wasData(change, signal)) this.#accepted = change
      })
      return null
    }
  }
}
