/**
 * Real sockets on this machine: servers with UDP transports, other sockets, and free ports for
 * both.
 */
import { createSocket, type Socket, type SocketType } from 'node:dgram'
import { networkInterfaces } from 'node:os'
import type { ServerAddress } from 'kontiki/internal/base/server-address.js'
import type { Arrival, TransportCluster } from '../../../test/harness/transport-acceptance.ts'
import { freePorts } from '../../../test/harness/waiting.ts'
import { type UdpOptions, UdpTransport } from '../../src/udp/udp-transport.ts'

/** Whether this machine can reach itself by IPv6. */
export const hasIPv6: boolean = Object.values(networkInterfaces())
  .flat()
  .some((address) => address?.address === '::1')

/**
 * Whether all of 127.0.0.0/8 belongs to this machine, as on Linux. Elsewhere it may be only
 * 127.0.0.1.
 */
export const hasLoopbackAliases: boolean = process.platform === 'linux'

/** A loopback address with another number, where there are several. */
export function loopback(number: number): string {
  return hasLoopbackAliases ? `127.0.0.${number}` : '127.0.0.1'
}

/** `host:port` as a server's name. */
export function server(host: string, port: number): ServerAddress {
  return { id: host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`, host, port }
}

export interface UdpCluster extends TransportCluster {
  readonly servers: readonly ServerAddress[]
  transport(id: string): UdpTransport
}

/** Servers on these hosts, with one port each. */
export async function udpCluster(
  hosts: readonly string[],
  options: Partial<UdpOptions> = {},
): Promise<UdpCluster> {
  const ports = await freePorts(hosts.length)
  return await start(
    hosts.map((host, i) => server(host, ports[i] as number)),
    options,
  )
}

/** These servers, all of them started. */
export async function start(
  servers: readonly ServerAddress[],
  options: Partial<UdpOptions> = {},
): Promise<UdpCluster> {
  const ids = servers.map(({ id }) => id)
  const arrivals = new Map(ids.map((id) => [id, [] as Arrival[]]))
  const arrived = (id: string): Arrival[] => arrivals.get(id) as Arrival[]
  const transports = new Map(ids.map((id) => [id, new UdpTransport(id, servers, options)]))
  const transport = (id: string): UdpTransport => transports.get(id) as UdpTransport
  const close = async (): Promise<void> => {
    await Promise.all(ids.map((id) => transport(id).stop()))
  }
  try {
    for (const id of ids) {
      await transport(id).start((source, bytes) => arrived(id).push({ source, bytes }))
    }
  } catch (error) {
    await close()
    throw error
  }
  return { ids, servers, transport, arrived, stop: (id) => transport(id).stop(), close }
}

/** A socket without a UdpTransport: a client, or another implementation. */
export async function plainSocket(
  address: string,
  port = 0,
  type: SocketType = address.includes(':') ? 'udp6' : 'udp4',
): Promise<Socket> {
  const socket = createSocket(type)
  await new Promise<void>((resolve, reject) => {
    socket.once('error', reject)
    socket.bind({ address, port, exclusive: true }, resolve)
  })
  return socket
}

/** Sends from such a socket. Resolves when the bytes have been sent. */
export function sendFrom(
  socket: Socket,
  bytes: Uint8Array,
  address: string,
  port: number,
): Promise<void> {
  return new Promise((resolve, reject) => {
    socket.send(bytes, port, address, (error) => (error === null ? resolve() : reject(error)))
  })
}
