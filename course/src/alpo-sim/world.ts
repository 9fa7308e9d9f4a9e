/**
 * The simulated world of ALPO: Raft's event queue, network, clocks and trace, disks that hold only
 * a log, and clients. It stops at the first violated guarantee.
 */

import type {
  Breach,
  CrashKind,
  Director,
  FaultTarget,
  RunOptions,
  SimClock,
} from '@kontiki/testing/internal/sim/portable.js'
import {
  ClusterProcess,
  SimNetwork,
  Simulation,
  Trace,
  traceLine,
} from '@kontiki/testing/internal/sim/portable.js'
import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import { Random } from 'kontiki/internal/base/random.js'
import type { Entry, Milliseconds, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import {
  describeMessage,
  describeNotice,
  type Input,
  type Message,
  type Notice,
  type ProposalAnswer,
} from '../alpo/index.ts'
import { AlpoCheckers } from './checkers.ts'
import { AlpoServer } from './server.ts'

export class AlpoWorld extends Simulation {
  readonly options: RunOptions
  readonly random: Random
  readonly serverIds: readonly ServerId[]
  readonly servers: readonly AlpoMachine[]
  readonly network: SimNetwork<Message>
  readonly checkers: AlpoCheckers
  readonly trace: Trace
  director: Director<AlpoMachine> | null = null
  /** The first violated guarantee, and when it happened. */
  breach: (Breach & { readonly atMs: Milliseconds }) | null = null
  leader: AlpoMachine | null = null
  restarts = 0
  elections = 0
  proposals = 0

  constructor(
    seed: number,
    draw: (random: Random) => RunOptions,
    sink: ((line: string) => void) | null,
  ) {
    super()
    this.random = new Random(seed)
    this.options = draw(this.random.fork('options'))
    const { servers, network } = this.options
    this.serverIds = Array.from({ length: servers }, (_, place) => `s${place + 1}`)
    this.trace = new Trace(() => this.now, sink === null ? null : (event) => sink(traceLine(event)))
    this.network = new SimNetwork<Message>(
      servers,
      network,
      this.random.fork('network'),
      servers,
      (to, message, delayMs) => this.servers[to]?.deliver(message, delayMs),
    )
    this.servers = this.serverIds.map(
      (id, place) => new AlpoMachine(this, id, place, this.random.fork(id)),
    )
    this.checkers = new AlpoCheckers(this.servers, ({ invariant, detail }) =>
      this.fail(invariant, detail),
    )
  }

  /** Runs all events up to this time, or until a guarantee is violated. */
  run(until: Milliseconds): void {
    this.runUntil(until, () => this.breach !== null)
  }

  /** Adds an event to the trace. `server` is -1 if it concerns all of them. */
  tell(server: number, what: string | TracedMessage): void {
    this.trace.add('fault', server, what)
  }

  fail(invariant: string, detail: string): void {
    if (this.breach !== null) return
    this.breach = { invariant, detail, atMs: this.now }
    this.tell(-1, `${invariant} is violated: ${detail}`)
  }

  /** Sends a new command, different from all others, to a server. */
  propose(machine: AlpoMachine): void {
    this.proposals += 1
    machine.propose(this.proposals, utf8Encode(`c${this.proposals}`))
  }

  send(from: AlpoMachine, message: Message): void {
    this.checkers.sent(message)
    const to = this.serverIds.indexOf(message.to)
    const fate = this.network.send(from.place, to, message)
    const after = fate === 'sent' ? '' : ` [${fate}]`
    this.tell(from.place, new TracedMessage(message, `→${message.to}`, after))
  }

  led(machine: AlpoMachine): void {
    this.elections += 1
    this.leader = machine
    this.director?.becameLeader(machine)
  }
}

/** A message in the trace, which is only formatted when the trace is read. */
export class TracedMessage {
  readonly message: Message
  readonly #before: string
  readonly #after: string

  /** `before` is its direction, `after` what happened to it. */
  constructor(message: Message, before: string, after: string) {
    this.message = message
    this.#before = before
    this.#after = after
  }

  toString(): string {
    return `${this.#before} ${describeMessage(this.message)}${this.#after}`
  }
}

/** A machine: a disk, a clock, and, while it is up, a process with an ALPO server. */
export class AlpoMachine extends AlpoServer implements FaultTarget {
  readonly place: number
  readonly clock: SimClock
  readonly #world: AlpoWorld
  readonly #random: Random
  readonly #process: ClusterProcess
  /** When the last save becomes durable. */
  #savedAt: Milliseconds = 0
  lives = 0

  constructor(world: AlpoWorld, id: ServerId, place: number, random: Random) {
    super(id)
    this.place = place
    this.#world = world
    this.#random = random
    const { driftMax } = world.options.clocks
    const rate = 1 + random.between(-driftMax, driftMax)
    this.#process = new ClusterProcess(world, id, rate, 0, random.between(0, 1e6))
    this.clock = this.#process.clock
  }

  /** Whether the server is up and its process is running. */
  get isActive(): boolean {
    return this.isUp && !this.#process.isPaused
  }

  override step(input: Input): void {
    super.step(input)
    this.#world.checkers.afterEvent(this.id)
  }

  propose(proposalId: number, command: Uint8Array): void {
    this.#process.at(this.#world.now, () => this.step({ kind: 'propose', proposalId, command }))
  }

  deliver(message: Message, delayMs: Milliseconds): void {
    this.#process.at(this.#world.now + delayMs, () => {
      const after = this.isUp ? '' : ' [no server is running]'
      this.#world.tell(this.place, new TracedMessage(message, `←${message.from}`, after))
      this.step({ kind: 'receive', message })
    })
  }

  start(): void {
    this.lives += 1
    const world = this.#world
    const { electionTimeoutMinMs = 150, electionTimeoutMaxMs = 300 } = world.options.raft
    const { heartbeatIntervalMs = 50 } = world.options.raft
    const { currentTerm, log } = this.boot({
      clusterMap: world.serverIds,
      options: { electionTimeoutMinMs, electionTimeoutMaxMs, heartbeatIntervalMs },
      random: this.#random.fork(`life ${this.lives}`),
    })
    const isFirst = this.lives === 1
    const what = isFirst ? 'starts' : 'restarts without its vote'
    world.tell(this.place, `${what}: term ${currentTerm}, log to ${log.lastIndex}`)
    if (!isFirst) world.restarts += 1
    world.checkers.afterEvent(this.id)
  }

  /**
   * Ends the process. If it is killed, the operating system completes its saves. If the power
   * fails, any number of the latest saves may be lost.
   */
  crash(kind: CrashKind): void {
    const { state } = this
    if (state === null) return
    const lost = this.end((saves) => (kind === 'kill' ? saves : this.#random.integer(0, saves)))
    this.#process.restart()
    this.#savedAt = 0
    const vote = state.vote?.serverId ?? 'none'
    const how = kind === 'kill' ? 'is killed' : `loses power and ${lost} saves`
    this.#world.tell(this.place, `${how}, in term ${state.currentTerm} with vote ${vote}`)
    this.#world.checkers.afterEvent(this.id)
  }

  pause(): void {
    this.#process.pause()
  }

  unpause(): void {
    this.#process.resume()
  }

  protected save(done: () => void): void {
    const { syncMinMs, syncMeanMs } = this.#world.options.disk
    const takesMs = syncMinMs - syncMeanMs * Math.log(1 - this.#random.float())
    this.#savedAt = Math.max(this.#savedAt, this.#world.now + takesMs)
    this.#process.at(this.#savedAt, done)
  }

  protected send(message: Message): void {
    this.#world.send(this, message)
  }

  protected applied(entry: Entry): void {
    this.#world.checkers.applied(this.id, entry)
    this.#world.tell(this.place, `commits ${entry.index}@${entry.term}`)
  }

  protected answered({ kind }: ProposalAnswer): void {
    if (kind === 'accepted') this.#world.director?.accepted(this)
  }

  protected noticed(notice: Notice): void {
    this.#world.tell(this.place, describeNotice(notice))
    if (notice.kind === 'roleChanged' && notice.role === 'leader') this.#world.led(this)
  }
}
