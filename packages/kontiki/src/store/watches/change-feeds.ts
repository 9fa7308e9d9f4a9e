/**
 * Shares the requests of all watches of the same keys, so that a client receives each change once.
 *
 * The watches that are up to date wait for one request, which asks for the changes from the feed's
 * head. A watch that is behind never delays them. It reads the answers that the feed still has, or
 * else the store's history, until it has reached the head.
 *
 * A request asks for the changes from a position on, and waits until there are some. Unlike with a
 * stream, the server keeps nothing between requests. So any server can continue a watch without a
 * gap, and a slow client needs no memory there. One deletion can change a million keys, so a
 * revision can be divided over several answers.
 */
import { assert } from '../../base/assert.ts'
import { latin1Decode, latin1Encode } from '../../base/bytes.ts'
import type { HistoryPosition, KeyRange } from '../machine/index.ts'
import type { WatchClass } from './change-reader.ts'
import { isBefore, type Page, PageCache } from './feed-pages.ts'
import { type ChangesSource, FeedRequest, type RequestOwner } from './feed-request.ts'

/** A watch that waits for a request. */
export interface Waiter {
  received(request: SharedRequest, page: Page): void
  failed(request: SharedRequest, error: unknown): void
}

export type SharedRequest = FeedRequest<Waiter>

export interface FeedSource extends ChangesSource {
  /** Throws if the store has rejected the request. */
  decode(answer: Uint8Array): Pick<Page, 'changes' | 'next' | 'revision'>
}

/** The feeds of one connection. */
export class ChangeFeeds {
  readonly source: FeedSource
  readonly cache: PageCache = new PageCache()
  readonly #shared = new Map<string, Feed>()

  constructor(source: FeedSource) {
    this.source = source
  }

  /** The number of feeds that watches can share. */
  get size(): number {
    return this.#shared.size
  }

  /** Counts a further reader of these keys, which must call `removeReader` of the result once. */
  addReader(keys: KeyRange, from: HistoryPosition, watchClass: WatchClass): Feed {
    const name = nameOf(keys)
    // An urgent watch must not depend on a request that the server may delay or refuse.
    const isShared = watchClass !== 'urgent'
    const feed = (isShared ? this.#shared.get(name) : undefined) ?? new Feed(this, name, from)
    if (isShared) this.#shared.set(name, feed)
    feed.addReader()
    return feed
  }

  /** Called by a feed when its last reader has ended. */
  forget(name: string, feed: Feed): void {
    if (this.#shared.get(name) === feed) this.#shared.delete(name)
  }
}

export class Feed implements RequestOwner<Waiter> {
  readonly #feeds: ChangeFeeds
  /** The keys. As bytes, they would take several times the memory. */
  readonly #name: string
  #readerCount = 0
  /** The position from which the watches that are up to date wait. */
  #head: HistoryPosition
  /** The request that waits at the head. */
  #headRequest: SharedRequest | null = null
  /** The requests of watches that are behind, by their positions. Null if there are none. */
  #earlierRequests: Map<string, SharedRequest> | null = null
  #hasAnswer = false

  constructor(feeds: ChangeFeeds, name: string, head: HistoryPosition) {
    this.#feeds = feeds
    this.#name = name
    this.#head = head
  }

  get keys(): KeyRange {
    return keysOf(this.#name)
  }

  get source(): FeedSource {
    return this.#feeds.source
  }

  addReader(): void {
    this.#readerCount += 1
  }

  /** The reader must have stopped waiting. */
  removeReader(): void {
    assert(this.#readerCount > 0, 'a reader leaves its feed only once')
    this.#readerCount -= 1
    this.#dropUnneededPages()
    if (this.#readerCount > 0) return
    const hasRequests = this.#headRequest !== null || this.#earlierRequests !== null
    assert(!hasRequests, 'a feed without readers has no request')
    this.#feeds.forget(this.#name, this)
  }

  /** Returns a recent answer that contains this position. */
  pageAt(position: HistoryPosition): Page | undefined {
    return this.#feeds.cache.find(this, position)
  }

  /** Lets a watch wait for a request that begins at or before `from`, and returns that request. */
  wait(
    waiter: Waiter,
    from: HistoryPosition,
    watchClass: WatchClass,
    mayCatchUp: boolean,
  ): SharedRequest {
    const request = this.#requestFor(from, watchClass, mayCatchUp)
    assert(!isBefore(from, request.from), 'a request skips no change of its watches')
    request.add(waiter)
    this.#dropUnneededPages()
    return request
  }

  /** Cancels the request when its last watch has left. */
  stopWaiting(waiter: Waiter, request: SharedRequest): void {
    const wasWaiting = request.delete(waiter)
    assert(wasWaiting, 'a watch leaves the request for which it waits')
    if (request.waiterCount > 0) return
    this.#forget(request)
    request.cancel()
  }

  answered(request: SharedRequest, answer: Uint8Array): void {
    const isShared = this.#readerCount > 1
    let page: Page
    try {
      // An answer can be a view of a larger buffer, which a cached page must not keep.
      const { changes, next, revision } = this.source.decode(isShared ? copyOf(answer) : answer)
      page = { changes, from: request.from, next, revision, bytes: answer.length, isShared }
    } catch (error) {
      this.failed(request, error)
      return
    }
    if (request.requestClass !== 'catchUp') this.#hasAnswer = true
    if (request === this.#headRequest) this.#head = page.next
    this.#forget(request)
    if (isShared) this.#feeds.cache.add(this, page)
    for (const waiter of request.waiters) waiter.received(request, page)
  }

  failed(request: SharedRequest, error: unknown): void {
    this.#forget(request)
    for (const waiter of request.waiters) waiter.failed(request, error)
  }

  /** Frees the recent answers if all watches wait at the head. */
  #dropUnneededPages(): void {
    const waitingCount = this.#headRequest?.waiterCount ?? 0
    assert(waitingCount <= this.#readerCount, 'only the readers of a feed wait for its request')
    if (waitingCount === this.#readerCount) this.#feeds.cache.drop(this)
  }

  #requestFor(from: HistoryPosition, watchClass: WatchClass, mayCatchUp: boolean): SharedRequest {
    const waitingClass = watchClass === 'new' && this.#hasAnswer ? 'established' : watchClass
    // A watch from a future revision can leave behind a head that the history has not reached.
    const movesHeadBack = !mayCatchUp && this.#headRequest === null
    if (isBefore(from, this.#head) && !movesHeadBack) {
      const request =
        this.#earlierRequests?.get(nameOfPosition(from)) ??
        new FeedRequest(this, from, mayCatchUp ? 'catchUp' : waitingClass)
      this.#earlierRequests ??= new Map()
      this.#earlierRequests.set(nameOfPosition(from), request)
      return request
    }
    if (this.#headRequest === null) {
      this.#head = from
      this.#headRequest = new FeedRequest(this, from, waitingClass)
    }
    return this.#headRequest
  }

  #forget(request: SharedRequest): void {
    if (request === this.#headRequest) {
      this.#headRequest = null
      return
    }
    const wasPending = this.#earlierRequests?.delete(nameOfPosition(request.from))
    assert(wasPending === true, 'a request ends only once')
    if (this.#earlierRequests?.size === 0) this.#earlierRequests = null
  }
}

function nameOf(keys: KeyRange): string {
  if (keys.kind === 'key') return `=${latin1Decode(keys.key)}`
  return JSON.stringify([latin1Decode(keys.first), keys.end && latin1Decode(keys.end)])
}

function keysOf(name: string): KeyRange {
  if (name.startsWith('=')) return { kind: 'key', key: latin1Encode(name.slice(1)) }
  const [first, end] = JSON.parse(name) as [string, string | null]
  return { kind: 'range', first: latin1Encode(first), end: end === null ? null : latin1Encode(end) }
}

function nameOfPosition({ revision, skip }: HistoryPosition): string {
  return `${revision}-${skip}`
}

/** Copies bytes, and keeps their class. `slice` of a Buffer would return a view. */
export function copyOf(bytes: Uint8Array): Uint8Array {
  return Uint8Array.prototype.slice.call(bytes)
}
