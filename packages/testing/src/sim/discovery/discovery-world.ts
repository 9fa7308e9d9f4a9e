/**
 * The discovery world: instances with equal settings found a cluster and look after it, without an
 * operator, while their platform and its name service fail. After the faults the cluster must
 * become whole, and then survive a deploy that replaces every instance.
 */
import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import { Random } from 'kontiki/internal/base/random.js'
import { ClientCore, channelsOver, clientOptions } from 'kontiki/internal/client'
import { cardValidMs } from 'kontiki/internal/discovery'
import {
  type Configuration,
  type Milliseconds,
  majorityOf,
  makeConfiguration,
  type RaftOptions,
  type ServerId,
  serversOf,
} from 'kontiki/internal/raft'
import type { SnapshotOptions } from 'kontiki/internal/replica'
import type { ClusterRecord } from 'kontiki/internal/storage'
import { decodeDatagram } from 'kontiki/internal/wire'
import { Checkers } from '../checkers/index.ts'
import { drawRaft } from '../members/members-world.ts'
import { SimConnections } from '../network/connections.ts'
import { ServerLines } from '../network/server-lines.ts'
import { ClusterProcess } from '../time/process.ts'
import type { Marks } from '../trace/coverage.ts'
import { numbered } from '../world/client-checks.ts'
import { CheckedSimulation, failureOf } from '../world/failure.ts'
import { Instance } from './instance.ts'
import { NameService } from './name-service.ts'
import { Platform } from './platform.ts'

/** Duration of the phase in which everything may fail. */
const troubleMs: Milliseconds = 25_000
/** Time limit for each goal after that. */
const patienceMs: Milliseconds = 60_000

const instancesMax = 24
const linesMax = 500

export class DiscoveryWorld extends CheckedSimulation {
  readonly marks: Marks
  readonly size: number
  readonly replaceAfterMs: Milliseconds = 3000
  readonly raft: Partial<RaftOptions>
  readonly snapshots: Partial<SnapshotOptions>
  readonly connections: SimConnections
  readonly lines: ServerLines
  readonly names: NameService
  readonly instances: readonly Instance[]
  /** Null until a cluster is founded. */
  checkers: Checkers | null = null
  /** The last events, one line each. */
  readonly told: string[] = []
  readonly #random: Random
  readonly #platform: Platform
  readonly #client: ClientCore
  #first: { readonly clusterId: string; readonly founder: Instance } | null = null
  /** The name service was so wrong that a second cluster was allowed. That ends the run. */
  #isExcused = false
  #checkedChange: Configuration | null = null
  /** The index at which each command was executed, and the commands that were acknowledged. */
  readonly #executed = new Map<number, number>()
  readonly #acknowledged: number[] = []
  #lastSerial = 0

  constructor(seed: number, marks: Marks) {
    super()
    const random = new Random(`discovery ${seed}`)
    this.#random = random
    this.marks = marks
    this.size = random.pick([1, 3, 3, 3, 5])
    this.raft = { ...drawRaft(random), snapshotChunkBytesMax: 4096 }
    this.snapshots = { logBytesMin: 1, logEntriesMax: random.pick([50, 1000]) }
    const delays = random.fork('delays')
    const meanMs = random.pick([0.2, 2, 10])
    const delayMs = (): number => -meanMs * Math.log(1 - delays.float())
    const options = { delayMs, breakChance: 0, halfOpenChance: 0, bufferBytesMax: 2 ** 24 }
    this.connections = new SimConnections(options, random.fork('connections'), this)
    this.lines = new ServerLines(this.connections, (from, to, bytes) => {
      const decoded = decodeDatagram(bytes, from, to)
      if (decoded.kind === 'message' && !this.#isExcused) this.checkers?.sent(decoded.message)
    })
    this.names = new NameService(this, random.fork('names'))
    this.instances = Array.from({ length: instancesMax }, (_, at) => {
      return new Instance(this, `i${at + 1}`, random.fork(`i${at + 1}`))
    })
    this.#platform = new Platform(this, random.fork('platform'))
    const process = new ClusterProcess(this, 'client', 1)
    this.#client = new ClientCore({
      openChannel: channelsOver(this.connections.dialer(process)),
      clock: process,
      random: random.fork('client'),
      servers: [{ address: 'nowhere:1' }],
      options: clientOptions({ attemptTimeoutMs: 1000 }),
    })
  }

  get running(): Instance[] {
    return this.instances.filter(({ running }) => running !== null)
  }

  /** Runs the world from beginning to end. */
  play(): void {
    const random = this.#random
    const withinMs = random.pick([0, 3000])
    for (let count = this.size + random.pick([0, 1, 4]); count > 0; count--) {
      this.later(random.between(0, withinMs), () => this.#platform.add())
    }
    this.#propose()
    this.#platform.strike()
    this.#until('the end of the faults', () => this.now >= troubleMs)
    this.#platform.heal()
    this.#until('a whole cluster after the faults', this.#wholeAgain())
    this.#deploy()
    this.#until('a whole cluster after the deploy', this.#wholeAgain())
  }

  tell(line: string): void {
    this.told.push(`${(this.now / 1000).toFixed(3)} s: ${line}`)
    if (this.told.length > linesMax) this.told.shift()
  }

  stopped(id: ServerId, error: Error): void {
    this.failure ??= failureOf(error, this.now, id)
  }

  executed(serial: number, index: number): void {
    const before = this.#executed.get(serial) ?? index
    this.#executed.set(serial, before)
    if (before === index) return
    this.fail('exactly once', `command ${serial} is executed at ${before} and at ${index}`)
  }

  /** Called before an instance stores to which cluster it belongs. */
  settles(instance: Instance, { clusterId, founders }: ClusterRecord): void {
    if (this.#first === null) {
      this.#first = { clusterId, founder: instance }
      const ids = (founders ?? []).map(({ id }) => id)
      const incarnations = new Map(founders?.map(({ id, incarnation }) => [id, incarnation]))
      const founding = makeConfiguration(ids, null, [], new Map(), incarnations)
      this.checkers = new Checkers(this.instances, { founding })
    } else if (clusterId !== this.#first.clusterId) {
      const longAgo = this.now - 1.5 * cardValidMs
      const witness = this.running.find((one) => {
        if (one === instance) return one.metAt <= this.now
        const knows = one.metAt <= longAgo || one === this.#first?.founder
        return knows && one.startedAt <= longAgo && instance.listed.includes(one.address)
      })
      const detail = `${instance.id} founds a second cluster, but ${witness?.id} has met the first`
      if (witness !== undefined) this.fail('one cluster', detail)
      this.#isExcused = true
      this.checkers = null
    }
  }

  override afterTurn(host: string): void {
    const instance = this.#instance(host)
    if (this.checkers === null || this.failure !== null || instance === undefined) return
    this.checkers.snapshotDurable(host, instance.coveredIndex)
    this.checkers.afterEvent(host)
    const { state } = instance
    if (state?.role.kind !== 'leader' || state.configuration === this.#checkedChange) return
    if (state.configurations.newestIndex < state.role.firstIndexOfTerm) return
    this.#checkedChange = state.configuration
    this.#checkChange(instance, state.configuration)
  }

  #instance(id: string): Instance | undefined {
    return this.instances.find((instance) => instance.id === id)
  }

  /** Checks a configuration that a leader has just appended. */
  #checkChange(leader: Instance, { voters, votersOld }: Configuration): void {
    const fail = (what: string): void => this.fail('seats are kept', `${leader.id} ${what}`)
    if (voters.length > this.size) fail(`makes ${voters.length} voters`)
    const removed = this.#instance(votersOld?.find((id) => !voters.includes(id)) ?? '')
    if (votersOld === null || removed === undefined) return
    this.marks.hit('voter replaced by its leader')
    const isDisturbed = Math.max(removed.disturbedUntil, leader.disturbedUntil) >= this.now
    if (!isDisturbed) fail(`takes the vote of ${removed.id}, which works`)
    const isInTheWay = this.instances.some((one) => one.takesPlaceOf === removed)
    if (voters.length < votersOld.length && !isInTheWay) {
      fail(`removes ${removed.id} without a successor`)
    }
  }

  /** Starts a new instance for each old one, and stops the old one as soon as the new is ready. */
  #deploy(): void {
    if (this.failure !== null || this.#isExcused) return
    const old = this.running
    const surplus = old.splice(this.size)
    // A platform that scales down stops any instances, all at once.
    for (const instance of surplus) this.#platform.destroy(instance, 'close')
    this.#until('the end of surplus instances', () => surplus.every((one) => one.isDestroyed))
    for (const instance of old) {
      if (this.failure !== null || this.#isExcused) return
      const { running, id } = this.#platform.add()
      const since = this.#lastSerial
      this.#until('a command', () => this.#indexAfter(since) !== undefined)
      let isReady = false
      running?.discovery.whenSafe(this.#indexAfter(since) ?? 0, () => {
        isReady = true
      })
      this.#until(`${id} to be ready`, () => isReady)
      this.#checkSpareVoter(id)
      const closes = this.size < 3 || this.#random.chance(0.5)
      this.guard(() => this.#platform.destroy(instance, closes ? 'close' : 'kill'))
      this.#until(`the end of ${instance.id}`, () => instance.isDestroyed)
    }
    this.marks.hit('all instances replaced in a deploy')
  }

  #checkSpareVoter(id: ServerId): void {
    if (this.checkers === null) return
    const { voters } = this.checkers.committedConfiguration()
    const { length } = this.running.filter((instance) => voters.includes(instance.id))
    if (length > majorityOf(voters.length) || length === this.size) return
    this.fail('seats are kept', `${id} is ready with ${length} of ${voters.length} voters`)
  }

  #until(goal: string, isReached: () => boolean): void {
    const deadline = this.now + patienceMs
    const isOver = (): boolean => this.failure !== null || this.#isExcused
    while (!isOver() && !isReached()) {
      this.guard(() => this.runUntil(this.now + 20, isOver))
      if (this.now > deadline) this.fail('liveness', `waited for ${goal}: ${this.#standing()}`)
    }
  }

  /** Whether exactly the remaining instances are members, and all have executed a new command. */
  #wholeAgain(): () => boolean {
    const since = this.#lastSerial
    return () => {
      const index = this.#indexAfter(since) ?? Number.POSITIVE_INFINITY
      const kept = this.instances.filter(({ address, isDestroyed }) => address && !isDestroyed)
      return kept.every(({ id, address, state, isClosing }) => {
        if (state === null || isClosing || state.lastApplied < index) return false
        const { configuration } = state
        const isFull = configuration.voters.length === this.size && !configuration.votersOld
        const isListed = configuration.addresses.get(id) === address
        return isFull && isListed && serversOf(configuration).length === kept.length
      })
    }
  }

  /** Returns the index of an acknowledged command that was proposed after the one given. */
  #indexAfter(serial: number): number | undefined {
    return this.#executed.get(this.#acknowledged.findLast((other) => other > serial) ?? 0)
  }

  /** Proposes one command after another until the end of the run. */
  #propose(): void {
    this.#lastSerial += 1
    const serial = this.#lastSerial
    const key = utf8Encode(`k${serial % 50}`)
    const command = { kind: 'put', key, value: key, leaseId: 0n, withPrevious: false } as const
    this.#client.useServers(this.running.map(({ address }) => address))
    this.#client.request(numbered(serial, command, false), {}, ({ error }) => {
      if (error !== null) return
      this.#acknowledged.push(serial)
      if (!this.#executed.has(serial)) this.fail('exactly once', `command ${serial} is lost`)
    })
    this.later(this.#random.between(50, 400), () => this.#propose())
  }

  #standing(): string {
    const statuses = this.instances.flatMap(({ running }) => running?.member.status() ?? [])
    const lines = statuses.map(({ id, role, voters, learners, cluster }) => {
      return cluster?.waiting ?? `${id} is ${role}, and knows ${voters} and learners ${learners}`
    })
    return lines.join('; ')
  }
}
