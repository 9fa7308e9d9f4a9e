/**
 * What the core knows about the entries that have left memory and are only on disk: their terms,
 * their size, and the pages of entries that the driver has read back. The rules are in tail.ts.
 */
import type { Entry, LogIndex, Milliseconds, Term } from './types.ts'

/** Consecutive entries of one term. A run begins after the previous run, or after the snapshot. */
export interface TermRun {
  readonly lastIndex: LogIndex
  readonly term: Term
}

/** A recovered log whose older entries the driver reads on request. */
export interface LogOutline {
  /** How much memory the newest entries may take, as counted by {@link estimateEntryMemory}. */
  readonly tailBytes: number
  /** The terms of the entries between the snapshot and the tail. */
  readonly terms: readonly TermRun[]
  /** The newest entries. */
  readonly tail: readonly Entry[]
  /** All configuration entries after the snapshot, including those in `tail`. */
  readonly configurations: readonly Entry[]
}

/** Asks the driver for the entry with this index and term, and for some entries after it. */
export interface ReadEntries {
  readonly index: LogIndex
  readonly term: Term
}

/** The result of a {@link ReadEntries}. */
export interface EntriesRead extends ReadEntries {
  readonly kind: 'entriesRead'
  /** Consecutive entries from `index` on. Empty if the disk has lost that entry. */
  readonly entries: readonly Entry[]
}

/** Estimates the memory of this many entries, whose commands total `bytes`. */
export function estimateEntryMemory(entries: number, bytes: number): number {
  return bytes + 200 * entries
}

export class StoredEntries {
  readonly tailBytes: number
  /** Consecutive entries that were read back. No page is empty. */
  pages: (readonly Entry[])[] = []
  /** The start time of each unanswered disk read, by its first index. */
  readonly askedAt: Map<LogIndex, Milliseconds> = new Map()
  /** The first entry that the disk has lost; infinity if there is none. */
  lostIndex: LogIndex = Number.POSITIVE_INFINITY
  #terms: TermRun[]
  /** The last index and command bytes of each batch of entries evicted since the start. */
  #evictedBatches: { readonly lastIndex: LogIndex; readonly bytes: number }[] = []
  #bytes = 0

  constructor({ tailBytes, terms }: LogOutline) {
    this.tailBytes = tailBytes
    this.#terms = [...terms]
  }

  /** The approximate command bytes of the entries evicted since the start and still in the log. */
  get bytes(): number {
    return this.#bytes
  }

  termAt(index: LogIndex): Term | undefined {
    return this.#terms.find((run) => index <= run.lastIndex)?.term
  }

  pageOf(index: LogIndex): readonly Entry[] | undefined {
    return this.pages.find((page) => page[index - (page[0] as Entry).index] !== undefined)
  }

  /** Records the entries that have left memory, and returns the size of their commands. */
  add(entries: readonly Entry[]): number {
    let bytes = 0
    for (const [i, { index, term, command }] of entries.entries()) {
      bytes += command.length
      if (entries[i + 1]?.term === term) continue
      if (this.#terms.at(-1)?.term === term) this.#terms.pop()
      this.#terms.push({ lastIndex: index, term })
    }
    this.#evictedBatches.push({ lastIndex: (entries.at(-1) as Entry).index, bytes })
    this.#bytes += bytes
    return bytes
  }

  /** Forgets the entries after `lastIndex`, which has `lastTerm`. */
  truncateAfter(lastIndex: LogIndex, lastTerm: Term): void {
    this.#terms = this.#terms.filter(({ term }) => term < lastTerm)
    this.#terms.push({ lastIndex, term: lastTerm })
    this.pages = []
    if (this.lostIndex > lastIndex) this.lostIndex = Number.POSITIVE_INFINITY
  }

  /** Forgets the entries through `index`. */
  discardPrefix(index: LogIndex): void {
    this.#terms = this.#terms.filter(({ lastIndex }) => lastIndex > index)
    this.#evictedBatches = this.#evictedBatches.filter(({ lastIndex }) => lastIndex > index)
    this.#bytes = this.#evictedBatches.reduce((sum, { bytes }) => sum + bytes, 0)
    if (this.lostIndex <= index) this.lostIndex = Number.POSITIVE_INFINITY
    if (this.#terms.length === 0) this.pages = []
  }
}
