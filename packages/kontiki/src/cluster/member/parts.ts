/** The options of a member, and the ports through which it reaches its environment. */
import type { Checksum } from '../../base/crc32.ts'
import type { Random } from '../../base/random.ts'
import type { Clock, Objection, ServerDialer, ServerIdentity } from '../../consensus/ports/index.ts'
import type { RaftOptions } from '../../consensus/raft/index.ts'
import type {
  ClusterStatus,
  EventLoopStatus,
  GivenServiceOptions,
  GivenSnapshotOptions,
  ReplicaEvents,
  Reply,
  ServerStatus,
} from '../../consensus/replica/index.ts'
import type { Runnable } from '../../consensus/state-machine/index.ts'
import type { ClientRequestMessage } from '../../consensus/wire/index.ts'
import type { DataPlan, MemberData } from './data.ts'

/** The options of a member. */
export interface MemberPlan extends DataPlan {
  readonly joinToken?: string | undefined
  readonly machine: Runnable
  readonly raft: Partial<RaftOptions>
  readonly service: GivenServiceOptions
  readonly snapshots: GivenSnapshotOptions
}

/** The migration of a cluster from the key-value state machine to the store. */
export interface Migration {
  /** See `ServerIdentity.isMigrated`. */
  readonly isMigrated: boolean
  /** Whether this server has not applied the conversion yet. Until then it serves no clients. */
  readonly isPending: boolean
  /** Records that this server joins a migrated cluster. Throws unless it runs the store. */
  join(): void
}

/** The functions on the store's stored data that a server needs. The store passes them in. */
export interface StoreFormats {
  isCommand(bytes: Uint8Array): boolean
  /** Reads the state machine's section of a snapshot. Throws if it is not the store's. */
  readSnapshot(chunks: Iterable<Uint8Array>): object
  /** Returns the snapshot of a server with a higher revision of its store. */
  withRevision(snapshot: Iterable<Uint8Array>, revision: number): Iterable<Uint8Array>
}

/** Finds out which release each connected peer runs. */
export interface ReleaseCheck {
  /**
   * Called for each accepted connection. A server that is being added may not know the peer's
   * address yet, and passes the one from the hello. Any other server passes ''.
   */
  identified(peer: ServerIdentity, reportedAddress: string): void
  /** Returns a refusal if this process of the peer is known to be too old. */
  objection(peer: ServerIdentity): Objection | null
  /** Whether the first request for the peer's release is still pending. */
  isAwaited(id: string): boolean
}

/** The parts of a member. All access to its environment goes through these ports and functions. */
export interface MemberParts {
  readonly plan: MemberPlan
  /** Names and addresses of the listed servers. This server's own address has its actual port. */
  readonly servers: ReadonlyMap<string, string>
  readonly clock: Clock
  readonly dialer: ServerDialer
  readonly data: MemberData
  readonly random: Random
  /** Computes a CRC-32. */
  readonly checksum: Checksum
  /** Returns the SHA-256 of a text, in hexadecimal. */
  readonly hash: (text: string) => string
  readonly migration?: Migration
  /** Required if the state machine is the store. */
  readonly storeFormats?: StoreFormats | undefined
  readonly releases?: ReleaseCheck
  readonly eventLoop?: () => EventLoopStatus
  readonly measured?: () => Pick<ServerStatus, 'syncs' | 'certificateExpiresAt' | 'clock'>
  /** Returns true if the request is held, to be passed to `handleClient` again later. */
  readonly holds?: (request: ClientRequestMessage, reply: Reply) => boolean
  /** Adds fields to the cluster's status. */
  readonly described?: (status: ClusterStatus) => ClusterStatus
  readonly events: Partial<ReplicaEvents>
  /** Makes the cluster append an entry without effect. A failure is ignored. */
  readonly appendEntry?: () => void
  /** Reports a problem to the operator. */
  readonly warn: (code: string, text: string) => void
  /** Called when the server cannot continue. */
  readonly failed: (error: Error) => void
}
