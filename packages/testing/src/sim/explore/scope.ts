/**
 * A scope defines what a search covers: a cluster, the steps that prepare its first state, and the
 * events that may follow. Between the events, messages arrive in any order, repeatedly or never.
 */
import type {
  Configuration,
  RaftOptions,
  ServerId,
  Term,
} from 'kontiki/internal/consensus/raft/index.js'
import type { Action, Packet } from './actions.ts'
import type { ServerView } from './server-view.ts'

export interface ScopeDefinition {
  /** The initial members. No other servers exist. */
  readonly configuration: Configuration
  readonly options: Partial<RaftOptions>
  /** Steps that would lead to a later term are outside of the scope. */
  readonly termMax: Term
  readonly preparation: readonly PreparationStep[]
  /**
   * Sequences of events. Each event happens at most once, at any moment after its predecessor in
   * the sequence. The sequences are independent of each other.
   */
  readonly events: readonly (readonly ScopeEvent[])[]
  /** Events that may happen any number of times. */
  readonly repeatedEvents?: readonly ScopeEvent[]
  /** The servers on which each save is a step of its own. The other servers save at once. */
  readonly slowDisks?: readonly ServerId[]
  /** Whether slow disks delay only the saves of commands within a term. */
  readonly delaysOnlyCommands?: boolean
  /** Whether applied entries leave memory, and are read back from the disk. */
  readonly hasLogOnDisk?: boolean
  /** Whether the state machines remember their applied index across a restart. */
  readonly hasStateMachineOnDisk?: boolean
  /** The servers that speak only the course's protocol, whose answers have no request id. */
  readonly coursePeers?: readonly ServerId[]
  /** Whether a leader may receive two answers of such a server to one AppendEntries. */
  readonly repeatsCourseAnswers?: boolean
  /** Selects packets that never arrive after the preparation. This keeps a scope small. */
  readonly loses?: (packet: Packet) => boolean
  /** Turns off the reduction `dropsObsoletePackets`, for a scope that is about late messages. */
  readonly keepsObsoletePackets?: boolean
}

export interface ScopeEvent {
  /** The event happens on one of these servers. */
  readonly at: readonly ServerId[]
  readonly action: Action | ((server: ServerId) => Action)
  /** Restricts the event to some states of the server. */
  readonly when?: (server: ServerView) => boolean
}

/** An action, after which some servers exchange messages in order, until none is left. */
export interface PreparationStep {
  readonly at: ServerId
  readonly action: Action
  /** The servers that receive messages. */
  readonly among: readonly ServerId[]
  /** Selects the packets that arrive; all by default. */
  readonly delivers?: (packet: Packet) => boolean
  /** Whether the packets of this step may arrive, or arrive again, during the search. */
  readonly staysInNetwork?: boolean
}

/** Something that happens during a search. A scope that never gets there would prove nothing. */
export type Milestone =
  | 'election'
  | 'commit'
  | 'commit by a follower'
  | 'commit of a configuration'
  | 'truncation'
  | 'read'
  | 'snapshot installation'

export interface NamedScope extends ScopeDefinition {
  readonly name: string
  readonly summary: string
  /** Whether the scope is too large to run for each change. */
  readonly isLarge?: boolean
  /** What the search must reach, after the preparation. */
  readonly reaches: readonly Milestone[]
  /** The guarantee that must fail, in a scope that demonstrates a documented limit. */
  readonly breaks?: string
}

/** The ways in which a search avoids states. Each has its argument beside its code. */
export interface Reductions {
  /** See network.ts. */
  readonly answersAtOnce: boolean
  /** See network.ts. */
  readonly dropsObsoletePackets: boolean
  /** See server-fingerprint.ts. */
  readonly ignoresBookkeeping: boolean
}

export const allReductions: Reductions = {
  answersAtOnce: true,
  dropsObsoletePackets: true,
  ignoresBookkeeping: true,
}

export const noReductions: Reductions = {
  answersAtOnce: false,
  dropsObsoletePackets: false,
  ignoresBookkeeping: false,
}

/** Whether the servers have clocks. Only leases make safety depend on time. */
export function isTimed({ options }: ScopeDefinition): boolean {
  return typeof options.leaseClockDriftMax === 'number'
}
