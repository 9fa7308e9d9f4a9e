/**
 * What is known about the health of one database file. SQLite finds damage to the structure of its
 * pages, which no statement can cause. Only a comparison with other members finds a changed value.
 */
import { KontikiError } from 'kontiki'
import type { Checksum, Position } from '../engine/checksum.ts'
import { decode, encode, errorCodeOf } from '../engine/values.ts'
import { memoized } from '../sql/sql-text.ts'
import type { HelperPool } from './helper-pool.ts'

/** The minimum time between page checks, or a corrupt SQL index could start one for each query. */
const pageCheckPauseMs = 60_000

export class FileHealth {
  /** The damage that a check of the pages has found; null if there is none. */
  damage: Error | null = null
  /** The log index at which checksums had covered the whole file. See `DiskState.comparedIndex`. */
  comparedIndex: number | null = null
  readonly #helpers: HelperPool
  readonly #now: () => number
  /** The positions up to which checksums have covered the file without a gap. */
  readonly #coveredPositions = new Map<string, true>()
  #nextCheckAt = Number.NEGATIVE_INFINITY

  constructor(helpers: HelperPool, now: () => number) {
    this.#helpers = helpers
    this.#now = now
  }

  /** Begins a check of the pages if the code of an error suggests damage. */
  noteFailure(code: unknown): void {
    const isSuspect = code === 'SQLITE_CORRUPT' || code === 'SQLITE_NOTADB'
    if (!isSuspect || this.#now() < this.#nextCheckAt) return
    this.#nextCheckAt = Number.POSITIVE_INFINITY
    const pause = (): void => {
      this.#nextCheckAt = this.#now() + pageCheckPauseMs
    }
    this.checkPages().then(pause, pause)
  }

  noteChecksum(index: number, from: Position, result: Uint8Array): void {
    const continues =
      (from.length === 1 && from[0] === '') || this.#coveredPositions.has(positionKey(from))
    if (!continues || this.comparedIndex !== null || errorCodeOf(result) != null) return
    const [[, next]] = decode(result) as [Checksum]
    if (next === null) this.comparedIndex = index
    else memoized(this.#coveredPositions, positionKey(next), () => true)
  }

  /** Forwards the chunks of a snapshot. Throws before their end if the pages are damaged. */
  async *checkedCopy(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    // Restart the checksum coverage: the snapshot may include damage newer than the checksums.
    this.comparedIndex = null
    this.#coveredPositions.clear()
    const stop = new AbortController()
    const checked = this.checkPages(stop.signal)
    checked.catch(() => {})
    try {
      yield* chunks
      await checked
    } finally {
      stop.abort()
    }
  }

  /** Rejects unless the pages are intact. */
  async checkPages(signal?: AbortSignal): Promise<void> {
    const problem = await this.#helpers.run(['checkPages'], signal)
    if (problem === null) return
    this.damage = new KontikiError('CORRUPT', 'unknown', problem)
    throw this.damage
  }
}

function positionKey(position: Position): string {
  return Buffer.from(encode(position)).toString('latin1')
}
