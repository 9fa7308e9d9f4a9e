/** The options of a run. The seed determines all of them before the run begins; see swarm.ts. */
import type { Milliseconds, RaftOptions } from 'kontiki/internal/raft'
import type { SnapshotOptions } from 'kontiki/internal/replica'
import type { DiskOptions } from '../disk/disk.ts'
import type { NetworkOptions } from '../network/messages.ts'
import type { ClientsOptions } from './clients.ts'

/** The name of a fault; see ../faults/faults.ts. */
export type FaultKind = string

/** The kinds of runs in the world of hosts; see ../hosts/options.ts. */
export const hostRunKinds = ['members', 'discovery', 'onDisk'] as const

export type HostRunKind = (typeof hostRunKinds)[number]

/** Clients with sessions and reads, or the course's clients, which only propose commands. */
export type WorkloadKind = 'sessions' | 'commands'

/** How often a fault strikes anywhere in the cluster, and how long it lasts. */
export interface Strike {
  readonly everyMs: Milliseconds
  readonly forMs: Milliseconds
}

export interface RunOptions {
  readonly servers: number
  /**
   * Number of servers, counted from the end, that speak only the course's Listing 1: no ids, no
   * hints (C8).
   */
  readonly foreign: number
  /**
   * Number of servers, counted from the start, that vote from the beginning. The others wait to be
   * added.
   */
  readonly founders: number
  readonly safetyMs: Milliseconds
  readonly raft: Partial<RaftOptions>
  readonly segmentBytes: number
  /** The memory for the newest entries; older ones are read from the disk. Default: no limit. */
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
  /** Workload of the course's clients, which have no sessions. */
  readonly workload: WorkloadOptions
  /** Workload of clients with sessions; null if all clients are the course's. */
  readonly clients: ClientsOptions | null
  /** The kinds of faults that can occur in this run. */
  readonly faults: readonly FaultKind[]
  /** Timing of the kinds that strike; the other kinds are always active. */
  readonly strikes: Readonly<Record<FaultKind, Strike>>
  /** How long a server stays down after it went down. */
  readonly downMs: Milliseconds
  /** Chance that the nemesis strikes a new leader, or a server that has accepted a command. */
  readonly ambushChance: number
}

export interface WorkloadOptions {
  /** Mean time between two bursts. */
  readonly everyMs: Milliseconds
  /** Largest number of proposals in a burst. */
  readonly burstMax: number
  /** Largest number of bytes added to a command after its number. */
  readonly paddingMax: number
  /** Chance that a proposal goes to a random server instead of the last known leader. */
  readonly strayChance: number
  /** Chance that a client never learns the result. */
  readonly lostAnswerChance: number
}
