/**
 * Decides what an instance without a cluster does: join one, found one, or wait. Of all instances
 * that know of each other, only the one with the lowest incarnation founds, and only after all have
 * answered. docs/decisions/0030-instances-find-each-other.md explains why that is enough.
 */
import type { Milliseconds } from '../raft/index.ts'
import type { ClusterRecord, Founder } from '../storage/index.ts'
import type { InstanceInfo } from './messages.ts'

/** An answer counts for this time after its question was sent. */
export const probeValidMs: Milliseconds = 1000

/**
 * An instance founds nothing in this time after its start. Its earlier process may have answered an
 * instance that it has now forgotten, and that answer must have expired.
 */
const listeningMs: Milliseconds = 1.5 * probeValidMs

/** An address at which no program has listened for this time is out of date, or not used yet. */
const refusedMaxMs: Milliseconds = 5000

export const noLeader: string =
  'a cluster exists, but no leader of it answers; if a majority of its voters is lost, recover ' +
  'it, or stop all instances and empty their directories'

/** The latest news from one address. */
export interface ProbeResult {
  readonly address: string
  /** Null without an answer that still counts. */
  readonly info: InstanceInfo | null
  /** Why the last question had no answer; null if that is not known. */
  readonly problem: string | null
  /** For how long its machine has refused all connections; 0 if it does not. */
  readonly refusedMs: Milliseconds
}

export interface FoundingInput {
  readonly own: InstanceInfo
  readonly size: number
  readonly uptimeMs: Milliseconds
  /** Why the last look-up gave no addresses; null if it gave some. */
  readonly lookUpProblem: string | null
  /** One for each address that was looked up, that has asked, or that another instance named. */
  readonly probes: readonly ProbeResult[]
}

export type FoundingStep =
  | { readonly kind: 'join'; readonly record: ClusterRecord; readonly through: InstanceInfo }
  | { readonly kind: 'found'; readonly founders: readonly Founder[] }
  | { readonly kind: 'wait'; readonly why: string }

export function nextFoundingStep(input: FoundingInput): FoundingStep {
  const { own, probes } = input
  const infos = probes.flatMap(({ info }) => info ?? [])
  const cofounder = infos.find(({ founders }) => founders?.some((one) => isSame(one, own)))
  if (cofounder !== undefined) {
    const { clusterId, founders } = cofounder
    return { kind: 'join', record: { clusterId, founders }, through: cofounder }
  }
  // A follower that joined later cannot tell this instance that it is one of the founders.
  const leaders = infos.filter(({ isLeader }) => isLeader)
  const [leader] = leaders
  if (leader === undefined) return withoutLeader(input, infos)
  const rival = leaders.find(({ clusterId }) => clusterId !== leader.clusterId)
  if (rival !== undefined) {
    return wait(`${leader.address} and ${rival.address} lead different clusters; stop one cluster`)
  }
  return { kind: 'join', record: { clusterId: leader.clusterId, founders: null }, through: leader }
}

function withoutLeader(input: FoundingInput, infos: readonly InstanceInfo[]): FoundingStep {
  const { own, probes, lookUpProblem, uptimeMs } = input
  if ([own, ...infos].some(({ hasMetCluster }) => hasMetCluster)) return wait(noLeader)
  if (lookUpProblem !== null) return wait(lookUpProblem)
  const silent = probes.find(({ info, refusedMs }) => info === null && refusedMs < refusedMaxMs)
  if (silent !== undefined) {
    const { address, problem } = silent
    return wait(
      `${address} may belong to one, and has not answered${problem ? `: ${problem}` : ''}`,
    )
  }
  const unreachable = infos.find((one) => {
    const there = probes.find(({ address }) => address === one.address)?.info
    return !isSame(one, own) && !(there && isSame(there, one))
  })
  if (unreachable !== undefined) {
    const { id, address } = unreachable
    return wait(`${id} does not answer at its own address ${address}; set advertise there`)
  }
  const entry = amongNewcomers(input, infos)
  return entry.kind === 'found' && uptimeMs < listeningMs ? wait('it has just started') : entry
}

function amongNewcomers(
  { own, size }: FoundingInput,
  infos: readonly InstanceInfo[],
): FoundingStep {
  const byIncarnation = new Map([...infos, own].map((info) => [info.incarnation, info]))
  const all = [...byIncarnation.values()]
    .filter(({ isLeaving }) => !isLeaving)
    .sort((one, other) => one.incarnation - other.incarnation)
  const twin = all.find((one, at) => all.findIndex(({ id }) => id === one.id) !== at)
  if (twin !== undefined) return wait(`two instances are named ${twin.id}`)
  if (all.length < size) return wait(`${all.length} of ${size} instances for a new one are running`)
  if (all[0] !== own) return wait(`${all[0]?.id} will found one`)
  const founders = all.slice(0, size).map(({ id, address, incarnation }) => {
    return { id, address, incarnation }
  })
  return { kind: 'found', founders }
}

function isSame(one: Founder, other: Founder): boolean {
  return one.id === other.id && one.incarnation === other.incarnation
}

function wait(why: string): FoundingStep {
  return { kind: 'wait', why }
}
