/** What the activation of features needs from a server of `openServer` or `openReplica`. */
import type { ClientCore } from '../../consensus/client/index.ts'
import type { Clock } from '../../consensus/ports/index.ts'
import type { ServerId } from '../../consensus/raft/index.ts'
import type { Replica, ServerStatus } from '../../consensus/replica/index.ts'
import type { AskStatus } from './comparison.ts'
import type { HostParts } from './parts.ts'

export interface ActivatingMember {
  readonly id: ServerId
  readonly replica: Replica | null
  /** `connectedAs` returns null if a request to that member cannot arrive. */
  readonly transport: { connectedAs(id: ServerId): unknown }
  readonly handleClient: Replica['handleClient']
  status(): ServerStatus
  addressOf(id: ServerId): string
  fail(error: Error): void
}

export interface ActivatingHost {
  readonly member: ActivatingMember
  readonly client: ClientCore
  readonly statusOf: AskStatus
  /** Whether the server leads, and has not applied all entries of earlier leaders. */
  readonly leadsWithOldState: boolean
  /** Whether this process has bootstrapped the cluster as an initial member, without any data. */
  readonly hasBootstrapped: boolean
}

export interface ActivationParts extends Pick<HostParts, 'defer' | 'emit' | 'migration'> {
  readonly plan: Pick<HostParts['plan'], 'machine'>
  readonly clock: Pick<Clock, 'now' | 'soon'>
  readonly dialer: Pick<HostParts['dialer'], 'later'>
}
