/** The adapter for Socket.IO, with real servers and clients. */
import {
  BasicTracerProvider,
  InMemorySpanExporter,
  SimpleSpanProcessor,
} from '@opentelemetry/sdk-trace-base'
import { Server } from 'socket.io'
import { describe, expect, test, vi } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { createAdapter } from '../../src/store/adapters/socket-io.ts'
import { openMemoryStore, startPair, startServer, waitForPeers } from './servers.ts'

class User {
  name = 'ada'
  password = 'secret'
  toJSON() {
    return { name: this.name }
  }
}

describe('a broadcast', () => {
  test('reaches only its rooms, its servers and its channel', async () => {
    const { store, a, b } = await startPair()
    const other = await startServer(store, { channel: 'another application' })
    a.io.in(b.socket.id).socketsJoin('room')
    a.io.to('room').emit('inside')
    a.io.except('room').emit('outside')
    a.io.local.emit('local')
    a.io.socketsLeave('room')
    a.io.to('room').emit('empty')
    a.io.emit('all')
    expect(await a.received(3)).toEqual([['outside'], ['local'], ['all']])
    expect(await b.received(2)).toEqual([['inside'], ['all']])
    other.io.emit('own')
    expect(await other.received(1)).toEqual([['own']])
  })

  test('has the same data for local and remote clients, without hidden fields', async () => {
    const { a, b } = await startPair()
    const data = { user: new User(), at: new Date(0), list: [undefined, Number.NaN], count: 1 }
    a.io.emit('text', data)
    a.io.emit('binary', data, { file: new Uint8Array([1, 2, 3]).subarray(1) })
    data.count = 2
    const seen = { user: { name: 'ada' }, at: data.at.toJSON(), list: [null, null], count: 1 }
    for (const { received } of [a, b]) {
      expect(await received(2)).toEqual([
        ['text', seen],
        ['binary', seen, { file: Buffer.from([2, 3]) }],
      ])
    }
  })

  test('keeps its order among direct events and disconnections', async () => {
    const { a, b } = await startPair()
    a.io.emit('first')
    a.socket.emit('second')
    a.io.emit('last')
    a.io.disconnectSockets()
    await waitFor('the end', () => a.client.disconnected && b.client.disconnected)
    expect(a.events.flat()).toEqual(['first', 'second', 'last'])
    expect(b.events.flat()).toEqual(['first', 'last'])
  })

  test('collects acknowledgements', async () => {
    const { a, b } = await startPair()
    a.client.on('ask', (answer) => answer('a'))
    b.client.on('ask', (answer) => answer(Buffer.from('b')))
    const answers = await a.io.timeout(30_000).emitWithAck('ask')
    expect(new Set(answers)).toEqual(new Set(['a', Buffer.from('b')]))
    expect(await a.io.local.timeout(30_000).emitWithAck('ask')).toEqual(['a'])
    expect(await a.io.sockets.adapter.serverCount()).toBe(2)
  })

  test("collects those of remote sockets in the room of a local one's id", async () => {
    const { a, b } = await startPair()
    for (const { client } of [a, b]) client.on('ask', (answer) => answer('yes'))
    b.socket.join(a.socket.id)
    expect(await a.io.to(a.socket.id).timeout(60_000).emitWithAck('ask')).toEqual(['yes', 'yes'])
  })

  test('collects all acknowledgements in a server that has just started', async () => {
    const { store, a, b } = await startPair()
    for (const { client } of [a, b]) client.on('ask', (answer) => answer('yes'))
    const io = new Server({ adapter: createAdapter(store) })
    expect(await io.timeout(30_000).emitWithAck('ask')).toEqual(['yes', 'yes'])
  })

  test.each(['starts', 'leaves'])('is acknowledged while another server %s', async (change) => {
    const { store, a, b } = await startPair()
    const asked = [a, b].map(({ client }) => {
      return new Promise<(answer: string) => void>((resolve) => client.once('ask', resolve))
    })
    const third = new Server({ adapter: createAdapter(store) })
    if (change === 'leaves') {
      // An unanswered request keeps the leaving server subscribed.
      await third.fetchSockets()
      third.serverSideEmit('unanswered', () => {})
      void third.sockets.adapter.close()
      await waitFor('it has left', async () => (await a.io.sockets.adapter.serverCount()) === 2)
    }
    const answers = a.io.timeout(10_000).emitWithAck('ask')
    for (const answer of await Promise.all(asked)) answer('yes')
    expect(await answers).toEqual(['yes', 'yes'])
  })

  test('that is too large or cannot be encoded does not affect the next one', async () => {
    const { a, b } = await startPair()
    expect(() => a.io.emit('invalid', 1n)).toThrow(/BigInt/)
    a.io.emit('large', 'x'.repeat(2 ** 20))
    a.io.emit('next')
    expect((await a.received(2)).map(([name]) => name)).toEqual(['large', 'next'])
    expect(await b.received(1)).toEqual([['next']])
    expect(a.errors).toMatchObject([{ code: 'TOO_LARGE' }])
  })

  test('may have almost 1 MiB of JSON, however many quotes it contains', async () => {
    const { a, b } = await startPair()
    const quotes = '"'.repeat(500_000)
    a.io.emit('text', quotes, Buffer.from('file'))
    a.io.emit('next')
    await b.received(1)
    expect(b.events[0]).toEqual(['text', quotes, Buffer.from('file')])
    expect(a.errors).toEqual([])
  })

  test('that is volatile arrives although it shares a write with others', async () => {
    const { a, b } = await startPair()
    let bursts = 0
    // A pause of the process may drop volatile events, so one complete burst is enough.
    await waitFor('a complete burst', async () => {
      const burst = ++bursts
      a.io.emit('begin', burst)
      for (let event = 0; event < 5; event++) a.io.volatile.emit('typing', burst)
      a.io.emit('end', burst)
      await new Promise((resolve) => b.client.once('end', resolve))
      return b.events.filter(([, number]) => number === burst).length === 7
    })
    expect(b.events.slice(-7).map(([name]) => name)).toEqual([
      'begin',
      ...Array(5).fill('typing'),
      'end',
    ])
  })

  test('gets no false acknowledgement if the real one cannot be sent', async () => {
    const { a, b } = await startPair({ quotaBytes: 16 * 2 ** 20 })
    b.client.on('ask', (answer) => answer('x'.repeat(600_000)))
    const callback = vi.fn()
    a.io.to(b.socket.id).timeout(60_000).emit('ask', callback)
    await waitFor('the report', () => a.errors.length + callback.mock.calls.length > 0)
    expect(callback).not.toHaveBeenCalled()
    expect(a.errors).toMatchObject([{ code: 'noSpace' }])
  })

  test('reaches local clients after the store has closed', async () => {
    const { store, a } = await startPair()
    await store.close()
    a.io.emit('late')
    expect(await a.received(1)).toEqual([['late']])
    expect(a.errors).toMatchObject([{ code: 'CLOSED' }])
  })

  test('of a closing server arrives, and that server is no longer asked', async () => {
    const { a, b } = await startPair()
    a.socket.on('disconnect', () => a.io.emit('left'))
    await a.io.close()
    a.io.emit('late')
    expect(await b.received(2)).toEqual([['left'], ['late']])
    expect(await b.io.sockets.adapter.serverCount()).toBe(1)
  })
})

describe('a request to the other servers', () => {
  test('of serverSideEmit reaches them, and returns their answers', async () => {
    const { a, b } = await startPair()
    const seen: unknown[] = []
    for (const { io } of [a, b]) {
      io.on('note', (user) => seen.push(user))
      io.on('double', (number, answer) => answer(2 * number))
    }
    a.io.serverSideEmit('note', new User())
    expect(await a.io.serverSideEmitWithAck('double', 21)).toEqual([42])
    expect(seen).toEqual([{ name: 'ada' }])
  })

  test('is complete in a server that has just started', async () => {
    const { store } = await startPair()
    const io = new Server({ adapter: createAdapter(store) })
    expect(await io.fetchSockets()).toHaveLength(2)
  })

  test('by allSockets finds the clients of all servers', async () => {
    const { a, b } = await startPair()
    await b.socket.join('room')
    expect(await a.io.allSockets()).toEqual(new Set([a.socket.id, b.socket.id]))
    expect(await a.io.in('room').allSockets()).toEqual(new Set([b.socket.id]))
  })

  test('returns more sockets than fit into one message', async () => {
    const { a, b } = await startPair()
    const added = await Promise.all(Array.from({ length: 150 }, () => b.connect()))
    for (const { socket } of added) socket.data = 'x'.repeat(8000)
    const ids = (await a.io.timeout(60_000).fetchSockets()).map(({ id }) => id)
    expect(ids.sort()).toEqual([a, b, ...added].map(({ socket }) => socket.id).sort())
  })

  test('fails with the reason if a response cannot be sent', async () => {
    const { a, b } = await startPair()
    b.socket.data = { id: 1n }
    await expect(a.io.fetchSockets()).rejects.toThrow(/could not send its response.*BigInt/)
    expect(b.errors.map(String)).toEqual([expect.stringContaining('BigInt')])
  })

  test('ends after requestTimeoutMs', async () => {
    const store = await openMemoryStore()
    const a = await startServer(store, { requestTimeoutMs: 20 })
    await waitForPeers(a, await startServer(store))
    const timers = vi.spyOn(globalThis, 'setTimeout')
    const unanswered = a.io.serverSideEmitWithAck('unanswered')
    const delays = timers.mock.calls.map(([, ms]) => ms)
    timers.mockRestore()
    await expect(unanswered).rejects.toThrow(/^timeout reached/)
    expect(delays).toContain(20)
  })

  test('is answered by a server that lacks the namespace', async () => {
    const { a } = await startPair()
    const namespace = a.io.of('/only-here')
    expect(await namespace.fetchSockets()).toEqual([])
    expect(await namespace.serverSideEmitWithAck('ask')).toEqual([])
    expect(await namespace.timeout(30_000).emitWithAck('ask')).toEqual([])
  })
})

test('dynamic namespaces cost no messages, know their peers, and close separately', async () => {
  const store = await openMemoryStore()
  const channel = store.channel<never>('socket.io')
  const calls = [vi.spyOn(channel, 'publish'), vi.spyOn(channel, 'subscribe')]
  const a = await startServer({ channel: () => channel })
  const b = await startServer(store)
  await waitFor('the peer', async () => (await a.io.fetchSockets()).length === 2)
  b.io.of(/^\/team-/)
  const { client } = await b.connect('/team-7')
  for (const call of calls) call.mockClear()
  for (let team = 0; team < 1000; team++) a.io.of(`/team-${team}`)
  for (const call of calls) expect(call).not.toHaveBeenCalled()
  expect(await a.io.of('/team-7').fetchSockets()).toMatchObject([{ id: client.id }])
  client.close()
  await waitFor('the namespace is removed', () => !b.io._nsps.has('/team-7'))
  a.io.of('/team-7').emit('elsewhere')
  a.io.emit('news')
  expect(await b.received(1)).toEqual([['news']])
})

test('a gap in the channel is reported, and foreign messages are skipped', async () => {
  const store = await openMemoryStore()
  const channel = store.channel<never>('socket.io')
  const gap = Object.assign(new Error('a gap'), { code: 'compacted' })
  vi.spyOn(channel, 'subscribe').mockImplementationOnce(() => {
    throw gap
  })
  const a = await startServer({ channel: () => channel })
  const b = await startServer(store)
  await store.channel('socket.io').publish(null)
  b.io.emit('news')
  expect(await a.received(1)).toEqual([['news']])
  expect(a.errors).toEqual([gap])
})

test('a broadcast has a span, and heartbeats have none', async () => {
  const exporter = new InMemorySpanExporter()
  const provider = new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] })
  const store = await openMemoryStore({ telemetry: { tracer: provider.getTracer('test') } })
  exporter.reset()
  const { io } = await startServer(store)
  await io.fetchSockets()
  io.emit('news')
  await io.close()
  const names = exporter.getFinishedSpans().map(({ name }) => name)
  expect(names).toEqual(['publish'])
})

test('a server that has fallen behind the history continues with new messages', async () => {
  const store = await openMemoryStore()
  const channel = store.channel<null>('socket.io')
  const gap = Object.assign(new Error('a gap'), { code: 'compacted' })
  vi.spyOn(channel, 'subscribe').mockImplementationOnce(async function* () {
    // The store does not have this id, so resuming after it would fail for ever.
    yield { id: '1000000', message: null }
    throw gap
  })
  const a = await startServer({ channel: () => channel as never })
  const b = await startServer(store)
  expect(a.errors).toEqual([gap])
  b.io.emit('news')
  expect(await a.received(1)).toEqual([['news']])
})

test('wrong settings and connection state recovery are refused', async () => {
  const store = await openMemoryStore()
  expect(() => createAdapter(Promise.resolve(store) as never)).toThrow(/await openStore/)
  expect(() => createAdapter(store, { key: 'chat' } as never)).toThrow(/key/)
  expect(() => createAdapter(store, { requestTimeoutMs: 0 })).toThrow(/requestTimeoutMs/)
  const options = { adapter: createAdapter(store), connectionStateRecovery: {} }
  expect(() => new Server(options)).toThrow(/connectionStateRecovery is not supported/)
})
