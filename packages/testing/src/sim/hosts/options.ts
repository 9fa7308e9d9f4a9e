/** The options of a simulation of whole servers. ../host-runs.ts draws them from the seed. */

import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import type {
  GivenServiceOptions,
  SnapshotOptions,
} from 'kontiki/internal/consensus/replica/index.js'
import type { HostRunKind, RunOptions } from '../world/options.ts'

type SharedKeys = 'faults' | 'strikes' | 'downMs' | 'ambushChance' | 'raft' | 'disk' | 'safetyMs'

export interface HostOptions
  extends Pick<RunOptions, SharedKeys | 'segmentBytes' | 'reserveBytes' | 'tailBytes'> {
  readonly kind: HostRunKind
  /** The number of initial members, which is also the setting `size` of discovery. */
  readonly size: number
  /** The number of all servers, including those that start later or never. */
  readonly servers: number
  /** Scales all durations, so that a run can have outages of minutes without more events. */
  readonly pace: number
  /** The time in which the workloads run before the faults begin. */
  readonly calmMs: Milliseconds
  readonly hasStore: boolean
  /** Whether the servers run an on-disk state machine. */
  readonly hasLedger: boolean
  /** Whether the run rolls out a new version of the on-disk state machine. */
  readonly hasUpgrade: boolean
  readonly service: GivenServiceOptions
  readonly snapshots: Partial<SnapshotOptions>
  readonly delayMeanMs: Milliseconds
  /** The chance, for each frame, that its connection breaks. */
  readonly breakChance: number
}
