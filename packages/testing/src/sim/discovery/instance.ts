/**
 * An instance of the discovery world: one data directory, and a process that runs on it as
 * `openServer` does with `discover`. An emptied disk is another instance, with another name.
 */
import { crc32 } from 'kontiki/internal/base/crc32.js'
import type { Random } from 'kontiki/internal/base/random.js'
import { channelsOver } from 'kontiki/internal/client'
import { Discovery } from 'kontiki/internal/discovery'
import { ClusterMember, type MemberData, type MemberPlan, openData } from 'kontiki/internal/member'
import type { LogIndex, Milliseconds, RaftState, ServerId } from 'kontiki/internal/raft'
import { clientListener } from 'kontiki/internal/replica'
import type { CheckedServer } from '../checkers/index.ts'
import { type CrashKind, SimDisk } from '../disk/disk.ts'
import { DiskSession } from '../disk/session.ts'
import { WitnessedStorage } from '../disk/witnessed-storage.ts'
import { checkedEvents, digestOf, diskOptions } from '../members/members-server.ts'
import { ClusterProcess } from '../time/process.ts'
import { NumberedMachine } from '../world/client-checks.ts'
import type { DiscoveryWorld } from './discovery-world.ts'

interface Running {
  readonly process: ClusterProcess
  readonly data: MemberData
  readonly member: ClusterMember
  readonly discovery: Discovery
}

export class Instance implements CheckedServer {
  readonly id: ServerId
  /** '' before its first start. */
  address = ''
  /** The instance whose address it got at its first start. */
  takesPlaceOf: Instance | null = null
  isDestroyed = false
  isClosing = false
  startedAt: Milliseconds = 0
  /** When it has first met a cluster. */
  metAt: Milliseconds = Number.POSITIVE_INFINITY
  /** Until this time, a fault explains why a leader may not hear it. */
  disturbedUntil: Milliseconds = 0
  /** The last addresses that its look-up gave. */
  listed: readonly string[] = []
  running: Running | null = null
  readonly #world: DiscoveryWorld
  readonly #random: Random
  readonly #disk: SimDisk

  constructor(world: DiscoveryWorld, id: ServerId, random: Random) {
    this.id = id
    this.#world = world
    this.#random = random
    this.#disk = new SimDisk(`disk of ${id}`, diskOptions, random.fork('disk'))
  }

  get state(): RaftState | null {
    return this.running?.member.replica?.state ?? null
  }

  /** Index of the last entry that a durable snapshot covers. */
  get coveredIndex(): LogIndex {
    return this.running?.data.snapshots.latest?.lastIndex ?? 0
  }

  start(address: string): void {
    const world = this.#world
    const { id } = this
    const random = this.#random.fork('start')
    const process = new ClusterProcess(world, id, 1 + random.between(-0.01, 0.01))
    const plan = this.#plan()
    const data = this.#open(process, plan, random)
    const dialer = world.lines.dialer(process)
    const warn = (code: string, text: string): void => world.tell(`${id} warns: ${code} ${text}`)
    const member: ClusterMember = new ClusterMember({
      plan,
      servers: new Map([[id, address]]),
      clock: process,
      dialer,
      data,
      random: random.fork('member'),
      checksum: crc32,
      hash: digestOf,
      described: (status) => discovery.described(status),
      events: checkedEvents(world, id, () => ({ member, checkers: world.checkers })),
      warn,
      failed: (error) => world.stopped(id, error),
    })
    const discovery: Discovery = new Discovery({
      size: world.size,
      replaceAfterMs: world.replaceAfterMs,
      lookUp: (done) => this.#lookUp(process, done),
      member,
      openChannel: channelsOver(world.connections.dialer(process)),
      now: () => process.now(),
      later: dialer.later,
      hash: digestOf,
      warn,
      decided: (text) => world.tell(`${id} ${text}`),
    })
    const clients = clientListener(() => discovery.before(member))
    const listener = world.lines.listener(id, member.transport.accept, clients)
    world.connections.listen(address, process, listener)
    this.address = address
    this.startedAt = world.now
    this.isClosing = false
    this.running = { process, data, member, discovery }
    world.tell(`${id} starts at ${address}`)
    member.start()
    discovery.start()
    world.afterTurn(id)
  }

  /** Closes as after SIGTERM, and calls back when the process has ended. */
  close(ended: () => void): void {
    const { running } = this
    this.isClosing = true
    this.#world.tell(`${this.id} closes`)
    running?.discovery.leave(() => {
      running.member.handOver(() => {
        running.process.soon(() => {
          this.crash('kill')
          ended()
        })
      })
    })
  }

  /** Ends the process at once. If its machine vanishes, nothing answers at its address again. */
  crash(kind: CrashKind, vanishes = false): void {
    const process = this.running?.process
    if (process === undefined) return
    process.isGone = true
    this.running = null
    this.#world.connections.ended(process, vanishes ? 'power' : 'kill')
    this.#disk.crash(kind)
    this.#world.tell(`${this.id} ${vanishes ? 'vanishes' : 'ends'}`)
    this.#world.afterTurn(this.id)
  }

  #lookUp(process: ClusterProcess, done: (found: readonly string[] | Error) => void): void {
    const found = this.#world.names.answer()
    process.at(this.#world.now + this.#random.pick([1, 10, 500]), () => {
      if (!(found instanceof Error) && found.length > 0) this.listed = found
      done(found)
    })
  }

  #plan(): MemberPlan {
    const world = this.#world
    return {
      id: this.id,
      start: 'discover',
      clusterId: '',
      rebuild: false,
      segmentBytes: 4096,
      reserveBytes: 0,
      machine: new NumberedMachine((serial, { index }) => world.executed(serial, index)),
      raft: world.raft,
      service: {},
      snapshots: world.snapshots,
    }
  }

  #open(process: ClusterProcess, plan: MemberPlan, random: Random): MemberData {
    const world = this.#world
    const disk = new DiskSession(this.#disk, (delayMs, callback) => {
      process.at(world.now + delayMs, callback)
    })
    const failed = (error: Error): void => world.stopped(this.id, error)
    const parts = { clock: process, random: random.fork('data'), checksum: crc32, failed }
    const data = openData(disk, plan, parts)
    const recovered = data.storage.recover()
    world.checkers?.restarted(this.id, recovered)
    const meets = (): void => {
      this.metAt = Math.min(this.metAt, world.now)
    }
    return {
      ...data,
      storage: new WitnessedStorage(data.storage, recovered, {
        saving: (batches) => world.checkers?.saving(this.id, batches),
        saved: () => world.checkers?.saved(this.id),
      }),
      settle: (record) => {
        world.settles(this, record)
        data.settle(record)
        meets()
      },
      noteCluster: () => {
        data.noteCluster()
        meets()
      },
    }
  }
}
