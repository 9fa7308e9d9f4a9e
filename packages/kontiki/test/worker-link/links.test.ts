/** One list of tests for every kind of link to a member. */
import { describe, expect, test } from 'vitest'
import {
  type AtEnd,
  alias,
  directory,
  kontiki,
  open,
} from '../../../../test/harness/built-stores.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import type { StoreSettings } from '../../src/index.ts'

type Settings = Partial<StoreSettings<string>>

const place = { id: 'a', servers: { a: '127.0.0.1:0' }, bootstrap: true, values: kontiki.textCodec }

async function beside(settings: Settings, atEnd: AtEnd, pathOf: typeof alias) {
  const dataDir = directory(atEnd)
  const holder = await open({ ...place, ...settings, dataDir }, atEnd)
  const store = await open({ ...place, ...settings, dataDir: pathOf(dataDir, atEnd) }, atEnd)
  return { holder, store }
}

const kinds = {
  'a thread': (settings: Settings, atEnd: AtEnd) => {
    return open({ ...place, ...settings, storage: 'memory', thread: true }, atEnd)
  },
  'a socket': async (settings: Settings, atEnd: AtEnd) =>
    (await beside(settings, atEnd, alias)).store,
  'a second call': async (settings: Settings, atEnd: AtEnd) =>
    (await beside(settings, atEnd, String)).store,
  'the own member after a takeover': async (settings: Settings, atEnd: AtEnd) => {
    const { holder, store } = await beside(settings, atEnd, alias)
    await holder.close()
    await waitFor('the takeover', () => Reflect.get(store.server, 'own') !== null)
    return store
  },
}

// The tests mostly wait, because a single member listens for a while before it bootstraps a
// cluster.
describe.concurrent.each(Object.entries(kinds))('through %s', (_, openLinked) => {
  test('keys, watches, locks and errors are as with the member itself', async (t) => {
    const store = await openLinked({}, t.onTestFinished)
    await store.server.ready()
    const changes = store.watch({ prefix: 'k' })
    const { revision } = await store.put('k', '1')
    const client = kontiki.connectStore({ servers: store.server.address, timeoutMs: 60_000 })
    t.onTestFinished(() => client.close())
    await client.delete('k')
    expect((await changes.next()).value).toMatchObject({ revision, entry: { value: '1' } })
    expect((await changes.next()).value).toEqual({
      kind: 'delete',
      key: 'k',
      revision: revision + 1,
    })
    await store.lock('job', async () => {
      const second = client.lock('job', () => {}, { wait: false })
      await expect(second).rejects.toMatchObject({ code: 'LOCK_BUSY' })
    })
    await store.put('long', 'v'.repeat(1e6))
    expect((await store.get('long'))?.value).toHaveLength(1e6)
    await waitFor('the status', () => store.server.status().role === 'leader')

    await expect(store.put('k', 'v'.repeat(2e6))).rejects.toBeInstanceOf(kontiki.KontikiError)
    const invalid = await store.get('k', { timeoutMs: -1 }).catch((error: unknown) => error)
    expect(invalid).toBeInstanceOf(kontiki.OptionError)
    await expect(store.server.ready({ timeoutMs: -1 })).rejects.toBeInstanceOf(kontiki.OptionError)
    const aborted = store.put('k', 'v', { signal: AbortSignal.abort('why') })
    await expect(aborted).rejects.toMatchObject({ code: 'ABORTED', outcome: 'notApplied' })
    await expect(aborted).rejects.toHaveProperty('cause', 'why')
    expect(await store.get('k')).toBeNull()
  })

  test('without a majority, calls end by timeout, by signal, and all by close', async (t) => {
    const [a, b] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
    const store = await openLinked(
      { servers: { a, b } as Record<string, string> },
      t.onTestFinished,
    )
    const { server } = store
    await expect(server.ready({ timeoutMs: 10 })).rejects.toMatchObject({ code: 'TIMEOUT' })
    const stop = new AbortController()
    const aborted = server.ready({ signal: stop.signal })
    stop.abort()
    await expect(aborted).rejects.toMatchObject({ code: 'ABORTED' })

    const calls = () => {
      const started = [
        server.ready(),
        store.ready(),
        store.put('k', 'v'),
        store.get('k'),
        store.watch('k').next(),
        store.lock('job', () => {}),
      ]
      return Promise.all(started.map((one) => one.then(String, ({ code }) => code)))
    }
    const waiting = calls()
    let closings = 0
    server.on('closed', () => closings++)
    await Promise.all([server.close(), server.close()])
    expect(new Set([...(await waiting), ...(await calls())])).toEqual(new Set(['CLOSED']))
    expect([closings, server.status().role]).toEqual([1, 'stopped'])
  })
})
