// Keeps the counters of rate-limiter-flexible 11 in the store, so that all instances share them.
//
//   const limiter = new RateLimiterKontiki({
//     storeClient: store, keyPrefix: 'rate-limits/uploads', points: 50, duration: 60,
//   })
//   await limiter.consume(userId)
//
// `consume` rejects with a `RateLimiterRes` if the user is over the limit, and with an `Error` if
// the store is unavailable. Points must be integers. A refused request costs a write too, unless
// you set the library's `inMemoryBlockOnConsumed`.
import { RateLimiterRes } from 'rate-limiter-flexible'
import RateLimiterStoreAbstract from 'rate-limiter-flexible/lib/RateLimiterStoreAbstract.js'

export class RateLimiterKontiki extends RateLimiterStoreAbstract {
  /** @param {{ storeClient: import('kontiki').Store, [option: string]: unknown }} options */
  constructor(options) {
    super(options)
    this.client = options.storeClient
  }

  /**
   * @param {string} key
   * @param {number} points
   * @param {number} durationMs
   * @param {boolean} shouldReplace
   */
  async _upsert(key, points, durationMs, shouldReplace) {
    const ttl = durationMs > 0 ? `${Math.ceil(durationMs)}ms` : undefined
    let value = points
    if (shouldReplace) await this.client.put(key, points, { ttl })
    else value = await this.client.increment(key, points, { ttl })
    const entry = await this.client.get(key)
    return { value, expiresAt: entry ? entry.expiresAt : Date.now() }
  }

  /** @param {string} key */
  _get(key) {
    return this.client.get(key)
  }

  /** @param {string} key */
  async _delete(key) {
    return (await this.client.delete(key)).deleted > 0
  }

  /**
   * @param {string} _key
   * @param {number} points
   * @param {{ value: number, expiresAt?: number }} counter
   */
  _getRateLimiterRes(_key, points, { value, expiresAt }) {
    const remainingPoints = Math.max(this.points - value, 0)
    const remainingMs = expiresAt === undefined ? -1 : Math.max(expiresAt - Date.now(), 0)
    return new RateLimiterRes(remainingPoints, remainingMs, value, value === points)
  }
}
