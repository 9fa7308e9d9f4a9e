/**
 * `kontiki/keyv`: a storage adapter for Keyv, which cache-manager and NestJS use.
 *
 * @module kontiki/keyv
 */
import { EventEmitter } from 'node:events'
import { checkNames } from '../../base/options.ts'
import type { Keyspace } from '../keys/index.ts'
import { type AdapterStore, adapterKeys, ttlFor } from './adapter-keys.ts'

/** Settings of {@link KeyvKontiki}. */
export interface KeyvSettings {
  /** The prefix of all keys of the cache in the store. Default: `keyv/`. */
  readonly prefix?: string | undefined
}

/** Keyv 6 writes the namespace and this separator before each key. */
const separator = '::'

/** The number of concurrent requests in a call for many keys. The store batches them. */
const concurrency = 256

/**
 * Keeps the entries of a Keyv in the store. Create one adapter for each Keyv, because Keyv writes
 * its namespace into the adapter. Keyv's `disconnect` leaves the store open.
 *
 * In Keyv 6, give the cache a namespace if its keys contain `::`. Otherwise `clear` and `iterator`
 * skip those keys.
 *
 * @example
 * ```ts
 * const cache = new Keyv({ store: new KeyvKontiki(store) })
 * await cache.set('rates', { eur: 1.08 }, 60_000)
 * ```
 */
export class KeyvKontiki extends EventEmitter {
  /** Keyv 5 offers `iterator` only for the dialects that it knows. */
  readonly opts: { dialect: string; url: string } = { dialect: 'etcd', url: '' }
  /** The namespace of the keys. Keyv sets this property. */
  namespace?: string | undefined
  readonly #keys: Keyspace
  #servesKeyv6 = false

  constructor(store: AdapterStore, settings: KeyvSettings = {}) {
    super()
    checkNames('KeyvKontiki', settings, ['prefix'])
    this.#keys = adapterKeys(store, settings.prefix ?? 'keyv/')
  }

  /**
   * Installs the batch methods, such as `getMany`, since only Keyv 6 reads this getter. Without
   * them, Keyv 6 awaits each key in turn. With them, Keyv 5 would skip its hooks and throw in an
   * outage. `has` is left out, because it would make Keyv 6 rename the stored keys.
   */
  get capabilities(): undefined {
    this.#servesKeyv6 = true
    Object.assign(this, {
      getMany: (keys: string[]) => mapInBatches(keys, (key) => this.get(key)),
      hasMany: (keys: string[]) =>
        mapInBatches(keys, async (key) => ((await this.get(key)) ?? null) !== null),
      deleteMany: (keys: string[]) => mapInBatches(keys, (key) => this.delete(key)),
      setMany: (entries: { key: string; value: unknown; ttl?: number }[]) => {
        return mapInBatches(entries, ({ key, value, ttl }) => this.set(key, value, ttl))
      },
    })
    return undefined
  }

  /** Resolves with the stored value, or with undefined. */
  async get<Value>(key: string): Promise<Value | undefined> {
    return (await this.#namespaceKeys.get(String(key)))?.value as Value | undefined
  }

  /** Stores a value. It expires after `ttlMs`, unless that is 0 or left out. */
  async set(key: string, value: unknown, ttlMs?: number): Promise<boolean> {
    if (ttlMs !== undefined && ttlMs < 0) await this.delete(key)
    else
      await this.#namespaceKeys.put(String(key), value, { ttl: ttlMs ? ttlFor(ttlMs) : undefined })
    return true
  }

  /** Resolves with whether the key existed. */
  async delete(key: string): Promise<boolean> {
    return (await this.#namespaceKeys.delete(String(key))).deleted > 0
  }

  /** Deletes all keys of the namespace. */
  async clear(): Promise<void> {
    if (!this.#servesKeyv6) return void (await this.#namespaceKeys.delete({ prefix: '' }))
    // Keyv 6 calls this method only if it has no namespace.
    const keys: string[] = []
    for await (const [key] of this.iterator()) keys.push(key)
    await mapInBatches(keys, (key) => this.delete(key))
  }

  /** Iterates over the keys of the namespace with their values. */
  async *iterator<Value>(namespace?: string): AsyncGenerator<[string, Awaited<Value>], void> {
    const prefix = this.#servesKeyv6 && namespace ? namespace + separator : ''
    for await (const { key, value } of this.#namespaceKeys.entries({ prefix })) {
      const isOfAnother = this.#servesKeyv6 && !namespace && key.includes(separator)
      if (!isOfAnother) yield [key, value as Awaited<Value>]
    }
  }

  /** The namespace is escaped, so that `clear` in `a` leaves the namespace `a/b` alone. */
  get #namespaceKeys(): Keyspace {
    return this.#keys.typed(`${encodeURIComponent(this.namespace ?? '')}/`)
  }
}

async function mapInBatches<Item, Result>(
  items: readonly Item[],
  action: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = []
  for (let at = 0; at < items.length; at += concurrency) {
    results.push(...(await Promise.all(items.slice(at, at + concurrency).map(action))))
  }
  return results
}
