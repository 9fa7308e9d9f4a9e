/** Keeps recent answers for the watches that are behind others of the same keys. */
import { assert } from '../../base/assert.ts'
import { defineLimit } from '../../base/limits.ts'
import type { HistoryPosition, KeyValue } from '../machine/index.ts'

/** A server's answer: the changes from `from` up to `next`, and the server's revision. */
export interface Page {
  readonly changes: readonly KeyValue[]
  readonly from: HistoryPosition
  readonly next: HistoryPosition
  readonly revision: number
  /** The length of the encoded answer. */
  readonly bytes: number
  /** Whether several watches may read the page. Each then gets its own copy of a value. */
  readonly isShared: boolean
}

/** The limits of one feed. */
const pagesMax = defineLimit('watch.sharedPagesMax', 256, 2)
const feedBytesMax = 4 * 1024 * 1024

/** The limit of all feeds of a connection together. */
const totalBytesMax = defineLimit('watch.sharedBytesMax', 16 * 1024 * 1024, 4096)

/** The approximate memory of the objects of a decoded page, and of each of its changes. */
const overheadBytes = 512

interface FeedPages {
  /** The oldest first. */
  readonly pages: Page[]
  bytes: number
}

/** A watch whose page has been dropped reads it again from the store's history. */
export class PageCache {
  /** The feed that has had pages for the longest time comes first. Its watch is probably stuck. */
  readonly #byFeed = new Map<object, FeedPages>()
  #bytes = 0

  get bytes(): number {
    return this.#bytes
  }

  /** Returns a page of a feed that contains this position. */
  find(feed: object, position: HistoryPosition): Page | undefined {
    return this.#byFeed.get(feed)?.pages.findLast(({ from, next }) => {
      return !isBefore(position, from) && isBefore(position, next)
    })
  }

  add(feed: object, page: Page): void {
    const own = this.#byFeed.get(feed) ?? { pages: [], bytes: 0 }
    this.#byFeed.set(feed, own)
    own.pages.push(page)
    this.#count(own, memoryOf(page))
    while (own.pages.length > pagesMax() || own.bytes > feedBytesMax) {
      this.#count(own, -memoryOf(own.pages.shift() as Page))
    }
    if (this.#bytes <= totalBytesMax()) return
    for (const oldest of this.#byFeed.keys()) {
      this.drop(oldest)
      if (this.#bytes <= totalBytesMax()) break
    }
  }

  /** Frees the pages of a feed. */
  drop(feed: object): void {
    const own = this.#byFeed.get(feed)
    if (own === undefined) return
    this.#byFeed.delete(feed)
    this.#count(own, -own.bytes)
    assert(this.#byFeed.size > 0 || this.#bytes === 0, 'a cache without pages has no bytes')
  }

  #count(own: FeedPages, bytes: number): void {
    own.bytes += bytes
    this.#bytes += bytes
    assert(own.bytes >= 0 && own.bytes <= this.#bytes, 'the total includes the pages of each feed')
  }
}

export function isBefore(one: HistoryPosition, other: HistoryPosition): boolean {
  return one.revision === other.revision ? one.skip < other.skip : one.revision < other.revision
}

function memoryOf({ bytes, changes }: Page): number {
  return bytes + overheadBytes * (1 + changes.length)
}
