/** How the UDP transport starts, how a start fails, and how it stops. */

import { AssertionError } from 'kontiki/internal/base/assert.js'
import { TransportError } from 'kontiki/internal/cluster/transport/index.js'
import { afterEach, describe, expect, test } from 'vitest'
import { requireLinux } from '../../../test/harness/systems.ts'
import { freePorts, until } from '../../../test/harness/waiting.ts'
import { UdpTransport } from '../../src/udp/udp-transport.ts'
import { plainSocket, server, type UdpCluster, udpCluster } from './udp-cluster.ts'

const closing: (() => unknown)[] = []

afterEach(async () => {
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

describe('the UDP transport', () => {
  async function failure(transport: UdpTransport): Promise<TransportError> {
    closing.push(() => transport.stop())
    const error: unknown = await transport.start(() => undefined).catch((caught) => caught)
    if (!(error instanceof TransportError)) throw new Error(`not refused: ${String(error)}`)
    expect(error.message).not.toContain('\n')
    return error
  }

  test('reports a port in use', async () => {
    const { servers } = await cluster(['127.0.0.1'])
    const own = servers[0] as ReturnType<typeof server>
    const { code, message } = await failure(new UdpTransport(own.id, servers))
    expect(code).toBe('ADDRESS_IN_USE')
    expect(message).toBe(
      `${own.id}: port ${own.port} of 127.0.0.1 is in use; is this server running already?`,
    )
  })

  test('reports an address that this machine does not have', async (t) => {
    requireLinux(t, 'the refusal of a foreign address, which Wine binds')
    const [port] = (await freePorts(1)) as [number]
    const own = server('203.0.113.1', port)
    const { code, message } = await failure(new UdpTransport(own.id, [own]))
    expect(code).toBe('ADDRESS_NOT_AVAILABLE')
    expect(message).toContain(`${own.id}: this machine does not have the address 203.0.113.1; `)
  })

  test('reports that the server’s own name does not resolve', async () => {
    const servers = [server('server1', 1), server('server2', 2)]
    const lookup = async (host: string): Promise<string[]> => {
      if (host === 'server1') throw Object.assign(new Error(), { code: 'ENOTFOUND' })
      return ['127.0.0.1']
    }
    const { code, message } = await failure(new UdpTransport('server1:1', servers, { lookup }))
    expect(code).toBe('NAME_NOT_RESOLVED')
    expect(message).toBe('server1:1: server1 does not resolve (ENOTFOUND)')
  })

  test('reports the operating system’s error for an invalid name', async () => {
    const own = server('no such name', 1)
    expect((await failure(new UdpTransport(own.id, [own]))).code).toBe('NAME_NOT_RESOLVED')
  })

  test('frees its port when it stops, and delivers nothing more', async () => {
    const { ids, servers, transport, arrived } = await cluster(['127.0.0.1', '127.0.0.1'])
    const [a, b] = ids as [string, string]
    await until('the datagram', () => {
      transport(a).send(b, x)
      return arrived(b).length > 0
    })
    const sending = transport(a).send(b, x)
    await transport(b).stop()
    const before = arrived(b).length
    await openSocket('127.0.0.1', servers[1]?.port as number)
    expect([sending, arrived(b).length]).toEqual([undefined, before])
    expect(transport(b).status).toBeNull()
    await transport(b).stop()
  })

  test('does not run if it is stopped at any point of its start', async () => {
    for (let steps = 0; steps < 20; steps++) {
      const [port] = (await freePorts(1)) as [number]
      const own = server('127.0.0.1', port)
      const transport = new UdpTransport(own.id, [own])
      const starting = transport.start(() => undefined)
      for (let i = 0; i < steps; i++) await null
      await transport.stop()
      await starting
      expect(transport.status).toBeNull()
      await openSocket('127.0.0.1', port)
    }
  })

  test('does not bind the port if it is stopped while names are resolved', async () => {
    const [port] = (await freePorts(1)) as [number]
    await openSocket('127.0.0.1', port)
    const own = server('127.0.0.1', port)
    const transport = new UdpTransport(own.id, [own])
    const starting = transport.start(() => undefined)
    await transport.stop()
    await expect(starting).resolves.toBeUndefined()
  })

  test('can be started only once', async () => {
    const { ids, transport } = await cluster(['127.0.0.1'])
    await expect(transport(ids[0] as string).start(() => undefined)).rejects.toThrow(AssertionError)
  })
})
