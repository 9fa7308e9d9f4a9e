/**
 * The members' world: servers create a cluster, are added, removed, restarted, emptied and rebuilt,
 * while strangers try to take part. Unlike the main simulation it also runs
 * packages/kontiki/src/member, with its connection handshakes, cluster ids and data directories. At
 * the end everything except the strangers is healed, and the cluster must recover. It must recover
 * once more after a mishap of one server.
 */
import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import { Random } from 'kontiki/internal/base/random.js'
import { ClientCore, channelsOver, clientOptions } from 'kontiki/internal/client'
import { metClusterName } from 'kontiki/internal/member'
import {
  type InstallSnapshotRequest,
  installSnapshotResponse,
  isRebuilding,
  type Milliseconds,
  makeConfiguration,
  type RaftOptions,
  type ServerId,
} from 'kontiki/internal/raft'
import type { SnapshotOptions } from 'kontiki/internal/replica'
import { decodeDatagram, encodeMessage } from 'kontiki/internal/wire'
import { Checkers } from '../checkers/index.ts'
import { SimConnections } from '../network/connections.ts'
import { ServerLines } from '../network/server-lines.ts'
import { ClusterProcess } from '../time/process.ts'
import type { Marks } from '../trace/coverage.ts'
import { numbered } from '../world/client-checks.ts'
import { CheckedSimulation, failureOf } from '../world/failure.ts'
import { MembersServer } from './members-server.ts'
import { Mishap } from './mishap.ts'
import { Operator } from './operator.ts'
import { Stranger } from './stranger.ts'

/** Time limit for the servers to create their cluster. */
const foundingMs: Milliseconds = 20_000
/** Duration of the phase in which everything may fail. */
const troubleMs: Milliseconds = 8000
/** Time limit for the cluster to recover after everything was healed. */
const healingMs: Milliseconds = 60_000

const linesMax = 500

export class MembersWorld extends CheckedSimulation {
  readonly random: Random
  readonly marks: Marks
  readonly connections: SimConnections
  readonly lines: ServerLines
  readonly servers: readonly MembersServer[]
  /** The only founder whose disk may lose data; null if there is none. */
  readonly frail: MembersServer | null
  readonly raft: Partial<RaftOptions>
  readonly snapshots: Partial<SnapshotOptions>
  readonly operator: Operator
  /** Null until all founders have their data directories. */
  checkers: Checkers | null = null
  /**
   * The cluster id in the settings of joining servers. Without it, they might join a stranger's
   * cluster.
   */
  clusterId = ''
  /** The last events, one line each. */
  readonly told: string[] = []
  readonly #founders: readonly MembersServer[]
  readonly #client: ClientCore
  /** The index at which each command was executed, and the commands that were acknowledged. */
  readonly #executed = new Map<number, number>()
  readonly #acknowledged: number[] = []
  #lastSerial = 0
  #isHealed = false
  #mishap: Mishap | null = null

  constructor(seed: number, marks: Marks) {
    super()
    const random = new Random(`members ${seed}`)
    this.random = random
    this.marks = marks
    this.raft = drawRaft(random)
    this.snapshots = { logBytesMin: 1, logEntriesMax: random.pick([5, 50, 1000]) }
    this.connections = this.#makeConnections()
    this.lines = new ServerLines(this.connections, (from, to, bytes) => this.#sent(from, to, bytes))
    const founders = random.pick([1, 2, 3, 3, 3, 4])
    const all = Array.from({ length: founders + random.integer(1, 2) }, (_, place) => {
      const start = place < founders ? 'bootstrap' : 'join'
      return new MembersServer(this, `s${place + 1}`, start, random.fork(`s${place + 1}`))
    })
    this.servers = all
    this.#founders = all.slice(0, founders)
    this.frail = founders < 3 ? null : random.pick(this.#founders)
    this.#client = this.#makeClient('client')
    const names = this.#founders.map(({ id }) => id)
    this.operator = new Operator(this, this.#makeClient('operator'), names)
  }

  get isFounded(): boolean {
    return this.clusterId !== ''
  }

  /** The server list on a server's command line. */
  addressesFor(server: MembersServer): ReadonlyMap<ServerId, string> {
    const { wanted } = this.operator
    const isNew = server.disk.files.size === 0
    const members = isNew ? [] : this.servers.filter(({ id }) => wanted.has(id))
    const listed = [...this.#founders, ...members, server]
    return new Map(listed.map(({ id, address }) => [id, address]))
  }

  /** Runs the world from beginning to end. */
  play(): void {
    this.guard(() => this.#found())
    new Stranger(this, this.random.fork('stranger')).begin()
    this.#awaitFounded()
    this.#propose()
    this.#strike()
    this.#operate()
    this.run(this.now + troubleMs)
    this.guard(() => this.#heal())
    this.#awaitWhole('all faults had ended')
    const { frail } = this
    if (frail !== null && this.#mayForget(frail)) {
      this.#mishap = new Mishap(this, frail, this.random.fork('mishap'))
      this.guard(() => this.#mishap?.begin())
      this.#awaitWhole(`an accident of ${frail.id}`)
    }
    if (this.failure === null) this.#checkAcknowledged()
  }

  /** Waits until all founders belong to one cluster. */
  #awaitFounded(): void {
    while (this.failure === null) {
      this.run(this.now + 100)
      const clusters = this.#founders.map(({ member }) => member?.status().cluster)
      const clusterId = clusters[0]?.clusterId ?? ''
      const isMember = clusters.every((cluster) => cluster?.standing === 'member')
      if (isMember && clusters.every((cluster) => cluster?.clusterId === clusterId)) {
        this.clusterId = clusterId
        return
      }
      if (this.now < foundingMs) continue
      const waiting = clusters.map((cluster) => cluster?.waiting ?? cluster?.clusterId)
      this.fail('liveness', `the servers have not created a cluster: ${waiting.join('; ')}`)
    }
  }

  #awaitWhole(after: string): void {
    const deadline = this.now + healingMs
    while (this.failure === null && this.now < deadline) {
      const since = this.#lastSerial
      this.run(this.now + 500)
      if (this.#isWhole(since)) return
    }
    this.fail(
      'liveness',
      `the cluster has not recovered ${healingMs} ms after ${after}: ${this.#standing()}`,
    )
  }

  tell(line: string): void {
    this.told.push(`${(this.now / 1000).toFixed(3)} s: ${line}`)
    if (this.told.length > linesMax) this.told.shift()
  }

  override afterTurn(host: string): void {
    if (this.checkers === null || this.failure !== null) return
    const server = this.#server(host)
    if (server === null) return
    this.checkers.snapshotDurable(server.id, server.coveredIndex)
    this.checkers.afterEvent(server.id)
    if (server.restartsToCome > 0) this.#strikeWhileFilled(server)
  }

  /**
   * Handles a server that has stopped by itself, which is a failure with one exception. A founder
   * that creates a cluster alone may learn from a stranger that it belongs to another one. The
   * operator removes the note of that, and restarts it.
   */
  stopped(id: ServerId, error: Error): void {
    const server = this.#server(id)
    if (this.isFounded || server === null || error.name !== 'SecondClusterError') {
      this.failure ??= failureOf(error, this.now, id)
      return
    }
    this.later(0, () => {
      server.crash('kill')
      server.disk.files.delete(metClusterName)
      server.start()
    })
  }

  /** Records that a state machine has executed a command. */
  executed(serial: number, index: number): void {
    const before = this.#executed.get(serial)
    if (before === undefined) this.#executed.set(serial, index)
    else if (before !== index) {
      this.fail('exactly once', `command ${serial} is executed at ${before} and at ${index}`)
    }
  }

  #found(): void {
    for (const server of this.#founders) {
      this.later(this.random.between(0, 1000), () => {
        server.start()
        if (this.#founders.every(({ isUp }) => isUp)) this.#watch()
      })
    }
  }

  /** Starts the checkers. No founder stores anything before the last one has started. */
  #watch(): void {
    const ids = this.#founders.map(({ id }) => id)
    const incarnations = new Map(this.#founders.map(({ id, incarnation }) => [id, incarnation]))
    this.checkers = new Checkers(this.servers, {
      founding: makeConfiguration(ids, null, [], new Map(), incarnations),
    })
  }

  #sent(from: ServerId, to: ServerId, bytes: Uint8Array): void {
    if (this.checkers === null || this.#server(from) === null || this.#server(to) === null) return
    if (this.#server(from)?.isOutdated === true) return
    const decoded = decodeDatagram(bytes, from, to)
    if (decoded.kind !== 'message') return
    const { message } = decoded
    this.checkers.sent(message)
    if (message.kind === 'installSnapshotRequest' && this.random.chance(0.02)) this.#answer(message)
  }

  /**
   * Sends the leader an invented response about a snapshot. Its matchIndex is either 0 or far too
   * high, so it never claims an entry that exists.
   */
  #answer(request: InstallSnapshotRequest): void {
    const { from, to, term, snapshot } = request
    const { size } = snapshot
    const bytesStored = this.random.pick([0, 1, size - 1, size, size + 1, 2 ** 40])
    const matchIndex = this.random.pick([0, 0, 2 ** 40])
    const answer = installSnapshotResponse(request, term, bytesStored, matchIndex)
    this.marks.hit('invented answer about a snapshot')
    this.later(this.random.between(0, 5), () => {
      this.#server(from)?.hears(to, encodeMessage(answer))
    })
  }

  #server(id: string): MembersServer | null {
    return this.servers.find((server) => server.id === id) ?? null
  }

  /** Proposes one command after another until the end of the run. */
  #propose(): void {
    this.#lastSerial += 1
    const serial = this.#lastSerial
    const value = new Uint8Array(this.random.pick([0, 100]))
    const key = utf8Encode(`k${serial % 50}`)
    const command = { kind: 'put', key, value, leaseId: 0n, withPrevious: false } as const
    this.#client.request(numbered(serial, command, false), {}, ({ error }) => {
      if (error === null) this.#acknowledged.push(serial)
    })
    this.later(this.random.between(10, 100), () => this.#propose())
  }

  #operate(): void {
    this.operator.work(!this.#isHealed)
    this.later(this.random.between(50, 1000), () => this.#operate())
  }

  /** Causes one fault after another. */
  #strike(): void {
    this.later(this.random.between(20, 1500), () => {
      if (this.#isHealed) return
      const victim = this.random.pick(this.servers)
      const { frail } = this
      if (this.random.chance(0.25) && frail !== null && this.#mayForget(frail)) {
        if (this.random.chance(0.3)) this.#empty(frail)
        else this.damage(frail)
      } else if (this.random.chance(0.3)) this.#cut(victim)
      else this.restart(victim)
      this.#strike()
    })
  }

  restart(server: MembersServer): void {
    if (!server.isUp) return
    const moves = this.#mayMove(server) && this.random.chance(0.3)
    server.crash(this.random.pick(['kill', 'power']))
    if (moves) {
      server.move()
      this.tell(`${server.id} moves to ${server.address}`)
      this.marks.hit('server moved to another address')
    }
    this.later(this.random.between(0, 1000), () => this.start(server))
  }

  /** Starts a server that is down and should be a member. */
  start(server: MembersServer): void {
    if (!server.isUp && this.operator.wanted.has(server.id)) server.start()
  }

  /**
   * Whether a server may move now. Members to which it is connected notice its new address; others
   * would need a new server list.
   */
  #mayMove({ id }: MembersServer): boolean {
    const { wanted, isBusy } = this.operator
    const knows = ({ member }: MembersServer): boolean => {
      return member?.transport.status.some((peer) => peer.id === id && peer.incoming > 0) === true
    }
    return (
      !isBusy && this.servers.every((one) => one.id === id || !wanted.has(one.id) || knows(one))
    )
  }

  /** Restarts a server that has received part of its log but not all of it. */
  #strikeWhileFilled(server: MembersServer): void {
    const { state } = server
    if (state === null || !isRebuilding(state) || state.log.lastIndex === 0) return
    server.restartsToCome -= 1
    this.later(this.random.between(0, 10), () => {
      if (server.isUp) this.marks.hit('server restarted while its log was rebuilt')
      this.restart(server)
    })
  }

  /** Blocks all connections of a server for a while. Afterwards they either break or continue. */
  #cut({ id }: MembersServer): void {
    const others = this.servers.filter((server) => server.id !== id)
    this.tell(`${id} is disconnected`)
    for (const other of others) this.connections.block(id, other.id)
    for (const other of others) this.connections.block(other.id, id)
    this.later(this.random.between(10, 2000), () => {
      if (this.#isHealed) return
      if (this.random.chance(0.5)) this.connections.break((a, b) => a === id || b === id)
      for (const other of others) this.connections.unblock(id, other.id)
      for (const other of others) this.connections.unblock(other.id, id)
    })
  }

  /**
   * Whether a server may lose data now: the other members are a majority, and no change is in
   * progress.
   */
  #mayForget({ id, mustRejoin }: MembersServer): boolean {
    const { wanted, isBusy } = this.operator
    return !mustRejoin && !isBusy && wanted.has(id) && wanted.size >= 3
  }

  #empty(server: MembersServer): void {
    server.empty()
    server.mustRejoin = true
    // In half of the runs it starts again with its old command line.
    if (this.random.chance(0.5)) server.start()
  }

  /**
   * Damages the server's log. If the log is then rebuilt, the server is restarted in the meantime.
   */
  damage(server: MembersServer): void {
    server.crash('kill')
    server.isDamaged = true
    // Other files contain its promises. Without them it has to join again.
    const part = this.random.pick(['', '.log', '.log'])
    for (let bits = this.random.pick([1, 3, 20]); bits > 0; bits--) server.disk.flipBit(part)
    server.restartsToCome = this.random.integer(0, 3)
    server.start()
  }

  #heal(): void {
    this.#isHealed = true
    this.tell('all faults end')
    this.connections.break(() => true)
    this.connections.calm()
    for (const server of this.servers) if (!server.mustRejoin) this.start(server)
  }

  /** Whether every member votes and has executed a command that was proposed after `since`. */
  #isWhole(since: number): boolean {
    const { wanted, isBusy, hasWork } = this.operator
    if (isBusy || hasWork || this.#mishap?.isOver === false) return false
    if (this.servers.some(({ isOutdated }) => isOutdated)) return false
    const fresh = this.#acknowledged.find((serial) => serial > since)
    const index = fresh === undefined ? undefined : this.#executed.get(fresh)
    if (index === undefined) return false
    return [...wanted].every((id) => {
      const state = this.#server(id)?.state ?? null
      return state?.configuration.voters.includes(id) === true && state.lastApplied >= index
    })
  }

  #checkAcknowledged(): void {
    const lost = this.#acknowledged.find((serial) => !this.#executed.has(serial))
    if (lost !== undefined)
      this.fail('exactly once', `command ${lost} was acknowledged, but is lost`)
  }

  #standing(): string {
    const of = ({ id, state, member, mustRejoin }: MembersServer): string => {
      const isWanted = this.operator.wanted.has(id) ? '' : 'unwanted '
      if (state === null) return `${isWanted}${id} ${member === null ? 'is down' : 'waits'}`
      const { role, currentTerm, lastApplied, configuration } = state
      const voters = configuration.voters.join(' ')
      const lost = mustRejoin ? ', lost its data' : ''
      const place = `${role.kind} in term ${currentTerm}, applied ${lastApplied}`
      return `${isWanted}${id} is ${place}, knows ${voters}${lost}`
    }
    return this.servers.map(of).join('; ')
  }

  #makeConnections(): SimConnections {
    const random = this.random.fork('connections')
    const delayMs = random.pick([0.2, 2, 10])
    const options = {
      delayMs: () => -delayMs * Math.log(1 - random.float()),
      breakChance: random.pick([0, 0.0005]),
      halfOpenChance: 0,
      bufferBytesMax: 16 * 1024 * 1024,
    }
    return new SimConnections(options, random, this)
  }

  /** Returns a server's current address, as clients get new server lists when servers move. */
  #presentAddress(address: string): string {
    return this.#server(address.slice(0, address.indexOf(':')))?.address ?? address
  }

  #makeClient(host: string): ClientCore {
    const process = new ClusterProcess(this, host, 1)
    const dialer = this.connections.dialer(process)
    return new ClientCore({
      openChannel: channelsOver({
        connect: (address, events) => dialer.connect(this.#presentAddress(address), events),
      }),
      clock: process,
      random: this.random.fork(host),
      servers: this.servers.map(({ id, address }) => ({ id, address })),
      options: clientOptions({ attemptTimeoutMs: 1000 }),
    })
  }
}

/** The options of `openServer`, with a short log after each snapshot. */
export function drawRaft(random: Random): Partial<RaftOptions> {
  return {
    electionTimeoutMinMs: 200,
    electionTimeoutMaxMs: 400,
    heartbeatIntervalMs: 50,
    adaptiveTimeoutMaxMs: 5000,
    preVote: true,
    announceCommits: true,
    tolerateSlowDisks: true,
    trailingEntriesMax: random.pick([0, 5, 50]),
    snapshotChunkBytesMax: random.pick([100, 1000, 64 * 1024]),
    appendEntriesBytesMax: random.pick([100, 1000, 64 * 1024]),
  }
}
