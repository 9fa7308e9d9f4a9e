/** Servers that communicate over TCP on this machine, with one listener and one transport each. */

import type { Arrival, TransportCluster } from '../../../../test/harness/transport-acceptance.ts'
import { until } from '../../../../test/harness/waiting.ts'
import {
  defaultBackoff,
  type KnownPeer,
  PeerTransport,
  type PeerTransportOptions,
  type RefusedServer,
} from '../../src/cluster/member/index.ts'
import {
  type GivenTcpOptions,
  TcpDialer,
  type TcpDialerOptions,
  TcpListener,
  type TcpListenerOptions,
} from '../../src/cluster/transport/index.ts'
import { noBoot, type ServerIdentity } from '../../src/consensus/ports/index.ts'
import { atEnd, End, host } from './tcp-ends.ts'

export interface TcpServerOptions {
  readonly port?: number
  readonly listener?: GivenTcpOptions<TcpListenerOptions>
  readonly dialer?: GivenTcpOptions<TcpDialerOptions>
  readonly transport?: Partial<PeerTransportOptions>
}

/** Short pauses between attempts to connect. */
export const briskly: PeerTransportOptions = {
  ...defaultBackoff,
  backoffMaxMs: 50,
  address: '',
  random: Math.random,
}

/** One server, without peers at first. */
export class TcpServer {
  readonly identity: ServerIdentity
  readonly listener: TcpListener
  readonly transport: PeerTransport
  readonly arrivals: Arrival[] = []
  readonly refusals: RefusedServer[] = []
  readonly identified: ServerIdentity[] = []
  readonly clients: End[] = []
  #port: number

  constructor(identity: ServerIdentity, options: TcpServerOptions = {}) {
    this.identity = identity
    this.#port = options.port ?? 0
    this.listener = new TcpListener({ sweepMs: 10, ...options.listener })
    const events = {
      refused: (refusal: RefusedServer, isRepeated: boolean) => {
        if (!isRepeated) this.refusals.push(refusal)
      },
      identified: (peer: ServerIdentity) => this.identified.push(peer),
    }
    const dialer = TcpDialer.betweenServers({ sweepMs: 10, ...options.dialer })
    const transport = { ...briskly, ...options.transport }
    this.transport = new PeerTransport(identity, [], dialer, transport, events)
  }

  get id(): string {
    return this.identity.serverId
  }

  get address(): string {
    return `${host}:${this.#port}`
  }

  async listen(): Promise<void> {
    const client = (): End => {
      const end = new End()
      this.clients.push(end)
      return end
    }
    await this.listener.start(host, this.#port, { client, server: this.transport.accept })
    this.#port = this.listener.port
  }

  /** Connects to its peers, and records what arrives. */
  begin(peers: readonly TcpServer[] = []): void {
    for (const peer of peers) if (peer !== this) this.transport.setPeer(peerOf(peer))
    this.transport.start((source, bytes) => {
      this.arrivals.push({ source, bytes: Uint8Array.from(bytes) })
    })
  }

  async stop(): Promise<void> {
    this.transport.stop()
    await this.listener.stop()
  }

  texts(): string[] {
    return this.arrivals.map(({ bytes }) => Buffer.from(bytes).toString())
  }
}

export function peerOf(server: TcpServer, incarnation = 0): KnownPeer {
  return { id: server.id, address: server.address, incarnation }
}

export function identity(serverId: string, clusterId = '', incarnation = 0): ServerIdentity {
  const knows = { committedConfigurationIndex: 0, isCurrentMember: false, boot: noBoot }
  return { clusterId, serverId, incarnation, standing: 'member', ...knows }
}

/** A server that listens until the test ends. */
export async function newServer(
  who: ServerIdentity | string,
  options: TcpServerOptions = {},
): Promise<TcpServer> {
  const server = new TcpServer(typeof who === 'string' ? identity(who) : who, options)
  atEnd(() => server.stop())
  await server.listen()
  return server
}

/** Servers that know each other. */
export async function newServers(
  ids: readonly string[],
  options: TcpServerOptions = {},
): Promise<TcpServer[]> {
  const servers: TcpServer[] = []
  for (const id of ids) servers.push(await newServer(id, options))
  for (const server of servers) server.begin(servers)
  return servers
}

/** Sends until the text arrives. */
export async function deliver(from: TcpServer, to: TcpServer, words: string): Promise<void> {
  await until(`${words} to arrive`, () => {
    if (to.texts().includes(words)) return true
    from.transport.send(to.id, Buffer.from(words))
    return false
  })
}

/** Waits until all connections of these servers are open. */
export async function connected(...servers: TcpServer[]): Promise<void> {
  await until('all to be connected', () =>
    servers.every((one) => one.transport.status.every(({ normal }) => normal === 'open')),
  )
}

/** For the suite that every Transport must pass. */
export async function tcpCluster(count: number): Promise<TransportCluster> {
  const servers = await newServers(Array.from({ length: count }, (_, i) => `server${i + 1}`))
  const server = (id: string): TcpServer => servers.find((one) => one.id === id) as TcpServer
  return {
    ids: servers.map(({ id }) => id),
    transport: (id) => server(id).transport,
    arrived: (id) => server(id).arrivals,
    stop: (id) => server(id).stop(),
    close: async () => {
      await Promise.all(servers.map((one) => one.stop()))
    },
  }
}
