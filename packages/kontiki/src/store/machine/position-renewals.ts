/**
 * Wakes the waiting queries of clients after a compaction, so that each client gets a position that
 * is still in the history when it reconnects. That is not urgent, so a large number of queries wake
 * gradually. Otherwise their answers would delay those that carry changes.
 */
import type { Milliseconds } from '../../consensus/raft/index.ts'

/** The queries that wake with the compaction itself. */
const firstGroupSize = 1000

/** 10,000 queries a second. */
const groupSize = 100
const groupIntervalMs: Milliseconds = 10

export class PositionRenewals {
  /** The queries that have begun since the last compaction. */
  #current = new Set<() => void>()
  /** The queries of earlier compactions that are still to be woken, the oldest first. */
  readonly #outdated: Set<() => void>[] = []
  #nextGroupAt: Milliseconds = Number.NEGATIVE_INFINITY

  get size(): number {
    return this.#outdated.reduce((sum, { size }) => sum + size, this.#current.size)
  }

  add(wake: () => void): void {
    this.#current.add(wake)
  }

  delete(wake: () => void): void {
    if (this.#current.delete(wake)) return
    for (const queries of this.#outdated) queries.delete(wake)
  }

  compacted(): void {
    this.#outdated.push(this.#current)
    this.#current = new Set()
    this.#wake(firstGroupSize)
  }

  /** Wakes the next group if its time has come. Returns true while further groups wait. */
  wakeDue(now: Milliseconds): boolean {
    if (this.#outdated.length > 0 && now >= this.#nextGroupAt) {
      this.#nextGroupAt = now + groupIntervalMs
      this.#wake(groupSize)
    }
    return this.#outdated.length > 0
  }

  #wake(count: number): void {
    let left = count
    for (let queries = this.#outdated[0]; queries !== undefined; queries = this.#outdated[0]) {
      for (const wake of queries) {
        if (left === 0) return
        left -= 1
        queries.delete(wake)
        wake()
      }
      this.#outdated.shift()
    }
  }
}
