/**
 * `kontiki/express-session`: session stores for express-session and for `@fastify/session`.
 *
 * @module kontiki/express-session
 */
import { warnOfError } from '../../api/settings/index.ts'
import { checkNames, OptionError } from '../../base/options.ts'
import { type Keyspace, parseTtl, type StoreEntry } from '../keys/index.ts'
import { type AdapterStore, adapterKeys, ttlFor } from './adapter-keys.ts'

/** Settings of a session store. */
export interface SessionSettings {
  /** The prefix of the keys of all sessions in the store. Default: `sessions/`. */
  readonly prefix?: string | undefined
  /**
   * How long an unused session is kept if its cookie has no `maxAge`: seconds, or a text such as
   * `8h`. Default: `1d`.
   */
  readonly ttl?: number | string | undefined
}

// biome-ignore lint/suspicious/noExplicitAny: each library has its own type for sessions.
type AnySession = any

type Callback = (error: AnySession, result?: AnySession) => void

/** The methods that session middleware calls. They report their result to a callback. */
export interface SessionStore {
  get(id: string, callback: Callback): void
  /** Stores a new session. A session that a request has loaded is stored only if it exists. */
  set(id: string, session: object, callback?: Callback): void
  /** Extends a session that still exists, and changes only its cookie. */
  touch(id: string, session: object, callback?: Callback): void
  destroy(id: string, callback?: Callback): void
  /** Passes all sessions to the callback, in an object with their ids as keys. */
  all(callback: Callback): void
  length(callback: Callback): void
  clear(callback?: Callback): void
}

/** A session store with the method that @fastify/session needs since its version 11.2. */
export interface FastifySessionStore extends SessionStore {
  /** Replaces the session if it still has this generation. Otherwise reports the code `ENOENT`. */
  compareAndSet(id: string, generation: string, session: object, callback?: Callback): void
}

/**
 * Returns a store for express-session. Pass the module as the first argument, because a store must
 * extend its class `Store`.
 *
 * @example
 * ```ts
 * const sessions = expressSessionStore(session, store)
 * app.use(session({ store: sessions, secret, resave: false, saveUninitialized: false }))
 * ```
 */
export function expressSessionStore<Base extends object>(
  session: { readonly Store: abstract new () => Base },
  store: AdapterStore,
  settings: SessionSettings = {},
): Base & SessionStore {
  if (typeof session?.Store !== 'function') {
    const problem = 'must be the module express-session, as in expressSessionStore(session, store)'
    throw new OptionError('the first argument', problem)
  }
  const sessions = sessionsOf(store, settings)
  const base: Base = Reflect.construct(session.Store, [])
  const create = Reflect.get(base, 'createSession') as (...given: unknown[]) => StoredSession
  const createSession = (...given: unknown[]): StoredSession => {
    const loaded = create.apply(base, given)
    maxAgesAtLoad.set(loaded, loaded.cookie?.originalMaxAge)
    sessions.markStored(loaded)
    return loaded
  }
  return Object.assign(base, { createSession }, withCallbacks(sessions))
}

/**
 * Returns a store for @fastify/session.
 *
 * @example
 * ```ts
 * await app.register(fastifySession, { store: fastifySessionStore(store), secret })
 * ```
 */
export function fastifySessionStore(
  store: AdapterStore,
  settings: SessionSettings = {},
): FastifySessionStore {
  return withCallbacks(sessionsOf(store, settings))
}

function sessionsOf(store: AdapterStore, settings: SessionSettings): Sessions {
  checkNames('a session store', settings, ['prefix', 'ttl'])
  const { prefix = 'sessions/', ttl = '1d' } = settings
  const keys = adapterKeys(store, prefix) as Keyspace<StoredSession>
  return new Sessions(keys, parseTtl(ttl))
}

function withCallbacks(sessions: Sessions): FastifySessionStore {
  return {
    get: (id, callback) => passToCallback(sessions.get(id), callback),
    set: (id, session, callback) => passToCallback(sessions.set(id, session), callback),
    compareAndSet: (id, generation, session, callback) => {
      passToCallback(sessions.compareAndSet(id, generation, session), callback)
    },
    touch: (id, session, callback) => passToCallback(sessions.touch(id, session), callback),
    destroy: (id, callback) => passToCallback(sessions.delete(String(id)), callback),
    all: (callback) => passToCallback(sessions.all(), callback),
    length: (callback) => passToCallback(sessions.count(), callback),
    clear: (callback) => passToCallback(sessions.delete({ prefix: '' }), callback),
  }
}

interface StoredSession {
  readonly cookie?:
    | { readonly expires?: string | null; readonly originalMaxAge?: number | null }
    | undefined
  readonly __fastifySessionMetadata?: { readonly generation?: string }
}

/** Lifetimes closer than this count as equal. express-session computes them from its clock. */
const maxAgeToleranceMs = 100

/**
 * A key outlives its cookie by this time. A request that has loaded the session can then still
 * save it, and a missing key means a logout.
 */
const keptAfterExpiryMs = 300_000

/** The `maxAge` with which express-session has loaded each session. The request can change it. */
const maxAgesAtLoad = new WeakMap<object, number | null | undefined>()

/** Thrown in the callback of `update` to cancel the update without a write. */
const skipUpdate = new Error('the session stays as it is')

class Sessions {
  readonly #keys: Keyspace<StoredSession>
  readonly #defaultTtlMs: number
  /** The session objects that requests have loaded from the store, or have already saved. */
  readonly #stored = new WeakSet<object>()

  constructor(keys: Keyspace<StoredSession>, defaultTtlMs: number) {
    this.#keys = keys
    this.#defaultTtlMs = defaultTtlMs
  }

  async get(id: string): Promise<StoredSession | null> {
    const entry = await this.#keys.get(id)
    if (entry === null || !this.#isValid(entry.value)) return null
    if (!entry.value.cookie?.expires) await this.#renewIfEnding(entry).catch(warnOfError)
    return entry.value
  }

  /** Without a cookie's expiry, the key alone decides, so it must outlast the loading request. */
  async #renewIfEnding({ key, value, expiresAt }: StoreEntry<StoredSession>): Promise<void> {
    const leftMs = (expiresAt ?? Infinity) - Date.now()
    if (leftMs >= Math.min(keptAfterExpiryMs, this.#defaultTtlMs / 2)) return
    await this.#replace(key, value, (stored) => (stored.cookie?.expires ? null : stored))
  }

  markStored(session: object): void {
    this.#stored.add(session)
  }

  async set(id: string, session: { readonly id?: unknown }): Promise<void> {
    const value = this.#renewedIfRunOut(toPlainSession(session), maxAgesAtLoad.get(session))
    if (!this.#isValid(value)) return await this.delete(id)
    // A slow request must not bring its session back after a logout.
    if (this.#stored.has(session) && (session.id ?? id) === id) {
      await this.#replace(id, value, () => value)
      return
    }
    await this.#keys.put(id, value, { ttl: this.#ttlOfKey(value) })
    if (session.id === id) this.markStored(session)
  }

  /** express-session renews a cookie only at the end of a request, which can save it earlier. */
  #renewedIfRunOut(session: StoredSession, loadedAgeMs?: number | null): StoredSession {
    const { cookie } = session
    if (this.#isValid(session) || !isSameAge(cookie?.originalMaxAge, loadedAgeMs)) return session
    const expires = new Date(Date.now() + (loadedAgeMs as number)).toISOString()
    return { ...session, cookie: { ...cookie, expires } }
  }

  async compareAndSet(id: string, generation: string, session: object): Promise<void> {
    const value = toPlainSession(session)
    const isReplaced = await this.#replace(id, value, (stored) => {
      return (stored.__fastifySessionMetadata?.generation ?? id) === generation ? value : null
    })
    if (isReplaced) return
    throw Object.assign(new Error('the session has ended, or was regenerated'), { code: 'ENOENT' })
  }

  /** Updates only the cookie, so that a concurrent request's change or deletion is not undone. */
  async touch(id: string, session: object): Promise<void> {
    const seen = toPlainSession(session)
    const leftMs = this.#remainingTtlMs(seen)
    await this.#replace(id, seen, (stored) => {
      const value = { ...stored, cookie: seen.cookie }
      const isSame = (age?: number | null) => isSameAge(stored.cookie?.originalMaxAge, age)
      // With an unchanged `maxAge`, skip comparing expiry times: an instance's clock may be wrong.
      if (isSame(maxAgesAtLoad.get(session)) || isSame(seen.cookie?.originalMaxAge)) return value
      if (!stored.cookie?.expires && !seen.cookie?.expires) return value
      const isOutdated = JSON.stringify(value) !== JSON.stringify(seen)
      const isShorter = this.#remainingTtlMs(stored) > leftMs
      // A cookie without an expiry may get one, unless an outdated request shortens the session.
      if (!stored.cookie?.expires) return isShorter && isOutdated ? null : value
      return isShorter || (isOutdated && !seen.cookie?.expires) ? null : value
    })
  }

  /**
   * Updates an existing session, unless `change` returns null, and gives it the lifetime of `seen`.
   * Resolves with true if it wrote.
   */
  async #replace(
    id: string,
    seen: StoredSession,
    change: (stored: StoredSession) => StoredSession | null,
  ): Promise<boolean> {
    const changeOrThrow = (stored: StoredSession | undefined): StoredSession => {
      const value = stored && change(stored)
      if (value) return value
      throw skipUpdate
    }
    try {
      await this.#keys.update(id, changeOrThrow, { ttl: this.#ttlOfKey(seen) ?? null })
      return true
    } catch (error) {
      if (error === skipUpdate) return false
      throw error
    }
  }

  async delete(keys: string | { prefix: string }): Promise<void> {
    await this.#keys.delete(keys)
  }

  async all(): Promise<Record<string, StoredSession>> {
    const all: [string, StoredSession][] = []
    for await (const { key, value, version } of this.#keys.entries({ prefix: '' })) {
      if (this.#isValid(value)) all.push([key, value])
      // The caller may log a user out everywhere, so no request may renew a session that it misses.
      else await this.#keys.transaction({ if: [{ key, version }], do: [{ delete: key }] })
    }
    return Object.fromEntries(all)
  }

  async count(): Promise<number> {
    let count = 0
    for await (const { value } of this.#keys.entries({ prefix: '' })) {
      if (this.#isValid(value)) count += 1
    }
    return count
  }

  #isValid(session: StoredSession): boolean {
    return this.#remainingTtlMs(session) > 0
  }

  #ttlOfKey(session: StoredSession): string | undefined {
    if (!this.#isValid(session)) return ttlFor(1)
    return ttlFor(this.#remainingTtlMs(session) + (session.cookie?.expires ? keptAfterExpiryMs : 0))
  }

  #remainingTtlMs({ cookie }: StoredSession): number {
    return cookie?.expires ? Date.parse(cookie.expires) - Date.now() : this.#defaultTtlMs
  }
}

function isSameAge(one?: number | null, other?: number | null): boolean {
  return Boolean(one && other && Math.abs(one - other) < maxAgeToleranceMs)
}

/** Converts a session and its cookie, which are class instances with `toJSON`, to plain data. */
function toPlainSession(session: object): StoredSession {
  return JSON.parse(JSON.stringify(session))
}

/** Calls back outside the promise chain, so that the promise does not swallow callback errors. */
function passToCallback(result: Promise<unknown>, callback: Callback = warnOfFailure): void {
  result.then(
    (value) => process.nextTick(callback, null, value),
    (error) => process.nextTick(callback, error),
  )
}

function warnOfFailure(error: Error | null): void {
  if (error !== null) warnOfError(error)
}
