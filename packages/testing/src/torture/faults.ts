/**
 * The faults of a torture run. Each one is an object in the table, which defines its victims and
 * its effect. The plan follows from the seed, but the timing on the host does not: the same seed
 * plans the same faults, but the runs differ.
 */

import type { Random } from 'kontiki/internal/base/random.js'
import { sleepUnlessAborted, waitUntil } from '../process/index.ts'
import type { TortureCluster } from './cluster.ts'
import {
  blockClientResponses,
  blockClients,
  blockIncoming,
  blockOutgoing,
  delayAllLinks,
  type LinkFault,
  partition,
} from './network.ts'

/** The names of the faults. */
export type TortureFaultKind =
  | ('kill' | 'blackout' | 'pause' | 'rot' | 'damage')
  | ('partition' | 'isolate' | 'deafen' | 'mute' | 'seclude' | 'unanswer' | 'reset' | 'slow')

/** The slot of a server, or the server that is the leader when the fault begins. */
export type Victim = number | 'leader'

/** One fault. Several may be active at once. Each one ends after `forMs`. */
export interface TortureFault {
  readonly kind: TortureFaultKind
  readonly victims: readonly Victim[]
  readonly forMs: number
  /** The delay of a slow network; 0 for other faults. */
  readonly delayMs: number
}

interface FaultType {
  readonly draw: (random: Random, servers: number) => readonly Victim[]
  readonly forMsMax?: number
  /** The possible delays of a slow network. */
  readonly delaysMs?: readonly number[]
  /** Whether the fault can affect the server in this slot. By default the server must be up. */
  readonly canAffect?: (target: TortureCluster, slot: number) => boolean
  /** Returns the link fault for the servers with these names. */
  readonly createLinkFault?: (ids: readonly string[], delayMs: number) => LinkFault
  readonly begin?: (target: TortureCluster, slot: number) => Promise<void> | void
  readonly end?: (target: TortureCluster, slot: number) => Promise<void> | void
}

const killAndRestart: Pick<FaultType, 'begin' | 'end'> = {
  begin: (target, slot) => target.kill(slot),
  end: (target, slot) => target.start(slot),
}

/** Only the server in the first slot is damaged, so that a majority always has intact data. */
const damageTarget: Pick<FaultType, 'draw' | 'canAffect'> = {
  draw: () => [0],
  canAffect: (target, slot) => target.isUp(slot) && target.canBeRebuilt(slot),
}

const hasServer = (target: TortureCluster, slot: number): boolean => target.idAt(slot) !== null

const faultTypes: Readonly<Record<TortureFaultKind, FaultType>> = {
  /** Kills servers with SIGKILL, and restarts them afterwards. */
  kill: { draw: oneOrTwoServers, ...killAndRestart },
  /** Kills all servers, so that only their disks remain. It is brief, as it blocks all clients. */
  blackout: { draw: allServers, forMsMax: 500, ...killAndRestart },
  /** Pauses servers with SIGSTOP, and resumes them with SIGCONT. */
  pause: {
    draw: oneOrTwoServers,
    canAffect: (target, slot) => target.isUp(slot) && !target.serverAt(slot)?.isPaused,
    begin: (target, slot) => target.serverAt(slot)?.pause(),
    end: (target, slot) => target.serverAt(slot)?.resume(),
  },
  /** Flips a bit in a file of a running server, empties the file, or removes it. */
  rot: { ...damageTarget, forMsMax: 0, begin: (target, slot) => target.damage(slot) },
  /** Kills a server, damages one of its files as `rot` does, and restarts it. */
  damage: {
    ...killAndRestart,
    ...damageTarget,
    begin: async (target, slot) => {
      await target.kill(slot)
      target.damage(slot)
    },
  },
  /** Blocks all traffic between the two sides. Clients reach both. */
  partition: {
    draw: partitionSide,
    canAffect: hasServer,
    createLinkFault: (ids) => partition(new Set(ids)),
  },
  /** Blocks all traffic between a server and the others. Clients still reach it. */
  isolate: { draw: oneServer, createLinkFault: (ids) => partition(new Set(ids)) },
  /** Messages from other servers do not arrive at the server. */
  deafen: { draw: oneServer, createLinkFault: ([id = '']) => blockIncoming(id) },
  /** The server's messages do not arrive at other servers. */
  mute: { draw: oneServer, createLinkFault: ([id = '']) => blockOutgoing(id) },
  /** Blocks all traffic between a server and the clients. */
  seclude: { draw: oneServer, createLinkFault: ([id = '']) => blockClients(id) },
  /** The server receives the clients' requests, but its answers are blocked. */
  unanswer: { draw: oneServer, createLinkFault: ([id = '']) => blockClientResponses(id) },
  /** Resets all connections of a server. */
  reset: { draw: oneServer, forMsMax: 0, begin: (target, slot) => target.reset(slot) },
  /** Delays all links, including those of the clients, in each direction. */
  slow: {
    draw: allServers,
    canAffect: hasServer,
    delaysMs: [2, 10, 50, 200],
    createLinkFault: (_, delayMs) => delayAllLinks(delayMs),
  },
}

export const faultKinds: readonly TortureFaultKind[] = Object.keys(faultTypes) as TortureFaultKind[]

interface PlannedFault {
  /** The delay between the start of the previous fault and the start of this one. */
  readonly afterMs: number
  readonly fault: TortureFault
}

/** Duration of a fault: from less than an election timeout to several elections. */
const faultMinMs = 50
const faultMaxMs = 2500

/**
 * Yields an endless sequence of faults. The run uses as many as its time allows. The pauses between
 * the faults are multiplied by `calm`.
 */
export function* plannedFaults(
  random: Random,
  servers: number,
  kinds: readonly TortureFaultKind[] = faultKinds,
  calm = 1,
): Generator<PlannedFault> {
  for (;;) {
    // Use each kind once per round, in random order, so that even a short run has many kinds.
    for (const kind of random.shuffle(kinds)) {
      const { draw, forMsMax = faultMaxMs, delaysMs = [0] } = faultTypes[kind]
      const afterMs = calm * random.integer(100, 1500)
      const forMs = Math.min(forMsMax, random.integer(faultMinMs, Math.max(faultMinMs, forMsMax)))
      const fault = { kind, victims: draw(random, servers), forMs, delayMs: random.pick(delaysMs) }
      yield { afterMs, fault }
    }
  }
}

/** Picks one server. Half of the time it is the leader, whose loss is the hardest test. */
function oneServer(random: Random, servers: number): readonly Victim[] {
  return [random.chance(0.5) ? 'leader' : random.integer(0, servers - 1)]
}

function oneOrTwoServers(random: Random, servers: number): readonly Victim[] {
  const first = oneServer(random, servers)
  return random.chance(0.25) ? [...first, random.integer(0, servers - 1)] : first
}

function allServers(_: Random, servers: number): readonly Victim[] {
  return Array.from({ length: servers }, (_, slot) => slot)
}

/** Picks one side of a partition: at least one server, and not all. */
function partitionSide(random: Random, servers: number): readonly Victim[] {
  const slots = random.shuffle(allServers(random, servers))
  return slots.slice(0, random.integer(1, Math.max(1, servers - 1)))
}

export type FaultCounts = Readonly<Record<TortureFaultKind, number>>

/**
 * The next fault waits until this many writes per fault have been acknowledged. A slow host would
 * otherwise spend the whole run on restarts, and the run would check almost nothing.
 */
const changesPerFault = 10

/**
 * Carries out faults until `over` is aborted, and then ends them all. Rejects if a server does not
 * start.
 */
export async function injectFaults(
  plan: Iterable<PlannedFault>,
  target: TortureCluster,
  progress: { readonly changes: number },
  over: AbortSignal,
): Promise<FaultCounts> {
  const counts = Object.fromEntries(faultKinds.map((kind) => [kind, 0])) as Record<
    TortureFaultKind,
    number
  >
  const inForce = new Set<Promise<void>>()
  let problem: unknown = null
  let changesDue = 0
  for (const { afterMs, fault } of plan) {
    await sleepUnlessAborted(over, afterMs)
    const mayGoOn = (): boolean =>
      progress.changes >= changesDue || over.aborted || problem !== null
    await waitUntil(mayGoOn, { timeoutMs: Infinity })
    if (over.aborted || problem !== null) break
    const slots = affectedSlots(fault, target)
    if (slots.length === 0) continue
    counts[fault.kind] += 1
    changesDue += changesPerFault
    target.logFaultStart(fault, slots)
    const done: Promise<void> = runFault(fault, slots, target, over)
      .catch((error) => {
        problem ??= error
      })
      .finally(() => inForce.delete(done))
    inForce.add(done)
  }
  await Promise.all(inForce)
  if (problem !== null) throw problem
  return counts
}

/** Returns the slots that the fault affects now: none if the intended servers are already down. */
function affectedSlots({ kind, victims }: TortureFault, target: TortureCluster): number[] {
  const { canAffect } = faultTypes[kind]
  const meant = new Set(victims.map((victim) => (victim === 'leader' ? target.leader() : victim)))
  const isHit = (slot: number): boolean => canAffect?.(target, slot) ?? target.isUp(slot)
  return [...meant].filter((slot) => slot !== null).filter(isHit)
}

async function runFault(
  { kind, forMs, delayMs }: TortureFault,
  slots: readonly number[],
  target: TortureCluster,
  over: AbortSignal,
): Promise<void> {
  const { createLinkFault, begin, end } = faultTypes[kind]
  const ids = slots.map((slot) => target.idAt(slot) ?? '')
  const linkFault = createLinkFault?.(ids, delayMs) ?? null
  if (linkFault !== null) target.network.add(linkFault)
  await Promise.all(slots.map((slot) => begin?.(target, slot)))
  await sleepUnlessAborted(over, forMs)
  if (linkFault !== null) target.network.remove(linkFault)
  await Promise.all(slots.map((slot) => end?.(target, slot)))
}
