/**
 * The options of TCP connections, listeners and dialers, with the reasons for their defaults.
 * Timeouts are counted in sweeps (periodic checks), and can be two sweeps late. A blocked event
 * loop counts as one sweep, so it does not time out connections that it could not read.
 */
import { readFileSync } from 'node:fs'
import { connect as netConnect, type Socket } from 'node:net'
import { serverSilenceMaxMs } from '../../consensus/ports/index.ts'
import { TransportError } from './errors.ts'
import { lookup } from './host-names.ts'
import type { Credentials } from './tls.ts'

/** The limits of one end of one connection. */
export interface ConnectionLimits {
  /** The longest frame, in both directions. */
  readonly frameBytesMax: number
  /** The limit on unsent bytes, at least one frame. Beyond it, `send` returns false. */
  readonly sendBufferBytesMax: number
  /** While more bytes than this wait to be sent, no further requests are read. */
  readonly unreadBytesMax: number
  /** Timeout for opening a connection. */
  readonly connectTimeoutMs: number
  /** Timeout for the first complete frame from the other end. */
  readonly firstFrameTimeoutMs: number
  /** Timeout for receiving one frame, or the next 512 KiB of a longer one. */
  readonly frameTimeoutMs: number
  /** How long pending output may make no progress before the connection is closed. */
  readonly stallTimeoutMs: number
  /** How long the other end may send nothing before the connection is closed. */
  readonly silenceMaxMs: number
  /** The time without input after which a ping is sent; 0 if only the other end sends pings. */
  readonly pingAfterMs: number
  /** How long a connection that this end closes may take to send its remaining output. */
  readonly lingerMs: number
  /** The idle time after which the operating system sends TCP keep-alive probes. */
  readonly keepAliveMs: number
}

const kibi = 1024
const mebi = 1024 * kibi
const noTimeout = Number.POSITIVE_INFINITY

/** The limits of the server's end of a client connection. */
const defaultClientLimits: ConnectionLimits = {
  // A message between client and server has 2 MiB at most.
  frameBytesMax: 2 * mebi,
  // Room for four of the longest responses. A client that needs more reads too slowly.
  sendBufferBytesMax: 8 * mebi,
  // Leaves room for a client that sends many requests before it reads.
  unreadBytesMax: mebi,
  connectTimeoutMs: noTimeout,
  firstFrameTimeoutMs: 10_000,
  // Requires at least 17 KB a second: 512 KiB in 30 s.
  frameTimeoutMs: 30_000,
  stallTimeoutMs: 10_000,
  // Kontiki's own client sends a ping every five seconds. Other clients may be silent between
  // requests.
  silenceMaxMs: 60_000,
  pingAfterMs: 0,
  lingerMs: 1000,
  keepAliveMs: 15_000,
}

/** The limits of the client's end of a connection. */
const defaultDialerLimits: ConnectionLimits = {
  ...defaultClientLimits,
  // A client never stops reading, or both ends could wait for each other to read.
  unreadBytesMax: noTimeout,
  connectTimeoutMs: 3000,
  firstFrameTimeoutMs: noTimeout,
  // The connection is closed after three unanswered pings.
  pingAfterMs: 5000,
  silenceMaxMs: 15_000,
}

/** The limits of both ends of a connection between servers. */
export const defaultServerLimits: ConnectionLimits = {
  // Enough for an entry as large as a client's message, for several entries together, or for a
  // chunk of a snapshot.
  frameBytesMax: 16 * mebi,
  // Raft resends dropped messages, so a longer queue would only hold outdated ones.
  sendBufferBytesMax: 32 * mebi,
  unreadBytesMax: noTimeout,
  connectTimeoutMs: 2000,
  firstFrameTimeoutMs: 10_000,
  frameTimeoutMs: 30_000,
  stallTimeoutMs: 5000,
  // The connection is closed after three unanswered pings, and the server reconnects. TCP itself
  // would keep trying for a quarter of an hour.
  pingAfterMs: 1000,
  silenceMaxMs: serverSilenceMaxMs,
  lingerMs: 1000,
  keepAliveMs: 15_000,
}

export interface TcpListenerOptions {
  readonly clientLimits: ConnectionLimits
  readonly serverLimits: ConnectionLimits
  /**
   * The maximum number of clients, at most half of the files that the process may open. An idle
   * client costs a few kilobytes.
   */
  readonly clientsMax: number
  /** The maximum number of clients from one remote address; null for three quarters of all. */
  readonly clientsPerAddressMax: number | null
  /** A client that has been silent this long may be disconnected to make room for a new client. */
  readonly evictAfterMs: number
  /**
   * The maximum number of connections that have not sent their first frame, at most a quarter of
   * the files that the process may open.
   */
  readonly undecidedMax: number
  /**
   * The maximum number of connections from servers: two from each, and some that are being
   * replaced.
   */
  readonly serversMax: number
  /**
   * The memory for all incomplete and unsent frames of clients, in addition to the 16 KiB that each
   * connection may always use.
   */
  readonly buffersBytesMax: number
  /** Like `buffersBytesMax`, for servers. It is separate, so that clients cannot exhaust it. */
  readonly serverBuffersBytesMax: number
  /**
   * The number of connections that the operating system queues until they are accepted. It may
   * queue fewer.
   */
  readonly backlog: number
  readonly sweepMs: number
  /** The certificate and authorities for TLS; null without TLS. */
  readonly tls: Credentials | null
  /** Returns the number of files that the process may open; null if it is unknown. */
  readonly openFilesMax: () => number | null
}

export const defaultTcpListenerOptions: TcpListenerOptions = {
  clientLimits: defaultClientLimits,
  serverLimits: defaultServerLimits,
  clientsMax: 4096,
  clientsPerAddressMax: null,
  evictAfterMs: 10_000,
  undecidedMax: 4096,
  // The largest cluster, of 100 servers, needs 198 connections.
  serversMax: 256,
  // Room for 64 of the longest requests or responses at the same time.
  buffersBytesMax: 128 * mebi,
  serverBuffersBytesMax: 512 * mebi,
  backlog: 1024,
  sweepMs: 250,
  tls: null,
  openFilesMax,
}

/** Returns the number of files, including sockets, that this process may open; null if unknown. */
function openFilesMax(): number | null {
  let limits: string
  try {
    limits = readFileSync('/proc/self/limits', 'utf8')
  } catch {
    return null
  }
  const [, soft] = /^Max open files +(\S+)/m.exec(limits) ?? []
  return soft === 'unlimited' ? Number.POSITIVE_INFINITY : Number(soft) || null
}

/**
 * The assumed limit of open files without /proc/self/limits. At startup, Node usually raises its
 * limit beyond this value.
 */
export const assumedFilesMax = 4096

/** Opens a connection without TLS. */
type Connect = (host: string, port: number) => Socket

export interface TcpDialerOptions {
  readonly limits: ConnectionLimits
  /** The memory for all connections together, as in {@link TcpListenerOptions}. */
  readonly buffersBytesMax: number
  readonly sweepMs: number
  readonly connect: Connect
  /** The certificate and authorities for TLS; null without TLS. */
  readonly tls: Credentials | null
}

export const defaultTcpDialerOptions: TcpDialerOptions = {
  limits: defaultDialerLimits,
  buffersBytesMax: 512 * mebi,
  sweepMs: 250,
  connect: (host, port) => netConnect({ host, port, lookup }),
  tls: null,
}

/** Any subset of the options, and any subset of the limits in them. */
export type GivenTcpOptions<Options> = {
  readonly [Name in keyof Options]?: Options[Name] extends ConnectionLimits
    ? Partial<ConnectionLimits>
    : Options[Name]
}

/**
 * Returns the defaults, overridden by `given`. Throws {@link TransportError} if a value is invalid.
 */
export function withDefaults<Options extends object>(
  defaults: Options,
  given: GivenTcpOptions<Options>,
): Options {
  const options = { ...defaults } as Record<string, unknown>
  for (const [name, value] of Object.entries(given)) {
    const before = options[name]
    options[name] = isLimits(before)
      ? mergeLimits(before, value as Partial<ConnectionLimits>)
      : value
    if (typeof before === 'number') requireNonNegative(name, value)
  }
  return options as Options
}

function isLimits(value: unknown): value is ConnectionLimits {
  return typeof value === 'object' && value !== null && 'frameBytesMax' in value
}

function mergeLimits(
  defaults: ConnectionLimits,
  given: Partial<ConnectionLimits>,
): ConnectionLimits {
  const all = { ...defaults, ...given }
  for (const [name, value] of Object.entries(all)) requireNonNegative(name, value)
  if (all.frameBytesMax > frameBytesLimit) {
    throw new TransportError('INVALID_OPTION', `frameBytesMax must be ${frameBytesLimit} at most`)
  }
  if (all.sendBufferBytesMax < all.frameBytesMax + 4) {
    const problem =
      'sendBufferBytesMax must have room for a frame of frameBytesMax and 4 bytes more'
    throw new TransportError('INVALID_OPTION', problem)
  }
  return all
}

/** The largest length that a frame header can hold. Its highest bit marks control frames. */
const frameBytesLimit = 2 ** 31 - 1

function requireNonNegative(name: string, value: unknown): void {
  if (typeof value === 'number' && value >= 0) return
  throw new TransportError('INVALID_OPTION', `${name} must be a number from 0; it is ${value}`)
}
