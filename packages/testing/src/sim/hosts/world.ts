/**
 * A simulation of whole servers: each server runs the `Host` of `openServer`, with handshakes,
 * cluster ids and a data directory. Workloads start the servers, use them and check them, while the
 * faults strike. Then the faults end, and the cluster must recover.
 */

import type { Random } from 'kontiki/internal/base/random.js'
import {
  ClientCore,
  type ClientOptions,
  channelsOver,
  clientOptions,
  withPassword,
} from 'kontiki/internal/consensus/client/index.js'
import {
  type Milliseconds,
  makeConfiguration,
  type ServerId,
} from 'kontiki/internal/consensus/raft/index.js'
import { isDamage, ProgramOutdated } from 'kontiki/internal/consensus/state-machine/index.js'
import { clusterRecordName, divergedName } from 'kontiki/internal/consensus/storage/index.js'
import { decodeDatagram } from 'kontiki/internal/consensus/wire/index.js'
import { Checkers } from '../checkers/index.ts'
import type { SimConnections } from '../network/connections.ts'
import { SimServerConnections } from '../network/server-connections.ts'
import { ClusterProcess } from '../time/process.ts'
import type { Marks } from '../trace/coverage.ts'
import type { Trace } from '../trace/trace.ts'
import { CheckedSimulation, failureOf } from '../world/failure.ts'
import type { FaultKind } from '../world/options.ts'
import type { Director } from '../world/world.ts'
import { checking } from './checks.ts'
import { blockedLinks, type Fault, HostNemesis, RecordedConnections } from './nemesis.ts'
import type { HostOptions } from './options.ts'
import { WorldServer } from './server.ts'
import type { Deployment, Script, Workload } from './workload.ts'

/** The time limit of each `waitUntil`, such as the wait for the recovery. */
const waitTimeoutMs: Milliseconds = 60_000

const traceLinesMax = 5000

interface HostWorldParts {
  readonly options: HostOptions
  readonly random: Random
  readonly marks: Marks
  readonly faultNamed: (kind: FaultKind) => Fault
  readonly createWorkloads: (world: HostWorld) => readonly [Deployment, ...Workload[]]
}

export class HostWorld extends CheckedSimulation {
  readonly random: Random
  readonly marks: Marks
  readonly options: HostOptions
  readonly connections: SimConnections
  readonly lines: SimServerConnections
  readonly network: ReturnType<typeof blockedLinks>
  readonly servers: readonly WorldServer[]
  readonly serverIds: readonly ServerId[]
  /** The one initial member whose disk may lose data; null except in runs of the kind `members`. */
  readonly frail: WorldServer | null
  readonly nemesis: HostNemesis
  readonly deployment: Deployment
  /** All workloads of the run. The deployment is the first. */
  readonly workloads: readonly Workload[]
  /** The last events, one line each. */
  readonly told: string[] = []
  readonly trace: Pick<Trace, 'add'> = {
    add: (_, place, what) => this.tell(place < 0 ? `${what}` : `${this.serverIds[place]}: ${what}`),
  }
  director: Director<WorldServer> | null = null
  /** The server that most recently became leader. */
  leader: WorldServer | null = null
  /** Null until the initial members are known, and after a fault that checkers cannot judge. */
  checkers: Checkers | null = null
  /** The cluster's id; empty until the cluster has been created. */
  clusterId = ''
  isHealed = false
  /** When the current wait for a recovery began. */
  recoveringSince: Milliseconds = 0
  #isAbandoned = false
  readonly #serversByName: ReadonlyMap<string, WorldServer>
  readonly #clients: ClientCore[] = []

  constructor({ options, random, marks, faultNamed, createWorkloads }: HostWorldParts) {
    super()
    this.random = random
    this.marks = marks
    this.options = options
    const { kind, size, servers, delayMeanMs, breakChance } = options
    const delayMs = (): number => -delayMeanMs * Math.log(1 - this.connections.random.float())
    const network = { delayMs, breakChance, halfOpenChance: 0.2, bufferBytesMax: 2 ** 24 }
    this.connections = new RecordedConnections(network, random.fork('connections'), this)
    this.lines = new SimServerConnections(this.connections, (from, to, bytes) =>
      this.#checkSentMessage(from, to, bytes),
    )
    this.serverIds = Array.from({ length: servers }, (_, place) => `s${place + 1}`)
    this.servers = this.serverIds.map((id, place) => new WorldServer(this, id, place))
    this.#serversByName = new Map(this.servers.map((server) => [server.name, server]))
    this.frail = kind === 'members' && size >= 3 ? random.pick(this.servers.slice(0, size)) : null
    this.network = blockedLinks(this)
    this.nemesis = new HostNemesis(this, faultNamed)
    const workloads = createWorkloads(this)
    this.workloads = workloads
    this.deployment = workloads[0]
  }

  get running(): WorldServer[] {
    return this.servers.filter(({ isUp }) => isUp)
  }

  get isOver(): boolean {
    return this.failure !== null || this.#isAbandoned
  }

  server(name: string): WorldServer | undefined {
    return this.#serversByName.get(name)
  }

  /** Returns the workload of this class, if the run has one. */
  workload<Kind>(kind: new (world: HostWorld) => Kind): Kind | undefined {
    return this.workloads.find((workload) => workload instanceof kind) as Kind | undefined
  }

  /** Runs a script, by default the whole run. The workloads must not use promises. */
  play(script: Script = this.script()): void {
    this.guard(() => {
      for (const time of script) if (this.runUntil(time, () => this.isOver)) return
    })
  }

  /** The phases of a run. The caller must not continue the script once the run is over. */
  *script(): Script {
    const each = (phase: 'begin' | 'heal' | 'check'): void => {
      for (const workload of this.workloads) if (!this.isOver) workload[phase]?.()
    }
    yield* this.deployment.bootstrap() ?? []
    each('begin')
    if (this.options.calmMs > 0) yield* this.wait(this.options.calmMs)
    this.nemesis.begin()
    yield* this.wait(this.options.safetyMs)
    this.#endAllFaults()
    each('heal')
    yield* this.waitForRecovery('the faults')
    for (const workload of this.workloads) if (!this.isOver) yield* workload.afterRecovery?.() ?? []
    each('check')
  }

  *wait(ms: Milliseconds): Script {
    yield this.now + ms
  }

  /** Waits until `pending` returns null. After a timeout, fails the run with the returned text. */
  *waitUntil(pending: () => string | null, everyMs: Milliseconds = 20): Script {
    const deadline = this.now + waitTimeoutMs * this.options.pace
    for (let goal = pending(); goal !== null; goal = pending()) {
      if (checking('the cluster recovers in time') && this.now > deadline)
        this.fail('liveness', `${goal}: ${this.#summary()}`)
      yield* this.wait(everyMs)
    }
  }

  /** Waits until no workload has anything pending, and all members participate. */
  *waitForRecovery(after: string): Script {
    this.recoveringSince = this.now
    yield* this.waitUntil(() => {
      for (const workload of this.workloads) {
        const pending = workload.pending?.() ?? null
        if (pending !== null) return `after ${after}, ${pending}`
      }
      const late = this.deployment.members.find(({ participates }) => !participates)
      return late ? `after ${after}, ${late.id} does not participate` : null
    }, 100)
  }

  /** Starts Raft's checkers. Call it before an initial member stores its first term. */
  watch(members: readonly { readonly id: ServerId; readonly incarnation: number }[]): void {
    const incarnations = new Map(members.map(({ id, incarnation }) => [id, incarnation]))
    const voters = [...incarnations.keys()]
    const initialConfiguration = makeConfiguration(voters, null, [], new Map(), incarnations)
    this.checkers = new Checkers(this.servers, { initialConfiguration })
  }

  /** Ends the run without a failure, in a situation that Kontiki's guarantees do not cover. */
  abandon(reason: string): void {
    this.tell(`the run ends: ${reason}`)
    this.#isAbandoned = true
    this.checkers = null
  }

  tell(line: string): void {
    this.told.push(`${(this.now / 1000).toFixed(3)} s: ${line}`)
    if (this.told.length > traceLinesMax) this.told.shift()
  }

  /** Fails the run, unless a fault during the life of the server's process explains its stop. */
  stopped(id: ServerId, error: Error): void {
    const server = this.server(id) as WorldServer
    // A start lasts until the server has joined its cluster, and the first one needs space.
    const isStarting = !server.isUp || !server.disk.files.has(clusterRecordName)
    const cause = faultBehind(error, isStarting, this.faults.mayHaveLostData(id))
    checking('a server stops only after a fault')
    // The directory remembers a divergence for a day, also across restarts.
    const hasDivergedTwice = error.name === 'DivergenceError' && server.disk.files.has(divergedName)
    if (!this.faults.has(id, cause, hasDivergedTwice ? 0 : server.startedAt)) {
      this.failure ??= failureOf(error, this.now, id)
      return
    }
    this.tell(`${id} stops: ${error.message}`)
    this.later(0, () => {
      server.crash('kill')
      // The server starts again as if that day had passed.
      if (hasDivergedTwice) server.disk.files.delete(divergedName)
      this.nemesis.startLater(server)
    })
  }

  override afterTurn(name: string): void {
    const server = this.server(name)
    server?.recordOutages()
    if (this.checkers === null || this.failure !== null || server === undefined) return
    const snapshot = server.running?.parts.data.directory?.snapshots?.latest
    this.checkers.snapshotDurable(name, snapshot?.lastIndex ?? 0)
    this.checkers.afterEvent(name)
    for (const workload of this.workloads) workload.afterTurn?.(server)
  }

  /** Creates a client in its own process. Its address list follows the running servers. */
  createClient(
    name: string,
    options: Partial<ClientOptions> = {},
    process: ClusterProcess = new ClusterProcess(this, name, 1),
    login?: Parameters<typeof withPassword>[1],
  ): ClientCore {
    const channels = channelsOver(this.dialerWithPings(process))
    const client = new ClientCore({
      openChannel: login === undefined ? channels : withPassword(channels, login),
      clock: process,
      random: this.random.fork(name),
      servers: [{ address: 'nowhere:1' }],
      options: clientOptions({ attemptTimeoutMs: 1000, ...options }),
    })
    this.#clients.push(client)
    this.updateClients()
    return client
  }

  /** Returns a dialer whose connections close if the peer is silent, like real ones with pings. */
  dialerWithPings(process: ClusterProcess): ReturnType<SimConnections['dialer']> {
    const { connections } = this
    return {
      connect: (address, events) => {
        const connection = connections.dialer(process).connect(address, events)
        connections.closeIfSilent(connection)
        return connection
      },
    }
  }

  updateClients(): void {
    const addresses = this.running.map(({ address }) => address)
    if (addresses.length > 0) for (const client of this.#clients) client.useServers(addresses)
  }

  #endAllFaults(): void {
    this.isHealed = true
    this.tell('all faults end')
    this.nemesis.stop()
    this.connections.calm()
    for (const server of this.servers) {
      server.disk.repair()
      server.unpause()
      this.deployment.restart(server)
    }
  }

  #checkSentMessage(from: string, to: string, bytes: Uint8Array): void {
    const sender = this.server(from)
    if (sender === undefined || sender.isOutdated || this.server(to) === undefined) return
    const decoded = decodeDatagram(bytes, from, to)
    if (decoded.kind !== 'message') return
    this.checkers?.sent(decoded.message)
    for (const workload of this.workloads) workload.sent?.(decoded.message)
  }

  #summary(): string {
    const lines = this.deployment.members.map(({ id, running }) => {
      if (running === null) return `${id} is down`
      const { role, term, lastApplied, voters, learners, cluster } = running.host.member.status()
      const members = `voters ${voters.join(' ')}, learners ${learners.join(' ') || 'none'}`
      return cluster?.waiting ?? `${id} is ${role} in term ${term}, at ${lastApplied}, ${members}`
    })
    return lines.join('; ')
  }
}

/** Returns the only kind of fault that may stop a server with this error. */
function faultBehind(error: Error, isStarting: boolean, isDamaged: boolean): string {
  if (error.name === 'SecondClusterError') return 'falseClaims'
  if ([error, error.cause].some((one) => one instanceof ProgramOutdated)) return 'oldProgram'
  if (error.message.includes('EIO')) return 'failingDisks'
  if (error.message.includes('ENOSPC') && (isStarting || isDamaged)) return 'fullDisks'
  // A process repairs its state machine only once. Damage can also show as a different state.
  const hasDiverged = isDamaged && error.name === 'DivergenceError'
  return isDamage(error) || hasDiverged ? 'machineRepair' : 'none'
}
