/**
 * A machine of the members' world. Its disk stays. While it is up, a process runs a server as
 * `openServer` does, with the real code of packages/kontiki/src/member over simulated ports.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import { crc32 } from 'kontiki/internal/base/crc32.js'
import { Random } from 'kontiki/internal/base/random.js'
import {
  ClusterMember,
  type MemberData,
  type MemberPlan,
  openData,
  type Start,
} from 'kontiki/internal/member'
import type { SnapshotStore } from 'kontiki/internal/ports'
import type { LogIndex, RaftState, ServerId } from 'kontiki/internal/raft'
import { clientListener, type ReplicaEvents } from 'kontiki/internal/replica'
import { StorageError } from 'kontiki/internal/storage'
import type { CheckedServer, Checkers } from '../checkers/index.ts'
import { type CrashKind, type DiskOptions, SimDisk } from '../disk/disk.ts'
import { DiskSession } from '../disk/session.ts'
import { WitnessedStorage } from '../disk/witnessed-storage.ts'
import { ClusterProcess } from '../time/process.ts'
import { NumberedMachine } from '../world/client-checks.ts'
import type { MembersWorld } from './members-world.ts'

export const diskOptions: DiskOptions = {
  syncMinMs: 0.2,
  syncMeanMs: 1,
  writeMs: 0.02,
  loss: { keepChance: 0.5, tearChance: 0.2 },
}

/** Warnings of a server that runs with an older copy of its data directory. */
const lossCodes: readonly string[] = ['DATA_LOST', 'OTHER_COPY']

/** Maximum drift of its clock relative to the world's time. */
const clockDriftMax = 0.01

export class MembersServer implements CheckedServer {
  readonly id: ServerId
  /** Name of its machine. It differs from the id if a second copy of the data directory runs. */
  readonly host: string
  readonly disk: SimDisk
  /** How its command line says to start with an empty directory. */
  startsBy: Start
  /** Whether bits of its disk have flipped since it was last emptied. */
  isDamaged = false
  /** Whether the server has lost data and must leave the cluster and join again. */
  mustRejoin = false
  /**
   * Whether it runs with an older copy of its data directory. The other servers must reject it, so
   * the checkers treat it as down. If it is accepted after all, the checkers find that votes and
   * entries are missing.
   */
  isOutdated = false
  /** Number of restarts still to come while its log is rebuilt. */
  restartsToCome = 0
  /** Incarnation of its data directory; 0 before the first start. */
  incarnation = 0
  readonly #world: MembersWorld
  readonly #random: Random
  #port = 1
  #process: ClusterProcess | null = null
  #member: ClusterMember | null = null
  #snapshots: SnapshotStore | null = null

  constructor(
    world: MembersWorld,
    id: ServerId,
    startsBy: Start,
    random: Random,
    host: string = id,
  ) {
    this.id = id
    this.host = host
    this.startsBy = startsBy
    this.#world = world
    this.#random = random
    this.disk = new SimDisk(`disk of ${host}`, diskOptions, random.fork('disk'))
  }

  get address(): string {
    return `${this.host}:${this.#port}`
  }

  /** Changes the server's address from its next start on. */
  move(): void {
    this.#port += 1
  }

  get member(): ClusterMember | null {
    return this.#member
  }

  get state(): RaftState | null {
    return this.isOutdated ? null : (this.#member?.replica?.state ?? null)
  }

  /** Null while the checkers must ignore this server. */
  get #checkers(): Checkers | null {
    return this.isOutdated ? null : this.#world.checkers
  }

  /** Index of the last entry that a durable snapshot covers. */
  get coveredIndex(): LogIndex {
    return this.#member === null ? 0 : (this.#snapshots?.latest?.lastIndex ?? 0)
  }

  get isUp(): boolean {
    return this.#process !== null
  }

  start(): void {
    assert(this.#process === null, 'a server that is started is down')
    const world = this.#world
    const random = this.#random.fork('start')
    const rate = 1 + random.between(-clockDriftMax, clockDriftMax)
    const process = new ClusterProcess(world, this.host, rate)
    const data = this.#open(process, random)
    if (data === null) {
      process.isGone = true
      this.disk.crash('kill')
      return
    }
    this.#process = process
    this.incarnation = data.incarnation
    this.#snapshots = data.snapshots
    const member = this.#makeMember(process, data, random)
    this.#member = member
    world.connections.listen(
      this.address,
      process,
      world.lines.listener(
        this.host,
        member.transport.accept,
        clientListener(() => member),
      ),
    )
    const { start, record } = data
    const cluster =
      record === null ? `no cluster yet, started to ${this.startsBy}` : record.clusterId
    world.tell(`${this.host} starts (${start?.start}): ${cluster}`)
    member.start()
    world.afterTurn(this.id)
  }

  /** Ends the process at once. If the power fails, unsynced data is lost too. */
  crash(kind: CrashKind): void {
    const process = this.#process
    if (process === null) return
    process.isGone = true
    this.#process = null
    this.#member = null
    // The others notice a lost TCP connection within seconds, even if the whole machine is down.
    this.#world.connections.ended(process, 'kill')
    this.disk.crash(kind)
    this.#world.tell(`${this.host} ${kind === 'kill' ? 'is killed' : 'loses power'}`)
    this.#world.afterTurn(this.id)
  }

  /** Delivers a message that its sender has not sent. */
  hears(from: ServerId, bytes: Uint8Array): void {
    this.#process?.at(this.#world.now, () => this.#member?.replica?.receive(bytes, from))
  }

  /** Empties the data directory. */
  empty(): void {
    this.crash('kill')
    this.disk.wipe()
    this.isDamaged = false
    this.isOutdated = false
    this.restartsToCome = 0
    this.#world.checkers?.emptied(this.id, this.incarnation)
    this.#world.tell(`the directory of ${this.id} is emptied`)
  }

  /** Opens the data directory. Returns null if the server cannot continue with it. */
  #open(process: ClusterProcess, random: Random): MemberData | null {
    const world = this.#world
    const data = this.#openAsOperator(process, random)
    if (data === null) return this.#giveUp()
    const { storage } = data
    const recovered = storage.recover()
    const checkers = this.#checkers
    if (checkers !== null && !this.isDamaged) checkers.restarted(this.id, recovered)
    else if (checkers?.startsNewLog(this.id, recovered) === true) {
      world.tell(`${this.id} copies its log from the others`)
      world.marks.hit('damaged log rebuilt by the cluster')
    } else if ((checkers?.booksDisagree(this.id, recovered) ?? null) !== null) {
      return this.#giveUp()
    }
    const witnessed = new WitnessedStorage(storage, recovered, {
      saving: (batches) => this.#checkers?.saving(this.id, batches),
      saved: () => this.#checkers?.saved(this.id),
    })
    return { ...data, storage: witnessed }
  }

  /**
   * Opens the data as an operator would: a damaged log that can be rebuilt from the others is
   * rebuilt.
   */
  #openAsOperator(process: ClusterProcess, random: Random): MemberData | null {
    for (const rebuild of [false, true]) {
      try {
        return this.#openData(process, random, rebuild)
      } catch (error) {
        if (!(error instanceof StorageError) || !this.isDamaged) throw error
        this.#world.tell(`${this.id}: ${error.message}`)
        if (!error.isRebuildable) return null
      }
    }
    return null
  }

  #giveUp(): null {
    this.mustRejoin = true
    return null
  }

  #openData(process: ClusterProcess, random: Random, rebuild: boolean): MemberData {
    const world = this.#world
    const disk = new DiskSession(this.disk, (delayMs, callback) => {
      process.at(world.now + delayMs, callback)
    })
    return openData(disk, this.#plan(rebuild), {
      clock: process,
      random: random.fork('data'),
      checksum: crc32,
      failed: (error) => world.stopped(this.id, error),
    })
  }

  #plan(rebuild: boolean): MemberPlan {
    const { raft, snapshots, clusterId } = this.#world
    return {
      id: this.id,
      start: this.startsBy,
      clusterId: this.startsBy === 'join' ? clusterId : '',
      rebuild,
      segmentBytes: 4096,
      reserveBytes: 0,
      machine: new NumberedMachine((serial, { index }) => this.#world.executed(serial, index)),
      raft,
      service: {},
      snapshots,
    }
  }

  #makeMember(process: ClusterProcess, data: MemberData, random: Random): ClusterMember {
    const world = this.#world
    return new ClusterMember({
      plan: this.#plan(false),
      servers: world.addressesFor(this),
      clock: process,
      dialer: world.lines.dialer(process),
      data,
      random: random.fork('member'),
      checksum: crc32,
      hash: digestOf,
      events: checkedEvents(world, this.id, () => {
        return { member: this.#member, checkers: this.#checkers }
      }),
      warn: (code, text) => {
        world.tell(`${this.host} warns: ${code} ${text}`)
        if (this.isOutdated && lossCodes.includes(code)) this.mustRejoin = true
      },
      failed: (error) => world.stopped(this.id, error),
    })
  }
}

/** Returns the events of a replica that the checkers and the story need. */
export function checkedEvents(
  world: Pick<MembersWorld, 'tell' | 'stopped'>,
  id: ServerId,
  present: () => { member: ClusterMember | null; checkers: Checkers | null },
): Partial<ReplicaEvents> {
  const digest = (): number | undefined => present().member?.replica?.digest
  return {
    applied: (entry) => present().checkers?.applied(id, entry, digest() ?? null),
    restored: (snapshot) => present().checkers?.restored(id, snapshot, digest() ?? 0),
    roleChanged: (role, term) => world.tell(`${id} is ${role} in term ${term}`),
    stopped: (error) => world.stopped(id, error),
  }
}

/** Replaces SHA-256: equal for equal texts, different for different ones. */
export function digestOf(text: string): string {
  const random = new Random(text)
  return Array.from({ length: 8 }, () => random.uint32().toString(16).padStart(8, '0')).join('')
}
