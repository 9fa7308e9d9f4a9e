/** When the UDP transport resolves names, and when it does not. */
import dns from 'node:dns'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { freePorts, until } from '../../../test/harness/waiting.ts'
import { UdpTransport } from '../../src/udp/udp-transport.ts'
import { plainSocket, sendFrom, server, type UdpCluster, udpCluster } from './udp-cluster.ts'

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

describe('names', () => {
  test('are resolved at the start, and not for every datagram', async () => {
    const names: string[] = []
    const lookup = async (host: string): Promise<string[]> => {
      names.push(host)
      return ['127.0.0.1']
    }
    const { ids, transport, arrived } = await cluster(['server1', 'server2'], { lookup })
    const [a, b] = ids as [string, string]
    const atStart = names.length
    const asked = vi.spyOn(dns, 'lookup')
    await until('a hundred', () => {
      transport(a).send(b, x)
      return arrived(b).length >= 100
    })
    expect(atStart).toBe(4)
    expect(names.length).toBe(atStart)
    // Not even for an address, which Node would resolve as well.
    expect(asked.mock.calls.filter(([host]) => host === '127.0.0.1')).toEqual([])
  })

  test('of a peer are looked up again until they resolve', async () => {
    const ports = (await freePorts(2)) as [number, number]
    const servers = [server('127.0.0.1', ports[0]), server('server2', ports[1])]
    const [a, b] = servers.map(({ id }) => id) as [string, string]
    let isKnown = false
    const lookup = async (): Promise<string[]> => {
      if (!isKnown) throw Object.assign(new Error(), { code: 'ENOTFOUND' })
      return ['127.0.0.1']
    }
    const warnings: string[] = []
    const warn = (text: string) => warnings.push(text)
    const transport = new UdpTransport(a, servers, { resolveIntervalMs: 1, lookup, warn })
    closing.push(() => transport.stop())
    await transport.start(() => undefined)
    transport.send(b, x)
    expect(transport.counters.sendDroppedUnresolved).toBe(1)
    await until('several lookups', () => transport.counters.resolutionFailures > 2)
    expect(warnings).toEqual([
      `${b}: server2 does not resolve (ENOTFOUND); trying again every 0.001 s`,
    ])

    const peer = await openSocket('127.0.0.1', ports[1])
    const arrived: Uint8Array[] = []
    peer.on('message', (bytes) => arrived.push(bytes))
    isKnown = true
    await until('the address', () => warnings.length === 2)
    expect(warnings[1]).toBe(`${b} is at 127.0.0.1 now`)
    transport.send(b, x)
    await until('the datagram', () => arrived.length === 1)
  })

  /** A server at 127.0.0.1, and server2, which has a distant address until it is moved here. */
  async function withMovingPeer(resolveIntervalMs: number) {
    const ports = (await freePorts(2)) as [number, number]
    const servers = [server('127.0.0.1', ports[0]), server('server2', ports[1])]
    const [a, b] = servers.map(({ id }) => id) as [string, string]
    const names: { server2: string | null } = { server2: '203.0.113.2' }
    let asked = 0
    const lookup = async (): Promise<string[]> => {
      asked++
      if (names.server2 === null) throw Object.assign(new Error(), { code: 'EAI_AGAIN' })
      return [names.server2]
    }
    const transport = new UdpTransport(a, servers, { resolveIntervalMs, lookup })
    closing.push(() => transport.stop())
    const sources: unknown[] = []
    await transport.start((source) => sources.push(source))
    return { transport, names, sources, ports, b, asked: () => asked }
  }

  test('of a peer that has moved are resolved again after it has sent something', async () => {
    const { transport, names, sources, ports, b } = await withMovingPeer(0)
    const peer = await openSocket('127.0.0.1', ports[1])
    names.server2 = '127.0.0.1'
    await sendFrom(peer, x, '127.0.0.1', ports[0])
    await until('the resolution', () => transport.counters.resolutions === 1)
    await sendFrom(peer, x, '127.0.0.1', ports[0])
    await until('both', () => sources.length === 2)
    expect(sources).toEqual([
      { kind: 'client', address: `127.0.0.1:${ports[1]}` },
      { kind: 'server', id: b },
    ])
    expect(transport.status?.peers).toEqual([{ id: b, address: `127.0.0.1:${ports[1]}` }])
  })

  test('of a peer are resolved again if sending fails', async () => {
    const { transport, names, ports, b } = await withMovingPeer(0)
    const peer = await openSocket('127.0.0.1', ports[1])
    const arrived: Uint8Array[] = []
    peer.on('message', (bytes) => arrived.push(bytes))
    names.server2 = '127.0.0.1'
    transport.send(b, x)
    await until('the resolution', () => transport.counters.resolutions === 1)
    expect(transport.counters.sendErrors).toBe(1)
    transport.send(b, x)
    await until('the datagram', () => arrived.length === 1)
  })

  test('that no longer resolve are counted, and the address stays', async () => {
    const { transport, names, b, ports } = await withMovingPeer(0)
    names.server2 = null
    transport.send(b, x)
    await until('the resolution', () => transport.counters.resolutions === 1)
    expect(transport.counters.resolutionFailures).toBe(1)
    expect(transport.status?.peers).toEqual([{ id: b, address: `203.0.113.2:${ports[1]}` }])
  })

  test('are not resolved more often than allowed, whatever fails', async () => {
    const { transport, asked, b } = await withMovingPeer(2 ** 31 - 1)
    for (let i = 1; i <= 20; i++) {
      transport.send(b, x)
      await until('the refusal', () => transport.counters.sendErrors === i)
    }
    await until('the one resolution', () => transport.counters.resolutions === 1)
    transport.send(b, x)
    await until('the refusal', () => transport.counters.sendErrors === 21)
    expect(asked()).toBe(2)
  })

  test('are not resolved because of a client’s port', async () => {
    const { transport, asked, sources, ports } = await withMovingPeer(0)
    const client = await openSocket('127.0.0.1')
    await sendFrom(client, x, '127.0.0.1', ports[0])
    await until('the datagram', () => sources.length === 1)
    expect([asked(), transport.counters.resolutions]).toEqual([1, 0])
  })
})
