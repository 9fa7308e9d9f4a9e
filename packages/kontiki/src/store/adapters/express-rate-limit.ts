/**
 * A store for express-rate-limit, with counters that all instances share.
 *
 * @module kontiki/express-rate-limit
 */

import { quoted, warnOnce } from '../../api/settings/index.ts'
import { checkNames, OptionError } from '../../base/options.ts'
import type { Keyspace } from '../keys/index.ts'
import { type AdapterStore, adapterKeys, ttlFor } from './adapter-keys.ts'

/** Settings of {@link rateLimitStore}. */
export interface RateLimitSettings {
  /**
   * The prefix of the counters' keys in the store. Each limiter needs its own. Default:
   * `rate-limits/`.
   */
  readonly prefix?: string | undefined
}

/** The methods that express-rate-limit calls. */
export interface RateLimitStore {
  /** Lets the library detect two limiters that share their counters by mistake. */
  readonly prefix: string
  init(options: { readonly windowMs: number }): void
  get(key: string): Promise<{ totalHits: number; resetTime: Date | undefined } | undefined>
  increment(key: string): Promise<{ totalHits: number; resetTime: Date | undefined }>
  decrement(key: string): Promise<void>
  resetKey(key: string): Promise<void>
  resetAll(): Promise<void>
}

/** The window of the first limiter with each prefix, for each store. */
const windowsByStore = new WeakMap<AdapterStore, Map<string, number>>()

/**
 * Returns a store for express-rate-limit. A client's window begins with its first request. Limiters
 * with the same prefix share their counters, so a limiter is refused if its window differs.
 *
 * After a change of `windowMs`, open windows keep their length. To restart them, change `prefix`.
 *
 * @example
 * ```ts
 * app.use(rateLimit({ windowMs: 60_000, limit: 50, store: rateLimitStore(store) }))
 * ```
 */
export function rateLimitStore(
  store: AdapterStore,
  settings: RateLimitSettings = {},
): RateLimitStore {
  checkNames('rateLimitStore', settings, ['prefix'])
  const { prefix = 'rate-limits/' } = settings
  const counters = adapterKeys(store, prefix) as Keyspace<number>
  const windows = windowsByStore.get(store) ?? new Map<string, number>()
  windowsByStore.set(store, windows)
  return new KontikiRateLimitStore(counters, prefix, windows)
}

class KontikiRateLimitStore implements RateLimitStore {
  readonly prefix: string
  readonly #counters: Keyspace<number>
  readonly #windowsByPrefix: Map<string, number>
  #windowMs = 0
  #hasTwoWindows = false

  constructor(counters: Keyspace<number>, prefix: string, windowsByPrefix: Map<string, number>) {
    this.#counters = counters
    this.#windowsByPrefix = windowsByPrefix
    this.prefix = prefix
  }

  init({ windowMs }: { readonly windowMs: number }): void {
    this.#windowMs = Number(windowMs)
    if (!(this.#windowMs > 0)) return
    const firstMs = this.#windowsByPrefix.get(this.prefix) ?? this.#windowMs
    this.#windowsByPrefix.set(this.prefix, firstMs)
    this.#hasTwoWindows ||= firstMs !== this.#windowMs
  }

  async get(key: string): ReturnType<RateLimitStore['get']> {
    const entry = await this.#counters.get(String(key))
    if (!entry) return undefined
    return { totalHits: Math.max(entry.value, 0), resetTime: toDate(entry.expiresAt) }
  }

  async increment(key: string): ReturnType<RateLimitStore['increment']> {
    // The library would only log an error of `init`.
    if (!(this.#windowMs > 0)) throw new OptionError('windowMs', 'must be a positive number')
    if (this.#hasTwoWindows) {
      const remedy = 'call rateLimitStore for each, with its own prefix'
      const problem = `${quoted(this.prefix)} serves two limiters with different windows`
      throw new OptionError('prefix', `${problem}: ${remedy}`)
    }
    const count = await this.#counters.increment(String(key), 1, { ttl: ttlFor(this.#windowMs) })
    // A counter is negative until `decrement` has undone a late refund. The library rejects that.
    return { totalHits: Math.max(count, 1), resetTime: toDate(await this.#endOf(String(key))) }
  }

  /**
   * Stops at 0, as the library's own store does, because version 7 also refunds requests of earlier
   * windows. Never rejects, because that version would leave the rejection unhandled.
   */
  async decrement(key: string): Promise<void> {
    try {
      const count = await this.#counters.increment(String(key), -1, { create: false })
      // A conditional write instead would keep conflicting with the increments of a busy client.
      if (count < 0) await this.#counters.increment(String(key), 1, { create: false })
    } catch (error) {
      const text = `a skipped request may still count towards its rate limit: ${error}`
      warnOnce('KONTIKI_RATE_LIMIT', text, `rate limit ${this.prefix}`)
    }
  }

  async resetKey(key: string): Promise<void> {
    await this.#counters.delete(String(key))
  }

  async resetAll(): Promise<void> {
    await this.#counters.delete({ prefix: '' })
  }

  /** Returns the end of a window. It is fixed, so a stale read is enough if it finds the window. */
  async #endOf(key: string): Promise<number | undefined> {
    const known = (await this.#counters.get(key, { consistency: 'stale' }))?.expiresAt
    if (known !== undefined && known > Date.now()) return known
    const entry = await this.#counters.get(key)
    return entry ? entry.expiresAt : Date.now()
  }
}

function toDate(timestamp: number | undefined): Date | undefined {
  return timestamp === undefined ? undefined : new Date(timestamp)
}
