/**
 * Which connections are accepted on the port that clients and servers share, depending on the
 * hello.
 */
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { describe, expect, test } from 'vitest'
import { until } from '../../../../test/harness/waiting.ts'
import { serversMax } from '../../src/base/server-address.ts'
import { controlBit } from '../../src/cluster/transport/framing.ts'
import { encodeHello, encodeWelcome } from '../../src/cluster/transport/handshake.ts'
import {
  connected,
  deliver,
  identity,
  newServer,
  newServers,
  peerOf,
  type TcpServer,
} from './tcp-cluster.ts'
import { atEnd, dial, framed, host, rawClient } from './tcp-ends.ts'

function text(words: string): Uint8Array {
  return Buffer.from(words)
}

describe('a server is accepted', () => {
  test.each<[string, string, TcpServerIdentities]>([
    ['another cluster', 'OTHER_CLUSTER', { a: ['a', 'red'], b: ['b', 'blue'] }],
    ['another server', 'OTHER_SERVER', { a: ['a'], b: ['c'] }],
    ['a server with the same name', 'SAME_SERVER', { a: ['b'], b: ['b'] }],
    ['a server that has lost its data', 'DATA_LOST', { a: ['a', '', 2], b: ['b'], known: 1 }],
    [
      'one that knew this server before it lost its data',
      'OTHER_INCARNATION',
      { a: ['a'], b: ['b', '', 2], wanted: 1 },
    ],
  ])('not %s', async (_, code, { a: ours, b: theirs, known = 0, wanted = 0 }) => {
    const a = await newServer(identity(...ours))
    const b = await newServer(identity(...theirs))
    b.begin()
    if (known > 0) b.transport.setPeer({ id: 'a', address: '', incarnation: known })
    a.begin()
    a.transport.setPeer({ id: 'b', address: b.address, incarnation: wanted })
    await until('both to tell', () => a.refusals.length > 0 && b.refusals.length > 0)
    expect(a.refusals[0]).toMatchObject({ by: 'peer', peer: 'b', code, remote: b.address })
    expect(b.refusals[0]).toMatchObject({ by: 'us', peer: ours[0], code })
    expect(b.refusals[0]?.text).toBe(a.refusals[0]?.text)
    // It connects again and again with the same answer, which is reported only once.
    await until('more attempts', () => a.transport.counters.refused > 3)
    expect(a.refusals).toHaveLength(1)
    a.transport.send('b', text('never'))
    expect(b.arrivals).toEqual([])
    expect(a.transport.status[0]?.normal).not.toBe('open')
  })

  interface TcpServerIdentities {
    readonly a: Parameters<typeof identity>
    readonly b: Parameters<typeof identity>
    /** The incarnation of a that b knows, and that of b that a knows. */
    readonly known?: number
    readonly wanted?: number
  }

  describe('if two servers disagree about an incarnation', () => {
    // b has another data directory than a expects. The server with the later configuration decides,
    // if that configuration names its own directory: only then was it added.
    test.each<[string, boolean, number, boolean, number]>([
      ['the later configuration decides if it names the directory', true, 12, true, 9],
      ['an earlier one does not decide', false, 9, true, 12],
      ['nor does the same one', false, 9, true, 9],
      ['nor does a later one that does not name it', false, 12, false, 9],
    ])('%s', async (_, isAccepted, committedConfigurationIndex, isCurrentMember, known) => {
      const a = await newServer({
        ...identity('a', 'red', 1),
        committedConfigurationIndex: known,
        isCurrentMember: true,
      })
      const b = await newServer({
        ...identity('b', 'red', 7),
        committedConfigurationIndex,
        isCurrentMember,
      })
      a.begin()
      b.begin()
      a.transport.setPeer(peerOf(b, 5))
      b.transport.setPeer(peerOf(a, 1))
      if (isAccepted) {
        await deliver(a, b, 'to it')
        await deliver(b, a, 'from it')
        expect([...a.refusals, ...b.refusals]).toEqual([])
        return
      }
      const hasReported = (server: TcpServer, by: string, code: string): boolean =>
        server.refusals.some((one) => one.by === by && one.code === code)
      await until('each to turn the other away', () => {
        return hasReported(a, 'us', 'DATA_LOST') && hasReported(a, 'peer', 'OTHER_INCARNATION')
      })
      expect([...a.arrivals, ...b.arrivals]).toEqual([])
    })

    test('a removed server with an older configuration is informed and rejected', async () => {
      // a was removed and added again with another directory. Only b has received that.
      const a = await newServer({
        ...identity('a', 'red', 1),
        committedConfigurationIndex: 9,
        isCurrentMember: true,
      })
      const b = await newServer({
        ...identity('b', 'red', 7),
        committedConfigurationIndex: 12,
        isCurrentMember: true,
      })
      a.begin()
      b.begin()
      b.transport.setPeer(peerOf(a, 2))
      a.transport.setPeer(peerOf(b, 7))
      await until('it to be told', () => a.refusals.some(({ code }) => code === 'DATA_LOST'))
      expect([...a.arrivals, ...b.arrivals]).toEqual([])
    })
  })

  test('as soon as its new incarnation is known', async () => {
    const a = await newServer(identity('a', 'red', 2))
    const b = await newServer(identity('b', 'red', 7))
    a.begin()
    b.begin()
    b.transport.setPeer({ id: 'a', address: a.address, incarnation: 1 })
    a.transport.setPeer(peerOf(b, 7))
    await until('it to be refused', () => b.refusals.length > 0)
    b.transport.setPeer(peerOf(a, 2))
    await deliver(a, b, 'known')
    await deliver(b, a, 'known as well')
    expect(b.identified).toContainEqual(identity('a', 'red', 2))
  })

  test('with any cluster and incarnation, if none is known yet', async () => {
    const a = await newServer(identity('a', '', 0))
    const b = await newServer(identity('b', 'red', 7))
    a.begin([b])
    b.begin()
    b.transport.setPeer({ id: 'a', address: a.address, incarnation: 5 })
    await deliver(a, b, 'one')
    await deliver(b, a, 'two')
  })

  test('but a server that answers in the place of a peer is sent nothing', async () => {
    const a = await newServer('a')
    const answers = await rawServer((socket) => {
      socket.write(framed(encodeWelcome(identity('c', '', 0)), controlBit))
    })
    a.begin()
    a.transport.setPeer({ id: 'b', address: answers, incarnation: 0 })
    await until('it to be told', () => a.refusals.length > 0)
    expect(a.refusals[0]).toMatchObject({ by: 'peer', peer: 'b', code: 'OTHER_SERVER' })
  })

  test('but an endpoint that answers with something else is not a server', async () => {
    const a = await newServer('a')
    const answers = await rawServer((socket) => socket.write('HTTP/1.1 400 Bad Request\r\n\r\n'))
    a.begin()
    a.transport.setPeer({ id: 'b', address: answers, incarnation: 0 })
    const { transport } = a
    await until('it to be given up', () => transport.counters.disconnected > 1)
    expect(transport.status[0]?.lastError).not.toBeNull()
  })

  async function rawServer(onHello: (socket: Socket) => void): Promise<string> {
    const server = createServer((socket) => {
      socket.on('error', () => undefined)
      socket.once('data', () => onHello(socket))
    })
    await new Promise<void>((resolve) => server.listen({ host, port: 0 }, resolve))
    atEnd(() => server.close())
    return `${host}:${(server.address() as AddressInfo).port}`
  }

  test('clients use the same port', async () => {
    const [a, b] = (await newServers(['a', 'b'])) as [TcpServer, TcpServer]
    await connected(a, b)
    const client = dial(b.address)
    client.connection?.send(text('hello from a client'))
    await until('the client to be heard', () => b.clients[0]?.frames.length === 1)
    expect(b.listener.status).toMatchObject({ clients: 1, servers: 1 })
    await deliver(a, b, 'still here')
    expect(b.clients[0]?.texts()).toEqual(['hello from a client'])
  })

  test('clients that send a late hello, and incomplete hellos, are rejected', async () => {
    const b = await newServer('b')
    b.begin()
    const from = identity('a')
    const hello = {
      kind: 'hello',
      lane: 'normal',
      from,
      address: '',
      to: 'b',
      toIncarnation: 0,
    } as const
    const whole = encodeHello(hello)
    for (const stream of [
      Buffer.concat([framed('a client'), framed(whole, controlBit)]),
      framed(whole.subarray(0, 5), controlBit),
      Buffer.concat([framed(whole, controlBit), framed(whole, controlBit)]),
    ]) {
      const raw = await rawClient(b.listener.port)
      raw.socket.write(stream)
      await until('it to be sent away', () => raw.isClosed)
    }
    const { failed } = b.listener.counters
    await until('all to be counted', () => failed.NOT_OUR_PROTOCOL === 3)
    expect(Object.keys(failed)).toEqual(['NOT_OUR_PROTOCOL'])
    expect(b.arrivals).toEqual([])
  })

  test('all servers of the longest list are accepted, with two connections each', async () => {
    const b = await newServer('b')
    b.begin()
    const peers = Array.from({ length: serversMax - 1 }, (_, i) => identity(`s${i}`))
    for (const from of peers) {
      for (const lane of ['normal', 'bulk'] as const) {
        const hello = { kind: 'hello', lane, from, address: '', to: 'b', toIncarnation: 0 } as const
        const raw = await rawClient(b.listener.port)
        raw.socket.write(framed(encodeHello(hello), controlBit))
      }
    }
    await until('all to be let in', () => b.listener.status.servers === 2 * peers.length)
    expect(b.listener.counters.failed).toEqual({})
  })

  test('a peer that connects again replaces its older connection', async () => {
    const b = await newServer('b')
    b.begin()
    const from = identity('a')
    const hello = {
      kind: 'hello',
      lane: 'normal',
      from,
      address: '',
      to: 'b',
      toIncarnation: 0,
    } as const
    const older = await rawClient(b.listener.port)
    older.socket.write(framed(encodeHello(hello), controlBit))
    await until('it to be let in', () => b.listener.status.servers === 1)
    const newer = await rawClient(b.listener.port)
    newer.socket.write(Buffer.concat([framed(encodeHello(hello), controlBit), framed('new')]))
    await until('the older one to be ended', () => older.isClosed)
    await until('the newer one to be heard', () => b.arrivals.length === 1)
    expect(newer.isClosed).toBe(false)
    const { failed } = b.listener.counters
    await until('it to be counted', () => failed.REPLACED === 1)
  })
})
