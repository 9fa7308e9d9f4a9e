/**
 * A cluster with a machine on disk, under crashes, power failures, partitions, and disks that are
 * full, hang or fail. Each command must be executed once, at the same place on all servers. In the
 * end, all servers must have all commands, and a snapshot without a copy of their files.
 */
import { noBytes } from 'kontiki/internal/base/bytes.js'
import { Random } from 'kontiki/internal/base/random.js'
import { ClientCore, channelsOver, clientOptions } from 'kontiki/internal/client'
import type { Transport } from 'kontiki/internal/ports'
import { type LogIndex, makeConfiguration, type ServerId } from 'kontiki/internal/raft'
import { SimConnections } from '../network/connections.ts'
import { ClusterProcess } from '../time/process.ts'
import { CheckedSimulation } from '../world/failure.ts'
import { bytesOfNumber, numberIn } from './ledger.ts'
import { LedgerServer, type LedgerSurroundings } from './ledger-server.ts'

const ids = ['s1', 's2', 's3']

const faultsMs = 20_000

const healingMs = 60_000

export class LedgerWorld extends CheckedSimulation implements LedgerSurroundings {
  readonly connections: SimConnections
  readonly settings: LedgerSurroundings['settings']
  readonly logEntriesMax: number
  /** How often each rare situation has occurred. */
  readonly counts: Map<string, number> = new Map()
  readonly #random: Random
  readonly #servers: readonly LedgerServer[]
  /** The serial numbers in the order of their execution, and their places from 1. */
  readonly #places = new Map<number, number>()
  readonly #digests = new Map<LogIndex, number>()
  readonly #isolated = new Set<ServerId>()
  #serials = 0
  #unanswered = 0
  #acknowledged = 0

  constructor(seed: number) {
    super()
    const random = new Random(`${seed}/ledger`)
    const lines = { delayMs: () => random.between(0.1, 4), breakChance: 0.005, halfOpenChance: 0 }
    const sessions = { responsesMax: random.pick([3, 1024]), responsesBytesMax: 8 }
    this.#random = random
    this.connections = new SimConnections({ ...lines, bufferBytesMax: 1e6 }, random, this)
    this.logEntriesMax = random.pick([10, 40, 150])
    this.settings = {
      configuration: makeConfiguration(ids, null, [], new Map(ids.map((id) => [id, `${id}:1`]))),
      raft: { trailingEntriesMax: random.pick([0, 20]), snapshotChunkBytesMax: 2048 },
      service: { sessions: { ...sessions, sessionTimeoutMs: random.pick([400, 60_000]) } },
    }
    this.#servers = ids.map((id) => new LedgerServer(this, id, random.fork(id)))
  }

  play(): void {
    this.guard(() => {
      this.#tend()
      this.#strike()
      for (const name of ['c1', 'c2']) this.#work(this.#clientOf(name))
    })
    this.run(faultsMs)
    this.connections.calm()
    this.guard(() =>
      this.runUntil(faultsMs + healingMs, () => this.failure !== null || this.#isHealed),
    )
    if (!this.#isHealed) this.fail('liveness', `the servers are not equal: ${this.#summary}`)
    if (this.failure === null) return
    this.failure = { ...this.failure, detail: `with a machine on disk, ${this.failure.detail}` }
  }

  count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1)
  }

  transportOf(from: ServerId): Transport {
    const send = (to: ServerId, bytes: Uint8Array): void => {
      if (this.#isolated.has(from) || this.#isolated.has(to) || this.#random.chance(0.01)) return
      const { running } = this.#servers[ids.indexOf(to)] as LedgerServer
      const copy = bytes.slice()
      const at = this.now + this.#random.between(0.1, 2)
      running?.process.at(at, () => running.replica.receive(copy, from))
    }
    return { send }
  }

  added({ id, ledger: { lines } }: LedgerServer): void {
    const serial = lines.at(-1)?.[1] as number
    if (lines.length > this.#places.size && !this.#places.has(serial)) {
      this.#places.set(serial, lines.length)
    }
    if (this.#places.get(serial) === lines.length) return
    this.fail('exactly once', `${id} has executed ${serial} as command ${lines.length}`)
  }

  applied({ id }: LedgerServer, index: LogIndex, digest: number): void {
    if (!this.#digests.has(index)) this.#digests.set(index, digest)
    if (this.#digests.get(index) === digest) return
    this.fail('one outcome on all servers', `${id} has another digest at ${index}`)
  }

  get #isHealed(): boolean {
    if (this.#unanswered > 0) return false
    return this.#servers.every(({ running, ledger }) => {
      // The files alone would take more.
      const isSmall = (running?.replica.state.snapshot?.size ?? Infinity) < 4 * this.#places.size
      return isSmall && ledger.lines.length === this.#places.size
    })
  }

  get #summary(): string {
    const parts = this.#servers.map(({ id, running, ledger }) => {
      const bytes = running?.replica.state.snapshot?.size
      return `${id} has ${ledger.lines.length} commands and a snapshot of ${bytes} bytes`
    })
    return `${parts.join(', ')}; ${this.#unanswered} requests are unanswered`
  }

  /** Restarts the servers that are down, and activates the features as `openServer` does. */
  #tend(): void {
    for (const server of this.#servers) {
      if (this.now === 0 || this.#random.chance(0.3)) server.start()
      server.running?.replica.activateFeatures([])
    }
    this.later(100, () => this.#tend())
  }

  #strike(): void {
    const random = this.#random
    const server = random.pick(this.#servers)
    const { disk, id } = server
    const faults = [
      () => server.crash('kill'),
      () => server.crash('power'),
      () => this.#servers.map((one) => one.crash('power')),
      () => this.#isolated.add(id),
      () => this.#isolated.add(id),
      () => disk.fill(random.pick([0, 2000]), false),
      () => Object.assign(disk, { isHung: true }),
      () => Object.assign(disk, { failuresToCome: 1 }),
      () => Object.assign(disk, { slowness: 10 }),
    ]
    const lastsMs = random.between(100, 1500)
    this.later(random.between(300, 900), () => {
      if (this.now >= faultsMs) return
      random.pick(faults)()
      this.later(lastsMs, () => {
        disk.repair()
        this.#isolated.delete(id)
      })
      this.#strike()
    })
  }

  #clientOf(name: string): ClientCore {
    const process = new ClusterProcess(this, name, 1, 0)
    return new ClientCore({
      openChannel: channelsOver(this.connections.dialer(process)),
      clock: process,
      random: this.#random.fork(name),
      servers: ids.map((id) => ({ id, address: `${id}:1` })),
      options: clientOptions({ attemptTimeoutMs: 150, backoffMostMs: 100, timeoutMs: 3000 }),
    })
  }

  #work(client: ClientCore): void {
    for (let count = this.#random.integer(1, 8); count > 0 && this.#unanswered < 40; count--) {
      const [serial, before] = [++this.#serials, this.#acknowledged]
      const isQuery = this.#random.chance(0.2)
      this.#unanswered += 1
      const done: Parameters<ClientCore['request']>[2] = (result) => {
        this.#unanswered -= 1
        // An empty response means that the machine is not active yet.
        if (result.error !== null || result.response.length === 0) return
        const place = numberIn(result.response.subarray(1))
        this.#acknowledged = Math.max(this.#acknowledged, place)
        if (isQuery && place < before) this.fail('linearizability', `${place} read after ${before}`)
        if (isQuery || this.#places.get(serial) === place) return
        this.fail('exactly once', `command ${serial} got the result ${place}`)
      }
      if (isQuery) client.query(noBytes, {}, done)
      else client.request(bytesOfNumber(serial), { session: true }, done)
    }
    if (this.now < faultsMs) this.later(this.#random.between(10, 200), () => this.#work(client))
  }
}
