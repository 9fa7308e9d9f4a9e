/**
 * TCP as the port for connections: complete frames in order, each end reported once, and no
 * callback during a call.
 */
import { describe, expect, test } from 'vitest'
import { freePorts, turn, until } from '../../../../test/harness/waiting.ts'
import { Random } from '../../src/base/random.ts'
import { TcpDialer, TcpListener, TransportError } from '../../src/cluster/transport/index.ts'
import { closing, dial, End, framed, host, rawClient, serve } from './tcp-ends.ts'

const mebi = 1024 * 1024

describe('a client and a server', () => {
  test('exchange complete frames in order, in both directions', async () => {
    const { address, ends } = await serve({}, (end, bytes) => end.connection?.send(bytes))
    const client = dial(address)
    const texts = Array.from({ length: 10_000 }, (_, i) => `frame ${i} ${'x'.repeat(i % 50)}`)
    // Before it is open, too.
    for (const text of texts) expect(client.connection?.send(Buffer.from(text))).toBe(true)
    await until('all to come back', () => client.frames.length === texts.length)
    expect(client.opens).toBe(1)
    expect(ends).toHaveLength(1)
    expect(ends[0]?.texts()).toEqual(texts)
    expect(client.texts()).toEqual(texts)
  })

  test('exchange frames of 8 MiB among small ones', async () => {
    const limits = { frameBytesMax: 8 * mebi, sendBufferBytesMax: 40 * mebi }
    const { address } = await serve({ clientLimits: limits }, (end, bytes) => {
      end.connection?.send(bytes)
    })
    const client = dial(address, { limits })
    const sent = [
      Buffer.from('a'),
      Buffer.alloc(8 * mebi, 'bcd'),
      Buffer.from(''),
      Buffer.from('e'),
    ]
    const all = [...sent, ...sent]
    for (const frame of all) expect(client.connection?.send(frame)).toBe(true)
    await until('all to come back', () => client.frames.length === all.length)
    expect(client.frames.every((frame, i) => frame.equals(all[i] as Buffer))).toBe(true)
  })

  test('receive complete frames, however TCP cuts them up', async () => {
    const { port, ends } = await serve()
    const raw = await rawClient(port)
    const random = new Random('tcp/cuts')
    const texts = Array.from({ length: 300 }, (_, i) => `${i}`.repeat(random.integer(0, 300)))
    const stream = Buffer.concat(texts.map((text) => framed(text)))
    for (let at = 0; at < stream.length; ) {
      const end = at + random.integer(1, 900)
      raw.socket.write(stream.subarray(at, end))
      at = end
      await turn()
    }
    await until('all to arrive', () => ends[0]?.frames.length === texts.length)
    expect(ends[0]?.texts()).toEqual(texts)
  })

  test('receive what was sent before a close, and nothing after it', async () => {
    const { address, ends } = await serve()
    const client = dial(address)
    await until('it to open', () => client.opens === 1)
    for (let i = 0; i < 1000; i++) client.connection?.send(Buffer.from(`${i}`))
    client.connection?.close()
    expect(client.connection?.send(Buffer.from('late'))).toBe(false)
    expect(await closing(client)).toBe('')
    await until('the server to know', () => ends[0]?.isClosed === true)
    expect(ends[0]?.frames).toHaveLength(1000)
    expect(ends[0]?.code).toBe('')
  })

  test('do so even if the server handles it slowly', async () => {
    const { address, ends } = await serve({}, () => {
      // Longer than the requests of one turn may take.
      const doneAt = performance.now() + 2
      while (performance.now() < doneAt);
    })
    const client = dial(address)
    await until('it to open', () => client.opens === 1)
    for (let i = 0; i < 40; i++) client.connection?.send(Buffer.from(`${i}`))
    client.connection?.close()
    await until('the server to know', () => ends[0]?.isClosed === true)
    expect(ends[0]?.frames).toHaveLength(40)
  })

  test('receive no frame after their own close', async () => {
    const { address, ends } = await serve({}, (end) => end.connection?.close())
    const client = dial(address)
    for (let i = 0; i < 10; i++) client.connection?.send(Buffer.from(`${i}`))
    expect(await closing(client)).toBe('')
    await until('the server to know', () => ends[0]?.isClosed === true)
    expect(ends[0]?.texts()).toEqual(['0'])
  })
})

describe('a client that closes', () => {
  test('receives no frame that has already arrived', async () => {
    const { address } = await serve({}, (end) => {
      for (let i = 0; i < 10; i++) end.connection?.send(Buffer.from(`${i}`))
    })
    const client = new End()
    const connection = new TcpDialer().connect(address, {
      opened: () => client.opened(),
      frame: (bytes) => {
        client.frame(bytes)
        connection.close()
      },
      closed: (error) => client.closed(error),
    })
    connection.send(Buffer.from('all of them, please'))
    expect(await closing(client)).toBe('')
    expect(client.texts()).toEqual(['0'])
  })
})

describe('the end of a connection is reported once and later', () => {
  test('if no server accepts it', async () => {
    const client = dial(`${host}:${(await freePorts(1))[0]}`)
    client.connection?.send(Buffer.from('x'))
    expect(client.closings).toEqual([])
    expect(await closing(client)).toBe('CONNECT_FAILED')
    client.connection?.close()
    await turn()
    expect(client.closings).toHaveLength(1)
    expect(client.opens).toBe(0)
    expect(client.closings[0]?.message).toMatch(/^cannot connect to .* \(ECONNREFUSED\)$/)
  })

  test.each(['nowhere', 'host:', 'host:0', 'host:65536', ':1', '::1:5', '', 'a b:c'])(
    'if its address is invalid: %j',
    async (address) => {
      const client = dial(address)
      expect(client.closings).toEqual([])
      expect(client.connection?.send(Buffer.from('x'))).toBe(false)
      expect(await closing(client)).toBe('INVALID_ADDRESS')
      client.connection?.close()
      await turn()
      expect(client.closings).toHaveLength(1)
    },
  )

  test('if it is closed before it is open', async () => {
    const { address } = await serve()
    const dialer = new TcpDialer()
    const client = new End()
    const connection = dialer.connect(address, client)
    connection.close()
    connection.close()
    expect(client.closings).toEqual([])
    expect(connection.send(Buffer.from('x'))).toBe(false)
    expect(await closing(client)).toBe('')
    expect(client.opens).toBe(0)
    expect(dialer.connections).toBe(0)
  })

  test('if the other side resets it, within a frame or between frames', async () => {
    const { port, ends } = await serve()
    const partials = [Buffer.from(''), framed('x').subarray(0, 3), framed('xyz').subarray(0, 5)]
    for (const [i, partial] of partials.entries()) {
      const raw = await rawClient(port)
      raw.socket.write(Buffer.concat([framed('first'), partial]))
      const end = await client(ends, i + 1)
      raw.socket.resetAndDestroy()
      expect(await closing(end)).toBe('CONNECTION_LOST')
    }
  })

  test('if it ends within a frame', async () => {
    const { port, ends } = await serve()
    const raw = await rawClient(port)
    raw.socket.end(Buffer.concat([framed('first'), framed('second').subarray(0, 6)]))
    const end = await client(ends, 1)
    expect(await closing(end)).toBe('CONNECTION_LOST')
    expect(end.texts()).toEqual(['first'])
  })

  test('if the other side is gone at a write', async () => {
    const { port, ends } = await serve()
    const raw = await rawClient(port)
    raw.socket.write(framed('first'))
    const end = await client(ends, 1)
    raw.socket.resetAndDestroy()
    for (let i = 0; !end.isClosed; i++) {
      end.connection?.send(Buffer.alloc(1000))
      if (i % 10 === 0) await turn()
    }
    await turn()
    expect(end.closings).toHaveLength(1)
    expect(end.connection?.send(Buffer.from('x'))).toBe(false)
  })

  async function client(ends: readonly End[], count: number): Promise<End> {
    await until('a client to be heard', () => ends.length === count)
    return ends[count - 1] as End
  }
})

describe('a server that stops', () => {
  test('informs its clients, and releases its port', async () => {
    const { listener, address, port } = await serve()
    const client = dial(address)
    client.connection?.send(Buffer.from('x'))
    await until('it to be let in', () => listener.status.clients === 1)
    await listener.stop()
    expect(await closing(client)).toBe('STOPPING')
    expect(listener.port).toBe(0)
    const next = new TcpListener()
    await next.start(host, port, { client: () => new End(), server: null })
    expect(next.port).toBe(port)
    await next.stop()
  })

  test('does not wait for a client that reads nothing', async () => {
    const { listener, port, ends } = await serve({
      clientLimits: { lingerMs: 30, stallTimeoutMs: 60_000 },
    })
    const raw = await rawClient(port)
    raw.socket.pause()
    raw.socket.write(framed('x'))
    await until('it to be let in', () => ends.length === 1)
    while (ends[0]?.connection?.send(Buffer.alloc(mebi))) await turn()
    await listener.stop()
    expect(ends[0]?.closings).toHaveLength(1)
  })

  test('a port in use is an error in one line', async () => {
    const { port } = await serve()
    const other = new TcpListener()
    const starting = other.start(host, port, { client: () => new End(), server: null })
    await expect(starting).rejects.toThrow(TransportError)
    await expect(starting).rejects.toMatchObject({ code: 'ADDRESS_IN_USE' })
    await other.stop()
  })
})

test('invalid options are refused by name', () => {
  expect(() => new TcpListener({ clientsMax: -1 })).toThrow(/clientsMax/)
  expect(() => new TcpListener({ sweepMs: Number.NaN })).toThrow(/sweepMs/)
  expect(() => new TcpListener({ clientLimits: { frameBytesMax: 2 ** 31 } })).toThrow(
    /frameBytesMax/,
  )
  expect(() => new TcpDialer({ limits: { frameBytesMax: 100 * mebi } })).toThrow(
    /sendBufferBytesMax/,
  )
})

test('a handler that throws ends its own connection, and is counted', async () => {
  const { address, listener, ends } = await serve({}, (end, bytes) => {
    if (bytes[0] === 0) throw new Error('broken')
    end.connection?.send(bytes)
  })
  const [one, other] = [dial(address), dial(address)]
  other.connection?.send(Buffer.from('before'))
  await until('the other to be there', () => other.frames.length === 1)
  one.connection?.send(Uint8Array.of(0))
  await closing(one)
  await until('it to be counted', () => listener.counters.failed.INTERNAL_ERROR === 1)
  expect(ends.find(({ isClosed }) => isClosed)?.closings[0]?.message).toMatch(/handled: broken$/)
  other.connection?.send(Buffer.from('after'))
  await until('the other to go on', () => other.frames.length === 2)
  expect(other.isClosed).toBe(false)
})

test('invalid bytes never affect other connections', async () => {
  const { address, port, listener } = await serve({}, (end, bytes) => end.connection?.send(bytes))
  const good = dial(address)
  const random = new Random('tcp/garbage')
  for (let i = 0; i < 200; i++) {
    const raw = await rawClient(port)
    const length = random.integer(1, 200)
    const bytes = Buffer.from(Array.from({ length }, () => random.integer(0, 255)))
    // Some look like frames, some like control frames.
    const look = random.pick(['frame', 'control', 'neither'])
    if (look === 'frame') bytes.fill(0, 0, Math.min(3, length))
    if (look === 'control') bytes.writeUInt8(0x80, 0)
    raw.socket.end(bytes)
    if (i % 20 === 0) good.connection?.send(Buffer.from(`${i}`))
  }
  await until('all of it to be over', () => listener.status.undecided === 0)
  await until('only one to be left', () => listener.status.clients === 1)
  await until('the good one to be answered', () => good.frames.length === 10)
  expect(listener.status.bufferBytes).toBe(0)
})
