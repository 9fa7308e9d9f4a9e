/** The limits of connections, one by one, and what happens beyond each, with a real listener. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { describe, expect, test } from 'vitest'
import { turn, until } from '../../../../test/harness/waiting.ts'
import { ByteBudget } from '../../src/cluster/transport/byte-budget.ts'
import { FrameReader } from '../../src/cluster/transport/framing.ts'
import { decodeControlFrame } from '../../src/cluster/transport/handshake.ts'
import { SlotPool } from '../../src/cluster/transport/tcp-listener.ts'
import { connected, newServers, type TcpServer } from './tcp-cluster.ts'
import {
  atEnd,
  closing,
  dial,
  type End,
  framed,
  host,
  type Raw,
  rawClient,
  type Served,
  serve,
} from './tcp-ends.ts'

const mebi = 1024 * 1024

/** The reason that the listener sent before it closed the connection. */
async function refusal(raw: Raw): Promise<string> {
  await until('the connection to be closed', () => raw.isClosed)
  let code = ''
  const reader = new FrameReader(mebi, new ByteBudget(mebi), (bytes, isControl) => {
    const frame = isControl ? decodeControlFrame(bytes) : null
    if (frame?.kind === 'refusal') code = frame.code
  })
  for (const chunk of raw.received) reader.read(chunk)
  return code
}

/** Clients that have each sent `hi`, which has arrived. */
async function greeted({ port, ends }: Served, count: number): Promise<Raw[]> {
  const before = ends.length
  const raws: Raw[] = []
  for (let i = 0; i < count; i++) raws.push(await rawClient(port))
  for (const { socket } of raws) socket.write(framed('hi'))
  await until('all to be heard', () => ends.length === before + count)
  return raws
}

/** Opens a port whose connections use the places of the listener. */
async function otherPort({ listener: { sharedSlots } }: Served): Promise<number> {
  const other = createServer((socket) => {
    sharedSlots.add(socket.on('error', () => {}).once('data', () => sharedSlots.admit(socket)))
  })
  await once(other.listen(0, host), 'listening')
  atEnd(() => void other.close())
  return (other.address() as AddressInfo).port
}

describe('a frame', () => {
  test('above its limit is refused by its length alone', async () => {
    const served = await serve({ clientLimits: { frameBytesMax: 10 } })
    const [raw] = (await greeted(served, 1)) as [Raw]
    raw.socket.write(framed('x'.repeat(10)))
    raw.socket.write(Uint8Array.of(0, 0, 0, 11))
    expect(await refusal(raw)).toBe('FRAME_TOO_LARGE')
    const end = served.ends[0] as End
    expect(await closing(end)).toBe('FRAME_TOO_LARGE')
    expect(end.texts()).toEqual(['hi', 'x'.repeat(10)])
    expect(served.listener.counters.failed).toEqual({ FRAME_TOO_LARGE: 1 })
  })

  test('above its limit may be under way: its sender still receives the reason', async () => {
    const { port } = await serve({ clientLimits: { lingerMs: 60_000 } })
    const raw = await rawClient(port)
    raw.socket.write(framed(Buffer.alloc(32 * mebi)))
    expect(await refusal(raw)).toBe('FRAME_TOO_LARGE')
    // Unread bytes would cause a reset, which could overtake the reason.
    expect(raw.errors).toEqual([])
  })

  test('above its limit is not accepted for sending', async () => {
    const served = await serve({ clientLimits: { frameBytesMax: 10 } })
    await greeted(served, 1)
    const { connection } = served.ends[0] as End
    expect(connection?.send(Buffer.alloc(11))).toBe(false)
    expect(connection?.send(Buffer.alloc(10))).toBe(true)
  })

  test('that never ends, byte by byte, has a time limit', async () => {
    const served = await serve({ clientLimits: { frameTimeoutMs: 50 } })
    const [raw] = (await greeted(served, 1)) as [Raw]
    raw.socket.write(framed('x'.repeat(1_000_000)).subarray(0, 10))
    await until('it to be given up', () => {
      if (!raw.isClosed) raw.socket.write('y')
      return raw.isClosed
    })
    expect(await closing(served.ends[0] as End)).toBe('FRAME_TIMEOUT')
  })

  test('has its own time limit, also if one follows the other at once', async () => {
    const served = await serve({ clientLimits: { frameTimeoutMs: 40 } })
    const [raw] = (await greeted(served, 1)) as [Raw]
    const end = served.ends[0] as End
    // The end of each is sent with the beginning of the next, so that there is always an incomplete
    // frame.
    const [head, tail] = [framed('abc').subarray(0, 5), framed('abc').subarray(5)]
    raw.socket.write(head)
    const began = performance.now()
    await until('a long while', () => {
      raw.socket.write(Buffer.concat([tail, head]))
      return performance.now() - began > 200
    })
    expect(end.isClosed).toBe(false)
  })
})

describe('a client that reads slowly', () => {
  test('or not at all cannot be sent more, and is disconnected in the end', async () => {
    const limits = { sendBufferBytesMax: 4 * mebi, stallTimeoutMs: 60 }
    const served = await serve({ clientLimits: limits })
    const [raw] = (await greeted(served, 1)) as [Raw]
    const end = served.ends[0] as End
    raw.socket.pause()
    const isTaken = (): boolean => end.connection?.send(Buffer.alloc(100_000)) ?? false
    // The buffer is filled within one turn, in which the connection cannot time out.
    while (isTaken());
    expect(served.listener.status.bufferBytes).toBeGreaterThan(3 * mebi)
    expect(served.listener.status.bufferBytes).toBeLessThanOrEqual(4 * mebi)
    // The system's buffers take some megabytes.
    await until('the connection to be closed', () => !isTaken() && end.isClosed)
    expect(await closing(end)).toBe('STALLED')
    expect(served.listener.status.bufferBytes).toBe(0)
    expect(served.listener.counters.framesNotTaken).toBeGreaterThan(0)
  })

  test('stays connected as long as it makes progress, and receives everything', async () => {
    const limits = {
      stallTimeoutMs: 300,
      sendBufferBytesMax: 16 * mebi,
      frameBytesMax: 16 * mebi - 4,
    }
    const served = await serve({ clientLimits: limits })
    const [raw] = (await greeted(served, 1)) as [Raw]
    const end = served.ends[0] as End
    raw.socket.pause()
    raw.received.length = 0
    expect(end.connection?.send(Buffer.alloc(16 * mebi - 4, 'x'))).toBe(true)
    let received = 0
    await until('all to be read', () => {
      received += (raw.socket.read() as Buffer | null)?.length ?? 0
      return received === 16 * mebi
    })
    expect(end.isClosed).toBe(false)
  })

  test('shares a limit with all others', async () => {
    const served = await serve({
      clientLimits: { sendBufferBytesMax: 8 * mebi, stallTimeoutMs: 60_000, lingerMs: 20 },
      buffersBytesMax: 10 * mebi,
    })
    const raws = await greeted(served, 4)
    for (const { socket } of raws) socket.pause()
    for (let round = 0; round < 200; round++) {
      for (const { connection } of served.ends) connection?.send(Buffer.alloc(200_000))
      expect(served.listener.status.bufferBytes).toBeLessThanOrEqual(10 * mebi)
      await turn()
    }
    expect(served.ends.some(({ connection }) => connection?.send(Buffer.alloc(200_000)))).toBe(
      false,
    )
  })
})

describe('a client that sends many requests at once', () => {
  test('without reading the answers is not read until it does', async () => {
    const answer = Buffer.alloc(10_000)
    const served = await serve({}, (end) => end.connection?.send(answer))
    const [raw] = (await greeted(served, 1)) as [Raw]
    raw.socket.pause()
    const count = 5000
    raw.socket.write(Buffer.concat(Array(count).fill(framed('more'))))
    const [end] = served.ends as [End]
    await until('the answers to pile up', () => served.listener.status.bufferBytes > 1_000_000)
    for (let i = 0; i < 100; i++) await turn()
    expect(served.listener.status.bufferBytes).toBeLessThan(2 * mebi)
    expect(end.frames.length).toBeLessThan(count)
    raw.socket.resume()
    await until('all to be heard', () => end.frames.length === count + 1)
    expect(served.listener.counters.framesNotTaken).toBe(0)
  })

  test('and ends the connection is still not read until it reads the answers', async () => {
    const answer = Buffer.alloc(100_000)
    const served = await serve({}, (end) => end.connection?.send(answer))
    const [raw] = (await greeted(served, 1)) as [Raw]
    raw.socket.pause()
    const count = 500
    raw.socket.end(Buffer.concat(Array(count).fill(framed('more'))))
    const [end] = served.ends as [End]
    await until('the answers to pile up', () => end.frames.length > 10)
    for (let i = 0; i < 100; i++) await turn()
    expect(end.frames.length).toBeLessThan(count)
    raw.socket.resume()
    expect(await closing(end)).toBe('')
    expect(end.frames).toHaveLength(count + 1)
  })

  test.each(['write', 'end'] as const)('with %s leaves time between them', async (send) => {
    let turns = 0
    const turnsOf: number[] = []
    const served = await serve({}, () => {
      turnsOf.push(turns)
      const began = performance.now()
      while (performance.now() < began + 1) {
        // A request that takes a while.
      }
    })
    const raw = await rawClient(served.port)
    const count = (): void => {
      turns++
      next = setImmediate(count)
    }
    let next = setImmediate(count)
    raw.socket[send](Buffer.concat(Array(100).fill(framed('work'))))
    await until('all to be done', () => turnsOf.length === 100)
    clearImmediate(next)
    expect(new Set(turnsOf).size).toBeGreaterThanOrEqual(100 / 5)
  })
})

describe('if clients use all the memory that they may use', () => {
  test('small frames of others are still accepted in both directions', async () => {
    const served = await serve({ buffersBytesMax: mebi })
    const [greedy, modest] = (await greeted(served, 2)) as [Raw, Raw]
    greedy.socket.write(framed(Buffer.alloc(mebi + 16 * 1024)).subarray(0, -1))
    await until('the budget to be taken', () => served.listener.status.bufferBytes === mebi)
    const [, end] = served.ends as [End, End]
    const small = framed('x'.repeat(10_000))
    modest.socket.write(small.subarray(0, 5000))
    await turn()
    modest.socket.write(small.subarray(5000))
    await until('it to be heard', () => end.frames.length === 2)
    expect(end.connection?.send(Buffer.alloc(10_000))).toBe(true)
    expect(end.connection?.send(Buffer.alloc(100_000))).toBe(false)
  })
})

test('clients that use all of their memory do not keep servers from connecting', async () => {
  const options = { listener: { buffersBytesMax: 0 } }
  const [a, b] = (await newServers(['a', 'b'], options)) as [TcpServer, TcpServer]
  await connected(a, b)
  a.transport.send('b', Buffer.alloc(mebi))
  await until('it to arrive', () => b.arrivals.length === 1)
})

describe('a client that sends nothing', () => {
  test('from the start is disconnected', async () => {
    const { port, listener, ends } = await serve({ clientLimits: { firstFrameTimeoutMs: 40 } })
    const raw = await rawClient(port)
    await until('it to be given up', () => raw.isClosed)
    expect(ends).toEqual([])
    await until('it to be counted', () => listener.counters.failed.FIRST_FRAME_TIMEOUT === 1)
  })

  test('any more is disconnected', async () => {
    const served = await serve({ clientLimits: { silenceMaxMs: 60 } })
    const [raw] = (await greeted(served, 1)) as [Raw]
    expect(await closing(served.ends[0] as End)).toBe('SILENT')
    await until('it to know', () => raw.isClosed)
  })

  test('but is one of Kontiki’s, and answers pings, stays connected', async () => {
    const { address, listener, ends } = await serve({
      clientLimits: { silenceMaxMs: 200, firstFrameTimeoutMs: 200 },
    })
    const client = dial(address, { limits: { pingAfterMs: 20, silenceMaxMs: 200 } })
    const began = performance.now()
    await until('a long while', () => performance.now() - began > 700)
    expect(client.isClosed).toBe(false)
    client.connection?.send(Buffer.from('still here'))
    await until('it to be heard', () => ends[0]?.frames.length === 1)
    expect(listener.counters.failed).toEqual({})
  })
})

describe('a server that sends nothing', () => {
  test('any more is given up, even if the connection is open', async () => {
    const { address } = await serve()
    const limits = { pingAfterMs: 20, silenceMaxMs: 200 }
    const lost = dial(await silentServer(), { limits })
    const kept = dial(address, { limits })
    expect(await closing(lost)).toBe('SILENT')
    expect(lost.opens).toBe(1)
    expect(kept.isClosed).toBe(false)
  })

  test('and was never reached is given up, too', async () => {
    // A name that never resolves: the attempt neither succeeds nor fails.
    const client = dial('unknown.invalid:1', {
      limits: { connectTimeoutMs: 40 },
      connect: (name, port) => connect({ host: name, port, lookup: () => undefined }),
    })
    expect(await closing(client)).toBe('CONNECT_TIMEOUT')
    expect(client.opens).toBe(0)
  })

  /** Accepts connections and reads nothing, like a suspended process. */
  async function silentServer(): Promise<string> {
    const sockets: Socket[] = []
    const server = createServer({ pauseOnConnect: true }, (socket) => sockets.push(socket))
    server.listen({ host, port: 0 })
    await once(server, 'listening')
    atEnd(() => {
      for (const socket of sockets) socket.destroy()
      server.close()
    })
    return `${host}:${(server.address() as AddressInfo).port}`
  }
})

describe('with the maximum number of clients', () => {
  test('a new one is refused while none of them has been silent for long', async () => {
    const served = await serve({ clientsMax: 3, evictAfterMs: 60_000 })
    await greeted(served, 3)
    // Silent for some sweeps, but not for long.
    const began = performance.now()
    await until('a while', () => performance.now() - began > 100)
    const late = await rawClient(served.port)
    late.socket.write(framed('me too'))
    expect(await refusal(late)).toBe('TOO_MANY_CONNECTIONS')
    expect(served.ends).toHaveLength(3)
    expect(served.listener.status.clients).toBe(3)
  })

  test('the one with the longest silence makes room', async () => {
    const served = await serve({ clientsMax: 3, evictAfterMs: 100 })
    const [first, silent, last] = (await greeted(served, 3)) as [Raw, Raw, Raw]
    // New ones are refused until one has been silent for long enough.
    while (served.listener.counters.evicted === 0) {
      for (const { socket } of [first, last]) socket.write(framed('busy'))
      const late = await rawClient(served.port)
      late.socket.write(framed('me too'))
      await until('it to be let in or refused', () => late.isClosed || served.ends.length === 4)
    }
    expect(await refusal(silent)).toBe('TOO_MANY_CONNECTIONS')
    expect(served.listener.counters.evicted).toBe(1)
    expect(served.listener.status.clients).toBe(3)
    expect(first.isClosed || last.isClosed).toBe(false)
  })

  test('those of other ports take the same places, and make room when silent', async () => {
    const served = await serve({ clientsMax: 1, undecidedMax: 1, evictAfterMs: 100 })
    const port = await otherPort(served)
    const [oldest, silent] = [await rawClient(port), await rawClient(port)]
    await until('the oldest to be closed', () => oldest.isClosed)
    silent.socket.write('hi')
    await until('it to be a client', () => served.listener.status.clients === 1)
    // New ones are refused until it has been silent for long enough.
    while (served.ends.length === 0) {
      const late = await rawClient(served.port)
      late.socket.write(framed('me too'))
      await until('it to be let in or refused', () => late.isClosed || served.ends.length === 1)
    }
    await until('the silent one to be closed', () => silent.isClosed)
  })

  test.each([
    { clientsMax: 2, clientsPerAddressMax: 100 },
    { clientsMax: 100, clientsPerAddressMax: 2 },
  ])('one of another port does not replace one of the own port: %o', async (limits) => {
    const served = await serve({ ...limits, evictAfterMs: 100 })
    const { listener } = served
    const port = await otherPort(served)
    // The client of the own port has the longest silence.
    const [own] = (await greeted(served, 1)) as [Raw]
    const silent = await rawClient(port)
    silent.socket.write('hi')
    await until('it to be a client', () => listener.status.clients === 2)
    while (listener.counters.evicted === 0) {
      const late = await rawClient(port)
      late.socket.write('me too')
      await until(
        'it to be let in or refused',
        () => late.isClosed || listener.counters.evicted > 0,
      )
    }
    await until('one to be closed', () => own.isClosed || silent.isClosed)
    expect([own.isClosed, silent.isClosed]).toEqual([false, true])
  })

  test('those that have sent nothing make room for each other, the oldest first', async () => {
    // One address may have three quarters of the places.
    const served = await serve({ undecidedMax: 6 })
    const raws: Raw[] = []
    for (let i = 0; i < 8; i++) {
      raws.push(await rawClient(served.port))
      await until('it to be taken', () => served.listener.counters.accepted === i + 1)
    }
    for (const raw of raws.slice(0, 3)) expect(await refusal(raw)).toBe('TOO_MANY_CONNECTIONS')
    expect(served.listener.status.undecided).toBe(5)
    expect(raws.slice(3).some(({ isClosed }) => isClosed)).toBe(false)
  })

  test('one address has its own limit', async () => {
    const served = await serve({ clientsMax: 4, clientsPerAddressMax: 2, evictAfterMs: 60_000 })
    await greeted(served, 2)
    const third = await rawClient(served.port)
    third.socket.write(framed('me too'))
    expect(await refusal(third)).toBe('TOO_MANY_CONNECTIONS')
    expect(served.listener.status.clients).toBe(2)
    const places = new SlotPool(4, 3)
    const connections = ['a', 'a', 'a', 'b'].map((address) => ({ address }))
    for (const incoming of connections.slice(0, 3)) places.add(incoming)
    expect([...(places.evictable('a') ?? [])]).toEqual(connections.slice(0, 3))
    expect(places.evictable('b')).toBe(null)
    places.add(connections[3] as { address: string })
    expect([...(places.evictable('c') ?? [])]).toEqual(connections)
  })

  test('clients take half of the files that the process may open, new ones a quarter', async () => {
    const options = { openFilesMax: () => 8, clientsPerAddressMax: 4, evictAfterMs: 60_000 }
    const served = await serve(options)
    expect(served.listener.lowLimit).toBe(
      'this process may have 8 files open, which leaves room for 4 clients instead of 4096; ' +
        'raise the limit to 8192 (ulimit -n, LimitNOFILE of systemd)',
    )
    for (let i = 0; i < 4; i++) await greeted(served, 1)
    const idle: Raw[] = []
    for (let i = 0; i < 6; i++) idle.push(await rawClient(served.port))
    await until('all to have come', () => served.listener.counters.accepted === 10)
    expect(served.listener.status).toMatchObject({ clients: 4, undecided: 2 })
    const late = await rawClient(served.port)
    late.socket.write(framed('me too'))
    expect(await refusal(late)).toBe('TOO_MANY_CONNECTIONS')
    expect((await serve()).listener.lowLimit).toBe(null)
  })

  test('a limit of files that the system does not report causes no warning', async () => {
    expect((await serve({ openFilesMax: () => null })).listener.lowLimit).toBe(null)
  })

  test('a thousand idle clients cost little, and all of them are served', async () => {
    const served = await serve()
    const raws = await greeted(served, 1000)
    expect(served.listener.status).toEqual({
      clients: 1000,
      servers: 0,
      undecided: 0,
      bufferBytes: 0,
    })
    for (const { socket } of raws) socket.write(framed('again'))
    await until('all to be heard', () => served.ends.every((end) => end.frames.length === 2))
    for (const { connection } of served.ends) connection?.send(Buffer.from('answer'))
    await until('all to be answered', () => raws.every(({ received }) => received.length > 0))
    for (const { socket } of raws) socket.destroy()
    await until('all to be gone', () => served.listener.status.clients === 0)
  })

  test('many short connections leave nothing behind', async () => {
    const served = await serve({ clientsMax: 20, undecidedMax: 20, evictAfterMs: 60_000 })
    for (let i = 0; i < 10; i++) {
      const raws = await Promise.all(Array.from({ length: 50 }, () => rawClient(served.port)))
      // Only Linux delivers a connection that was reset before it was accepted.
      if (process.platform !== 'linux') {
        await until('these to have come', () => served.listener.counters.accepted === 50 * (i + 1))
      }
      for (const { socket } of raws) if (!socket.destroyed) socket.write(framed('x'))
      for (const { socket } of raws) socket.resetAndDestroy()
    }
    const { listener } = served
    await until('all to have come', () => listener.counters.accepted === 500)
    await until('all to be gone', () => listener.status.clients + listener.status.undecided === 0)
    expect(listener.status.bufferBytes).toBe(0)
    await greeted(served, 1)
  })
})
