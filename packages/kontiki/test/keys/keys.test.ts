/** Keys that expire, counters and updates in a simulated cluster, with outages and deploys. */
import { bytesCodec } from 'kontiki'
import { expect, test } from 'vitest'
import { open } from './key-users.ts'

test('a check may only throw, but must not be async', async () => {
  const { ada } = open()
  const names = ada.typed('names/', (value): unknown => {
    if (typeof value !== 'string') throw new TypeError('no name')
    return undefined
  })
  await names.put('a', 'Ada')
  expect(await names.get('a')).toMatchObject({ value: 'Ada' })
  const slow = ada.typed('names/', async () => Promise.reject(new Error('later')))
  await expect(slow.get('a')).rejects.toThrow('must not be an async function')
})

test('no call sees a key after its milliseconds, between two ticks of the leader', async () => {
  const { cluster, ada } = open()
  const calls = [
    async () => (await ada.get('k')) === null,
    async () => (await ada.delete('k')).deleted === 0,
    async () => (await ada.increment('k')) === 1,
    async () => (await ada.update('k', (count = 0) => count + 1)) === 1,
    () => ada.putIfAbsent('k', 1),
  ]
  for (const isGone of [...calls, ...calls]) {
    await ada.transaction({ do: [{ put: 'k', value: 5, ttl: '100ms' }] })
    expect(await ada.putIfAbsent('k', 6, { ttl: '1h' })).toBe(false)
    await cluster.run(100)
    expect(await isGone()).toBe(true)
  }
})

test('a counter gets its ttl when it is created, and increments share an entry', async () => {
  const { cluster, status, ada, bob } = open()
  const count = (store = ada) => store.increment('requests', 1, { ttl: '10s' })
  await count()
  await cluster.run(6000)
  const before = status()?.commitIndex ?? 0
  const counts = await Promise.all(Array.from({ length: 20 }, () => count()))
  expect(status()?.commitIndex).toBe(before + 1)
  expect(counts).toEqual(counts.map((_, at) => at + 2))
  await cluster.run(4000)
  expect(await count(bob)).toBe(1)
})

test('increments that share a command keep their order, settings and limits', async () => {
  const { cluster, ada } = open()
  await ada.increment('activates the feature')
  const results = await Promise.all([
    ada.increment('n', 2),
    ada.increment('n', 3),
    ada.increment('n', -1),
    ada.put('n', 100).then(() => 'put'),
    ada.increment('n'),
    ada.increment('other'),
    ada.increment('n', 1, { signal: AbortSignal.abort() }).catch((error) => error.code),
    ada.increment('n'),
    ada.delete('n').then(({ deleted }) => deleted),
    ada.increment('n', 1, { ttl: 1 }),
  ])
  expect(results).toEqual([2, 5, 4, 'put', 101, 1, 'ABORTED', 102, 1, 1])
  await cluster.run(2000)
  expect(await ada.get('n')).toBeNull()

  const most = Number.MAX_SAFE_INTEGER
  const add = (by: number) => ada.increment('large', by).catch((error) => error.code)
  await ada.put('large', most - 2)
  expect(await Promise.all([1, 1, 1].map(add))).toEqual([most - 1, most, 'unsafeSum'])
  expect(await Promise.all([1, -1].map(add))).toEqual(['unsafeSum', most - 1])
  expect(await Promise.all([1 - most, -most].map(add))).toEqual([0, -most])
})

test('a JSON value keeps its characters, and one that is not UTF-8 is refused', async () => {
  const { cluster } = open()
  const store = cluster.connect('eve')
  await store.put('text', '\ufeffä€😀\ufffd')
  expect((await store.get('text'))?.value).toBe('\ufeffä€😀\ufffd')
  await store.typed('', bytesCodec).put('text', Uint8Array.of(0x22, 0xe4, 0x22))
  await expect(store.get('text')).rejects.toThrow('no UTF-8')
})

test('updates count once each while leaders crash', async () => {
  const { cluster, leader, ada, bob } = open()
  const add = (store: typeof ada) => store.update('n', (n = 0) => n + 1, { timeoutMs: 60_000 })
  const updates: Promise<number>[] = []
  for (let round = 0; round < 10; round++) {
    const former = await leader()
    for (let at = 0; at < 10; at++) updates.push(add(at % 2 === 0 ? ada : bob))
    await cluster.run(1 + 3 * round)
    cluster.crash(former)
    await cluster.run(1000)
    cluster.restart(former)
  }
  const sums = (await Promise.all(updates)).sort((a, b) => a - b)
  expect(sums).toEqual(sums.map((_, at) => at + 1))
  expect((await ada.get('n'))?.value).toBe(100)
})

test('one deadline covers an update that always loses', async () => {
  const { cluster, ada } = open()
  await ada.put('n', 0)
  let attempts = 0
  const change = (n = 0): number => {
    // This put is sent before the transaction of the update.
    if (++attempts < 1000) void ada.put('n', n).catch(() => {})
    return n + 1
  }
  const startedAt = cluster.nowMs
  const update = ada.update('n', change, { timeoutMs: 300 })
  await expect(update).rejects.toMatchObject({
    code: 'TIMEOUT',
    message: expect.stringMatching(/^update 'n': /),
  })
  expect(attempts).toBeGreaterThan(2)
  expect(cluster.nowMs - startedAt).toBeLessThan(400)
})

test('updates that wait for the same key have their own deadlines and signals', async () => {
  const { cluster, ada } = open()
  await ada.put('n', 0)
  for (const id of cluster.serverIds) cluster.crash(id)
  const abort = new AbortController()
  const add = (count: number, settings: object) => {
    return ada.update('n', (n = 0) => n + count, { timeoutMs: 60_000, ...settings }).catch((e) => e)
  }
  const first = add(1, { timeoutMs: 1000 })
  const queued = add(10, { timeoutMs: 500 })
  const inRound = [add(100, { timeoutMs: 2000 }), add(1000, { signal: abort.signal })]
  const patient = add(10_000, {})
  const notApplied = (code: string) => ({ code, outcome: 'notApplied' })
  expect(await queued).toMatchObject(notApplied('TIMEOUT'))
  expect(await first).toMatchObject(notApplied('TIMEOUT'))
  expect(await inRound[0]).toMatchObject(notApplied('TIMEOUT'))
  abort.abort()
  expect(await inRound[1]).toMatchObject(notApplied('ABORTED'))
  for (const id of cluster.serverIds) cluster.restart(id)
  expect(await patient).toBe(10_000)
})

test('an update that is aborted after its command was sent has an unknown outcome', async () => {
  const { ada } = open()
  const abort = new AbortController()
  const change = (): number => {
    queueMicrotask(() => abort.abort())
    return 1
  }
  const update = ada.update('n', change, { signal: abort.signal })
  await expect(update).rejects.toMatchObject({ code: 'ABORTED', outcome: 'unknown' })
})

test('a codec that returns no bytes stores nothing', async () => {
  const { ada } = open()
  await ada.put('k', 1)
  for (const encoded of ['text', null, undefined, new ArrayBuffer(1)]) {
    const keys = ada.typed('', { encode: () => encoded as never, decode: () => 1 })
    await expect(keys.put('k', 2)).rejects.toThrow('returns a Uint8Array')
    await expect(keys.update('k', () => 2)).rejects.toThrow('returns a Uint8Array')
  }
})
