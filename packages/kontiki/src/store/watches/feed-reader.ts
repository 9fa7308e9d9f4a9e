/** Reads the changes of a watch from the feed that a client has for its keys. */
import { type HistoryPosition, type KeyValue, problemOf } from '../machine/index.ts'
import { StoreError } from '../protocol/index.ts'
import {
  type ChangeFeeds,
  copyOf,
  type Feed,
  type SharedRequest,
  type Waiter,
} from './change-feeds.ts'
import { ChangeReader, type ReaderSettings, type WatchClass } from './change-reader.ts'
import type { ConnectionWatches } from './connection-watches.ts'
import { isBefore, type Page } from './feed-pages.ts'

export class FeedReader extends ChangeReader implements Waiter {
  readonly #owner: ConnectionWatches
  readonly #feed: Feed
  #watchClass: WatchClass
  /** The position after the last page. */
  #position: HistoryPosition
  /** The last page, while it has changes from `#index` on that have not been returned. */
  #page: Page | null = null
  #index = 0
  #request: SharedRequest | null = null
  /** False after the end of the history was reached. The head may be in the future. */
  #mayCatchUp = true
  #needsTurn = false

  constructor(owner: ConnectionWatches, feeds: ChangeFeeds, settings: ReaderSettings) {
    const { keys, fromRevision, watchClass, signal } = settings
    const from: HistoryPosition = { revision: fromRevision, skip: 0 }
    const problem = problemOf({ kind: 'changes', keys, from })
    if (problem !== null) throw new StoreError(problem)
    super(owner.openReaders, signal)
    this.#owner = owner
    this.#feed = feeds.addReader(keys, from, watchClass)
    this.#watchClass = watchClass
    this.#position = from
  }

  get nextRevision(): number {
    return this.#page?.changes[this.#index]?.modRevision ?? this.#position.revision
  }

  protected read(): KeyValue | null {
    for (;;) {
      this.throwIfEnded()
      const turn = this.#needsTurn ? this.#owner.waitForTurn(this.#watchClass, true) : null
      this.#needsTurn = false
      if (turn !== null) {
        this.wakeAfter(turn)
        return null
      }
      if (this.#page !== null) return this.#takeFrom(this.#page)
      const page = this.#feed.pageAt(this.#position)
      if (page === undefined) break
      this.#begin(page)
    }
    this.#request = this.#feed.wait(this, this.#position, this.#watchClass, this.#mayCatchUp)
    return null
  }

  received(request: SharedRequest, page: Page): void {
    this.#request = null
    this.#mayCatchUp = request.requestClass !== 'catchUp' || page.next.revision <= page.revision
    this.#begin(page)
    this.wake()
  }

  /** Asks again if a shared request has failed for a reason that may not concern this watch. */
  failed(request: SharedRequest, error: unknown): void {
    this.#request = null
    this.#needsTurn = true
    const wasWeaker = request.requestClass === 'new' && this.#watchClass !== 'new'
    if (wasWeaker || isBefore(request.from, this.#position)) this.wake()
    else this.end(error)
  }

  protected release(): void {
    this.#position = { revision: this.nextRevision, skip: 0 }
    this.#page = null
    if (this.#request !== null) this.#feed.stopWaiting(this, this.#request)
    this.#request = null
    this.#feed.removeReader()
  }

  #begin(page: Page): void {
    this.#needsTurn = true
    if (!isBefore(this.#position, page.next)) return
    this.#index = firstIndexOf(page, this.#position)
    this.#position = page.next
    if (this.#index < page.changes.length) this.#page = page
  }

  #takeFrom({ changes, isShared }: Page): KeyValue {
    const change = changes[this.#index] as KeyValue
    this.#index += 1
    if (this.#index === changes.length) this.#page = null
    // A watch that has reported a change is never refused, even if no request has waited for it.
    if (this.#watchClass === 'new') this.#watchClass = 'established'
    return isShared ? { ...change, value: copyOf(change.value) } : change
  }
}

/** Returns the index of a page's first change that is not before `from`, or the page's length. */
function firstIndexOf(page: Page, from: HistoryPosition): number {
  const first = page.changes.findIndex(({ modRevision }) => modRevision >= from.revision)
  if (first < 0) return page.changes.length
  const skip = from.revision === page.from.revision ? from.skip - page.from.skip : from.skip
  let index = first
  while (index < first + skip && page.changes[index]?.modRevision === from.revision) index += 1
  return index
}
