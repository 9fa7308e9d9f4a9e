/** The options of a run. The seed determines all of them before the run begins; see swarm.ts. */
import type { Milliseconds, RaftOptions } from 'kontiki/internal/consensus/raft/index.js'
import type { SnapshotOptions } from 'kontiki/internal/consensus/replica/index.js'
import type { DiskOptions } from '../disk/disk.ts'
import type { NetworkOptions } from '../network/messages.ts'
import type { ClientsOptions } from './clients.ts'

/** The name of a fault; see ../faults/faults.ts. */
export type FaultKind = string

/** The kinds of simulations of whole servers; see ../hosts/options.ts. */
export const hostRunKinds = ['members', 'discovery', 'onDisk'] as const

export type HostRunKind = (typeof hostRunKinds)[number]

/** The kind of clients: with sessions and reads, or simple ones that only propose commands. */
export type WorkloadKind = 'sessions' | 'commands'

/** The mean time between two occurrences of a fault in the cluster, and its mean duration. */
export interface FaultTiming {
  readonly everyMs: Milliseconds
  readonly forMs: Milliseconds
}

/** The counters with which an old cluster begins; see ../old-cluster.ts. */
export interface Counters {
  readonly index: number
  readonly term: number
  readonly revision: number
}

export interface RunOptions {
  readonly servers: number
  /**
   * How many of the last servers act as another implementation: they send only the fields of the
   * course's Listing 1, without request ids and hints.
   */
  readonly foreign: number
  /** How many of the first servers are initial voters. The others wait to be added. */
  readonly founders: number
  readonly safetyMs: Milliseconds
  readonly raft: Partial<RaftOptions>
  readonly segmentBytes: number
  /** Memory for the newest log entries; older ones are read from disk. Default: no limit. */
  readonly tailBytes?: number | undefined
  /** Disk space that each server reserves for the case that its disk is full. */
  readonly reserveBytes: number
  /** When servers take snapshots; null if they take none. */
  readonly snapshots: SnapshotOptions | null
  /** Duration of one turn of a process's event loop. */
  readonly turnMs: Milliseconds
  readonly network: NetworkOptions
  readonly disk: DiskOptions
  readonly clocks: { readonly driftMax: number }
  /** The workload of the simple clients, which have no sessions. */
  readonly workload: WorkloadOptions
  /** The workload of clients with sessions; null if the run has only simple clients. */
  readonly clients: ClientsOptions | null
  /** The kinds of faults that can occur in this run. */
  readonly faults: readonly FaultKind[]
  /** The timing of the faults that occur at random times. The other faults are always active. */
  readonly strikes: Readonly<Record<FaultKind, FaultTiming>>
  /** The mean time for which a crashed server stays down. */
  readonly downMs: Milliseconds
  /** Chance of a fault right after a server has become leader or accepted a command. */
  readonly ambushChance: number
}

export interface WorkloadOptions {
  /** Mean time between two bursts. */
  readonly everyMs: Milliseconds
  /** Largest number of proposals in a burst. */
  readonly burstMax: number
  /** The maximum number of padding bytes in a command. */
  readonly paddingMax: number
  /** Chance that a proposal goes to a random server instead of the last known leader. */
  readonly strayChance: number
  /** Chance that a client never learns the result. */
  readonly lostAnswerChance: number
}
