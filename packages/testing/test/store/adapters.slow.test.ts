/** The adapters for Keyv, sessions and rate limits, on a simulated cluster. */
import { promisify } from 'node:util'
import { rateLimitStore } from 'kontiki/express-rate-limit'
import { expressSessionStore, fastifySessionStore } from 'kontiki/express-session'
import { KeyvKontiki } from 'kontiki/keyv'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { openCluster } from '../../src/index.ts'

function open() {
  const cluster = openCluster(3, { store: true })
  onTestFinished(() => cluster.close())
  return { cluster, ada: cluster.connect('ada'), bob: cluster.connect('bob') }
}

describe('the adapter for Keyv', () => {
  test('takes lifetimes in milliseconds, and the store deletes expired keys', async () => {
    const { cluster, ada } = open()
    const cache = new KeyvKontiki(ada)
    const lifetimes = { short: 1500.5, long: 60_000, none: 0, endless: Infinity, past: -1 }
    await cache.set('past', 'old')
    for (const [key, ms] of Object.entries(lifetimes)) await cache.set(key, 'value', ms)
    expect(await cache.get('short')).toBe('value')
    await cluster.run(5000)
    const left = []
    for await (const [key] of cache.iterator()) left.push(key)
    expect(left).toEqual(['endless', 'long', 'none'])
  })

  test('takes any key for its text, and never for a prefix', async () => {
    const cache = new KeyvKontiki(open().ada)
    const all = { prefix: '' } as never
    await cache.set(7 as never, 'value')
    await cache.set(all, 'ended', -1)
    expect([await cache.get('7'), await cache.get(all)]).toEqual(['value', undefined])
  })

  test('clears only its own namespace', async () => {
    const { ada } = open()
    const caches = [undefined, 'a', 'a/b'].map((namespace) => {
      return Object.assign(new KeyvKontiki(ada), { namespace })
    })
    for (const cache of caches) await cache.set('key', 1)
    await ada.put('key', 1)
    await caches[0]?.clear()
    await caches[1]?.clear()
    const values = await Promise.all(caches.map((cache) => cache.get('key')))
    expect([...values, (await ada.get('key'))?.value]).toEqual([undefined, undefined, 1, 1])
  })
})

describe('a session store', () => {
  function sessionsOf(...given: Parameters<typeof fastifySessionStore>) {
    const sessions = Object.entries(fastifySessionStore(...given))
    return Object.fromEntries(sessions.map(([name, call]) => [name, promisify(call)])) as Record<
      keyof ReturnType<typeof fastifySessionStore>,
      (...given: unknown[]) => Promise<unknown>
    >
  }

  const expiringIn = (ms: number) => ({ cookie: { expires: new Date(Date.now() + ms) } })

  test('keeps a session as long as its cookie, or for the default time', async () => {
    const { cluster, ada } = open()
    const sessions = sessionsOf(ada, { ttl: '2s' })
    await sessions.set('ended', { user: 'ada' })
    await sessions.set('ended', expiringIn(-1))
    await sessions.set('minute', expiringIn(60_000))
    await sessions.set('browser', { cookie: { expires: null } })
    expect(Object.keys((await sessions.all()) as object)).toEqual(['browser', 'minute'])
    await cluster.run(5000)
    expect([await sessions.length(), await sessions.get('browser')]).toEqual([1, null])
    await cluster.run(360_000)
    expect(await ada.get('sessions/minute')).toBeNull()
  })

  test.each([
    ['set', 'expiry', true],
    ['touch', 'expiry', true],
    ['set', 'logout', false],
    ['touch', 'logout', false],
    ['set', 'logout of all listed sessions', false],
  ] as const)('after a %s that follows the %s, a session exists: %s', async (save, end, exists) => {
    const { cluster, ada } = open()
    vi.useFakeTimers({ toFake: ['Date'] })
    onTestFinished(() => void vi.useRealTimers())
    class Store {
      createSession = (_request: unknown, data: object) => ({ ...data, id: 'id' })
    }
    const [express, sessions] = [expressSessionStore({ Store }, ada), sessionsOf(ada)]
    await sessions.set('id', expiringIn(10_000))
    const loaded = express.createSession({}, (await sessions.get('id')) as object)
    vi.setSystemTime(Date.now() + 20_000)
    await cluster.run(20_000)
    expect([await sessions.get('id'), await sessions.length()]).toEqual([null, 0])
    if (end === 'logout') await sessions.destroy('id')
    else if (end !== 'expiry') expect(await sessions.all()).toEqual({})
    await promisify<string, object, void>(express[save])(
      'id',
      Object.assign(loaded, expiringIn(10_000)),
    )
    expect((await sessions.get('id')) !== null).toBe(exists)
  })

  test.each([
    ['has run out', 10_000, true],
    ['was ended by the request', -1, false],
  ])('a save with a cookie that %s', async (_, originalMaxAge, exists) => {
    const { ada } = open()
    vi.useFakeTimers({ toFake: ['Date'] })
    onTestFinished(() => void vi.useRealTimers())
    class Store {
      createSession = (_request: unknown, data: object) => ({ ...data, id: 'id' })
    }
    const [express, sessions] = [expressSessionStore({ Store }, ada), sessionsOf(ada)]
    const cookie = { ...expiringIn(10_000).cookie, originalMaxAge: 10_000 }
    await sessions.set('id', { cookie })
    const loaded = express.createSession({}, (await sessions.get('id')) as object)
    vi.setSystemTime(Date.now() + 20_000)
    Object.assign(loaded, { cookie: { ...cookie, originalMaxAge } })
    await promisify<string, object, void>(express.set)('id', loaded)
    expect((await sessions.get('id')) !== null).toBe(exists)
  })

  test('a session without an expiry outlasts a request that loads it near its end', async () => {
    const { cluster, ada } = open()
    vi.useFakeTimers({ toFake: ['Date'] })
    onTestFinished(() => void vi.useRealTimers())
    const sessions = sessionsOf(ada, { ttl: '1m' })
    await sessions.set('id', { user: 'ada' })
    const { expiresAt, version } = (await ada.get('sessions/id')) ?? {}
    vi.setSystemTime(Number(expiresAt) - 50_000)
    await sessions.get('id')
    expect(await ada.get('sessions/id')).toMatchObject({ version })
    await cluster.run(50_000)
    vi.setSystemTime(Number(expiresAt) - 10_000)
    await sessions.get('id')
    await cluster.run(20_000)
    await sessions.compareAndSet('id', 'id', { user: 'ada', cart: ['book'] })
    expect(await sessions.get('id')).toMatchObject({ cart: ['book'] })
  })

  test('extends a touched session, and keeps the changes of other requests', async () => {
    const { cluster, ada } = open()
    const sessions = sessionsOf(ada, { ttl: '5s' })
    await sessions.set('id', { cart: ['new'] })
    for (let visit = 0; visit < 4; visit++) {
      await cluster.run(3000)
      await sessions.touch('id', { cart: ['old'] })
    }
    expect(await sessions.get('id')).toEqual({ cart: ['new'] })
  })

  test('keeps the longer life that another request has given to a cookie', async () => {
    const sessions = sessionsOf(open().ada)
    const cookieFor = (ms: number) => ({ expires: new Date(Date.now() + ms).toISOString() })
    const [short, long] = [cookieFor(600_000), cookieFor(86_400_000)]
    await sessions.set('id', { cookie: long })
    await sessions.touch('id', { cookie: short })
    expect(await sessions.get('id')).toEqual({ cookie: long })
  })

  const cookieOf = (ms: number | null, aheadMs = 0) => {
    return { originalMaxAge: ms, expires: ms && new Date(Date.now() + aheadMs + ms).toISOString() }
  }

  test.each([
    [null, 30 * 86_400_000],
    [null, 3_600_000],
    [60_000, 3_600_000],
    [60_000, null],
  ])('a slow touch with maxAge %s does not undo a login with %s', async (before, after) => {
    const sessions = sessionsOf(open().ada)
    const login = { cookie: cookieOf(after), user: 'ada' }
    await sessions.set('id', login)
    await sessions.touch('id', { cookie: cookieOf(before) })
    expect(await sessions.get('id')).toEqual(login)
  })

  test.each([
    [60_000, 5000],
    [3_600_000, 3_600_000],
  ])('a request shortens only the maxAge that it has loaded (%i)', async (stored, expected) => {
    const { ada } = open()
    class Store {
      createSession = (_request: unknown, data: object) => ({ ...data })
    }
    const sessions = expressSessionStore({ Store }, ada)
    const session = sessions.createSession({}, { cookie: cookieOf(60_000) })
    await ada.put('sessions/id', { cookie: cookieOf(stored) })
    Object.assign(session, { cookie: cookieOf(5000) })
    await new Promise((done) => sessions.touch('id', session, done))
    const entry = await ada.get('sessions/id')
    expect(entry?.value).toMatchObject({ cookie: { originalMaxAge: expected } })
  })

  test('keeps the longer life of two concurrent touches', async () => {
    const { ada, bob } = open()
    const [one, other] = [sessionsOf(ada), sessionsOf(bob)]
    const [short, long] = [{ cookie: cookieOf(60_000) }, { cookie: cookieOf(3_600_000) }]
    for (let round = 0; round < 8; round++) {
      await one.set('id', short)
      await Promise.all([one.touch('id', short), other.touch('id', long)])
      expect(await one.get('id')).toEqual(long)
    }
  })

  test('extends a session that an instance with a clock ahead has stored', async () => {
    const { cluster, ada } = open()
    await ada.put('sessions/id', { cookie: cookieOf(5000, 7_200_000) }, { ttl: 5 })
    await cluster.run(4000)
    await sessionsOf(ada).touch('id', { cookie: cookieOf(5000) })
    await cluster.run(1500)
    expect(await ada.get('sessions/id')).not.toBeNull()
  })

  test('saves concurrent requests of one generation, and only one regeneration', async () => {
    const { ada, bob } = open()
    await sessionsOf(ada).set('id', {})
    const save = (generation: string) => {
      const session = { __fastifySessionMetadata: { generation } }
      const saves = [ada, bob, ada].map((one) => sessionsOf(one).compareAndSet('id', 'id', session))
      return Promise.all(
        saves.map((one) =>
          one.then(
            () => 'saved',
            ({ code }) => code,
          ),
        ),
      )
    }
    expect(await save('id')).toEqual(['saved', 'saved', 'saved'])
    expect((await save('next')).sort()).toEqual(['ENOENT', 'ENOENT', 'saved'])
  })

  test('does not bring a session back that is destroyed during a touch', async () => {
    const { ada, bob } = open()
    const [one, other] = [sessionsOf(ada), sessionsOf(bob)]
    for (let delayMs = 1; delayMs < 12; delayMs++) {
      await other.set('id', { user: 'ada' })
      const logout = bob.sleep(delayMs).then(() => other.destroy('id'))
      await Promise.all([ada.sleep(6).then(() => one.touch('id', {})), logout])
      expect(await one.get('id')).toBeNull()
    }
  })

  test('saves new and regenerated sessions, but none that has ended meanwhile', async () => {
    const { ada } = open()
    class Store {
      createSession = (_request: unknown, data: object) => ({ ...data, id: 'id' })
    }
    const sessions = expressSessionStore({ Store }, ada)
    const save = promisify<string, object, void>(sessions.set)
    const stored = async (id: string) => (await ada.get(`sessions/${id}`))?.value
    const created = { id: 'id', user: 'ada' }
    await save('id', created)
    const loaded = Object.assign(sessions.createSession({}, created), { page: 1 })
    await save('id', loaded)
    expect(await stored('id')).toMatchObject({ page: 1 })
    await sessionsOf(ada).destroy('id')
    await save('id', loaded)
    await save('id', created)
    expect(await stored('id')).toBeUndefined()
    await save('copy', loaded)
    await save('id', { id: 'id', user: 'bob' })
    expect([await stored('copy'), await stored('id')]).toMatchObject([{ page: 1 }, { user: 'bob' }])
  })

  test('reports an outage, and not a missing session', async () => {
    const { cluster, ada } = open()
    cluster.partition(['ada'])
    await expect(sessionsOf(ada).get('id')).rejects.toMatchObject({ code: 'TIMEOUT' })
  })
})

test('wrong arguments are refused at once', () => {
  const { ada } = open()
  expect(() => new KeyvKontiki(Promise.resolve(ada) as never)).toThrow('await openStore')
  expect(() => new KeyvKontiki(ada, { prefix: '' })).toThrow('prefix must be')
  expect(() => expressSessionStore(ada as never, ada)).toThrow('the module express-session')
  expect(() => fastifySessionStore(ada, { ttl: 'soon' })).toThrow('ttl must be')
  expect(() => fastifySessionStore(ada, { tll: 5 } as never)).toThrow('tll')
})

describe('the store for express-rate-limit', () => {
  function limiterOf(...given: Parameters<typeof rateLimitStore>) {
    const limiter = rateLimitStore(...given)
    limiter.init({ windowMs: 60_000 })
    return limiter
  }

  test('shares a window that later requests do not extend, and refunds do not start', async () => {
    const { cluster, ada, bob } = open()
    const { resetTime } = await limiterOf(ada).increment('client')
    const limiter = limiterOf(bob)
    await cluster.run(40_000)
    expect(await limiter.increment('client')).toEqual({ totalHits: 2, resetTime })
    await cluster.run(25_000)
    await limiter.decrement('client')
    expect(await limiter.get('client')).toBeUndefined()
    expect((await limiter.increment('client')).totalHits).toBe(1)
  })

  test('stops at 0 when refunds of an earlier window arrive together', async () => {
    const { ada, bob } = open()
    const [one, other] = [limiterOf(ada), limiterOf(bob)]
    await one.increment('client')
    await Promise.all([one, one, other, one, other].map((limiter) => limiter.decrement('client')))
    await one.decrement('client')
    const counts = []
    for (let hit = 0; hit < 3; hit++) counts.push((await other.increment('client')).totalHits)
    expect(counts).toEqual([1, 2, 3])
  })

  test('accepts a prefix again with the same window, and refuses a second window', async () => {
    const { ada } = open()
    const [first, again, shorter] = [limiterOf(ada), limiterOf(ada), rateLimitStore(ada)]
    shorter.init({ windowMs: 1000 })
    await expect(shorter.increment('client')).rejects.toThrow('two limiters')
    await first.increment('client')
    expect((await again.increment('client')).totalHits).toBe(2)
    first.init({ windowMs: 1000 })
    await expect(first.increment('client')).rejects.toThrow('two limiters')
  })

  test('resets only the counters of its prefix', async () => {
    const { ada } = open()
    const limiters = [limiterOf(ada), limiterOf(ada, { prefix: 'logins/' })]
    for (const limiter of limiters) await limiter.increment('client')
    await limiters[0]?.resetAll()
    const counters = await Promise.all(limiters.map((limiter) => limiter.get('client')))
    expect(counters).toMatchObject([undefined, { totalHits: 1 }])
  })

  test('rejects a request that it cannot count, but never a refund', async () => {
    const { ada } = open()
    const limiter = limiterOf(ada)
    await ada.close()
    await expect(limiter.increment('client')).rejects.toMatchObject({ code: 'CLOSED' })
    await expect(limiter.decrement('client')).resolves.toBeUndefined()
  })
})
