/** The settings and limits of a store and of its calls. None is ignored in silence. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { collectWarnings } from '../../../../test/harness/warnings.ts'
import {
  bytesCodec,
  connectStore,
  type MemberStore,
  openAdmin,
  openStore,
  type StoreSettings,
  textCodec,
} from '../../src/index.ts'
import { defaultQuotaBytes } from '../../src/store-api/memory.ts'
import { clientPayloadBytesMax } from '../../src/wire/index.ts'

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
])('the unknown option %s causes one warning, which names %s (%#)', async (name, nearest, call) => {
  const warnings = collectWarnings()
  const store = await open()
  await call(store, { [name]: 1 } as never)
  await call(await open(), { [name]: 1 } as never)
  expect(warnings).toEqual([expect.stringContaining(`'${name}'; the nearest is '${nearest}'`)])
})

test('settings that are no object, and a lease that is none, cause a warning', async () => {
  const warnings = collectWarnings()
  const store = await open()
  await store.lock('k', () => {}, '1m' as never)
  await store.put('k', 1, { lease: 5n as never })
  await store.get('k', AbortSignal.timeout(60_000) as never)
  expect(warnings).toEqual([
    "lock ignores '1m': its settings must be an object",
    'put ignores the lease 5n: it must be the result of store.lease',
    'get ignores a signal in place of its settings: pass { signal }',
  ])
})

test('an option without a similar name, and settings of `election`, cause a warning', async () => {
  const warnings = collectWarnings()
  const store = await open()
  await store.lock('k', () => {}, { timeout: 5 } as never)
  Reflect.apply(store.election, store, ['k', { ttl: 5 }])
  expect(warnings).toEqual([
    "lock ignores the unknown option 'timeout'; its options are ttl, signal, wait",
    'election ignores its settings: pass them to run or campaign',
  ])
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
