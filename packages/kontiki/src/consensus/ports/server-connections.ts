/**
 * Connections between servers. Each server sends through the connections that it has opened, and
 * receives through those opened by others. The exception is a server that does not know the other's
 * address: it answers through the connection that the other has opened.
 *
 * The first frame is a hello. It identifies the sender and the server that it wants to reach. The
 * answer is a welcome or a refusal, which cluster/member decides, over TCP as in the simulator.
 */
import type { Milliseconds, ServerId } from '../raft/index.ts'
import type { ArrivalPlace, Connection, ConnectionHandlers } from './connections.ts'
import type { Lane } from './transport.ts'

/**
 * The relation of a server to its cluster: it is a member, it is about to create the cluster
 * together with others, or it is about to join an existing one. Only members have acknowledged
 * anything.
 */
export type Standing = 'member' | 'founding' | 'joining'

/**
 * One run of a server's process, and what its data directory contained at the start. All fields are
 * 0 if nothing is stored.
 */
export interface BootRecord {
  /** How many times the directory has been opened. */
  readonly start: number
  /** A random number chosen at each start. It tells two copies of a directory apart. */
  readonly startId: number
  readonly term: number
  readonly lastIndex: number
  /**
   * After a loss of its log, the server votes again once it has an entry of this term or a later
   * one. Otherwise 0.
   */
  readonly rebuildTerm: number
}

export const noBoot: BootRecord = { start: 0, startId: 0, term: 0, lastIndex: 0, rebuildTerm: 0 }

/** The identity of a server. Empty strings and zeros mean unknown, and are not checked. */
export interface ServerIdentity {
  readonly clusterId: string
  readonly serverId: ServerId
  /** The random id of the data directory. It changes if the server has lost its data. */
  readonly incarnation: number
  readonly standing: Standing
  /** While bootstrapping: a value that is equal on servers with the same initial members. */
  readonly founders?: string
  /** The index of the newest configuration that the server knows to be committed; 0 if none. */
  readonly committedConfigurationIndex: number
  /** Whether the server, with this incarnation, is a member of its own newest configuration. */
  readonly isCurrentMember: boolean
  /** Whether the cluster was migrated to the store from the key-value state machine. */
  readonly isMigrated?: boolean
  readonly boot: BootRecord
  /** The join token. Only an invited server sends it, in a welcome, if the hello asked for it. */
  readonly joinToken?: string
}

/** The first frame of a connection between servers. */
export interface Hello {
  readonly kind: 'hello'
  readonly lane: Lane
  /** The server that has opened the connection. */
  readonly from: ServerIdentity
  /** The address of that server; empty if it does not report one. */
  readonly address: string
  /**
   * The server that the sender wants to reach. `toIncarnation` is its expected incarnation, or 0
   * for any. For an invited server it is `tokenHintOf(invitation)`, which requests the join token.
   */
  readonly to: ServerId
  readonly toIncarnation: number
  /**
   * The sender's version of the protocol, if it is not ours. Then only its cluster and its name
   * could be read.
   */
  readonly otherVersion?: number
}

/** Why a connection is refused or closed. On the wire, a code is its position in this list. */
export const refusalCodes = [
  'NOT_OUR_PROTOCOL',
  'OTHER_CLUSTER',
  'OTHER_SERVER',
  'OTHER_INCARNATION',
  'SAME_SERVER',
  'TOO_MANY_CONNECTIONS',
  'FRAME_TOO_LARGE',
  'NO_ROOM',
  'REPLACED',
  'STOPPING',
  'DATA_LOST',
  'NOT_FOUNDED',
  'DATA_OLD',
  'OTHER_COPY',
  'NAME_TAKEN',
  'NOT_MEMBER',
  'NOT_ADDED',
  'OTHER_VERSION',
  'JOIN_TOKEN',
] as const
export type RefusalCode = (typeof refusalCodes)[number]

/** A reason to refuse a server: a code for programs, and a text for people. */
export type Objection = readonly [RefusalCode, string]

export interface Welcome {
  readonly kind: 'welcome'
  readonly identity: ServerIdentity
}

export interface Refusal {
  readonly kind: 'refusal'
  readonly code: RefusalCode
  readonly text: string
}

/** A server closes its connection with another one after this time without a sign of life. */
export const serverSilenceMaxMs: Milliseconds = 3000

/** One end of a connection between servers. */
export interface ServerConnection extends Connection {
  /** The number of bytes that are waiting to be sent. */
  readonly sendBufferBytes: number
  /** Sends the reason to the other end, and closes the connection. */
  refuse(code: RefusalCode, text: string): void
  /** Closes the connection at once. `closed` reports this reason. */
  abandon(code: RefusalCode, text: string): void
  /** Calls `answered` with the time that a ping has taken. Replaces a pending callback. */
  measureRoundTrip?(answered: (durationMs: Milliseconds) => void): void
}

/** Why a connection ended, or was never made. */
export interface ConnectionProblem {
  readonly code: string
  readonly message: string
}

export interface ServerConnectionEvents {
  /** The answer to the hello, or a later refusal; null if the other end is not a Kontiki server. */
  answered(answer: Welcome | Refusal | null): void
  /** A message from the other end has arrived. */
  frame(bytes: Uint8Array): void
  /** Reports the progress of a slow transfer: see {@link ConnectionHandlers.arriving}. */
  arriving?(where: ArrivalPlace): void
  /** The connection has ended. Called once, last. `problem` is null after a normal close. */
  closed(problem: ConnectionProblem | null): void
}

/** Opens connections to other servers. No callback is called during a call of these functions. */
export interface ServerDialer {
  /** Connects to `host:port` and sends the hello. `closed` reports every failure. */
  connectToServer(address: string, hello: Hello, events: ServerConnectionEvents): ServerConnection
  /** Calls `callback` once after this delay. The returned function cancels it. */
  later(delayMs: Milliseconds, callback: () => void): () => void
}

/** The decision of a listener about an incoming connection. */
export type ListenerDecision =
  | { readonly welcome: ServerIdentity; readonly handlers: ConnectionHandlers }
  | { readonly code: RefusalCode; readonly text: string }

/** Accepts or refuses the connection of a server that has sent a hello. */
export type ServerListener = (connection: ServerConnection, hello: Hello) => ListenerDecision
