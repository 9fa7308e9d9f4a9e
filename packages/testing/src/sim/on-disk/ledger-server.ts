/** A server with a machine on disk: the real replica and the real log, on a simulated disk. */
import { crc32 } from 'kontiki/internal/base/crc32.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { Transport } from 'kontiki/internal/ports'
import type { LogIndex, ServerId } from 'kontiki/internal/raft'
import { clientListener, Replica, type ReplicaParts } from 'kontiki/internal/replica'
import { DiskRunner } from 'kontiki/internal/state-machine'
import { openSegmentedLog } from 'kontiki/internal/storage'
import { type CrashKind, type Schedule, SimDisk } from '../disk/disk.ts'
import { DiskSession } from '../disk/session.ts'
import type { SimConnections } from '../network/connections.ts'
import { ClusterProcess } from '../time/process.ts'
import { type CheckedSimulation, failureOf } from '../world/failure.ts'
import { Ledger } from './ledger.ts'

/** What a server needs from its world. */
export interface LedgerSurroundings extends CheckedSimulation {
  readonly connections: SimConnections
  readonly settings: Pick<ReplicaParts, 'configuration' | 'raft' | 'service'>
  readonly logEntriesMax: number
  transportOf(id: ServerId): Transport
  added(server: LedgerServer): void
  applied(server: LedgerServer, index: LogIndex, digest: number): void
  count(what: string): void
}

export class LedgerServer {
  readonly id: ServerId
  readonly disk: SimDisk
  readonly ledger: Ledger
  /** Null while the server is down. */
  running: { readonly replica: Replica; readonly process: ClusterProcess } | null = null
  readonly #world: LedgerSurroundings
  readonly #random: Random

  constructor(world: LedgerSurroundings, id: ServerId, random: Random) {
    const timing = { syncMinMs: 0.5, syncMeanMs: random.pick([0.5, 3, 10]), writeMs: 0.05 }
    const loss = { keepChance: 0.5, tearChance: 0.2 }
    this.id = id
    this.disk = new SimDisk(`disk of ${id}`, { ...timing, loss }, random.fork('disk'))
    this.ledger = new Ledger(this.disk)
    this.#world = world
    this.#random = random
  }

  /** Starts the server if it is down, and its disk allows it. */
  start(): void {
    if (this.running !== null) return
    const [world, id] = [this.#world, this.id]
    const process = new ClusterProcess(world, id, 1)
    const schedule: Schedule = (delayMs, callback) => process.at(world.now + delayMs, callback)
    try {
      const replica = this.#open(process, schedule)
      this.running = { replica, process }
      world.connections.listen(
        `${id}:1`,
        process,
        clientListener(() => replica),
      )
      replica.start()
    } catch (error) {
      process.isGone = true
      this.#stopped(error)
    }
  }

  crash(kind: CrashKind): void {
    if (this.running !== null) {
      this.running.process.isGone = true
      this.#world.connections.ended(this.running.process, kind)
    }
    this.running = null
    this.disk.crash(kind)
    if (kind === 'power' && this.ledger.losePower() > 0) this.#world.count('batches lost')
  }

  #open(process: ClusterProcess, schedule: Schedule): Replica {
    const [world, id] = [this.#world, this.id]
    const random = this.#random.fork(String(world.events))
    const storage = openSegmentedLog(new DiskSession(this.disk, schedule), {
      identity: { serverId: id, servers: [] },
      checksum: crc32,
      random: random.fork('storage'),
      soon: (callback) => process.soon(callback),
      segmentBytes: 32 * 1024,
      reserveBytes: 64 * 1024,
    })
    const machine = new DiskRunner(1, [])
    const { stored } = this.ledger
    machine.open(
      this.ledger.port(schedule, () => world.added(this)),
      stored,
    )
    if (stored.index > (storage.snapshots.latest?.lastIndex ?? 0)) world.count('results replayed')
    const replica: Replica = new Replica({
      ...world.settings,
      id,
      machine,
      clock: process,
      storage,
      transport: world.transportOf(id),
      random,
      addressOf: (other) => `${other}:1`,
      digestEveryEntries: null,
      snapshots: { store: storage.snapshots, options: { logEntriesMax: world.logEntriesMax } },
      events: {
        applied: ({ index }) => world.applied(this, index, replica.digest),
        restored: ({ lastIndex }) => {
          if (stored.index < this.ledger.stored.index) world.count('files installed')
          world.applied(this, lastIndex, replica.digest)
        },
        snapshotFailed: () => world.count('snapshot failed'),
        machineLacksSpace: () => world.count('batch without space'),
        stopped: (error) => this.#stopped(error),
      },
    })
    return replica
  }

  /** Only an error of the disk is a reason to stop. */
  #stopped(error: unknown): void {
    if (!String(error).includes(': simulated')) {
      this.#world.failure ??= failureOf(error, this.#world.now, this.id)
    }
    this.crash('kill')
  }
}
