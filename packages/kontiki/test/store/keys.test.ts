/** The usual mistakes with keys, on real members: each gives an error, and no loss. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { connectStore, openStore, type Store, textCodec } from '../../src/index.ts'

/** A worker thread needs compiled code. */
const library = new URL('../../dist/index.js', import.meta.url).href
const built = (await import(library)) as typeof import('../../src/index.ts')

async function open(kind = 'openStore'): Promise<Store> {
  const place = { id: 'a', servers: { a: '127.0.0.1:0' }, storage: 'memory' } as const
  const thread = kind === 'thread'
  const member = await (thread ? built.openStore : openStore)({
    ...place,
    timeoutMs: 60_000,
    thread,
  })
  onTestFinished(() => member.close())
  await member.ready()
  if (kind !== 'connectStore') return member
  const client = connectStore({ servers: member.server.address, timeoutMs: 60_000 })
  onTestFinished(() => client.close())
  return client
}

async function keysOf(entries: AsyncIterable<{ key: string }>): Promise<string[]> {
  const keys: string[] = []
  for await (const { key } of entries) keys.push(key)
  return keys
}

test('500 concurrent updates from three members give their sum in few entries', async () => {
  const ports = await freePorts(3)
  const servers = Object.fromEntries(ports.map((port, at) => [`m${at}`, `127.0.0.1:${port}`]))
  const stores = await Promise.all(
    Object.keys(servers).map((id) => {
      return openStore<number>({ id, servers, storage: 'memory', timeoutMs: 120_000 })
    }),
  )
  onTestFinished(async () => void (await Promise.all(stores.map((store) => store.close()))))
  await Promise.all(stores.map((store) => store.ready()))
  const updates = Array.from({ length: 500 }, (_, at) => {
    return stores[at % 3]?.typed<number>('counters/').update('n', (n = 0) => n + 1)
  })
  expect(new Set(await Promise.all(updates)).size).toBe(500)
  expect((await stores[0]?.get('counters/n'))?.value).toBe(500)
  const entries = Math.max(...stores.map(({ server }) => server.status().lastLogIndex))
  expect(entries).toBeLessThanOrEqual(100)
})

test('an update that fails changes nothing, and the others in its round succeed', async () => {
  const users = (await open()).typed<{ credits: number; note?: string }>('users/')
  await users.put('ada', { credits: 10 })
  const add = (user = { credits: 0 }) => ({ credits: user.credits + 1 })
  const mutate = (user = { credits: 0 }) => void Object.assign(user, { credits: -1 })
  const refuse = (user?: { credits: number }) => {
    mutate(user)
    throw new RangeError('no credit')
  }
  const large = () => ({ credits: 0, note: 'x'.repeat(2_000_000) })
  const changes = [add, add, mutate, refuse, async () => ({ credits: 0 }), add, large]
  const results = changes.map((change) => users.update('ada', change as never).catch(String))
  expect(await Promise.all(results)).toEqual([
    { credits: 11 },
    { credits: 12 },
    expect.stringContaining("update 'users/ada': change has returned nothing"),
    'RangeError: no credit',
    expect.stringContaining('must not be an async function'),
    { credits: 13 },
    expect.stringMatching(/update 'users\/ada': .* bytes/),
  ])
  expect((await users.get('ada'))?.value).toEqual({ credits: 13 })
})

describe.each(['openStore', 'connectStore', 'thread'])('%s:', (kind) => {
  test('keys expire, and counters are JSON and text', async () => {
    const store = await open(kind)
    const changes = store.watch({ prefix: 'cache/' })
    await store.put('cache/page', 1, { ttl: '50ms' })
    expect((await changes.next()).value).toMatchObject({ kind: 'put' })
    expect((await changes.next()).value).toMatchObject({ kind: 'delete', key: 'cache/page' })
    await store.typed('', textCodec).put('count', '41\n')
    expect(await store.increment('count')).toBe(42)
    expect(await store.get('count')).toMatchObject({ value: 42 })
  })

  test('watch and observe report a bad value and continue, and get throws', async () => {
    const store = await open(kind)
    const sizes = store.typed('config/', (value) => {
      if (typeof value === 'number') return value
      throw new TypeError('no number')
    })
    const errors: string[] = []
    const onError = (error: unknown, key: string) => errors.push(`${key} ${(error as Error).name}`)
    const changes = sizes.watch({ prefix: '' }, { onError, signal: undefined })
    await store.typed('', textCodec).put('config/text', 'dark')
    await store.put('config/string', 'dark')
    await sizes.put('good', 1)
    expect((await changes.next()).value).toMatchObject({ entry: { key: 'good' } })
    expect(errors.splice(0)).toEqual(['text JsonError', 'string TypeError'])
    const states = sizes.observe({ prefix: '' }, { onError })
    expect((await states.next()).value).toMatchObject([{ key: 'good' }])
    await sizes.put('text', 2)
    expect((await states.next()).value).toMatchObject([{ key: 'good' }, { key: 'text' }])
    expect(errors).toEqual(['string TypeError', 'text JsonError'])
    await expect(sizes.get('string')).rejects.toThrow('no number')
  })

  test('the keys of locks are not among the data, also for a watch that begins later', async () => {
    const store = await open(kind)
    const [orders, all] = [store.typed('orders/'), { prefix: '' }]
    await orders.put('17/0123456789abcdef', 1)
    const [early, states] = [orders.watch(all), orders.observe(all)]
    const late = await store.lock('orders/17', async () => {
      expect(await keysOf(orders.entries(all))).toEqual(['17/0123456789abcdef'])
      expect(
        await keysOf(orders.typed('', textCodec).entries(all, { internal: true })),
      ).toHaveLength(2)
      expect((await states.next()).value).toHaveLength(1)
      return orders.watch(all)
    })
    const nextState = states.next()
    await orders.get('17')
    await orders.delete('17/0123456789abcdef')
    for (const changes of [early, late]) {
      const { value } = await changes.next()
      expect(value).toMatchObject({ kind: 'delete', key: '17/0123456789abcdef' })
    }
    expect((await nextState).value).toEqual([])
  })
})

test('without onError, a watch and observe throw for a bad value, as get does', async () => {
  const store = await open()
  const changes = store.watch('theme')
  await store.typed('', textCodec).put('theme', 'dark')
  const error = { code: 'NOT_JSON', message: expect.stringContaining("'theme'") }
  await expect(changes.next()).rejects.toMatchObject(error)
  await expect(store.observe({ prefix: '' }).next()).rejects.toMatchObject(error)
})

test.each([
  '{"id":9007199254740993}',
  '{"id":[-1152921504606846976]}',
  '{"text":"\\\\","price":12345678901.23456789}',
])('update refuses to round a number in %s', async (text) => {
  const store = await open()
  const texts = store.typed('', textCodec)
  await texts.put('k', text)
  const refused = store.update('k', (value) => ({ ...Object(value), paid: true }))
  await expect(refused).rejects.toMatchObject({ code: 'NOT_JSON', outcome: 'notApplied' })
  expect(await texts.update('k', (value) => `${value} `)).toBe(`${text} `)
})

test.each([
  JSON.stringify([2 ** 53, 2 ** 60, -(2 ** 69), 2 ** 100, 0.1 + 0.2, 1 / 3e5, Number.MIN_VALUE]),
  '["9007199254740993","\\"9007199254740993"]',
  '[0.10000000000000001,1.500000000000000000000,1000000000000000000000000]',
])('update accepts the numbers in %s', async (text) => {
  const store = await open()
  await store.typed('', textCodec).put('k', text)
  expect(await store.update('k', (value) => value)).toEqual(JSON.parse(text))
})

test('an entry can be sent as JSON, and still equals a plain object', async () => {
  const store = await open()
  const lease = await store.lease('1h')
  await store.put('k', { a: 1 }, { lease })
  const entry = await store.get('k')
  expect(entry).toStrictEqual({ ...entry, leaseId: lease.id })
  expect(JSON.parse(JSON.stringify(entry))).toEqual({ ...entry, leaseId: `${lease.id}` })
})

test('errors name the call and the whole key, and tell whether it was applied', async () => {
  const store = await open()
  const [keys, signal] = [store.typed('a/'), AbortSignal.abort()]
  await store.typed('', textCodec).put('a/text', 'dark')
  const failures: [() => Promise<unknown>, string, string][] = [
    [() => keys.get('k', { signal }), 'ABORTED', "get 'a/k': "],
    [() => keys.put('k', new Map()), 'NOT_JSON', "put 'a/k': "],
    [() => keys.put('k', 1, { ttl: '1 month' }), 'INVALID_OPTION', "put 'a/k': ttl must be"],
    [() => keys.putIfAbsent('k', 1, { ttl: -1 }), 'INVALID_OPTION', "putIfAbsent 'a/k': ttl"],
    [() => keys.increment('k', 0.5), 'INVALID_OPTION', "increment 'a/k': by must be"],
    [() => keys.increment('text'), 'notInteger', "increment 'a/text': "],
    [() => keys.update('k', () => 1, { signal }), 'ABORTED', "update 'a/k': "],
    [() => keys.delete({ prefix: 'k' }, { signal }), 'ABORTED', "delete { prefix: 'a/k' }: "],
  ]
  for (const [call, code, text] of failures) {
    const message = expect.stringContaining(text)
    await expect(call()).rejects.toMatchObject({ code, outcome: 'notApplied', message })
  }
  const transaction = keys.transaction({ do: [{ put: 'k', value: 1 }, { get: 'text' }] })
  await expect(transaction).rejects.toMatchObject({ code: 'NOT_JSON', outcome: 'applied' })
})
