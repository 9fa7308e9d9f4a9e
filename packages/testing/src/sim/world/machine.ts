/**
 * A simulated host: a disk, a clock, and, while it is up, a process that runs the real driver and
 * the real storage. It can be crashed, started and paused. This file also checks each start on a
 * damaged disk.
 */

import { assert } from 'kontiki/internal/base/assert.js'
import { Random } from 'kontiki/internal/base/random.js'
import type { Recovered } from 'kontiki/internal/consensus/ports/index.js'
import type {
  ChangeMembership,
  Message,
  Milliseconds,
  ProposalOrigin,
  RaftState,
  ServerId,
} from 'kontiki/internal/consensus/raft/index.js'
import { identityName, StorageError } from 'kontiki/internal/consensus/storage/index.js'
import type { CheckedServer } from '../checkers/index.ts'
import type { CrashKind, SimDisk } from '../disk/disk.ts'
import { SimClock } from '../time/clock.ts'
import { ReadChecks } from './answered-reads.ts'
import { ServerProcess, type StartFailure } from './process.ts'
import { verify } from './rules.ts'
import type { Proposal } from './workload.ts'
import type { World } from './world.ts'

/** The kinds of events, in the order in which a process handles them after a pause. */
const eventKinds = ['input', 'call', 'alarm'] as const

interface ServerEvent {
  readonly kind: (typeof eventKinds)[number]
  readonly take: (life: ServerProcess) => void
  /** Called if the server is down or paused when the event is due. */
  readonly missed?: () => void
}

/** The maximum number of events queued for a paused process. Further ones are dropped. */
const queuedEventsMax = 4096

export class SimServer implements CheckedServer {
  readonly id: ServerId
  /** Index among the servers. */
  readonly place: number
  readonly disk: SimDisk
  readonly clock: SimClock
  readonly #world: World
  readonly #random: Random
  /** The random source for the delay with which this server notices a closed connection. */
  readonly #disconnectRandom: Random
  life: ServerProcess | null = null
  readChecks: ReadChecks
  /** Number of starts, including failed ones. */
  lives = 0
  isPaused = false
  /** The server stays down for good; see damage-policy.ts. */
  isRetired = false
  /** Incarnation of its data directory; see identities.ts. */
  incarnation: number
  /** Whether its data directory was emptied, so that it must be added to the cluster again. */
  isEmptied = false
  #queuedEvents: ServerEvent[] = []

  constructor(world: World, id: ServerId, place: number, disk: SimDisk, random: Random) {
    this.id = id
    this.place = place
    this.incarnation = place + 1
    this.disk = disk
    this.#world = world
    this.#random = random
    this.readChecks = new ReadChecks(world, this)
    const { driftMax } = world.options.clocks
    const ringAt = (at: Milliseconds): void => {
      this.at(at, { kind: 'alarm', take: () => this.clock.ring(at) })
    }
    const rate = 1 + random.between(-driftMax, driftMax)
    this.clock = new SimClock(world, ringAt, random.between(0, 1e6), rate)
    this.#disconnectRandom = new Random(`${this.clock.now()}/closings`)
  }

  get state(): RaftState | null {
    return this.life === null ? null : this.life.state
  }

  get isUp(): boolean {
    return this.life !== null
  }

  /** Whether the server is up and its process is running. */
  get isActive(): boolean {
    return this.life !== null && !this.isPaused
  }

  at(time: Milliseconds, event: ServerEvent): void {
    this.#world.at(time, () => {
      if (this.life === null || this.isPaused) {
        if (this.isUp && this.#queuedEvents.length < queuedEventsMax) this.#queuedEvents.push(event)
        return event.missed?.()
      }
      event.take(this.life)
      this.#world.afterEvent(this)
    })
  }

  /**
   * Picks the server that appears to have forwarded a request, in round-robin order. This tests
   * followers that commit before their leader. Servers of another implementation never forward.
   */
  pickForwarder(ticket: number): ProposalOrigin | undefined {
    const { serverIds } = this.#world
    const id = serverIds[ticket % serverIds.length] as ServerId
    return id === this.id || this.#world.isForeignLink(this.id, id) ? undefined : { id, ticket }
  }

  /** Sends a new proposal to the server, without delay. */
  propose(): Proposal {
    const { workload, trace, now } = this.#world
    const proposal = workload.propose()
    const take = ({ replica }: ServerProcess): void => {
      trace.add('propose', this.place, proposal.id)
      const { id, command } = proposal
      replica.driver.propose(id, command, 'command', this.pickForwarder(id))
    }
    const missed = (): void => {
      if (!this.isUp) proposal.status = 'refused'
    }
    this.at(now, { kind: 'input', take, missed })
    return proposal
  }

  /** Requests a membership change, without delay. */
  change(change: Omit<ChangeMembership, 'kind' | 'changeId'>): void {
    const take = (life: ServerProcess): void => {
      // Drop the request if a pause has delayed it beyond the safety phase, after which the members
      // must not change.
      if (this.#world.now >= this.#world.options.safetyMs) return
      life.replica.driver.changeMembership({ ...change, changeId: life.nextChangeId++ })
    }
    this.at(this.#world.now, { kind: 'input', take })
  }

  /** Requests a leadership transfer, without delay. */
  transfer(to: ServerId | null): void {
    const take = (life: ServerProcess): void =>
      life.replica.driver.transfer(life.nextChangeId++, to)
    this.at(this.#world.now, { kind: 'input', take })
  }

  deliver(message: Message, delayMs: Milliseconds): void {
    const { marks, trace, now } = this.#world
    const missed = (): void => {
      if (!this.isUp) trace.add('arrive', this.place, message, 'no server is running')
      marks.hit(this.isUp ? 'message met a paused server' : 'message met a server that was down')
    }
    this.at(now + delayMs, { kind: 'input', take: (life) => this.#receive(life, message), missed })
  }

  #receive(life: ServerProcess, message: Message): void {
    const { clients, identities, marks, trace } = this.#world
    if (identities.admits(this, message)) {
      trace.add('arrive', this.place, message)
      clients?.beforeMessage(this, message)
      life.replica.receiveMessage(message)
      return
    }
    trace.add('arrive', this.place, message, 'rejected: sent by or to a server with other data')
    marks.hit('message rejected for its incarnation')
  }

  /** Reports that the connection from `from` has closed, as TCP would. Only in pre-vote runs. */
  loseConnection(from: SimServer): void {
    const { network, options, trace, now } = this.#world
    if (options.raft.preVote !== true || network.isCut(from.place, this.place)) return
    const take = (life: ServerProcess): void => {
      trace.add('fault', this.place, `loses the connection from ${from.id}`)
      life.disconnected(from.id)
    }
    const { delayMinMs, delayMeanMs } = options.network
    const delayMs = delayMinMs + this.#disconnectRandom.between(0, 2 * delayMeanMs)
    this.at(now + delayMs, { kind: 'input', take })
  }

  /** Erases the disk. The server continues with a new, empty data directory. */
  empty(): void {
    if (this.life !== null) this.crash('power')
    this.disk.wipe()
    this.disk.isLying = false
    this.readChecks = new ReadChecks(this.#world, this)
    // The new incarnation need not honor the votes and acknowledgements of the old one.
    this.#world.identities.emptied()
    this.#world.checkers.emptied(this.id, this.incarnation)
    this.incarnation += this.#world.servers.length
    this.isEmptied = true
    this.isRetired = false
  }

  /** Starts a process, if the disk allows it. */
  start(): 'started' | StartFailure {
    assert(this.life === null, 'a server that is started is down')
    assert(!this.isRetired, 'a retired server stays down')
    this.lives += 1
    this.clock.forget()
    const life = ServerProcess.start(this.#world, this, this.#random.fork(`life ${this.lives}`))
    if (typeof life === 'string') {
      if (life === 'retired') this.isRetired = true
      if (life !== 'ended') this.disk.crash('kill')
      this.#world.trace.add('fault', this.place, `does not start (${life})`)
      return life
    }
    this.life = life
    life.replica.start()
    const { currentTerm, log } = life.state
    const what = `starts (${this.lives}): term ${currentTerm}, log to ${log.lastIndex}`
    this.#world.trace.add('boot', this.place, what)
    this.#world.afterEvent(this)
    return 'started'
  }

  /** Ends the process at once. */
  crash(kind: CrashKind): void {
    // The kernel closes a killed process's connections. After a power failure they stay open.
    if (this.life !== null && kind === 'kill') {
      for (const other of this.#world.servers) if (other !== this) other.loseConnection(this)
    }
    this.life?.end(kind)
    this.life = null
    this.isPaused = false
    this.#queuedEvents = []
    const { lost, torn } = this.disk.crash(kind)
    if (lost > 0) this.#world.marks.hit('sectors lost')
    if (torn > 0) this.#world.marks.hit('sector torn')
    const what = kind === 'kill' ? 'is killed' : `loses power: ${lost} sectors lost, ${torn} torn`
    this.#world.trace.add('end', this.place, what)
    this.#world.afterEvent(this)
  }

  /** Pauses the process. Its events wait, while the rest of the simulation continues. */
  pause(): void {
    this.isPaused = true
  }

  /**
   * Runs the process again: first the messages and requests that arrived, then its own callbacks,
   * then the alarm.
   */
  unpause(): void {
    if (!this.isPaused) return
    this.isPaused = false
    const waiting = this.#queuedEvents.splice(0)
    for (const kind of eventKinds) {
      for (const event of waiting) if (event.kind === kind) this.at(this.#world.now, event)
    }
  }
}

// Starting on a damaged disk. The damage may have removed acknowledged data; then the server stays
// down or is rebuilt from the other servers.

/**
 * Opens the log, and handles a damaged one as an operator would. Unless the disk has acknowledged
 * syncs falsely, the server is usually started again with `rebuild`, to be rebuilt from the others.
 * Sometimes it is left down.
 */
export function openAsOperator<Log>(
  { damagePolicy, marks, trace }: World,
  owner: SimServer,
  random: Random,
  open: (rebuild: boolean) => Log,
): Log {
  try {
    return open(false)
  } catch (error) {
    const isDamage = error instanceof StorageError && error.isRebuildable
    if (!isDamage || owner.disk.injectedErrors > 0 || owner.disk.hasEnded) throw error
    if (!damagePolicy.mayBeRebuilt(owner.place) || random.chance(0.2)) throw error
    trace.add('fault', owner.place, `discards its log for a rebuild: ${error.message}`)
    marks.hit('damaged log discarded')
    return open(true)
  }
}

/** Decides what a failure to open the storage means: an expected fault or a failed run. */
export function bootFailed(world: World, owner: SimServer, error: unknown): StartFailure {
  const { marks, trace, faults } = world
  if (owner.disk.hasEnded) {
    marks.hit('process ended during its restart')
    return 'ended'
  }
  if (!(error instanceof StorageError)) throw error
  trace.add('fault', owner.place, error.message)
  const what = `${owner.id} does not start: ${error.message}`
  const isDamaged = faults.mayHaveLostData(owner.id)
  if (error.code === 'FULL') {
    // A full disk may prevent only the first start of a server, or a start after damage.
    const mustStart = owner.disk.files.has(identityName) && !isDamaged
    verify(world, 'a full disk stops no server', mustStart && what)
    marks.hit('restart failed on a full disk')
    return 'refused'
  }
  const hasFailed = faults.has(owner.id, 'failingDisks') && owner.disk.injectedErrors > 0
  verify(world, 'a fault explains each failure of a storage', !hasFailed && !isDamaged && what)
  marks.hit(hasFailed ? 'restart failed' : 'damage found at restart')
  return hasFailed ? 'refused' : 'retired'
}

/** Whether a server may start with the data that it recovered from its disk. */
export function mayStartWith(
  { marks, trace, damagePolicy, checkers }: World,
  owner: SimServer,
  recovered: Recovered,
  notes: readonly string[],
): boolean {
  for (const note of notes) trace.add('fault', owner.place, note)
  if (notes.length > 0) marks.hit('restart truncated an unfinished write')
  if (!damagePolicy.isDamaged(owner.place)) {
    checkers.restarted(owner.id, recovered)
    return true
  }
  if (damagePolicy.mayBeRebuilt(owner.place) && checkers.startsNewLog(owner.id, recovered))
    return true
  const wrong = checkers.booksDisagree(owner.id, recovered)
  if (wrong === null) {
    marks.hit('damage did no harm')
    return true
  }
  marks.hit('damage removed acknowledged entries')
  trace.add('fault', owner.place, wrong)
  return false
}
