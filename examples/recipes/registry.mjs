// A registry of the running instances of a service. Each one keeps a key with a lease, so the key
// is deleted if the instance fails. That takes up to `ttl`, so try another address when a request
// fails. Both functions throw when the signal aborts, or when the store closes.
//
//   register(store, 'api', address).catch((error) => {
//     if (error.code !== 'CLOSED') throw error
//   })
//   for await (const addresses of discover(store, 'api')) pool.replace(addresses)
import { once } from 'node:events'

/** @import { Keyspace, Store } from 'kontiki' */

/** @type {(store: Store, service: string) => Keyspace<string>} */
const instancesOf = (store, service) => store.typed(`services/${encodeURIComponent(service)}/`)

/**
 * Keeps an address registered until the signal aborts. Then it removes it, and rejects.
 * @param {Store} store
 * @param {string} service
 * @param {string} address
 * @param {{ signal?: AbortSignal, ttl?: number | string }} [settings]
 */
export function register(store, service, address, { signal, ttl = '10s' } = {}) {
  async function registerOnce() {
    const lease = await store.lease(ttl, { signal })
    try {
      // Each lease has its own key, so a late put of an earlier attempt cannot replace this one.
      await instancesOf(store, service).put(String(lease.id), address, { lease, signal })
      if (!lease.signal.aborted) await once(lease.signal, 'abort', { signal })
      // The lease was lost in a pause or an outage, but this instance runs: register it again.
      throw lease.signal.reason
    } finally {
      await lease.close()
    }
  }

  return store.retry(registerOnce, { signal })
}

/**
 * Reports the addresses of all instances, and again after each change.
 * @param {Store} store
 * @param {string} service
 * @param {{ signal?: AbortSignal }} [settings]
 */
export async function* discover(store, service, { signal } = {}) {
  for await (const entries of instancesOf(store, service).observe({ prefix: '' }, { signal })) {
    // An instance that has restarted has two keys until its old lease ends.
    yield [...new Set(entries.map(({ value }) => value))].sort()
  }
}
