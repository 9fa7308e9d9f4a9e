/**
 * Injects the faults of a run, like Jepsen's nemesis. Each recurring fault starts at random times
 * and lasts for a random duration. After `stop`, no fault is injected or repaired.
 */
import type { Random } from 'kontiki/internal/base/random.js'
import type { Milliseconds, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import type { CrashKind } from '../disk/disk.ts'
import type { Link, SimNetwork } from '../network/messages.ts'
import { bothWays, splitOffServer, twoGroups } from '../network/topology.ts'
import type { Trace } from '../trace/trace.ts'
import type { FaultRecord } from './fault-record.ts'
import type { SimServer } from './machine.ts'
import type { FaultKind, RunOptions, WorkloadKind } from './options.ts'
import type { Director, World } from './world.ts'

/** The fields of a fault (../faults/faults.ts) that the simulation of the Raft core uses. */
export interface CoreFault {
  readonly name: FaultKind
  readonly description: string
  /** Whether the fault can happen in this kind of run. By default it always can. */
  readonly mayHappen?: (run: RunProperties) => boolean
  /**
   * Injects the fault once. Called at random times, with a random duration. Faults of disks,
   * clients and membership need a {@link RaftNemesis}, so they occur only in runs of Raft.
   */
  strike?(nemesis: Nemesis, forMs: Milliseconds): void
  /** Like `strike`, for a fault of a single server. The nemesis selects the server. */
  strikeServer?(nemesis: Nemesis, server: FaultTarget, forMs: Milliseconds): void
  /** For a fault that lasts the whole run: its possible intensities. ../swarm.ts draws one. */
  readonly strengths?: readonly number[]
  /** Returns how often the fault has occurred, for faults that the nemesis does not count. */
  readonly count?: (world: World) => number
  /** Whether the fault causes no outage. It then stays frequent even in a run with many faults. */
  readonly isHarmless?: boolean
  /** Whether the fault is drawn after all other options, so that a seed keeps those options. */
  readonly isDrawnLast?: boolean
}

/** The properties of a run that decide which faults are possible. */
interface RunProperties {
  /** Number of servers of another implementation. They lack membership changes and transfers. */
  readonly foreign: number
  readonly workload: WorkloadKind
  /** Whether the run uses lease reads, which assume that clocks do not jump. */
  readonly hasLeases: boolean
}

/** The part of a server, in any protocol, that faults act on. */
export interface FaultTarget {
  /** Index among the servers. */
  readonly place: number
  readonly isUp: boolean
  /** Whether the server is up and its process is running. */
  readonly isActive: boolean
  /** Number of starts. */
  readonly lives: number
  start(): void
  crash(how: CrashKind): void
  pause(): void
  unpause(): void
}

interface FaultWorld<S extends FaultTarget> {
  readonly options: Pick<RunOptions, 'faults' | 'strikes' | 'downMs' | 'ambushChance' | 'raft'>
  readonly random: Random
  readonly serverIds: readonly ServerId[]
  readonly servers: readonly S[]
  /** The server that most recently became leader. */
  readonly leader: S | null
  readonly network: Pick<SimNetwork, 'cut' | 'mend' | 'clog' | 'unclog'>
  readonly trace: Pick<Trace, 'add'>
  readonly faults?: FaultRecord
  /** Calming the connections ends the recorded faults of all links. */
  readonly connections?: { readonly isCalm: boolean }
  director: Director<S> | null
  later(delayMs: Milliseconds, action: () => void): void
}

/** Selects the links to cut, given a split of all servers into two groups. */
type ChooseLinks = (
  random: Random,
  some: readonly number[],
  others: readonly number[],
) => readonly Link[]

export class Nemesis<S extends FaultTarget = FaultTarget> implements Director<S> {
  readonly world: FaultWorld<S>
  readonly random: Random
  protected readonly faultNamed: (kind: FaultKind) => CoreFault
  readonly #ambushKinds: readonly (CrashKind | 'pause' | 'cut')[]
  readonly #faultCounts = new Map<FaultKind, number>()
  #isOver = false

  /** If `mayEnd` is false, the faults that follow an election or a proposal are never crashes. */
  constructor(
    world: FaultWorld<S>,
    faultNamed: (kind: FaultKind) => CoreFault,
    mayEnd: boolean = true,
  ) {
    this.faultNamed = faultNamed
    this.world = world
    this.random = world.random.fork('nemesis')
    this.#ambushKinds = [...(mayEnd ? (['kill', 'power'] as const) : []), 'pause', 'cut', 'cut']
    world.director = this
  }

  /** Returns how often this kind of fault has occurred. */
  count(kind: FaultKind): number {
    return this.#faultCounts.get(kind) ?? 0
  }

  /** Starts all kinds of faults. Each one first occurs after a random time. */
  begin(): void {
    for (const kind of this.world.options.faults) {
      if (this.strikes(kind)) this.#scheduleNext(kind)
    }
  }

  stop(): void {
    this.#isOver = true
  }

  /** Schedules an action, which is skipped if the nemesis has been stopped by then. */
  later(delayMs: Milliseconds, action: () => void): void {
    this.world.later(delayMs, () => {
      if (!this.#isOver) action()
    })
  }

  /** A random duration with this mean. */
  around(meanMs: Milliseconds): Milliseconds {
    return -meanMs * Math.log(1 - this.random.float())
  }

  /** Selects a server: one time in three the last known leader, otherwise a random one. */
  victim(): S {
    const { leader, servers } = this.world
    return leader !== null && this.random.chance(1 / 3) ? leader : this.random.pick(servers)
  }

  /** Counts a fault, and adds it to the trace. `server` is -1 if it concerns several servers. */
  note(kind: FaultKind, server: number, what: string): void {
    this.#faultCounts.set(kind, this.count(kind) + 1)
    this.world.trace.add('fault', server, what)
  }

  /** Adds an outage of a server to the record of faults. */
  record(place: number, kind: FaultKind, lasts?: () => boolean): void {
    this.world.faults?.addOutage(this.world.serverIds[place] as ServerId, kind, lasts)
  }

  /**
   * Records a fault of links as an outage of the server that they share, or else of all their
   * servers. So two healthy servers always reach each other.
   */
  recordLinks(links: readonly Link[], kind: FaultKind, forMs: Milliseconds): void {
    const ends = [...new Set(links.flatMap(({ from, to }) => [from, to]))]
    const shared = ends.filter((end) => links.every(({ from, to }) => from === end || to === end))
    let isMended = false
    this.later(forMs, () => {
      isMended = true
    })
    for (const place of shared.length > 0 ? shared : ends) {
      this.record(place, kind, () => !isMended && this.world.connections?.isCalm !== true)
    }
  }

  wentDown(server: S): void {
    this.startLater(server)
  }

  becameLeader(server: S): void {
    this.ambush(server)
  }

  accepted(server: S): void {
    this.ambush(server)
  }

  #scheduleNext(kind: FaultKind): void {
    const { everyMs = 0, forMs = 0 } = this.world.options.strikes[kind] ?? {}
    this.later(this.around(everyMs), () => {
      this.strike(kind, this.around(forMs))
      this.#scheduleNext(kind)
    })
  }

  /** Whether the fault occurs at random times, instead of lasting as long as the run. */
  protected strikes(kind: FaultKind): boolean {
    const { strike, strikeServer } = this.faultNamed(kind)
    return strike !== undefined || strikeServer !== undefined
  }

  protected strike(kind: FaultKind, forMs: Milliseconds): void {
    const fault = this.faultNamed(kind)
    if (fault.strikeServer === undefined) fault.strike?.(this, forMs)
    else fault.strikeServer(this, this.victim(), forMs)
  }

  crash(server: S, how: CrashKind, kind: FaultKind): void {
    if (!server.isUp) return
    this.note(kind, server.place, 'fails')
    this.record(server.place, kind, () => !server.isUp)
    server.crash(how)
    this.startLater(server)
  }

  pause(server: S, forMs: Milliseconds, kind: FaultKind): void {
    if (!server.isActive) return
    this.note(kind, server.place, `is paused for ${forMs.toFixed(0)} ms`)
    this.record(server.place, kind, () => !server.isActive)
    server.pause()
    const { lives } = server
    this.later(forMs, () => {
      if (server.lives === lives) server.unpause()
    })
  }

  /** Cuts links for a while, between two random groups or between the victim and the rest. */
  cut(victim: S, forMs: Milliseconds, kind: FaultKind, choose: ChooseLinks): void {
    const { random } = this
    const { network, serverIds, servers, trace } = this.world
    if (servers.length < 2) return
    const [some, others] = random.chance(0.5)
      ? twoGroups(random, servers.length)
      : splitOffServer(victim.place, servers.length)
    const links = choose(random, some, others)
    const used = links.filter(({ from, to }) => servers[from]?.lives && servers[to]?.lives)
    const names = used.map(({ from, to }) => `${serverIds[from]}→${serverIds[to]}`).join(' ')
    this.note(kind, -1, `links cut for ${forMs.toFixed(0)} ms: ${names}`)
    this.recordLinks(links, kind, forMs)
    network.cut(links)
    this.later(forMs, () => {
      trace.add('fault', -1, `links restored: ${names}`)
      network.mend(links)
    })
  }

  /** Starts the server again after a random time. */
  startLater(server: S): void {
    this.later(this.around(this.world.options.downMs), () => this.start(server))
  }

  protected start(server: S): void {
    if (!server.isUp) server.start()
  }

  /** Sometimes injects a fault right after a critical moment, such as a server's election. */
  protected ambush(server: S, choose: () => S = () => server): void {
    const { random } = this
    const { ambushChance, downMs, raft } = this.world.options
    if (ambushChance === 0 || !random.chance(ambushChance)) return
    const delayMs = random.float() ** 3 * (raft.electionTimeoutMinMs ?? 0)
    const victim = choose()
    const forMs = this.around(2 * downMs)
    const how = random.pick(this.#ambushKinds)
    const links = bothWays(...splitOffServer(victim.place, this.world.servers.length))
    this.later(delayMs, () => {
      if (how === 'pause') this.pause(victim, forMs, 'ambushes')
      else if (how === 'cut') this.cut(victim, forMs, 'ambushes', () => links)
      else this.crash(victim, how, 'ambushes')
    })
  }
}

/** The nemesis for Raft servers. It can also inject faults of disks, clients and membership. */
export class RaftNemesis extends Nemesis<SimServer> {
  declare readonly world: World

  /** Sometimes the fault strikes another server. */
  protected override ambush(server: SimServer): void {
    super.ambush(server, () => (this.random.chance(0.8) ? server : this.victim()))
  }

  /** Restarts the server later, unless the server is down for good. */
  override startLater(server: SimServer): void {
    if (!server.isRetired) super.startLater(server)
  }

  protected override start(server: SimServer): void {
    if (server.isUp || server.isRetired) return
    const isInterrupted =
      this.world.options.faults.includes('interruptedStarts') && this.random.chance(0.3)
    if (isInterrupted) server.disk.operationsUntilCrash = this.random.integer(1, 3)
    const outcome = server.start()
    server.disk.operationsUntilCrash = Number.POSITIVE_INFINITY
    if (outcome === 'started' || outcome === 'retired') return
    if (outcome === 'ended') {
      this.note('interruptedStarts', server.place, 'its process ends during its start')
      server.crash(this.random.pick(['kill', 'power']))
    }
    this.startLater(server)
  }
}
