/**
 * The UDP transport on real sockets: the senders of datagrams, and what is counted and dropped. The
 * acceptance suite tests what every transport does.
 */

import { afterEach, describe, expect, test, vi } from 'vitest'
import { freePorts, until } from '../../../test/harness/waiting.ts'
import { UdpTransport } from '../../src/udp/udp-transport.ts'
import {
  hasIPv6,
  hasLoopbackAliases,
  loopback,
  plainSocket,
  sendFrom,
  server,
  start,
  type UdpCluster,
  udpCluster,
} from './udp-cluster.ts'

const closing: (() => unknown)[] = []

afterEach(async () => {
  vi.restoreAllMocks()
  for (const close of closing.splice(0).reverse()) await close()
})

async function cluster(...given: Parameters<typeof udpCluster>): Promise<UdpCluster> {
  const made = await udpCluster(...given)
  closing.push(made.close)
  return made
}

async function openSocket(...given: Parameters<typeof plainSocket>) {
  const socket = await plainSocket(...given)
  closing.push(() => new Promise<void>((resolve) => socket.close(() => resolve())))
  return socket
}

const x = Uint8Array.of(120)

test.for(['127.0.0.1', '::1'])(
  'beside a peer at %s, only the own address is bound',
  async (peer, { skip }) => {
    skip(!hasLoopbackAliases, 'needs further loopback addresses')
    skip(peer === '::1' && !hasIPv6, 'needs IPv6')
    const [port, peerPort] = (await freePorts(2)) as [number, number]
    const self = server('127.0.0.1', port)
    const transport = new UdpTransport(self.id, [self, server(peer, peerPort)])
    closing.push(() => transport.stop())
    await transport.start(() => {})
    await expect(openSocket('127.0.0.1', port)).rejects.toMatchObject({ code: 'EADDRINUSE' })
    await expect(openSocket('127.0.0.2', port)).resolves.toBeDefined()
  },
)

test('a datagram whose handler throws is lost and counted', async () => {
  const [port] = (await freePorts(1)) as [number]
  const self = server('127.0.0.1', port)
  const transport = new UdpTransport(self.id, [self])
  closing.push(() => transport.stop())
  const heard: number[] = []
  await transport.start((_, [first = 0]) => {
    if (first === 0) throw new Error('broken')
    heard.push(first)
  })
  const client = await openSocket('127.0.0.1')
  for (const byte of [0, 1]) await sendFrom(client, Uint8Array.of(byte), '127.0.0.1', port)
  await until('the next one', () => heard.length === 1)
  expect(transport.counters).toMatchObject({ received: 2, receiveFailed: 1 })
})

describe('the sender of a datagram', () => {
  test('is a client if the address belongs to no server', async () => {
    const { ids, servers, arrived } = await cluster(['127.0.0.1', '127.0.0.1'])
    const client = await openSocket('127.0.0.1')
    await sendFrom(client, x, '127.0.0.1', servers[0]?.port as number)
    await until('the datagram', () => arrived(ids[0] as string).length > 0)
    expect(arrived(ids[0] as string)[0]?.source).toEqual({
      kind: 'client',
      address: `127.0.0.1:${client.address().port}`,
    })
  })

  test('may be a client of either family on a server that has both', async () => {
    const host = hasIPv6 ? '::1' : '127.0.0.1'
    const { ids, servers, arrived } = await cluster(['127.0.0.1', host])
    const clients = [await openSocket('127.0.0.1'), await openSocket(host)]
    for (const client of clients) {
      await sendFrom(client, x, client.address().address, servers[0]?.port as number)
      const count = clients.indexOf(client) + 1
      await until('the datagram', () => arrived(ids[0] as string).length === count)
    }
    expect(arrived(ids[0] as string).map(({ source }) => source)).toEqual(
      clients.map((client) => {
        const { address, port } = client.address()
        const shown = address === '::1' ? '[::1]' : address
        return { kind: 'client', address: `${shown}:${port}` }
      }),
    )
  })

  test('receives the answer at its own address, by either family', async () => {
    const host = hasIPv6 ? '::1' : '127.0.0.1'
    const made = await cluster(['127.0.0.1', host])
    const [id] = made.ids as [string]
    const heard: string[] = []
    for (const from of ['127.0.0.1', host]) {
      const client = await openSocket(from)
      client.on('message', (bytes, { port }) => heard.push(`${from} ${bytes[0]} ${port}`))
      await sendFrom(client, x, client.address().address, made.servers[0]?.port as number)
    }
    await until('both datagrams', () => made.arrived(id).length === 2)
    for (const { source } of made.arrived(id)) {
      if (source.kind === 'client') made.transport(id).answer(source.address, Uint8Array.of(7))
    }
    await until('both answers', () => heard.length === 2)
    const port = made.servers[0]?.port
    expect(heard.sort()).toEqual([`127.0.0.1 7 ${port}`, `${host} 7 ${port}`].sort())
    made.transport(id).answer('nowhere', x)
    made.transport(id).answer('127.0.0.1:9', new Uint8Array(70_000))
    expect(made.transport(id).counters).toMatchObject({ answersSent: 2, answersDropped: 2 })
  })

  test('is recognized among servers with one port on several addresses', async () => {
    const [port, other] = (await freePorts(2)) as [number, number]
    const second = server(loopback(2), hasLoopbackAliases ? port : other)
    const servers = [server('127.0.0.1', port), second]
    const made = await start(servers)
    closing.push(made.close)
    const [a, b] = made.ids as [string, string]
    made.transport(b).send(a, x)
    await until('the datagram', () => made.arrived(a).length > 0)
    expect(made.arrived(a)[0]?.source).toEqual({ kind: 'server', id: b })
  })

  test('is recognized by its port if another implementation binds all addresses', async () => {
    const [ours, theirs] = (await freePorts(2)) as [number, number]
    const servers = [server('127.0.0.1', ours), server(loopback(2), theirs)]
    const [a, b] = servers.map(({ id }) => id) as [string, string]
    const transport = new UdpTransport(a, servers)
    closing.push(() => transport.stop())
    const sources: unknown[] = []
    await transport.start((source) => sources.push(source))
    const peer = await openSocket('0.0.0.0', theirs)
    await sendFrom(peer, x, '127.0.0.1', ours)
    await until('the datagram', () => sources.length > 0)
    expect(sources).toEqual([{ kind: 'server', id: b }])
    const answers: Uint8Array[] = []
    peer.on('message', (bytes) => answers.push(bytes))
    await until('the answer', () => {
      transport.send(b, x)
      return answers.length > 0
    })
  })

  test('always uses the one socket that is bound to its own address', async () => {
    const { ids, servers, transport } = await cluster([loopback(2), '127.0.0.1'])
    await transport(ids[1] as string).stop()
    const peer = await openSocket('127.0.0.1', servers[1]?.port as number)
    const from: string[] = []
    peer.on('message', (_, { address, port }) => from.push(`${address}:${port}`))
    await until('the datagram', () => {
      transport(ids[0] as string).send(ids[1] as string, x)
      return from.length > 0
    })
    expect(from[0]).toBe(ids[0])
    expect(transport(ids[0] as string).status?.boundTo).toBe(ids[0])
  })
})

describe('limits and counters', () => {
  test('sent and received datagrams are counted', async () => {
    const { ids, transport, arrived } = await cluster(['127.0.0.1', '127.0.0.1'])
    const [a, b] = ids as [string, string]
    transport(a).send(b, new Uint8Array(10))
    transport(a).send(b, new Uint8Array(1372))
    await until('both', () => arrived(b).length === 2)
    await until('their count', () => transport(a).counters.sent === 2)
    expect(transport(a).counters).toMatchObject({ sent: 2, sentBytes: 1382, sentOversize: 0 })
    expect(transport(b).counters).toMatchObject({
      received: 2,
      receivedBytes: 1382,
      receivedFromClients: 0,
    })
  })

  test('datagrams above the normal size are sent, those above UDP’s limit dropped', async () => {
    const { ids, transport, arrived } = await cluster(['127.0.0.1', '127.0.0.1'])
    const [a, b] = ids as [string, string]
    transport(a).send(b, new Uint8Array(1373))
    transport(a).send(b, new Uint8Array(65_508))
    transport(a).send(b, new Uint8Array(65_507))
    await until('both', () => arrived(b).length === 2)
    await until('their count', () => transport(a).counters.sent === 2)
    expect(transport(a).counters).toMatchObject({ sentOversize: 2, sendDroppedTooLarge: 1 })
    expect(arrived(b).map(({ bytes }) => bytes.length)).toEqual([1373, 65_507])
  })

  test('datagrams without a receiver are dropped and counted', async () => {
    const { ids, transport } = await cluster(['127.0.0.1', '127.0.0.1'])
    const [a, b] = ids as [string, string]
    transport(a).send('unknown:1', x)
    transport(a).send(a, x)
    expect(transport(a).counters.sendDroppedUnknownServer).toBe(2)
    await transport(a).stop()
    transport(a).send(b, x)
    expect(transport(a).counters.sendDroppedNotRunning).toBe(1)
    expect(transport(a).counters.sent).toBe(0)
  })

  test('errors of the operating system are counted and named', async () => {
    const [port] = (await freePorts(1)) as [number]
    // Nothing that is bound to loopback leaves this machine.
    const servers = [server('127.0.0.1', port), server('203.0.113.1', port)]
    const [a, b] = servers.map(({ id }) => id) as [string, string]
    const transport = new UdpTransport(a, servers)
    closing.push(() => transport.stop())
    await transport.start(() => undefined)
    transport.send(b, x)
    await until('the refusal', () => transport.counters.sendErrors > 0)
    expect(transport.status?.lastError).toMatch(/^E[A-Z]+$/)
    expect(transport.counters.sent).toBe(0)
  })

  test('a full send queue drops further datagrams', async () => {
    const { ids, transport } = await cluster(['127.0.0.1', '127.0.0.1'])
    const [a, b] = ids as [string, string]
    const { Socket } = await import('node:dgram')
    const queued = vi.spyOn(Socket.prototype, 'getSendQueueSize').mockReturnValue(4 * 1024 * 1024)
    transport(a).send(b, x)
    queued.mockRestore()
    expect(transport(a).counters.sendDroppedQueueFull).toBe(1)
    transport(a).send(b, x)
    await until('the next one', () => transport(a).counters.sent === 1)
  })

  test('clients that fill their inbox lose the oldest datagrams, servers lose none', async () => {
    const options = { clientDatagramsPerTurnMax: 1, clientInboxDatagramsMax: 2 }
    const { ids, servers, transport, arrived } = await cluster(['127.0.0.1', '127.0.0.1'], options)
    const [a, b] = ids as [string, string]
    const client = await openSocket('127.0.0.1')
    // All of these are in the socket's buffer before it is read.
    const port = servers[1]?.port as number
    const sent: Promise<void>[] = []
    for (let i = 0; i < 20; i++) sent.push(sendFrom(client, Uint8Array.of(i), '127.0.0.1', port))
    transport(a).send(b, Uint8Array.of(99))
    await Promise.all(sent)
    await until('all of them', () => transport(b).counters.received === 21)
    await until('the server’s', () =>
      arrived(b).some(({ source, bytes }) => source.kind === 'server' && bytes[0] === 99),
    )
    const dropped = transport(b).counters.receiveDroppedFromClients
    expect(dropped).toBeGreaterThan(0)
    expect(transport(b).counters.receiveDroppedFromServers).toBe(0)
    await until('the rest', () => arrived(b).length === 21 - dropped)
    expect(transport(b).counters.receivedFromClients).toBe(20)
  })

  test('the socket buffer is requested, and its real size is reported', async () => {
    const small = await cluster(['127.0.0.1'], { socketBufferBytes: 65_507 })
    const large = await cluster(['127.0.0.1'])
    const given = (made: UdpCluster): number =>
      made.transport(made.ids[0] as string).status?.receiveBufferBytes as number
    expect(given(small)).toBeGreaterThan(0)
    expect(given(large)).toBeGreaterThan(given(small))
  })
})
