// A limit for the requests of each user, across all instances. One key counts the requests of a
// window. The user's first request creates that key, and the key expires at the end of the window.
//
//   await countRequest(store, user, { limit: 5, windowMs: 60_000 }) // throws RateLimited
//
// A user can make twice `limit` requests in a burst, at the end of one window and the start of the
// next. Even a refused request costs a write, so this suits logins or orders, but cannot stop a
// flood. In an outage, the call rejects with `TIMEOUT`, and the request may still count.

export class RateLimited extends Error {
  /** @param {number} retryAfterMs */
  constructor(retryAfterMs) {
    super('too many requests')
    this.retryAfterMs = retryAfterMs
  }
}

/**
 * Counts a request, or throws `RateLimited`. The window ends after `retryAfterMs`.
 * @param {import('kontiki').Store} store
 * @param {string} user
 * @param {{ limit: number, windowMs: number }} rule
 */
export async function countRequest(store, user, { limit, windowMs }) {
  const key = `requests/${user}`
  if ((await store.increment(key, 1, { ttl: `${windowMs}ms` })) <= limit) return
  const entry = await store.get(key)
  const leftMs = entry === null ? 0 : (entry.expiresAt ?? Infinity) - Date.now()
  throw new RateLimited(Math.min(Math.max(leftMs, 0), windowMs))
}
