/** The deprecated `KeyValueStore` behaves like a Map, on its own machine and on the store. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import fc from 'fast-check'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import {
  type ByteClient,
  bytesCodecs,
  KeyValueError,
  KeyValueStore,
  KontikiError,
  keyValueMachine,
  openClient,
  openServer,
  openStore,
  textCodec,
} from '../../src/index.ts'
import { decodeStoreCommand, StoreMachine } from '../../src/store/index.ts'

const place = { id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory' } as const

async function onOwnMachine(): Promise<ByteClient> {
  const server = await openServer({
    ...place,
    stateMachine: keyValueMachine(),
    codecs: bytesCodecs,
  })
  onTestFinished(() => server.close())
  return server
}

async function onStore(): Promise<ByteClient> {
  const store = await openStore(place)
  const client = openClient({ servers: [store.server.address], codecs: bytesCodecs })
  onTestFinished(() => client.close().then(() => store.close()))
  return client
}

const textOf = (value?: Uint8Array) => value && Buffer.from(value).toString()

describe.each([
  ['its own machine', onOwnMachine],
  ['the store', onStore],
])('on %s', (_, open) => {
  test('changes have their results, conditions and errors', async () => {
    const store = new KeyValueStore(await open())
    expect(await store.get('a')).toBeNull()
    const created = await store.put('a', 'x', { expectedVersion: 0 })
    const { key, value, ...revision } = (await store.get('a')) ?? expect.unreachable()
    expect(created).toEqual({ kind: 'changed', revision })
    const conflict = { kind: 'conflict', current: revision }
    expect(await store.put('a', 'y', { expectedVersion: 2 })).toEqual(conflict)
    expect(await store.compareAndSet('a', null, 'y')).toEqual(conflict)
    expect(await store.delete('a', { expectedModificationIndex: 0 })).toEqual(conflict)
    const appended = await store.append('a', 'z')
    expect(appended.revision).toMatchObject({ version: 2, createIndex: revision.createIndex })
    expect(await store.get('a')).toMatchObject(appended.revision)
    expect((await store.compareAndSet('a', 'xz', 'é')).kind).toBe('changed')
    await expect(store.increment('a')).rejects.toMatchObject({ code: 'notANumber' })
    await expect(store.increment('n', 0.5)).rejects.toThrow(KeyValueError)
    await expect(store.put('', 'x')).rejects.toMatchObject({ code: 'keyEmpty' })
    await expect(store.list({ limit: 0 })).rejects.toMatchObject({ code: 'outOfRange' })
    const aborted = store.put('b', 'x', { signal: AbortSignal.abort() })
    await expect(aborted).rejects.toMatchObject({ code: 'ABORTED' })
    expect(await store.stats()).toEqual({ keys: 1, bytes: 3 })
    expect(await store.delete('a')).toEqual({ kind: 'deleted', existed: true })
    expect(await store.delete('a')).toEqual({ kind: 'deleted', existed: false })
  })

  test('concurrent changes happen once each, and those of one client in order', async () => {
    const client = await open()
    const [one, other] = [new KeyValueStore(client), new KeyValueStore(client)]
    const changes = [...'abcdefgh'].flatMap((letter) => {
      return [one.append('text', letter), one.increment('n', 3), other.increment('n', -1)]
    })
    await Promise.all(changes)
    expect(textOf((await one.get('text'))?.value)).toBe('abcdefgh')
    expect(textOf((await one.get('n'))?.value)).toBe('16')
  })

  test('pages contain each key of a prefix once, also with large values', async () => {
    const store = new KeyValueStore(await open())
    const keys = Array.from({ length: 12 }, (_, i) => `k/${String(i).padStart(2, '0')}`)
    for (const key of ['j', ...keys, 'l']) await store.put(key, new Uint8Array(500_000))
    for (const settings of [{}, { limit: 5, keysOnly: true }]) {
      const found = []
      for await (const { key } of store.entries({ prefix: 'k/', ...settings })) found.push(key)
      expect(found).toEqual(keys)
    }
    const page = await store.list({ after: 'k/09', limit: 2, keysOnly: true })
    expect([page.entries.map(({ key }) => key), page.next]).toEqual([['k/10', 'k/11'], 'k/11'])
  })
})

test('clients keep working when their servers are migrated to the store', async () => {
  const dataDir = mkdtempSync(join(tmpdir(), 'kontiki-key-value-'))
  onTestFinished(() => rmSync(dataDir, { recursive: true, force: true }))
  const servers = `a=127.0.0.1:${(await freePorts(1))[0]}`
  const settings = { id: 'a', servers, dataDir, bootstrap: true, segmentBytes: 8192 }
  const old = await openServer({
    ...settings,
    stateMachine: keyValueMachine(),
    codecs: bytesCodecs,
  })
  const client = openClient({ servers, codecs: bytesCodecs, timeoutMs: 60_000 })
  const propose = vi.spyOn(client, 'propose')
  const connect = () => new KeyValueStore(client)
  const [reader, counter, writer] = [connect(), connect(), connect()]
  // For the store, this command is one that changes its members.
  const ambiguous = ['config/colors', 'x'.repeat(86)] as const
  await writer.put(...ambiguous)
  expect(decodeStoreCommand(propose.mock.lastCall?.[0] as Uint8Array)).not.toBeNull()
  expect(propose.mock.lastCall?.[1]).toEqual({ session: false })
  await counter.increment('n')
  await reader.get('n')
  await old.close()
  const waiting = counter.increment('n')
  const store = await openStore({ ...settings, values: textCodec })
  onTestFinished(() => client.close().then(() => store.close()))
  expect((await waiting).value).toBe(2)
  expect(textOf((await reader.get('n'))?.value)).toBe('2')
  expect(await writer.put(...ambiguous)).toMatchObject({ revision: { version: 2 } })
  expect(await store.get(ambiguous[0])).toMatchObject({ value: ambiguous[1], version: 2 })
})

test.each([
  ['of the call', {}, { timeoutMs: 500 }],
  ['of the client', { timeoutMs: 500 }, {}],
])('on the store, the timeout %s includes waiting and conflicts', async (_, ofClient, ofCall) => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const [seen, changed] = [new StoreMachine(), new StoreMachine()]
  let index = 0
  // Reads never see the writes, so each change after the first one conflicts.
  const store = new KeyValueStore({
    ...ofClient,
    async query(query, { signal } = {}) {
      if (signal?.aborted) throw new KontikiError('ABORTED', 'notApplied', 'aborted')
      return seen.query(query)
    },
    async propose(command) {
      await new Promise((resolve) => setTimeout(resolve, 10))
      return changed.apply(command, { term: 1, index: ++index })
    },
  })
  const ends: string[] = []
  const put = (settings: object) => {
    store.put('a', 'x', settings).then(
      ({ kind }) => ends.push(kind),
      ({ code, outcome }) => ends.push(`${code} ${outcome}`),
    )
  }
  for (const settings of [ofCall, { timeoutMs: 1000 }, ofCall]) put(settings)
  await vi.advanceTimersByTimeAsync(550)
  expect(ends).toEqual(['changed', 'TIMEOUT notApplied'])
  await vi.advanceTimersByTimeAsync(500)
  expect(ends).toEqual(['changed', 'TIMEOUT notApplied', 'TIMEOUT notApplied'])
})

test('a snapshot has the keys of its moment, whatever changes while it is read', async () => {
  const over = (machine: ReturnType<typeof keyValueMachine>) => {
    const context = { index: 1, term: 1, timeMs: 0 } as Parameters<typeof machine.apply>[1]
    return new KeyValueStore({
      propose: async (command) => machine.apply(command, context),
      query: async (query) => machine.query(query),
    })
  }
  const changes = fc.array(fc.tuple(fc.nat(400).map(String), fc.boolean()), {
    minLength: 500,
    maxLength: 900,
  })
  const property = fc.asyncProperty(changes, changes, async (before, after) => {
    const [machine, restored] = [keyValueMachine(), keyValueMachine()]
    const [store, keys] = [over(machine), new Set<string>()]
    for (const [key, isPut] of before) {
      await (isPut ? store.put(key, '') : store.delete(key))
      if (isPut) keys.add(key)
      else keys.delete(key)
    }
    const snapshot = machine.snapshot()
    for (const [key, isPut] of after) await (isPut ? store.put(key, '') : store.delete(key))
    restored.restore(snapshot)
    expect((await over(restored).list()).entries.map(({ key }) => key)).toEqual([...keys].sort())
    expect(await over(restored).stats()).toEqual({
      keys: keys.size,
      bytes: [...keys].join('').length,
    })
  })
  await fc.assert(property, { numRuns: 5, seed: 1 })
})
