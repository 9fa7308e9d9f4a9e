/** Reads the changes of a watch from the history of a member in this thread. */
import { assert } from '../../base/assert.ts'
import { defineLimit } from '../../base/limits.ts'
import { plainText } from '../../base/options.ts'
import {
  type Change,
  defaultWatch,
  type KeyValue,
  type List,
  type Watch,
  type Watches,
} from '../machine/index.ts'
import { StoreError } from '../protocol/index.ts'
import { ChangeReader, type ReaderSettings, type WatchClass } from './change-reader.ts'
import type { ConnectionWatches } from './connection-watches.ts'

/** A watch yields to the event loop after this many changes. */
const changesPerTurn = defineLimit('watch.changesPerTurn', 1000, 2)

/** A watch that is further behind than this may have to search the history for a long time. */
const recentRevisions = 1000

export class LocalReader extends ChangeReader {
  readonly #owner: ConnectionWatches
  readonly #watches: Watches
  readonly #watchClass: WatchClass
  /** Null after the end. */
  #watch: Watch | null
  /** The changes of one revision, while some of them have not been returned. */
  #changes: List<Change> | null = null
  #index = 0
  #nextRevision: number
  #changesInTurn = 0
  #hasTurn = false

  constructor(owner: ConnectionWatches, watches: Watches, settings: ReaderSettings) {
    const { keys, fromRevision, watchClass, signal } = settings
    // A revision may also be a string of digits, for example from an HTTP header.
    if (!/^\d+$/.test(plainText(fromRevision ?? 0))) throw new StoreError('malformed')
    super(owner.openReaders, signal)
    this.#owner = owner
    this.#watches = watches
    this.#watchClass = watchClass
    this.#nextRevision = Number(fromRevision)
    this.#watch = watches.open({ ...defaultWatch, keys, fromRevision }, () => this.wake())
  }

  get nextRevision(): number {
    const watch = this.#watch
    if (watch === null || this.#changes !== null) return this.#nextRevision
    const next = watch.isUpToDate ? this.#watches.revision + 1 : watch.nextRevision
    return Math.max(next, this.#nextRevision)
  }

  /** Returns the rest of a revision even after the end, so that a transaction is not split. */
  protected read(): KeyValue | null {
    // Yield to the event loop, which a consumer without other awaits would block.
    if (this.#changesInTurn >= changesPerTurn()) {
      this.#wakeInNextTurn()
      return null
    }
    this.#changes ??= this.#readRevision()
    if (this.#changes === null) return null
    const entry = this.#changes.at(this.#index)?.entry
    assert(entry !== undefined, 'a message of a watch has changes')
    assert(entry.modRevision >= this.#nextRevision, 'a watch does not go back in the history')
    this.#index += 1
    this.#changesInTurn += 1
    if (this.#index === this.#changes.length) this.#changes = null
    this.#nextRevision = entry.modRevision + (this.#changes === null ? 1 : 0)
    // A view of the value would keep a large part of the store's memory from being freed.
    return { ...entry, value: entry.value.slice() }
  }

  protected release(): void {
    this.#nextRevision = this.nextRevision
    this.#watch?.close()
    this.#watch = null
  }

  /** Returns the changes of the next revision, or null if the reader must wait. */
  #readRevision(): List<Change> | null {
    this.throwIfEnded()
    const watch = this.#watch
    assert(watch !== null, 'an open reader has a watch')
    const isBehind = watch.nextRevision < this.#watches.revision - recentRevisions
    const needsTurn = !watch.isUpToDate && !this.#hasTurn
    const turn = needsTurn ? this.#owner.waitForTurn(this.#watchClass, isBehind) : null
    this.#hasTurn = turn !== null
    if (turn !== null) {
      this.wakeAfter(turn)
      return null
    }
    const message = watch.takeListed()
    if (message?.kind === 'compacted') {
      // The watch has closed itself, and now seems to be up to date.
      this.#watch = null
      throw new StoreError('compacted')
    }
    if (message?.kind === 'searching') this.#wakeInNextTurn()
    this.#index = 0
    return message?.kind === 'changes' ? message.changes : null
  }

  #wakeInNextTurn(): void {
    this.#changesInTurn = 0
    this.#owner.soon(() => this.wake())
  }
}
