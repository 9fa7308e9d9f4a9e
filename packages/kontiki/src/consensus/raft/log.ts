/**
 * The log (Figure 3.1, §3.5). It contains the entries after `baseIndex`; earlier ones are covered
 * by a snapshot and were dropped (§5.1). The entries from `tailIndex` on are in memory. For older
 * entries, only the terms are in memory (see tail.ts). The log does not depend on roles or
 * commitment. Entries are shared with messages and saves, never copied.
 */
import { assert, broken } from '../../base/assert.ts'
import { type LogOutline, StoredEntries } from './stored-entries.ts'
import type { Entry, LogIndex, Term } from './types.ts'

export class Log {
  /** The entries that are only on disk; null if all entries stay in memory. */
  readonly stored: StoredEntries | null
  /** entries[i] has index tailIndex + i. */
  #entries: Entry[]
  #tailIndex: LogIndex
  #baseIndex: LogIndex
  #baseTerm: Term
  #epoch: number
  #bytes: number

  /**
   * `entries` must continue the log without a gap: after `baseIndex`, or after the entries on disk
   * that `outline` describes. Their terms must not decrease.
   */
  constructor(
    entries: readonly Entry[],
    baseIndex: LogIndex = 0,
    baseTerm: Term = 0,
    outline?: LogOutline,
  ) {
    this.stored = outline === undefined ? null : new StoredEntries(outline)
    this.#tailIndex = (outline?.terms.at(-1)?.lastIndex ?? baseIndex) + 1
    this.#entries = []
    this.#baseIndex = baseIndex
    this.#baseTerm = baseTerm
    this.#epoch = 0
    this.#bytes = 0
    for (const entry of entries) this.append(entry)
  }

  /** Index of the last dropped entry, or 0. Only the term of that entry is still available. */
  get baseIndex(): LogIndex {
    return this.#baseIndex
  }

  get baseTerm(): Term {
    return this.#baseTerm
  }

  get firstIndex(): LogIndex {
    return this.#baseIndex + 1
  }

  /** The first index in memory. {@link entryAt} and {@link slice} cannot read earlier entries. */
  get tailIndex(): LogIndex {
    return this.#tailIndex
  }

  get lastIndex(): LogIndex {
    return this.#tailIndex - 1 + this.#entries.length
  }

  get lastTerm(): Term {
    return this.termAt(this.lastIndex)
  }

  /** Counts truncations. An index may refer to different entries in different epochs. */
  get epoch(): number {
    return this.#epoch
  }

  /** Total size of the commands in memory. */
  get bytes(): number {
    return this.#bytes
  }

  has(index: LogIndex): boolean {
    return index > this.#baseIndex && index <= this.lastIndex
  }

  /** Whether {@link termAt} has a term for `index`, as for the base and all later entries. */
  knowsTerm(index: LogIndex): boolean {
    return index >= this.#baseIndex && index <= this.lastIndex
  }

  entryAt(index: LogIndex): Entry {
    const entry = this.#entries[index - this.#tailIndex]
    if (entry === undefined) {
      broken(`entry ${index} is not in the log, from ${this.#tailIndex} to ${this.lastIndex}`)
    }
    return entry
  }

  /** Returns the term of the entry at `index`; 0 for index 0, where all logs agree. */
  termAt(index: LogIndex): Term {
    if (index === this.#baseIndex) return this.#baseTerm
    const isStored = index < this.#tailIndex && index > this.#baseIndex
    return (isStored ? this.stored?.termAt(index) : undefined) ?? this.entryAt(index).term
  }

  /**
   * Whether there is an entry at `index` with `term`: the consistency check of AppendEntries
   * (§3.5). Returns false before the base, where terms are no longer available. Callers rely on
   * those entries being committed.
   */
  matches(index: LogIndex, term: Term): boolean {
    return this.knowsTerm(index) && this.termAt(index) === term
  }

  /**
   * Whether a log that ends with (lastTerm, lastIndex) is at least as up to date as this one. This
   * is the election restriction (§3.6.1): the later last term wins; with equal terms, the longer
   * log.
   */
  isNoNewerThan(lastTerm: Term, lastIndex: LogIndex): boolean {
    if (lastTerm !== this.lastTerm) return lastTerm > this.lastTerm
    return lastIndex >= this.lastIndex
  }

  append(entry: Entry): void {
    const { lastIndex, lastTerm } = this
    if (entry.index !== lastIndex + 1) broken(`entry ${entry.index} follows ${lastIndex}`)
    if (entry.term < lastTerm) broken(`an entry of term ${entry.term} follows one of ${lastTerm}`)
    // JSON turns a Uint8Array into an object with numbered fields, and without a length.
    if (entry.command.length === undefined && typeof entry.command[0] === 'number') {
      broken(
        `the command of entry ${entry.index} is still a Uint8Array; JSON does not preserve one`,
      )
    }
    this.#entries.push(entry)
    this.#bytes += entry.command.length
  }

  /** Deletes all entries from `from` on. */
  truncateSuffix(from: LogIndex): void {
    assert(this.has(from), `${from} is in the log, whose last is ${this.lastIndex}`)
    if (from < this.#tailIndex) {
      this.stored?.truncateAfter(from - 1, this.termAt(from - 1))
      this.#tailIndex = from
    }
    this.#adjustBytes(this.#entries.splice(from - this.#tailIndex), -1)
    this.#epoch += 1
  }

  /** Removes the entries through `index` from memory. They stay in the log. */
  release(index: LogIndex): void {
    assert(this.stored !== null, 'only entries that can be read back leave memory')
    this.#bytes -= this.stored.add(this.#entries.splice(0, index + 1 - this.#tailIndex))
    this.#tailIndex = index + 1
  }

  /** Drops all entries through `index`, which becomes the base. */
  discardPrefix(index: LogIndex): void {
    assert(this.has(index), `${index} is in the log, whose last is ${this.lastIndex}`)
    this.#baseTerm = this.termAt(index)
    this.#baseIndex = index
    this.stored?.discardPrefix(index)
    if (index < this.#tailIndex) return
    this.#adjustBytes(this.#entries.slice(0, index + 1 - this.#tailIndex), -1)
    this.#entries = this.#entries.slice(index + 1 - this.#tailIndex)
    this.#tailIndex = index + 1
  }

  /** Drops all entries. The log continues after this entry, which a snapshot covers. */
  replaceBy(baseIndex: LogIndex, baseTerm: Term): void {
    assert(
      baseIndex > this.#baseIndex,
      `the start of the log does not go back, from ${this.#baseIndex}`,
    )
    this.#entries = []
    this.#baseIndex = baseIndex
    this.#baseTerm = baseTerm
    this.#bytes = 0
    this.#tailIndex = baseIndex + 1
    this.stored?.discardPrefix(Number.POSITIVE_INFINITY)
    this.#epoch += 1
  }

  #adjustBytes(entries: readonly Entry[], sign: 1 | -1): void {
    for (const { command } of entries) this.#bytes += sign * command.length
  }

  /** Returns the entries in [from, to) as a new array. */
  slice(from: LogIndex, to: LogIndex): Entry[] {
    if (from < this.#tailIndex) broken(`a slice starts at an entry, not at ${from}`)
    if (to > this.lastIndex + 1) broken(`a slice ends in the log, not at ${to}`)
    return this.#entries.slice(from - this.#tailIndex, to - this.#tailIndex)
  }

  /** Whether the entry at `index` is in memory: in the tail, or in a page read back from disk. */
  isLoaded(index: LogIndex): boolean {
    return index >= this.#tailIndex || this.stored?.pageOf(index) !== undefined
  }

  /** Like {@link slice}, but also for entries read back from disk, up to the end of one page. */
  loaded(from: LogIndex, to: LogIndex): Entry[] {
    if (from >= this.#tailIndex) return this.slice(from, to)
    const page = this.stored?.pageOf(from) ?? []
    const first = page[0]?.index ?? from
    return page.slice(from - first, to - first)
  }

  /**
   * Returns the entries from `from` on that fit into `bytesMax`, and at least the first. `sizeOf`
   * returns an entry's size. The batch ends before the first entry that does not fit, so that it
   * has no gap. It is empty if the first entry is not loaded.
   */
  batch(from: LogIndex, bytesMax: number, sizeOf: (entry: Entry) => number): Entry[] {
    const entries = from >= this.#tailIndex ? this.#entries : (this.stored?.pageOf(from) ?? [])
    const start = from - (entries[0]?.index ?? from)
    let end = start
    let bytes = 0
    while (end < entries.length) {
      bytes += sizeOf(entries[end] as Entry)
      if (bytes > bytesMax && end > start) break
      end += 1
    }
    return entries.slice(start, end)
  }

  /**
   * Returns the last index at or before `index` whose term is at most `term`; 0 if there is none.
   * Leader and follower use it to skip one conflicting term at a time (§3.5). If that entry was
   * dropped, the result is some index before the base.
   */
  lastIndexNotAbove(term: Term, index: LogIndex): LogIndex {
    let high = Math.min(index, this.lastIndex)
    if (high < this.#baseIndex || this.termAt(high) <= term) return high
    // Terms never decrease along a log, so a binary search finds the index.
    let low = this.#baseIndex - 1
    while (low + 1 < high) {
      // A bit shift would limit indexes to 32 bits.
      const middle = Math.floor((low + high) / 2)
      if (this.termAt(middle) <= term) low = middle
      else high = middle
    }
    return low
  }
}
