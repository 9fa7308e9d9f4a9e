/**
 * The state that results from the records so far: the term, the vote, the last entry, and the terms
 * of the log. The same rules apply to records that are about to be written, where a violation is a
 * bug, and to records that are read back, where it is damage. The entries themselves are not kept
 * here.
 */
import { assert } from '../../base/assert.ts'
import type { LogIndex, ServerId, Term, TermRun } from '../raft/index.ts'

/**
 * Applies changes and checks them. A change returns null, or what is wrong with it. After an error,
 * the state must not be used any more.
 */
export class ReplayState {
  currentTerm: Term = 0
  votedFor: ServerId | null = null
  lastIndex: LogIndex = 0
  /** The index of the entry just before the log's first entry; 0 if the log begins at 1. */
  #baseIndex: LogIndex = 0
  #baseTerm: Term = 0
  /** The log as runs of entries with equal terms: the first index and the term of each run. */
  readonly #runStarts: LogIndex[] = []
  readonly #runTerms: Term[] = []

  /** The term of the last entry; 0 if there is none. */
  get lastTerm(): Term {
    return this.#runTerms.at(-1) ?? this.#baseTerm
  }

  get baseIndex(): LogIndex {
    return this.#baseIndex
  }

  /**
   * Returns the term of the entry at `index`, or null outside of the log. For the entry before the
   * first one it returns 0 if that term is unknown.
   */
  termAt(index: LogIndex): Term | null {
    if (index < this.#baseIndex || index > this.lastIndex) return null
    const run = this.#runStarts.findLastIndex((start) => start <= index)
    return run === -1 ? this.#baseTerm : (this.#runTerms[run] as Term)
  }

  /** Returns the terms of the entries after `after` and through `through`. */
  termsBetween(after: LogIndex, through: LogIndex): TermRun[] {
    // `#runStarts` omits the first run, whose entries have the term `#baseTerm`, so add it.
    const starts = [this.#baseIndex + 1, ...this.#runStarts]
    return [this.#baseTerm, ...this.#runTerms].flatMap((term, run) => {
      const lastIndex = Math.min((starts[run + 1] ?? Infinity) - 1, through)
      const isEmpty = lastIndex <= after || lastIndex < (starts[run] as LogIndex)
      return isEmpty ? [] : [{ lastIndex, term }]
    })
  }

  /** Empties the log, which now begins after this entry. */
  begin(lastIndex: LogIndex, lastTerm: Term): void {
    this.#baseIndex = lastIndex
    this.#baseTerm = lastTerm
    this.lastIndex = lastIndex
    this.#runStarts.length = 0
    this.#runTerms.length = 0
  }

  /**
   * Truncates the log from an index at or below `baseIndex`, in a segment that was removed. The
   * term of the entry before `from` is then unknown.
   */
  truncateBelowBase(from: LogIndex): void {
    this.begin(from - 1, 0)
  }

  /** Replaces the log by a snapshot that ends with this entry. */
  replace(lastIndex: LogIndex, lastTerm: Term): string | null {
    if (lastIndex < this.#baseIndex || lastTerm < 1) {
      return `a log that begins after ${this.#baseIndex} is replaced through ${lastIndex}`
    }
    if (lastTerm > this.currentTerm) {
      return `the log is replaced in term ${lastTerm}, past the current term ${this.currentTerm}`
    }
    this.begin(lastIndex, lastTerm)
    return null
  }

  setHardState(currentTerm: Term, votedFor: ServerId | null): string | null {
    if (currentTerm < this.currentTerm) {
      return `the term goes back from ${this.currentTerm} to ${currentTerm}`
    }
    const sameTerm = currentTerm === this.currentTerm
    if (sameTerm && this.votedFor !== null && votedFor !== this.votedFor) {
      return `the vote in term ${currentTerm} changes from ${this.votedFor} to ${votedFor}`
    }
    this.currentTerm = currentTerm
    this.votedFor = votedFor
    return null
  }

  truncateFrom(from: LogIndex): string | null {
    if (from <= this.#baseIndex || from > this.lastIndex) {
      return `a log that ends at ${this.lastIndex} is truncated from ${from}`
    }
    this.lastIndex = from - 1
    while ((this.#runStarts.at(-1) ?? 0) >= from) {
      this.#runStarts.pop()
      this.#runTerms.pop()
    }
    return null
  }

  append(index: LogIndex, term: Term): string | null {
    if (index !== this.lastIndex + 1) return `entry ${index} follows entry ${this.lastIndex}`
    const lastTerm = this.lastTerm
    if (term < lastTerm || term < 1) {
      return `entry ${index} of term ${term} follows one of term ${lastTerm}`
    }
    if (term > this.currentTerm) {
      return `entry ${index} is of term ${term}, past the current term ${this.currentTerm}`
    }
    if (term !== lastTerm) {
      this.#runStarts.push(index)
      this.#runTerms.push(term)
    }
    this.lastIndex = index
    return null
  }
}

/** Asserts that a change from the core obeys the rules of the log. A violation is a bug. */
export function assertValid(problem: string | null): void {
  assert(problem === null, `saved records follow the rules of the log: ${problem}`)
}
