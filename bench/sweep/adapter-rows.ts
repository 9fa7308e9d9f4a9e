/** The group of the adapters for sessions, rate limits and Keyv, beside the same on Valkey. */
import { equal } from 'node:assert/strict'
import { promisify } from 'node:util'
import { rateLimitStore } from 'kontiki/express-rate-limit'
import { fastifySessionStore } from 'kontiki/express-session'
import { KeyvKontiki } from 'kontiki/keyv'
import { repeat, textOf } from './repetition.ts'
import { openStoreBy } from './stores.ts'
import type { SweepGroup } from './sweep-group.ts'
import type { Trial } from './trial.ts'
import { startValkey, ValkeyKeys, valkeyPeer } from './valkey-keys.ts'

export const adapterGroup: SweepGroup = {
  name: 'adapters',
  size: 10_000,
  peer: valkeyPeer,
  measure,
}

interface Adapters {
  setSession(id: string, session: object): Promise<unknown>
  getSession(id: string): Promise<unknown>
  touchSession(id: string, session: object): Promise<unknown>
  countSessions(): Promise<unknown>
  /** Counts a request, and resolves with the number of requests so far. */
  hit(key: string): Promise<unknown>
  cache(key: string, value: string): Promise<unknown>
  clearCache(): Promise<unknown>
}

const ttl = 600
const ttlMs = 1000 * ttl

const countHit = `
  local hits = redis.call('incr', KEYS[1])
  if hits == 1 then redis.call('pexpire', KEYS[1], ${ttlMs}) end
  return {hits, redis.call('pttl', KEYS[1])}`

async function openOwnAdapters(trial: Trial): Promise<Adapters> {
  const store = await openStoreBy(trial, 'member')
  const sessions = fastifySessionStore(store)
  const limiter = rateLimitStore(store)
  limiter.init({ windowMs: ttlMs })
  const cache = new KeyvKontiki(store)
  return {
    setSession: promisify(sessions.set.bind(sessions)),
    getSession: promisify(sessions.get.bind(sessions)),
    touchSession: promisify(sessions.touch.bind(sessions)),
    countSessions: promisify(sessions.length.bind(sessions)),
    hit: async (key) => (await limiter.increment(key)).totalHits,
    cache: (key, value) => cache.set(key, value),
    clearCache: () => cache.clear(),
  }
}

async function openValkeyAdapters(trial: Trial): Promise<Adapters> {
  const connect = await startValkey(trial)
  const client = connect()
  const keys = new ValkeyKeys(client)
  return {
    setSession: (id, session) => keys.put(`s/${id}`, session, { ttl }),
    getSession: async (id) => (await keys.get(`s/${id}`)).value,
    touchSession: (id) => client.expire(`s/${id}`, ttl),
    countSessions: async () => (await client.keys('s/*')).length,
    hit: async (key) => ((await client.eval(countHit, 1, `r/${key}`)) as number[])[0],
    cache: (key, value) => keys.put(`c/${key}`, value),
    clearCache: () => keys.delete({ prefix: 'c/' }),
  }
}

async function measure(trial: Trial, n: number): Promise<void> {
  const adapters = await (trial.isKontiki ? openOwnAdapters : openValkeyAdapters)(trial)
  const cookie = { originalMaxAge: ttlMs, expires: new Date(Date.now() + ttlMs).toISOString() }
  const session = { cookie, user: textOf(0, 300) }
  const timeEachId = (name: string, action: (id: string) => unknown) =>
    trial.time(name, () => repeat(n, 64, (at) => action(String(at))))
  await timeEachId('session set', (id) => adapters.setSession(id, session))
  await timeEachId('session get and touch', async (id) => {
    equal(((await adapters.getSession(id)) as typeof session).user, session.user)
    await adapters.touchSession(id, session)
  })
  await trial.time('session length', async () => equal(await adapters.countSessions(), n))
  await timeEachId('rate limit', async (id) => equal(await adapters.hit(id), 1))
  await repeat(n, 500, (at) => adapters.cache(String(at), textOf(at)))
  await trial.time('Keyv clear', () => adapters.clearCache())
}
