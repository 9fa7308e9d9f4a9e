/**
 * Replaces SQLite's functions for random numbers and the current time, so that a write has the
 * values of its log entry. The replacements also apply in defaults, triggers and views.
 */

import { createHash, randomBytes } from 'node:crypto'
import { isBytes } from 'kontiki/internal/base/realms.js'
import { refusal, SqlError } from '../sql/errors.ts'
import { memoized } from '../sql/sql-text.ts'
import { type Driver, type Prepared, versionOf } from './driver.ts'
import type { SqlValue } from './values.ts'

/** The values from a log entry that make a write's time and random numbers deterministic. */
export interface Entry {
  readonly index: number
  readonly dateMs: number
  readonly seed: Uint8Array
}

const randomBytesMax = 16 * 1024 * 1024

/** For each date function, the positions of its time arguments. Later arguments are modifiers. */
export const timeArgumentPositions: Readonly<Record<string, readonly number[]>> = {
  date: [0],
  time: [0],
  datetime: [0],
  julianday: [0],
  unixepoch: [0],
  strftime: [1],
  timediff: [0, 1],
}

/** A statement of a transaction has the ticket as its seed. A string counts as its UTF-8. */
type Origin = Omit<Entry, 'seed'> & { readonly seed: Uint8Array | string }

export class Functions {
  readonly version: string
  /** The rows that the recursions of the running statement may still produce. */
  recursionRowsLeft = 0
  /** The functions that the running statement calls for an index, a CHECK or a generated column. */
  stored: readonly string[] = []
  /** Set when SQL reads the current time. Whoever needs to know that resets it beforehand. */
  hasReadTime = false
  /** A connection that still has the built-in functions. */
  readonly #plainConnection: Driver
  readonly #builtInCalls = new Map<string, Prepared>()
  /** The log entry of the running write; null in a query. */
  #entry: Origin | null = null
  #dateMs: number | null = null
  /** The seed of the random functions; null if they use this server's own randomness. */
  #seed: Uint8Array | string | null = null
  #randomDraws = 0

  constructor(plain: Driver) {
    this.#plainConnection = plain
    this.version = versionOf(plain)
  }

  /** Replaces the functions of a connection. The replacements are much slower than SQLite's own. */
  install(driver: Driver): void {
    driver.define('random', false, () => this.#random(8).readBigInt64BE())
    driver.define('randomblob', false, (count = 1) => {
      const length = Math.max(1, Math.trunc(Number(count)) || 0)
      if (length <= randomBytesMax) return this.#random(length)
      throw new SqlError('TOO_LARGE', `randomblob returns at most ${randomBytesMax} bytes`)
    })
    driver.define('current_timestamp', false, () => this.#now().slice(0, 19))
    driver.define('current_date', false, () => this.#now().slice(0, 10))
    driver.define('current_time', false, () => this.#now().slice(11, 19))
    for (const name of Object.keys(timeArgumentPositions)) {
      driver.define(name, true, (...values) => this.#callDateFunction(name, values))
    }
    driver.define('kontiki_step', false, () => {
      if (--this.recursionRowsLeft >= 0) return 0
      throw new SqlError('TOO_MUCH_WORK', 'a recursive WITH produces too many rows for a write')
    })
  }

  /** Sets the time and random seed for the next write or query. Only simulations pass `seed`. */
  begin(entry: Origin | null, dateMs: number | null = entry?.dateMs ?? null, seed?: string): void {
    this.#seed = entry?.seed ?? seed ?? null
    this.#entry = entry
    this.#dateMs = dateMs
    this.#randomDraws = 0
  }

  close(): void {
    this.#plainConnection.close()
  }

  #random(outputLength: number): Buffer {
    if (this.#seed === null) return randomBytes(outputLength)
    const hash = createHash('shake256', { outputLength })
    return hash
      .update(this.#seed)
      .update(`${this.#entry?.index} ${this.#randomDraws++}`)
      .digest()
  }

  #now(): string {
    this.hasReadTime = true
    this.#dateMs ??= Date.now()
    return new Date(this.#dateMs).toISOString().replace('T', ' ').slice(0, 23)
  }

  #callDateFunction(name: string, values: SqlValue[]): SqlValue {
    const positions = timeArgumentPositions[name] as number[]
    if (name !== 'timediff' && values.length === positions[0]) values.push('now')
    for (const [i, value] of [...values.entries()]) {
      const word = argumentPrefix(value)
      if (positions.includes(i) && /^(now|subsec|subsecond)$/.test(word)) {
        if (this.#entry !== null && this.stored.includes(name)) {
          const reason = `an index, a CHECK or a generated column also uses ${name}()`
          throw refusal(`${name}('now')`, `${reason}; use CURRENT_TIMESTAMP for the current time`)
        }
        // With the suffix Z, the modifier 'utc' leaves the time unchanged, as it does for 'now'.
        values[i] = `${this.#now()}Z`
        if (word !== 'now' && name !== 'timediff') values.push('subsec')
      } else if (this.#entry !== null && i > (positions.at(-1) ?? 0)) {
        if (word !== 'localtime' && word !== 'utc') continue
        throw refusal(`'${word}' in a write`, 'the servers can have different time zones')
      }
    }
    const sql = `SELECT ${name}(${values.map(() => '?').join()})`
    const call = memoized(this.#builtInCalls, sql, () => this.#plainConnection.prepare(sql))
    return call.get(...values)?.[0] ?? null
  }
}

/** Returns the beginning of an argument as SQLite reads it: blobs are text, which ends at NUL. */
function argumentPrefix(value: SqlValue): string {
  const text = isBytes(value) ? Buffer.from(value.subarray(0, 12)).toString() : value
  return typeof text === 'string' ? (text.slice(0, 12).toLowerCase().split('\0')[0] ?? '') : ''
}
