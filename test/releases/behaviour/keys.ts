/** The cases for keys: reads, writes, updates and watches. */
import { setTimeout as delay } from 'node:timers/promises'
import type { Store } from 'kontiki'
import { aborted, fail, inTurn, outcome, request, take, textOf, together } from './observation.ts'
import type { Cases } from './placements.ts'

const read = async (store: Store, key: string) => (await store.get(key))?.value

export const keyCases: Cases<Store> = {
  'put, get and delete': (store, key) =>
    inTurn(
      () => store.get(key),
      () => store.put(key, { name: 'größe', list: [1, null], left: undefined }),
      () => store.get(key),
      () => store.get(key, { consistency: 'stale' }),
      () => store.delete(key),
      () => store.delete(key),
    ),
  async revisions(store, key) {
    const [first, second] = [await store.put(key, 1), await store.put(key, 2)]
    const { createRevision, modRevision, version } = (await store.get(key)) ?? fail()
    return [createRevision - first.revision, modRevision - second.revision, version]
  },
  'put of unusual values'(store, key) {
    const values = [undefined, null, '', -0, Number.NaN, 1n, new Date(0), new Map(), fail]
    return inTurn(
      ...values.map((value) => () => store.put(key, value).then(() => read(store, key))),
    )
  },
  'unusual keys'(store) {
    const keys = ['', 7, null, '\0', '\ud800', { toString: () => 'id' }] as string[]
    return inTurn(...keys.flatMap((key) => [() => store.put(key, 1), () => read(store, key)]))
  },
  'put with unusual settings'(store, key) {
    const all = [
      null,
      aborted,
      { timeoutMs: -1 },
      { timeoutMs: Infinity },
      { session: false },
      { ttl: 0 },
      { ttl: 'soon' },
      { signal: undefined },
      { unknown: undefined },
    ]
    return inTurn(...all.map((settings) => () => store.put(key, 1, settings as object)))
  },
  async 'a value is copied when put is called'(store, key) {
    const value = { count: 1 }
    const stored = store.put(key, value)
    value.count = 2
    await stored
    return read(store, key)
  },
  async 'concurrent puts, of which one is aborted'(store, key) {
    const puts = await together((user) =>
      store.put(key + user, user, user === 'bob' ? aborted : {}),
    )
    return [puts, await together((user) => read(store, key + user))]
  },
  async 'concurrent gets have their own values'(store, key) {
    await store.put(key, {})
    return new Set(await together(() => read(store, key))).size
  },
  async 'entries and delete of a prefix'(store, key) {
    const keys = store.typed(key)
    for (const name of ['b', '😀', '\uff01', 'a']) await keys.put(name, name)
    return inTurn(
      () => take(keys.entries({ prefix: '' }, { pageSize: 3 })),
      () => take(keys.entries('a')),
      () => take(keys.entries('a', aborted)),
      () => take(keys.entries('a', { pageSize: 0 })),
      () => store.delete({ prefix: key }),
    )
  },
  codecs: (store, key, { textCodec, bytesCodec }) =>
    inTurn(
      () => store.typed(key, textCodec).put('a', 'text'),
      async () => [...((await store.typed(key, bytesCodec).get('a'))?.value ?? [])],
      () => store.get(`${key}a`),
      () => take(store.entries({ prefix: key })),
      () => store.typed<unknown>(key, fail).put('a', 1),
    ),
  'the context of a codec'(store, key) {
    const keys = store.typed<string>(key, {
      encode: () => Buffer.from(`${request.getStore()}`),
      decode: (bytes) => `${Buffer.from(bytes)} for ${request.getStore()}`,
    })
    return together(async (user) => {
      const changes = keys.watch(user)
      await keys.put(user, '')
      const sources: AsyncIterable<unknown>[] = [changes, keys.entries(user), keys.observe(user)]
      const seen = await Promise.all([keys.get(user), ...sources.map((one) => take(one, 1))])
      return textOf(seen).match(/\w+ for \w+/g)
    })
  },
  transaction(store, key) {
    const put = { put: key, value: 1 }
    const create = { if: [{ key, version: 0 }], do: [put, { get: key }], else: [{ get: key }] }
    const remove = { if: [{ key, value: 1 }], do: [{ delete: key }, { get: key }] }
    const all = [create, create, { if: [{ key, modRevision: 1 }] }, remove, {}, { do: [put, put] }]
    return inTurn(...all.map((one) => () => store.transaction(one)))
  },
  async 'concurrent transactions, of which some fail'(store, key) {
    const lease = await store.lease('10m')
    await Promise.all([lease.close(), store.put(`${key} large`, 'x'.repeat(1e6))])
    const put = { put: key, value: 1 }
    const [plain, large] = [{ do: [put] }, { do: [put, { get: `${key} large` }] }]
    const unmet = { if: [{ key, version: 0 }], do: [put] }
    const all = [
      plain,
      plain,
      unmet,
      { do: [{ ...put, lease }] },
      plain,
      large,
      large,
      large,
      plain,
    ]
    const send = (one: (typeof all)[number], at: number) => {
      return store.transaction(one, at === 4 ? aborted : {})
    }
    const idle = () => store.transaction({ if: [{ key: `${key} large`, version: 0 }], do: [put] })
    const rounds = new Set<string>()
    // The first rounds activate the feature with which later rounds share log entries.
    for (let round = 0; round < 8; round++) {
      if (round < 5) await Promise.all(Array.from({ length: 110 }, idle))
      const ended = await Promise.allSettled(all.map(send))
      const done = ended.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []))
      const revisions = done.filter((one) => one.succeeded).map((one) => one.revision)
      const isInOrder = revisions.every((one, at) => one > (revisions[at - 1] ?? 0))
      const results = ended.map((one) => ('value' in one ? one.value.succeeded : one.reason.code))
      rounds.add(`${results}, in order: ${isInOrder}`)
      await delay(200)
    }
    return [[...rounds], (await store.get(key))?.version]
  },
  'concurrent putIfAbsent': async (store, key) =>
    (await together((user) => store.putIfAbsent(key, user))).sort(),
  'concurrent increments': async (store, key) =>
    (await together(() => store.increment(key))).sort(),
  increment: (store, key) =>
    inTurn(
      () => store.increment(key, -5, { ttl: '1h' }),
      () => store.increment(key, 0),
      () => store.increment(key, 0.5),
      () => store.increment(key, 1, aborted),
      () => store.increment(key, Number.MIN_SAFE_INTEGER),
      () => store.put(key, 'text'),
      () => store.increment(key),
    ),
  async 'an entry with a ttl'(store, key) {
    await store.put(key, 1, { ttl: '1h' })
    return store.get(key)
  },
  setTtl(store, key) {
    const hoursLeft = async () => {
      const expiresAt = (await store.get(key))?.expiresAt
      return expiresAt && Math.round((expiresAt - Date.now()) / 3_600_000)
    }
    return inTurn(
      () => store.setTtl(key, '1h'),
      () => store.update(key, () => 1, { ttl: '2h' }).then(hoursLeft),
      () => store.setTtl(key, '3h').then(hoursLeft),
      () => store.setTtl(key, null).then(hoursLeft),
      () => store.setTtl(key, 'soon'),
    )
  },
  async 'a key expires, unless it is put again'(store, key) {
    const changes = store.watch(key)
    await store.put(`${key}kept`, 1, { ttl: 1 })
    await store.put(`${key}kept`, 2)
    await store.put(key, 1, { ttl: 1 })
    const kinds = (await take(changes, 2)).map(({ kind }) => kind)
    return [kinds, await store.get(key), await read(store, `${key}kept`)]
  },
}

export const updateCases: Cases<Store> = {
  update: (store, key) =>
    inTurn(
      () => store.update(key, (value) => [typeof value]),
      () => store.update(key, (value) => value),
      () => store.update(key, fail),
      () => store.update(key, () => 1, aborted),
      () => store.get(key),
    ),
  'the context of concurrent updates': (store, key) =>
    together(() => store.update(key, () => request.getStore())),
  async 'concurrent updates, of which one throws'(store, key) {
    const add = (user: string) =>
      store.update(key, (sum = 0) => (user === 'bob' ? fail() : Number(sum) + 1))
    return [await together(async (user) => typeof (await add(user))), await read(store, key)]
  },
  'update leaves a missing key undefined': (store, key) =>
    inTurn(
      () => store.update(key, (value) => value && 1),
      () => read(store, key),
    ),
  async 'update returns nothing for an existing key'(store, key) {
    await store.put(key, 1)
    return inTurn(
      () => store.update(key, () => {}),
      () => read(store, key),
    )
  },
  'update returns a promise': (store, key) => outcome(() => store.update(key, async () => 1)),
}

export const watchCases: Cases<Store> = {
  async watch(store, key) {
    const changes = store.watch({ prefix: key })
    const { revision: fromRevision } = await store.put(key, 1)
    await store.transaction({ do: [{ put: `${key}a`, value: 2 }, { delete: key }] })
    return [await take(changes, 3), await take(store.watch(key, { fromRevision }), 2)]
  },
  async 'one of two watches is aborted'(store, key) {
    const stop = new AbortController()
    const waiting = [{ signal: stop.signal }, {}].map((settings) => {
      return outcome(() => take(store.watch(key, settings), 1))
    })
    await store.get(key)
    stop.abort(new Error('stopped'))
    await store.put(key, 1)
    return Promise.all(waiting)
  },
  'watch of a value of 3 MiB': (store, key) =>
    outcome(async () => {
      const { revision: fromRevision } = await store.put(key, 'x'.repeat(3 * 2 ** 20))
      await store.delete(key)
      return (await take(store.watch(key, { fromRevision }), 2)).map(({ kind }) => kind)
    }),
  async 'watch and observe of a bad value'(store, key, { textCodec }) {
    const errors: unknown[] = []
    const onError = (error: unknown, name: string) => errors.push([error, name])
    const changes = store.watch({ prefix: key }, { onError })
    await store.typed(key, textCodec).put('bad', 'text')
    await store.put(key, 1)
    const observe = () => take(store.observe({ prefix: key }, { onError }), 1)
    return inTurn(
      () => take(changes, 1),
      observe,
      () => errors,
    )
  },
  observe(store, key) {
    const states = store.observe({ prefix: key })
    return inTurn(
      () => states.next(),
      () => store.put(key, 1),
      () => states.next(),
      () => states.return(),
      () => take(store.observe(key, aborted)),
    )
  },
}
