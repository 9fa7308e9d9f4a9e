/** Watches of etcd's API, as `@grpc/grpc-js` sees them. */
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import type { Given, Message } from '../../src/etcd/protocol/messages.ts'
import {
  bytesOf,
  EtcdClient,
  type EtcdServer,
  type EtcdStream,
  openMember,
  textOf,
} from './client.ts'

let etcd: EtcdServer
let client: EtcdClient
let watch: EtcdStream<'WatchRequest', 'WatchResponse'>

beforeAll(async () => {
  etcd = await openMember({}, { progressMs: 100 })
  client = new EtcdClient(etcd.port)
})

beforeEach(() => {
  watch = client.stream('Watch/Watch', ['WatchRequest', 'WatchResponse'])
  return () => watch.cancel()
})

afterAll(async () => {
  client.close()
  await etcd.server.close()
})

function create(key: string, more: Given<'WatchCreateRequest'> = {}): void {
  watch.send({ create_request: { key: bytesOf(key), range_end: bytesOf(`${key}\x7f`), ...more } })
}

async function revisionAfter(put: Promise<Message<'PutResponse'>>): Promise<number> {
  return (await put).header?.revision ?? 0
}

/** The changes in a response: `key=value` for a put, and `-key` for a deletion. */
function changesIn(response: Message<'WatchResponse'> | null): string[] {
  return (response?.events ?? []).map(({ type, kv }) => {
    return type === 0 ? `${textOf(kv?.key)}=${textOf(kv?.value)}` : `-${textOf(kv?.key)}`
  })
}

test('reports changes from now on, those of a transaction together and in order', async () => {
  await client.put('live/before', '0')
  create('live/')
  const created = await watch.next()
  expect(created).toMatchObject({ created: true, watch_id: 0, events: [] })
  const revision = created?.header?.revision ?? 0
  await client.put('live/b', '1')
  await client.txn({
    success: [
      { request_put: { key: bytesOf('live/c'), value: bytesOf('2') } },
      { request_put: { key: bytesOf('live/a'), value: bytesOf('3') } },
      { request_delete_range: { key: bytesOf('live/b') } },
    ],
  })
  const first = await watch.next()
  expect([first?.header?.revision, changesIn(first)]).toEqual([revision + 1, ['live/b=1']])
  expect(changesIn(await watch.next())).toEqual(['live/c=2', 'live/a=3', '-live/b'])
})

test('a crowd of watches gets revisions together, and each only its own events', async () => {
  const keys = Array.from({ length: 40 }, (_, number) => `crowd/${number % 2}/${number}`)
  await Promise.all(keys.map((key) => client.put(key, 'old')))
  const wanted = Array.from({ length: 24 }, (_, id) => {
    return { prefix: `crowd/${['', '0', '1'][id % 3]}`, prev_kv: id % 2 === 0 }
  })
  for (const { prefix, prev_kv } of wanted) create(prefix, { prev_kv })
  for (const _ of wanted) await watch.next()
  await Promise.all(keys.map((key) => client.put(key, 'new')))
  const expected = wanted.map(({ prefix, prev_kv }) => {
    return keys.filter((key) => key.startsWith(prefix)).map((key) => key + (prev_kv ? 'old' : ''))
  })
  const received = wanted.map((): string[] => [])
  let messages = 0
  for (; received.flat().length < expected.flat().length; messages++) {
    const { watch_id = -1, events = [] } = (await watch.next()) ?? {}
    received[watch_id]?.push(
      ...events.map((one) => textOf(one.kv?.key) + textOf(one.prev_kv?.value)),
    )
  }
  expect(received.map((some) => some.sort())).toEqual(expected.map((some) => some.sort()))
  expect(messages).toBeLessThan(expected.flat().length)
})

test('reports the history from a revision on in one message, and then continues', async () => {
  const revision = await revisionAfter(client.put('past/a', '1'))
  await client.put('past/a', '2')
  create('past/', { start_revision: revision, prev_kv: true })
  await watch.next()
  const history = await watch.next()
  expect(changesIn(history)).toEqual(['past/a=1', 'past/a=2'])
  expect(history).toMatchObject({
    header: { revision: revision + 1 },
    events: [{ prev_kv: null }, { prev_kv: { mod_revision: revision } }],
  })
  expect(textOf(history?.events[1]?.prev_kv?.value)).toBe('1')
  await client.delete({ key: bytesOf('past/a') })
  const last = await watch.next()
  expect(changesIn(last)).toEqual(['-past/a'])
  expect(last?.events[0]?.kv?.mod_revision).toBe(revision + 2)
})

test('leaves out changes that the client does not want', async () => {
  create('filter/', { filters: [0] })
  await watch.next()
  await client.put('filter/a', '1')
  await client.put('elsewhere', '1')
  await client.delete({ key: bytesOf('filter/a') })
  expect(changesIn(await watch.next())).toEqual(['-filter/a'])
})

test('refuses invalid watches, and the stream continues', async () => {
  create('a', { watch_id: 7 })
  expect(await watch.next()).toMatchObject({ created: true, watch_id: 7 })
  const refused = { created: true, canceled: true, watch_id: -1 }
  create('a', { watch_id: 7 })
  const duplicate = 'mvcc: duplicate watch ID provided on the WatchStream'
  expect(await watch.next()).toMatchObject({ ...refused, cancel_reason: duplicate })
  create('b', { range_end: bytesOf('a') })
  const empty = 'mvcc: watcher range is empty'
  expect(await watch.next()).toMatchObject({ ...refused, cancel_reason: empty })
  create('b', { start_revision: -1 })
  const compacted = 'etcdserver: mvcc: required revision has been compacted'
  expect(await watch.next()).toMatchObject({ ...refused, cancel_reason: compacted })
  create('b')
  expect(await watch.next()).toMatchObject({ created: true, canceled: false, watch_id: 0 })
})

test('ends a watch whose history is compacted', async () => {
  const revision = await revisionAfter(client.put('old', '1'))
  await client.put('old', '2')
  await client.compact(revision + 1)
  create('old', { start_revision: revision })
  expect(await watch.next()).toMatchObject({ created: true, canceled: false })
  const ended = { canceled: true, compact_revision: revision + 1, cancel_reason: '' }
  expect(await watch.next()).toMatchObject({ ...ended, header: { revision: 0 } })
})

test('ends a watch when the client cancels it', async () => {
  create('cancel')
  create('cancel')
  await watch.next()
  expect((await watch.next())?.watch_id).toBe(1)
  watch.send({ cancel_request: { watch_id: 5 } })
  watch.send({ cancel_request: { watch_id: 0 } })
  expect(await watch.next()).toMatchObject({ canceled: true, watch_id: 0 })
  await client.put('cancel', '1')
  expect(await watch.next()).toMatchObject({ watch_id: 1, events: [{ type: 0 }] })
})

test('reports progress on request, and regularly if a watch is idle', async () => {
  create('idle', { watch_id: 3, progress_notify: true })
  await watch.next()
  const revision = await revisionAfter(client.put('elsewhere', '1'))
  const progress = { watch_id: 3, events: [], created: false, canceled: false }
  let response = await watch.next()
  // The first report can be older than the change.
  while (response?.header?.revision !== revision) response = await watch.next()
  expect(response).toMatchObject(progress)
  watch.send({ cancel_request: { watch_id: 3 } })
  watch.send({ progress_request: {} })
  while (response?.watch_id === 3) response = await watch.next()
  expect(response).toMatchObject({ ...progress, watch_id: -1, header: { revision } })
}, 30_000)

test('reports no progress before the changes up to that revision', async () => {
  const puts = Array.from({ length: 300 }, () => client.put('many', 'v'.repeat(10_000)))
  const first = Math.min(...(await Promise.all(puts)).map(({ header }) => header?.revision ?? 0))
  create('many', { start_revision: first })
  watch.send({ progress_request: {} })
  await watch.next()
  for (let missing = puts.length; missing > 0; ) {
    const { length } = changesIn(await watch.next())
    expect(length).toBeGreaterThan(0)
    missing -= length
  }
  watch.send({ progress_request: {} })
  expect(await watch.next()).toMatchObject({ watch_id: -1, header: { revision: first + 299 } })
})

test('continues after the last request of the client', async () => {
  create('half')
  watch.end()
  await watch.next()
  await client.put('half', '1')
  expect(changesIn(await watch.next())).toEqual(['half=1'])
})

test('splits the changes of a revision if the client asks for it', async () => {
  const value = 'a'.repeat(1_000_000)
  await client.put('large/a', value)
  await client.put('large/b', value)
  create('large/', { fragment: true, prev_kv: true })
  await watch.next()
  await client.delete({ key: bytesOf('large/'), range_end: bytesOf('large0') })
  const first = await watch.next()
  expect([first?.fragment, changesIn(first)]).toEqual([true, ['-large/a']])
  const second = await watch.next()
  expect([second?.fragment, changesIn(second)]).toEqual([false, ['-large/b']])
})

test.each([false, true])('a long history fits into messages (fragments: %s)', async (fragment) => {
  const put = () => revisionAfter(client.put('long', 'a'.repeat(1_000_000)))
  const first = await put()
  const revisions = [first, await put(), await put(), await put(), await put()]
  create('long', { start_revision: first, fragment })
  await watch.next()
  for (const revision of revisions) {
    const response = await watch.next()
    expect(response?.events.map(({ kv }) => kv?.mod_revision)).toEqual([revision])
    expect(response?.fragment).toBe(fragment && revision !== revisions.at(-1))
  }
})

/** Reads a history of several MB on a new stream, which stays open until the test ends. */
async function getsLargeMessage(wanted: Given<'WatchCreateRequest'>): Promise<boolean> {
  const stream = client.stream('Watch/Watch', ['WatchRequest', 'WatchResponse'])
  onTestFinished(() => stream.cancel())
  stream.send({ create_request: wanted })
  await stream.next()
  let response = await stream.next()
  const isLarge = response?.fragment === true
  while (response?.fragment === true) response = await stream.next()
  if (!isLarge) stream.cancel()
  return isLarge
}

test('when a client has read a long history, the next one gets large messages', async () => {
  const put = () => revisionAfter(client.put('read', 'a'.repeat(1_000_000)))
  const wanted = { key: bytesOf('read'), start_revision: await put(), fragment: true }
  await put()
  await waitFor('a large message for the first client', () => getsLargeMessage(wanted))
  await waitFor('a large message for the second client', () => getsLargeMessage(wanted))
})

test('while a client leaves a long history unread, others get small messages', async () => {
  const put = () => revisionAfter(client.put('unread', 'a'.repeat(1_000_000)))
  const wanted = { key: bytesOf('unread'), start_revision: await put(), fragment: true }
  await Promise.all([put(), put(), put()])
  const stalled = client.stream('Watch/Watch', ['WatchRequest', 'WatchResponse'])
  onTestFinished(() => stalled.cancel())
  stalled.send({ create_request: wanted })
  // It is answered after the request before it on the same connection.
  await put()
  watch.send({ create_request: wanted })
  await watch.next()
  expect((await watch.next())?.fragment).toBe(false)
  watch.cancel()
  stalled.cancel()
  await waitFor('a large message after the client has left', () => getsLargeMessage(wanted))
})

test('a server has a limit for the watches of all its streams', async () => {
  const small = await openMember({}, { watchesMax: 3 })
  const own = new EtcdClient(small.port)
  onTestFinished(async () => {
    own.close()
    await small.server.close()
  })
  const open = () => own.stream('Watch/Watch', ['WatchRequest', 'WatchResponse'])
  const [first, second] = [open(), open()]
  const refusalOf = async (stream: typeof watch, key: string) => {
    stream.send({ create_request: { key: bytesOf(key) } })
    return (await stream.next())?.cancel_reason
  }
  const long = 'k'.repeat(1024)
  expect([await refusalOf(first, long), await refusalOf(second, 'k')]).toEqual(['', ''])
  expect(await refusalOf(second, 'k')).toBe('etcdserver: too many watches')
  first.cancel()
  await expect.poll(() => refusalOf(second, long), { timeout: 30_000 }).toBe('')
  second.cancel()
})

test('no progress overtakes a revision that is encoded in several turns', async () => {
  const keys = { key: bytesOf('wide/'), range_end: bytesOf('wide0') }
  const puts = (from: number): Given<'RequestOp'>[] =>
    Array.from({ length: 50 }, (_, at) => ({ request_put: { key: bytesOf(`wide/${from + at}`) } }))
  for (let from = 0; from < 10_000; from += 2500) {
    const parts = Array.from({ length: 50 }, (_, at) => puts(from + 50 * at))
    await client.txn({ success: parts.map((success) => ({ request_txn: { success } })) })
  }
  create('wide/')
  await watch.next()
  let isAsking = true
  const ask = (): void => {
    if (!isAsking) return
    watch.send({ progress_request: {} })
    setImmediate(ask)
  }
  ask()
  const deletion = client.delete(keys)
  let [progress, response] = [0, await watch.next()]
  for (; response?.events.length === 0; response = await watch.next()) {
    progress = response.header?.revision ?? 0
  }
  isAsking = false
  expect(response?.events.length).toBe(10_000)
  expect(progress).toBeLessThan((await deletion).header?.revision ?? 0)
})

test('a stream without watches ends after the last request of its client', async () => {
  create('closed/')
  watch.send({ cancel_request: { watch_id: 0 } })
  watch.end()
  const responses = [await watch.next(), await watch.next(), await watch.next()]
  expect(responses).toMatchObject([{ created: true }, { canceled: true }, null])
})
