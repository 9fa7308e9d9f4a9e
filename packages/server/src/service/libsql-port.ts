/** The port for libSQL's clients, of `kontiki sql --listen` and `kontiki serve`. */
import { lookup } from 'node:dns/promises'
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { type GrpcServerOptions, openGrpcServer } from '@kontiki/grpc'
import type { HostAndPort } from 'kontiki/internal/base/server-address.js'
import {
  Credentials,
  formatAddress,
  plainAddress,
  type SharedSlots,
} from 'kontiki/internal/cluster/transport/index.js'
import { reasonFor, systemReason } from '../cli/errors.ts'
import { forward, type Handler, refuseWebSocket } from './libsql-http.ts'
import { RefusedTokens } from './sql-tokens.ts'

/** A closing port still answers one request on each connection that sends it within this time. */
export const lastRequestMs = 1000

/** Longer than the idle time of clients' pools, so that no request meets a closing connection. */
const httpIdleMs = 120_000

/** The kernel's buffers hide the progress of a slow reader for minutes. Only a token gets data. */
const stalledMs = 600_000

export interface PortSettings {
  readonly listen: HostAndPort
  /** Without a certificate, the port has no TLS. */
  readonly certificate?: Credentials | undefined
  /** Counts the connections towards a server's `--clients-max`, which keeps files for its log. */
  readonly slots?: SharedSlots
  /** Whether a header `Authorization` has a token of the handler. */
  readonly hasToken: (authorization: string) => boolean
  readonly warn: (line: string) => void
}

export interface LibsqlPort {
  readonly url: string
  /** The address and the port that are bound. */
  readonly address: HostAndPort
  readonly refusedTokens: RefusedTokens
  /** Closes the port, and waits up to `graceMs` until the running requests are answered. */
  close(graceMs: number): Promise<void>
}

/** Reads a certificate and its key, and again when they change. Throws if they are not usable. */
export function loadCertificate(certFile?: string, keyFile?: string): Credentials | undefined {
  if (certFile === undefined || keyFile === undefined) return undefined
  // For `Credentials`, an empty path means that the server needs no such file.
  if (certFile === '' || keyFile === '')
    throw new Error('the path of a certificate or key is empty')
  // The clients are other people's programs, some of which lack TLS 1.3.
  const options = { minVersion: 'TLSv1.2' as const, ALPNProtocols: ['http/1.1'] }
  const rules = { options, checksServers: false }
  return new Credentials({ caFile: '', certFile, keyFile, rules }, null)
}

/**
 * Passes the requests at an address to a handler. Resolves when the port is open. The server is
 * that of etcd's API, for its limits on clients that pipeline, stay silent, or do not read.
 */
export async function openLibsqlPort(
  handler: Handler,
  settings: PortSettings,
): Promise<LibsqlPort> {
  const { listen, certificate, slots, hasToken, warn } = settings
  const refusedTokens = new RefusedTokens(warn)
  const undecided = slots && new UndecidedConnections(slots)
  const http = async (incoming: IncomingMessage, outgoing: ServerResponse): Promise<void> => {
    const { headers, socket } = incoming
    if (headers['sec-websocket-key'] !== undefined) return refuseWebSocket(incoming)
    const address = plainAddress(socket.remoteAddress ?? 'unknown')
    if (undecided?.has(socket) && hasToken(headers.authorization ?? '')) undecided.admit(socket)
    try {
      await forward(handler, incoming, outgoing)
    } catch (error) {
      if (!outgoing.destroyed) warn(reasonFor(error))
      outgoing.destroy()
    }
    if (outgoing.statusCode === 401) refusedTokens.add(address, performance.now())
  }
  const { server, host } = await listenAt(listen, {
    methods: {},
    http,
    httpIdleMs,
    mayPipeline: ({ headers }) => hasToken(headers.authorization ?? ''),
    limits: { stalledMs },
    onError: (error) => warn(reasonFor(error)),
    ...(undecided && { places: { add: (socket) => undecided.add(socket) } }),
    ...(certificate && tlsOptionsOf(certificate, warn)),
  })
  const stopWatching = certificate?.watchExpiry()
  return {
    url: `${certificate ? 'https' : 'http'}://${formatAddress(host, server.port)}`,
    address: { host, port: server.port },
    refusedTokens,
    close: (graceMs) => {
      stopWatching?.()
      return server.close(graceMs, Math.min(graceMs, lastRequestMs))
    },
  }
}

async function listenAt({ host, port }: HostAndPort, options: Omit<GrpcServerOptions, 'port'>) {
  try {
    const { address } = await lookup(host)
    return { server: await openGrpcServer({ ...options, host: address, port }), host: address }
  } catch (error) {
    throw new Error(`cannot listen on port ${port} of ${host}: ${systemReason(error)}`)
  }
}

function tlsOptionsOf(
  certificate: Credentials,
  warn: (line: string) => void,
): Pick<GrpcServerOptions, 'tls' | 'onTlsError'> {
  certificate.warn = warn
  return {
    tls: () => certificate.serverOptions,
    onTlsError: (error, socket) => certificate.handshakeFailed(error, socket),
  }
}

/** The connections that have not sent the token yet, and so have no client's slot. */
class UndecidedConnections {
  readonly #slots: SharedSlots
  /** With TLS, a request has another socket object than its connection, but the same addresses. */
  readonly #byAddresses = new Map<string, Socket>()

  constructor(slots: SharedSlots) {
    this.#slots = slots
  }

  add(socket: Socket): void {
    const key = addressesOf(socket)
    this.#byAddresses.set(key, socket)
    socket.on('close', () => {
      if (this.#byAddresses.get(key) === socket) this.#byAddresses.delete(key)
    })
    this.#slots.add(socket)
  }

  has(socket: Socket): boolean {
    return this.#byAddresses.has(addressesOf(socket))
  }

  admit(socket: Socket): void {
    const key = addressesOf(socket)
    const plain = this.#byAddresses.get(key)
    this.#byAddresses.delete(key)
    if (plain !== undefined) this.#slots.admit(plain)
  }
}

function addressesOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`
}
