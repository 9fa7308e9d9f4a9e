/** The settings of a host, and the ports through which it reaches its environment. */
import type { ClientOptions } from '../../consensus/client/index.ts'
import type { Clock, Connection, Dialer } from '../../consensus/ports/index.ts'
import type { Milliseconds } from '../../consensus/raft/index.ts'
import type { ClientReplica, ReplicaEvents } from '../../consensus/replica/index.ts'
import type { FeatureStatus } from '../../consensus/state-machine/index.ts'
import type { DiscoveryParts } from '../discovery/index.ts'
import type { MemberParts, MemberPlan } from '../member/index.ts'
import type { ServerEvents } from './events.ts'

export interface HostPlan extends MemberPlan {
  /** The options of the server's own client. */
  readonly client: ClientOptions
  /** The interval at which a leader checks for features to activate. Default: one second. */
  readonly checkEveryMs?: Milliseconds | undefined
}

/** The parts of discovery that the host cannot supply itself. */
export type HostDiscovery = Omit<
  DiscoveryParts,
  'member' | 'now' | 'later' | 'hash' | 'warn' | 'decided'
>

/** Access control for the clients of a server. */
export interface ServerGuard {
  /** Returns the handler for a connection's requests, which checks their permissions. */
  protect(connection: Connection): ClientReplica
  /** Returns this server's credential for the member at `address`; '' if none is needed. */
  readonly memberProof: (address: string) => string
}

/** The other processes that use this server as their member. */
export interface HostWorkers {
  /** Whether one of the processes will continue with this server's data after `close`. */
  readonly hasSuccessor: boolean
  /** Reduces the member's features to those that all worker processes support. */
  limit?(features: FeatureStatus): FeatureStatus
  /** Called just before the member is closed, also after a failure. */
  close?(): void
}

export interface HostParts
  extends Omit<MemberParts, 'events' | 'warn' | 'failed' | 'described' | 'appendEntry'> {
  readonly plan: HostPlan
  /** A separate clock for the server's own client, because each clock has only one alarm. */
  readonly clientClock: Clock
  /** Connects the server's own client to the other members. */
  readonly clientDialer: Dialer
  /** The parts for discovery; null for a server with a fixed list of servers. */
  readonly discovery: HostDiscovery | null
  /** Calls `callback` as soon as the current call stack has ended. */
  readonly defer: (callback: () => void) => void
  /** Calls `callback` regularly, without keeping the process alive. The result stops the calls. */
  readonly repeat: (everyMs: Milliseconds, callback: () => void) => () => void
  /** Stops listening and closes the storage. Called once, after the member has closed. */
  readonly release: (done: () => void) => void
  readonly emit: <Name extends keyof ServerEvents>(name: Name, event: ServerEvents[Name]) => void
  /** Receives the events of the replica, before the host handles them. */
  readonly observer?: Partial<ReplicaEvents>
  /** The access control. Without it, every client may make every request. */
  readonly guard?: ServerGuard | undefined
  /** Describes an exception, with its stack. Default: `String`. */
  readonly inspect?: (error: unknown) => string
}
