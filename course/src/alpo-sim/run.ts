/**
 * Runs one seed on ALPO: a safety phase in which everything may fail, and a liveness phase without
 * faults. The options are drawn as for Raft. Also here: the summary of many runs, and the known
 * ways in which ALPO fails.
 */

import type { Breach, FaultKind, RunOptions } from '@kontiki/testing/internal/sim/index.js'
import {
  drawOptions,
  faultNamed,
  Nemesis,
  type Overrides,
  replayCommand,
  traceHeading,
  traceLine,
} from '@kontiki/testing/internal/sim/index.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import { isStuck, runLiveness, statesOf } from './liveness.ts'
import { AlpoWorld, TracedMessage } from './world.ts'

interface AlpoResult {
  readonly seed: number
  readonly overrides: Overrides
  /** The first violated guarantee. */
  readonly breach: (Breach & { readonly atMs: Milliseconds }) | null
  /** Null if no guarantee was violated, or if the violation is of no known kind. */
  readonly kind: BreachKind | null
  readonly clusterMs: Milliseconds
  readonly events: number
  readonly elections: number
  readonly committed: number
  readonly restarts: number
  readonly world: AlpoWorld
}

/** The faults that ALPO's servers can have: those that do not concern the bytes on a disk. */
export const alpoFaults: readonly FaultKind[] = [
  ...['loss', 'repeats', 'detours', 'partitions', 'oneWayCuts', 'linkCuts', 'bridges', 'clogs'],
  ...['kills', 'powerFailures', 'blackouts', 'pauses', 'clockDrift', 'clockJumps', 'ambushes'],
]

/** The faults that end a process, which loses everything that ALPO does not save. */
const endings: readonly FaultKind[] = ['kills', 'powerFailures', 'blackouts']

/** Runs one seed to its end, or to the first violated guarantee. */
export function runAlpoSeed(
  seed: number,
  overrides: Overrides,
  sink: ((line: string) => void) | null = null,
): AlpoResult {
  const world = new AlpoWorld(seed, (random) => drawAlpo(random, overrides), sink)
  const mayEnd = world.options.faults.some((kind) => endings.includes(kind))
  const nemesis = new Nemesis(world, faultNamed, mayEnd)
  for (const machine of world.servers) machine.start()
  propose(world, world.random.fork('workload'))
  nemesis.begin()
  world.run(world.options.safetyMs)
  nemesis.stop()
  if (world.breach === null) runLiveness(world)
  const { breach, now: clusterMs, events, elections, restarts, checkers } = world
  const committed = checkers.ledger.lastIndex
  const kind = kindOf(world)
  return { seed, overrides, breach, kind, clusterMs, events, elections, committed, restarts, world }
}

/**
 * Draws the options as for Raft, but with the faults supported here, and with clusters large enough
 * to fail.
 */
function drawAlpo(random: Random, overrides: Overrides): RunOptions {
  const servers = overrides.servers ?? random.pick([3, 3, 3, 4, 5])
  const faults = overrides.faults ?? drawFaults(random)
  return drawOptions(random, { ...overrides, servers, faults, foreign: 0, workload: 'commands' })
}

/**
 * In half of the runs no process ends. Otherwise a lost vote would usually be the first violation,
 * and the others would rarely be seen.
 */
function drawFaults(random: Random): FaultKind[] {
  const chance = random.pick([0.2, 0.5, 0.8])
  const mayEnd = random.chance(0.5)
  return alpoFaults.filter((kind) => (mayEnd || !endings.includes(kind)) && random.chance(chance))
}

/** Sends the clients' proposals until the safety phase ends. */
function propose(world: AlpoWorld, random: Random): void {
  const { everyMs, burstMax, strayChance } = world.options.workload
  world.later(-everyMs * Math.log(1 - random.float()), () => {
    if (world.now >= world.options.safetyMs) return
    for (let count = random.integer(1, burstMax); count > 0; count--) {
      const { leader, servers } = world
      const isStray = leader === null || random.chance(strayChance)
      world.propose(isStray ? random.pick(servers) : leader)
    }
    propose(world, random)
  })
}

// The summary of many runs, by kind of violation: how often it occurred, in which seed first, and
// the last events of that run.

/** A kind of violation with its first run. */
export interface AlpoFinding {
  readonly kind: BreachKind
  readonly seeds: number
  readonly firstSeed: number
  readonly invariant: string
  readonly detail: string
  readonly atMs: number
  readonly replay: string
  readonly play: string
  /** The last events before the violation. */
  readonly story: readonly string[]
}

/** A violation of no known kind. */
interface UnknownBreach {
  readonly seed: number
  readonly invariant: string
  readonly detail: string
  readonly replay: string
}

/** Number of lines in a story. The cause is usually among the last few events. */
const storyLines = 14

export class AlpoSurvey {
  readonly #findings = new Map<BreachKind, AlpoFinding>()
  readonly unknown: UnknownBreach[] = []
  seeds = 0
  whole = 0
  clusterMs = 0
  events = 0
  elections = 0
  committed = 0

  add(result: AlpoResult): void {
    this.seeds += 1
    this.clusterMs += result.clusterMs
    this.events += result.events
    this.elections += result.elections
    this.committed += result.committed
    const { breach, kind, seed } = result
    if (breach === null) {
      this.whole += 1
      return
    }
    const { invariant, detail, atMs } = breach
    const replay = replayCommand(result).replace(' --seed', ' --protocol alpo --seed')
    if (kind === null) {
      this.unknown.push({ seed, invariant, detail, replay })
      return
    }
    const before = this.#findings.get(kind)
    if (before !== undefined) {
      this.#findings.set(kind, { ...before, seeds: before.seeds + 1 })
      return
    }
    const { play } = kind
    const story = alpoStory(result, storyLines)
    const first = { kind, firstSeed: seed, invariant, detail, atMs, replay, play, story }
    this.#findings.set(kind, { ...first, seeds: 1 })
  }

  /** The findings in the order of {@link knownBreaches}. */
  get findings(): readonly AlpoFinding[] {
    return knownBreaches.flatMap((kind) => this.#findings.get(kind) ?? [])
  }

  /** Whether the three expected violations were found, and no unknown ones. */
  get isAsKnown(): boolean {
    return this.unknown.length === 0 && expectedBreaches.every((kind) => this.#findings.has(kind))
  }
}

/** The last events of a run in columns by server, without heartbeats and their responses. */
function alpoStory({ world }: AlpoResult, lines: number): string[] {
  const events = world.trace.last(Number.POSITIVE_INFINITY).filter(({ what }) => !isIdle(what))
  return [traceHeading(world.serverIds), ...events.slice(-lines).map(traceLine)]
}

function isIdle(what: unknown): boolean {
  return what instanceof TracedMessage && what.message.kind.startsWith('heartbeat')
}

// The known ways in which ALPO fails. A violation that is none of these is either a bug in this
// implementation or has not been described yet.

interface BreachKind {
  readonly name: string
  /** What goes wrong, in a sentence. */
  readonly what: string
  /** The rule of ALPO that causes it. */
  readonly reason: string
  /** Raft's rule that prevents it. */
  readonly raft: string
  /** The scenario that shows it. */
  readonly play: string
}

const forgottenVote: BreachKind = {
  name: 'two votes in one term',
  what: 'after a restart, a server votes twice in one term, or a term has two leaders',
  reason: 'a restarted server takes its term from its last entry, and its vote is not on disk',
  raft: 'term and vote are on disk before a vote leaves (§3.8)',
  play: 'test/scenarios/alpo-two-votes.txt',
}

const oldEntryCounted: BreachKind = {
  name: 'committed entry lost',
  what: 'a later leader replaces an entry of an earlier term that a majority had accepted',
  reason: 'an entry of any term is committed once a majority has accepted it',
  raft: 'a leader counts only copies of entries of its own term (§3.6.2)',
  play: 'test/scenarios/alpo-old-entry-counted.txt',
}

const nobodyElectable: BreachKind = {
  name: 'no leader can be elected',
  what: 'a majority is running, the network is good, but there is never a leader again',
  reason:
    'a voter refuses if its last index or its last term is larger: two servers refuse each other',
  raft: 'the later last term decides; only if they are equal, the longer log (§3.6.1)',
  play: 'test/scenarios/alpo-no-electable-server.txt',
}

const forgottenEntry: BreachKind = {
  name: 'committed entry lost after a restart',
  what: 'an entry that was committed in its own term is not in the log of a later leader',
  reason: 'after a restart, an earlier term gets a second leader, or followers after its end',
  raft: 'term and vote are on disk before a server sends anything in that term (§3.8)',
  play: 'test/scenarios/alpo-two-votes.txt',
}

const knownBreaches: readonly BreachKind[] = [
  forgottenVote,
  oldEntryCounted,
  nobodyElectable,
  forgottenEntry,
]

/** The three violations that a survey must find. */
export const expectedBreaches: readonly BreachKind[] = [
  forgottenVote,
  oldEntryCounted,
  nobodyElectable,
]

/**
 * Returns the known kind of a run's violation. Null if there was none, or if it is of no known
 * kind.
 */
export function kindOf({ breach, restarts, checkers, servers }: AlpoWorld): BreachKind | null {
  if (breach === null) return null
  switch (breach.invariant) {
    case 'one vote per term':
    case 'election safety':
    case 'log matching':
      return restarts > 0 ? forgottenVote : null
    case 'leader completeness':
    case 'committed for good':
    case 'state machine safety':
      if (checkers.hasLostOldEntry) return oldEntryCounted
      return restarts > 0 ? forgottenEntry : null
    case 'liveness':
      return isStuck(statesOf(servers)) ? nobodyElectable : null
    default:
      return null
  }
}
