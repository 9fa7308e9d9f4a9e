/** The settings and limits of a store and of its calls. None is ignored in silence. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { collectWarnings } from '../../../../test/harness/warnings.ts'
import { clientPayloadBytesMax } from '../../src/consensus/wire/index.ts'
import {
  bytesCodec,
  connectStore,
  type MemberStore,
  openAdmin,
  openStore,
  type StoreSettings,
  textCodec,
} from '../../src/index.ts'
import { defaultQuotaBytes } from '../../src/store/open-store/memory.ts'

async function open<Value>(settings: Partial<StoreSettings<Value>> = {}) {
  const place = { id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' } as const
  const store = await openStore({ ...place, ...settings } as StoreSettings<Value>)
  onTestFinished(() => store.close())
  return store
}

const stopped = AbortSignal.abort()

test.each<[string, string, (store: MemberStore, settings: never) => unknown]>([
  ['leese', 'lease', (store, settings) => store.put('k', 1, settings)],
  ['consistancy', 'consistency', (store, settings) => store.get('k', settings)],
  ['timeout', 'timeoutMs', (store, settings) => store.delete('k', settings)],
  ['sesion', 'session', (store, settings) => store.update('k', () => 1, settings)],
  ['singal', 'signal', (store, settings) => store.transaction({}, settings)],
  ['pagesize', 'pageSize', (store, settings) => store.entries('k', settings).next()],
  ['revision', 'fromRevision', (store, settings) => store.watch('k', settings)],
  ['singal', 'signal', (store, settings) => store.observe('k', settings).next()],
  ['timeout', 'timeoutMs', (store, settings) => store.ready(settings)],
  ['singal', 'signal', (store, settings) => store.retry(async () => {}, settings)],
  ['timeout', 'timeoutMs', (store, settings) => store.lease(1, settings)],
  ['tll', 'ttl', (store, settings) => store.lock('k', () => {}, settings)],
  ['candidat', 'candidate', (store, settings) => store.election('k').campaign(settings)],
  ['tll', 'ttl', (store, settings) => store.election('k').run(() => {}, settings)],
  ['timeout', 'timeoutMs', (store, settings) => store.election('k').leader(settings)],
  ['timeout', 'timeoutMs', (store, settings) => store.server.propose(Uint8Array.of(), settings)],
  ['timeout', 'timeoutMs', (store, settings) => store.server.query(Uint8Array.of(), settings)],
  [
    'onerror',
    'onError',
    (store, settings) =>
      store.every('k', 1, () => {}, Object.assign({ signal: stopped }, settings)),
  ],
  [
    'timeout',
    'timeoutMs',
    async (store, settings) => {
      const admin = openAdmin({ servers: store.server.address })
      await admin.members(settings).finally(() => admin.close())
    },
  ],
])('the unknown option %s is refused, and the error names %s (%#)', async (name, nearest, call) => {
  const store = await open()
  await expect(async () => call(store, { [name]: 1 } as never)).rejects.toMatchObject({
    code: 'INVALID_OPTION',
    outcome: 'notApplied',
    message: expect.stringMatching(`${name} is no option .* the nearest is ${nearest}$`),
  })
  expect(store.server.status().machine.keys).toBe(0)
})

test.each<[unknown, string]>([
  [{ ttlMs: 1000 }, 'ttlMs is no option of put'],
  [60, 'settings of put must be an object with some of lease, ttl'],
  ['1m', "they are '1m'"],
  [new Date(), 'must be an object'],
  [stopped, 'must be an object'],
  [{ lease: 5n }, 'must be the result of await store.lease'],
  [{ lease: Promise.resolve() }, 'must be the result of await store.lease'],
  [{ lease: { id: 5n }, ttl: '1m' }, 'cannot be combined with a lease'],
])('a put with the settings %o is refused, and writes nothing', async (settings, message) => {
  const store = await open()
  await expect(store.put('k', 1, settings as never)).rejects.toThrow(message)
  expect(await store.get('k')).toBeNull()
})

test('options that are undefined, and null in place of settings, count as omitted', async () => {
  const store = await open()
  await store.put('k', 1, { ttl: undefined, lease: undefined, ttlMs: undefined } as never)
  expect(await store.get('k', null as never)).toMatchObject({ value: 1 })
})

test('a call is refused if a part of it would have no effect', async () => {
  const store = await open()
  const prefix = { prefix: 'k' } as never
  await expect(store.lock('k', () => {}, '1m' as never)).rejects.toThrow('ttl, signal, wait')
  await expect(store.get(prefix)).rejects.toThrow('use entries')
  await expect(store.transaction({ do: [{ get: prefix }] })).rejects.toThrow('use entries')
  const both = { get: 'a', put: 'b', value: 1 }
  await expect(store.transaction({ do: [both] })).rejects.toThrow('only one of get, put, delete')
  await expect(store.queue('q').add(1, new Date() as never)).rejects.toThrow('must be an object')
  expect(() => Reflect.apply(store.election, store, ['k', { ttl: 5 }])).toThrow('run or campaign')
  const inBerlin = (interval: string) =>
    store.every('k', interval, () => {}, { timeZone: 'Europe/Berlin', signal: stopped })
  expect(() => inBerlin('1d')).toThrow('use a cron expression')
  await inBerlin('5m')
})

test.each<[string, (store: MemberStore, time: number | string) => unknown]>([
  ['put', (store, ttl) => store.put('k', 1, { ttl })],
  ['increment', (store, ttl) => store.increment('k', 1, { ttl })],
  ['update', (store, ttl) => store.update('k', () => 1, { ttl })],
  ['setTtl', (store, ttl) => store.setTtl('k', ttl)],
  ['lease', (store, ttl) => store.lease(ttl)],
  ['the ttl of a lock', (store, ttl) => store.lock('k', () => {}, { ttl })],
  ['the wait for a lock', (store, wait) => store.lock('k', () => {}, { wait })],
  ['every', (store, interval) => store.every('k', interval, () => {}, { signal: stopped })],
  [
    'timeLimit',
    (store, timeLimit) => store.every('k', 1, () => {}, { timeLimit, signal: stopped }),
  ],
  ['delay', (store, delay) => store.queue('q').add(1, { delay })],
  ['keep', (store, keep) => store.queue('q', { keep })],
])('%s accepts a number that is a multiple of 1000', async (_, call) => {
  const store = await open()
  for (const time of [3000, 60_000, '900000']) await call(store, time)
})

test('a number is seconds, whatever its value', async () => {
  const store = await open()
  for (const ttl of [2999, 3000, 90_000, 3_600_000]) {
    await store.put('k', 1, { ttl })
    const { expiresAt } = (await store.get('k')) ?? {}
    expect((Number(expiresAt) - Date.now()) / 1000).toBeCloseTo(ttl, -2)
  }
})

test('errors name the setting, the key or the range that is wrong', async () => {
  await expect(open({ quota: 5 } as never)).rejects.toThrow(/openStore.*nearest is quotaBytes$/)
  expect(() => connectStore({ servrs: 'h:1' } as never)).toThrow(/connectStore.*is servers$/)
  await expect(open({ values: 'text' as never })).rejects.toThrow('such as textCodec')
  const store = await open()
  expect(() => store.watch({ prefx: 'a' } as never)).toThrow("or { prefix }; it is { prefx: 'a' }")
  await store.typed('', textCodec).put('theme', 'dark')
  const message = expect.stringMatching(/'theme'.*textCodec/)
  await expect(store.get('theme')).rejects.toMatchObject({ code: 'NOT_JSON', message })
})

test('valid options cause no warning, also with one signal for many calls', async () => {
  const warnings = collectWarnings()
  const store = await open()
  const { signal } = new AbortController()
  const lease = await store.lease('1m', { signal, timeoutMs: 60_000 })
  const calls = Array.from({ length: 20 }, async (_, at) => {
    await store.put(`${at}`, 1, { lease, signal, session: true })
    await store.update(`${at}`, () => 2, { signal, session: true })
    await store.election(`${at}`).run(() => {}, { signal, ttl: '1m', candidate: 'Ada' })
  })
  await Promise.all(calls)
  expect(warnings).toEqual([])
})

test('a timeout to which nothing else refers ends the wait for a lock', async () => {
  setFlagsFromString('--expose-gc')
  const store = await open()
  await store.lock('k', async () => {
    const waiting = store.lock('k', () => {}, { signal: AbortSignal.timeout(200) })
    await store.ready()
    runInNewContext('gc')()
    await expect(waiting).rejects.toThrow()
  })
})

test.each(['openStore', 'connectStore'])('the signal of %s revokes leases', async (kind) => {
  const stop = new AbortController()
  const { signal } = stop
  const member = await open(kind === 'openStore' ? { signal } : {})
  const servers = member.server.address
  const store = kind === 'openStore' ? member : connectStore({ servers, signal })
  await store.lease('1h')
  stop.abort()
  await waitFor('the revocation', () => member.server.status().machine.leases === 0)
})

test('`values` selects the codec', async () => {
  const store = await open({ values: textCodec })
  await store.put('city', 'Zürich')
  const client = connectStore({ servers: store.server.address, values: bytesCodec })
  onTestFinished(() => client.close())
  expect((await client.get('city'))?.value).toEqual(new TextEncoder().encode('Zürich'))
})

test('`historyRevisions` keeps changes that are older than `historyMs`', async () => {
  const store = await open({ historyMs: 50, historyRevisions: 3 })
  for (let value = 2; value <= 10; value++) await store.put('k', value)
  await waitFor('a compaction', () => store.server.status().machine.compactRevision === 7)
  const { value } = await store.watch('k', { fromRevision: 8 }).next()
  expect(value).toMatchObject({ entry: { value: 8 } })
})

test('a store has the default quota, and a lease takes 512 bytes', async () => {
  const store = await open()
  const quotaBytes = defaultQuotaBytes()
  await store.lease('1h')
  await waitFor('the quota', () => store.server.status().machine.quotaBytes === quotaBytes)
  expect(store.server.status().machine.bytes).toBe(512)
})

test('a request has at most 1.5 MiB', async () => {
  const store = await open({ values: bytesCodec })
  await store.put('k', new Uint8Array(1.5 * 2 ** 20 - 100))
  const refused = store.put('k', new Uint8Array(1.5 * 2 ** 20))
  await expect(refused).rejects.toMatchObject({ code: 'TOO_LARGE', outcome: 'notApplied' })
})

test('the largest value that a store can accept reaches each kind of reader', async () => {
  const store = await open({ values: bytesCodec, requestBytesMax: clientPayloadBytesMax })
  await store.put('k', new Uint8Array(200_000))
  let length = clientPayloadBytesMax
  while (!(await store.put('k', new Uint8Array(length)).catch(() => null))) length -= 4
  expect(length).toBeGreaterThan(2_000_000)
  const client = connectStore({ servers: store.server.address, values: bytesCodec })
  onTestFinished(() => client.close())
  for (const reader of [store, client]) {
    const changes = reader.watch('k', { fromRevision: 1 })
    await changes.next()
    const change = (await changes.next()).value
    const values = [
      change?.kind === 'put' ? change.entry.value : null,
      (await reader.get('k'))?.value,
      (await reader.entries({ prefix: '' }).next()).value.value,
      (await reader.observe('k').next()).value?.[0]?.value,
    ]
    expect(values.map((value) => value.length)).toEqual(values.map(() => length))
  }
})
