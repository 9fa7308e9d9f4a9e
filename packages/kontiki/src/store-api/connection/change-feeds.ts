/**
 * Shares the requests of all watches of the same keys, so that a client receives each change once.
 *
 * The watches that are up to date wait for one request, which asks for the changes from the feed's
 * head. A watch that is behind never delays them. It reads the answers that the feed still has, or
 * else the store's history, until it has reached the head.
 */
import { latin1Decode } from '../../base/bytes.ts'
import { defineLimit } from '../../base/limits.ts'
import type { ChangesRequest, HistoryPosition, KeyRange, KeyValue } from '../../store/index.ts'
import { SharedCall, type Signals, throwIfAborted } from './shared-call.ts'

/**
 * Decides what happens to a watch if its server has too many.
 *
 * - `new`: it fails with `OVERLOADED`, unless it has already begun.
 * - `established`: it continues an earlier one, and may use the server's reserve.
 * - `urgent`: a lock, a task or a worker depends on it. These watches have their own limit.
 */
export type WatchClass = 'new' | 'established' | 'urgent'

/** `catchUp` is a query that does not wait for changes. */
export type RequestClass = WatchClass | 'catchUp'

/** A server's answer: the changes up to `next`, and the server's revision. */
export interface ChangesAnswer {
  readonly changes: readonly KeyValue[]
  readonly next: HistoryPosition
  readonly revision: number
}

export type FetchChanges = (
  query: ChangesRequest,
  requestClass: RequestClass,
  signal: AbortSignal,
) => Promise<ChangesAnswer>

interface Page extends ChangesAnswer {
  readonly from: HistoryPosition
  /** Whether several watches may read the page. Each then gets its own copy of a value. */
  readonly isShared: boolean
}

interface PendingRequest {
  readonly from: HistoryPosition
  readonly requestClass: RequestClass
  readonly call: SharedCall<Page>
}

/** A feed keeps this many recent answers for watches that are behind, with this total size. */
const pagesMax = defineLimit('watch.sharedPagesMax', 256, 2)
const pagesBytesMax = 4 * 1024 * 1024

/** The feeds of one connection to one cluster. */
export class ChangeFeeds {
  readonly #fetch: FetchChanges
  readonly #feeds = new Map<string, Feed>()

  constructor(fetch: FetchChanges) {
    this.#fetch = fetch
  }

  /** The reader must be closed. */
  open(keys: KeyRange, from: HistoryPosition, watchClass: WatchClass): FeedReader {
    // An urgent watch must not depend on a request that the server may delay or refuse.
    if (watchClass === 'urgent') {
      return new FeedReader(new Feed(keys, from, this.#fetch, () => {}), from, watchClass)
    }
    const name = nameOf(keys)
    const forget = (): void => void this.#feeds.delete(name)
    const feed = this.#feeds.get(name) ?? new Feed(keys, from, this.#fetch, forget)
    this.#feeds.set(name, feed)
    return new FeedReader(feed, from, watchClass)
  }
}

/** The position of one watch in its feed. */
export class FeedReader {
  readonly #feed: Feed
  readonly #watchClass: WatchClass
  #position: HistoryPosition
  /** False after the end of the history was reached. The head may be in the future. */
  #mayCatchUp = true

  constructor(feed: Feed, from: HistoryPosition, watchClass: WatchClass) {
    this.#feed = feed
    this.#position = from
    this.#watchClass = watchClass
    feed.addReader()
  }

  /** Returns the next changes, possibly none. Rejects with the reason of a signal that aborts. */
  async read(signals: Signals): Promise<Iterable<KeyValue>> {
    throwIfAborted(signals)
    const from = this.#position
    const page = this.#feed.pageAt(from) ?? (await this.#waitForPage(signals))
    if (page === null || !isBefore(from, page.next)) return []
    this.#position = page.next
    return changesSince(page, from)
  }

  close(): void {
    this.#feed.removeReader()
  }

  /** Returns null if a shared request has failed for a reason that may not concern this watch. */
  async #waitForPage(signals: Signals): Promise<Page | null> {
    const request = this.#feed.requestFor(this.#position, this.#watchClass, this.#mayCatchUp)
    try {
      const waiting = request.call.join(signals)
      this.#feed.dropUnneededPages()
      const page = await waiting
      this.#mayCatchUp = request.requestClass !== 'catchUp' || page.next.revision <= page.revision
      return page
    } catch (error) {
      throwIfAborted(signals)
      const wasWeaker = request.requestClass === 'new' && this.#watchClass !== 'new'
      if (wasWeaker || isBefore(request.from, this.#position)) return null
      throw error
    }
  }
}

class Feed {
  readonly #keys: KeyRange
  readonly #fetch: FetchChanges
  readonly #onUnused: () => void
  #readerCount = 0
  /** The position from which the watches that are up to date wait. */
  #head: HistoryPosition
  /** The request that waits at the head. */
  #headRequest: PendingRequest | null = null
  /** The requests of watches that are behind, by their positions. */
  #earlierRequests: Map<string, PendingRequest> | null = null
  /** Recent answers, the oldest first. */
  #pages: Page[] = []
  #pagesBytes = 0
  #hasAnswer = false

  constructor(keys: KeyRange, head: HistoryPosition, fetch: FetchChanges, onUnused: () => void) {
    this.#keys = keys
    this.#head = head
    this.#fetch = fetch
    this.#onUnused = onUnused
  }

  addReader(): void {
    this.#readerCount += 1
  }

  removeReader(): void {
    this.#readerCount -= 1
    if (this.#readerCount === 0) this.#onUnused()
    else this.dropUnneededPages()
  }

  /** Returns a recent answer that contains this position. */
  pageAt(position: HistoryPosition): Page | undefined {
    return this.#pages.findLast(({ from, next }) => {
      return !isBefore(position, from) && isBefore(position, next)
    })
  }

  /** Frees the recent answers if all watches wait at the head. */
  dropUnneededPages(): void {
    if (this.#pages.length === 0 || this.#headRequest?.call.callerCount !== this.#readerCount)
      return
    this.#pages = []
    this.#pagesBytes = 0
  }

  /** Returns a request that begins at or before `from`. The caller must join it at once. */
  requestFor(from: HistoryPosition, watchClass: WatchClass, mayCatchUp: boolean): PendingRequest {
    const waitingClass = watchClass === 'new' && this.#hasAnswer ? 'established' : watchClass
    // A watch from a future revision can leave behind a head that the history has not reached.
    const movesHeadBack = !mayCatchUp && this.#headRequest === null
    if (isBefore(from, this.#head) && !movesHeadBack) {
      return this.#earlierRequest(from, mayCatchUp ? 'catchUp' : waitingClass)
    }
    if (this.#headRequest === null) {
      this.#head = from
      this.#headRequest = this.#send(from, waitingClass, true, () => {
        this.#headRequest = null
      })
    }
    return this.#headRequest
  }

  #earlierRequest(from: HistoryPosition, requestClass: RequestClass): PendingRequest {
    this.#earlierRequests ??= new Map()
    const requests = this.#earlierRequests
    const name = `${from.revision}-${from.skip}`
    const forget = (): void => void requests.delete(name)
    const request = requests.get(name) ?? this.#send(from, requestClass, false, forget)
    requests.set(name, request)
    return request
  }

  #send(
    from: HistoryPosition,
    requestClass: RequestClass,
    isAtHead: boolean,
    onEnd: () => void,
  ): PendingRequest {
    const send = async (signal: AbortSignal): Promise<Page> => {
      const query: ChangesRequest = { kind: 'changes', keys: this.#keys, from }
      const answer = await this.#fetch(query, requestClass, signal)
      // An abandoned request must not move the head, at which another one may wait by now.
      signal.throwIfAborted()
      const page = { ...answer, from, isShared: this.#readerCount > 1 }
      if (requestClass !== 'catchUp') this.#hasAnswer = true
      if (isAtHead) this.#head = page.next
      if (page.isShared) this.#keep(page)
      return page
    }
    return { from, requestClass, call: new SharedCall(send, onEnd) }
  }

  #keep(page: Page): void {
    this.#pages.push(page)
    this.#pagesBytes += bytesOfPage(page)
    while (this.#pages.length > pagesMax() || this.#pagesBytes > pagesBytesMax) {
      this.#pagesBytes -= bytesOfPage(this.#pages.shift() as Page)
    }
  }
}

function nameOf(keys: KeyRange): string {
  if (keys.kind === 'key') return `=${latin1Decode(keys.key)}`
  return JSON.stringify([latin1Decode(keys.first), keys.end && latin1Decode(keys.end)])
}

function isBefore(one: HistoryPosition, other: HistoryPosition): boolean {
  return one.revision === other.revision ? one.skip < other.skip : one.revision < other.revision
}

function bytesOfPage({ changes }: Page): number {
  return changes.reduce((sum, { key, value }) => sum + key.length + value.length, 0)
}

/** Iterates over the changes of a page that are not before `from`. */
function* changesSince(page: Page, from: HistoryPosition): Generator<KeyValue, void> {
  let toSkip = from.revision === page.from.revision ? from.skip - page.from.skip : from.skip
  for (const change of page.changes) {
    if (change.modRevision < from.revision) continue
    if (change.modRevision === from.revision && toSkip > 0) toSkip -= 1
    else yield page.isShared ? { ...change, value: copyOf(change.value) } : change
  }
}

/** Copies bytes, and keeps their class. `slice` of a Buffer would return a view. */
function copyOf(bytes: Uint8Array): Uint8Array {
  return Uint8Array.prototype.slice.call(bytes)
}
