/**
 * The entry `kontiki/sim`: the simulator, and the parts of it that version 0.1 exported.
 *
 * @module kontiki/sim
 */
import * as sim from '../sim/index.ts'
import { Marks } from './marks.ts'
import {
  asDiscoveryWorld,
  asFormerWorld,
  asMembersWorld,
  type DiscoveryWorld,
  type FormerWorld,
  type MembersWorld,
} from './worlds.ts'

export type {
  ConnectionOptions,
  SimProcess,
  SummaryCounts,
  TestClusterOptions,
} from '../sim/index.ts'
export {
  InvariantError,
  isFaultKind,
  markNames,
  SimConnections,
  traceHeading,
  traceLine,
  Unrest,
} from '../sim/index.ts'
export * from '../simulation.ts'
export { type Mark, Marks, Summary } from './marks.ts'
export { TestCluster } from './test-cluster.ts'

/** @deprecated The faults of version 0.1, with their descriptions. Use `faultNames`. */
export const faultKinds = {
  loss: 'messages are lost',
  repeats: 'messages are repeated, up to half of them',
  detours: 'messages are overtaken, by up to more than two election timeouts',
  shortRequests: 'leaders send fewer entries than they could, as another implementation may',
  partitions: 'the servers fall into groups that do not hear each other',
  oneWayCuts: 'a group is heard and does not hear, or the other way round',
  linkCuts: 'two servers do not hear each other',
  bridges: 'two groups have one server in common',
  clogs: 'servers are clogged one after the other and freed in another order (swizzled)',
  kills: 'a process is killed',
  powerFailures: 'a server loses power: any part of what was not synced is gone',
  blackouts: 'all servers lose power',
  interruptedStarts: 'a process ends while it opens its disk',
  pauses: 'a process is not run for a while',
  clockDrift: 'clocks run at different speeds',
  clockJumps: 'a clock jumps ahead',
  slowDisks: 'a disk is slow for a while',
  hungDisks: 'a disk answers nothing for a while',
  failingDisks: 'a write or a sync fails, or nothing can be read at a start',
  fullDisks: 'a disk has no room, or hardly any, for a while',
  tornWrites: 'a sector is written in part when power fails',
  lyingDisks: 'a disk reports syncs that it does not do',
  bitFlips: 'a bit on a disk flips',
  lostDisks: 'a server loses its disk with all that is on it',
  emptiedDisks: 'a server comes back under its name with an empty data directory',
  ambushes: 'a server that has just become leader, or taken a command, is struck',
  resets: 'connections of clients break, some at one end only',
  clientCuts: 'clients and servers do not hear each other, or one not the other',
  transfers: 'leaders are asked to hand their office on',
  churn: 'servers are added, promoted, demoted and removed while others fail',
} as const

/** The name of a fault. */
export type FaultKind = keyof typeof faultKinds | (string & {})

/** The names of all faults. */
export const faultNames: readonly FaultKind[] = sim.faultNames

/** @deprecated Use `Overrides`. */
export interface Wishes extends sim.Overrides {
  readonly faults: readonly FaultKind[] | null
}

/** The options of a run. */
export interface RunOptions extends sim.RunOptions {
  readonly faults: readonly FaultKind[]
}

/** The result of a run. */
export interface RunResult extends sim.RunResult {
  /** @deprecated Use `overrides`. Set by `runSeed`. */
  readonly wishes?: Wishes
  readonly members: MembersWorld | null
  readonly discovery?: DiscoveryWorld | null
  readonly onDisk?: FormerWorld | null
}

/** Runs the simulation of a seed. */
export function runSeed(
  ...args: Parameters<typeof sim.runSeed>
): RunResult & { readonly wishes: Wishes; readonly marks: Marks } {
  const result = sim.runSeed(...args)
  const marks = new Marks()
  marks.add(result.marks)
  const members = result.members && asMembersWorld(result.members)
  const discovery = result.discovery ? asDiscoveryWorld(result.discovery) : null
  const onDisk = result.onDisk ? asFormerWorld(result.onDisk) : null
  return { ...result, members, discovery, onDisk, marks, wishes: result.overrides }
}

/** The name of an invariant. `'durable is durable'` is a former name, which no run reports. */
export type Invariant = sim.Invariant | 'durable is durable'

/** What a failed run has violated. */
export type Broken = sim.Broken | Invariant

/** @deprecated The host of the client of a `TestCluster`. */
export const clientHost = 'client'

/** @deprecated The clock that `SimConnections` needs. */
export interface NetworkWorld {
  readonly now: number
  later(delayMs: number, action: () => void): void
}

/** @deprecated How a simulated process has ended. */
export type ProcessEnd = 'kill' | 'power'
