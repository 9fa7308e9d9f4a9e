/** Limits the writing requests of each user across all instances. */
import type { onRequestAsyncHookHandler } from 'fastify'
import type { Store } from 'kontiki'

export function rateLimit(store: Store, requestsPerMinute: number): onRequestAsyncHookHandler {
  return async ({ method, url, session, ip }, reply) => {
    // Counting is a write to the cluster, which would cost more than the read that it limits.
    if (method === 'GET' || method === 'HEAD') return
    if (url === '/logout' && session.user !== undefined) return
    // The first request creates the counter, which expires a minute later.
    const key = `requests/${session.user ?? ip}`
    if ((await store.increment(key, 1, { ttl: '1m' })) <= requestsPerMinute) return
    const expiresAt = (await store.get(key))?.expiresAt ?? 0
    const seconds = Math.max(1, Math.ceil((expiresAt - Date.now()) / 1000))
    return reply.code(429).header('retry-after', seconds).send({ error: 'too many requests' })
  }
}
