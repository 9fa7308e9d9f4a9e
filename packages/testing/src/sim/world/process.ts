/**
 * One process of a server, from start to crash. It combines the real driver with simulated ports,
 * as the command line does with real ones, and reports everything that passes through them to the
 * world.
 */

import { crc32 } from 'kontiki/internal/base/crc32.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { Clock, Recovered } from 'kontiki/internal/consensus/ports/index.js'
import type {
  Entry,
  LogIndex,
  RaftState,
  ServerId,
  Snapshot,
} from 'kontiki/internal/consensus/raft/index.js'
import { Replica } from 'kontiki/internal/consensus/replica/index.js'
import { CommandLog, type Outcome } from 'kontiki/internal/consensus/state-machine/index.js'
import {
  openSegmentedLog,
  type SegmentedLog,
  segmentName,
} from 'kontiki/internal/consensus/storage/index.js'
import type { CrashKind } from '../disk/disk.ts'
import { ObservedStorage } from '../disk/observed-storage.ts'
import { DiskSession } from '../disk/session.ts'
import type { SimProcess } from '../network/connections.ts'
import { asCourseMessage, messageIn } from '../network/wire-format.ts'
import type { NumberedStoreMachine } from './client-checks.ts'
import { bootFailed, mayStartWith, openAsOperator, type SimServer } from './machine.ts'
import { verify } from './rules.ts'
import type { Proposal } from './workload.ts'
import type { World } from './world.ts'

/**
 * Why a process did not start: it ended during the start, its disk failed, or its disk has lost
 * acknowledged data.
 */
export type StartFailure = 'ended' | 'refused' | 'retired'

export class ServerProcess {
  readonly replica: Replica
  /** The store's state machine; null in a run without clients of the store. */
  readonly store: NumberedStoreMachine | null
  readonly state: RaftState
  nextChangeId = 0
  /** Tells the driver that the connection from a server has closed. */
  disconnected: (from: ServerId) => void = () => {}
  readonly #process: Process
  readonly #storage: SegmentedLog
  readonly #world: World
  readonly #server: SimServer
  /** Proposals that this process has accepted and not settled, by index. */
  readonly #acceptedProposals = new Map<LogIndex, Proposal[]>()

  /** Reads the disk and starts the process, unless the disk prevents it. */
  static start(world: World, owner: SimServer, random: Random): ServerProcess | StartFailure {
    const process = createProcess(world, owner)
    const disk = new DiskSession(owner.disk, (delayMs, callback) => {
      process.at(world.now + delayMs, callback)
    })
    const options = {
      identity: { serverId: owner.id, servers: world.serverIds },
      checksum: crc32,
      random: random.fork('storage'),
      soon: (callback: () => void) => process.soon(callback),
      segmentBytes: world.options.segmentBytes,
      tailBytes: world.options.tailBytes,
      reserveBytes: world.options.reserveBytes,
      boundsTerms: true,
    }
    let log: SegmentedLog
    try {
      log = openAsOperator(world, owner, random, (rebuild) => {
        return openSegmentedLog(disk, { ...options, rebuild })
      })
    } catch (error) {
      process.isGone = true
      return bootFailed(world, owner, error)
    }
    const recovered = log.recover()
    if (mayStartWith(world, owner, recovered, log.notes)) {
      return new ServerProcess(world, owner, process, random, log, recovered)
    }
    process.isGone = true
    return 'retired'
  }

  private constructor(
    world: World,
    owner: SimServer,
    process: Process,
    random: Random,
    storage: SegmentedLog,
    recovered: Recovered,
  ) {
    this.#world = world
    this.#server = owner
    this.#process = process
    this.#storage = storage
    const { snapshots } = world.options
    const store = world.clients?.machine(owner) ?? null
    this.store = store
    this.replica = new Replica({
      id: owner.id,
      configuration: world.bootstrapOf(owner),
      machine: store ?? new CommandLog({ line: () => {} }),
      clock: process,
      storage: new ObservedStorage(storage, recovered, {
        saving: (batches) => {
          world.observer.saving(owner, batches)
          world.checkers.saving(owner.id, batches)
        },
        saved: (batches) => {
          this.#checkFiles()
          world.checkers.saved(owner.id)
          world.observer.saved(owner, batches)
        },
      }),
      transport: {
        send: (to, bytes) => {
          const message = messageIn(bytes, owner.id, to)
          world.send(owner, world.isForeignLink(owner.id, to) ? asCourseMessage(message) : message)
        },
        onDisconnected: (listener) => {
          this.disconnected = listener
        },
      },
      random: random.fork('raft'),
      incarnationOf: (id) => world.identities.connectedAs(owner, world.serverNamed(id)),
      isAdmitted: (id) => world.identities.connectedAs(owner, world.serverNamed(id)) !== null,
      raft: world.options.raft,
      // No periodic comparison of digests: the checkers compare them after every entry.
      digestEveryEntries: null,
      ...(world.options.clients === null ? {} : { service: world.options.clients.service }),
      snapshots: snapshots === null ? null : { store: storage.snapshots, options: snapshots },
      events: {
        applied: (entry, outcome) => this.#applied(entry, outcome),
        restored: (snapshot) => this.#restored(snapshot),
        answered: (answer) => world.answered(owner, this, answer),
        noticed: (notice) => world.noticed(owner, notice),
        stopped: (error) => world.stopped(owner, error),
      },
    })
    this.state = this.replica.state
    if (store !== null) world.clients?.serve(owner, this, store, process)
  }

  /** Index of the last entry that a durable snapshot covers. */
  get coveredIndex(): LogIndex {
    return this.#storage.snapshots.latest?.lastIndex ?? 0
  }

  /** The number of accepted requests whose clients are still waiting. */
  get pendingCount(): number {
    const { requestsWaiting, queriesWaiting } = this.replica.status()
    let count = requestsWaiting + queriesWaiting
    for (const proposals of this.#acceptedProposals.values()) {
      for (const { status } of proposals) if (status === 'accepted') count += 1
    }
    return count
  }

  /** Handles a truncation of the log at `from`. The clients of those entries stop waiting. */
  cut(from: LogIndex): void {
    this.#world.marks.hit('log cut')
    for (const [index, proposals] of this.#acceptedProposals) {
      if (index >= from) this.#world.workload.cut(proposals)
    }
  }

  /** Records that the process has accepted this proposal. */
  trackProposal(proposal: Proposal): void {
    const others = this.#acceptedProposals.get(proposal.index)
    if (others === undefined) this.#acceptedProposals.set(proposal.index, [proposal])
    else others.push(proposal)
    // One batch of inputs may have both appended and truncated the entry, before this call reports
    // that it was accepted.
    if (!this.state.log.matches(proposal.index, proposal.term)) this.#world.workload.cut([proposal])
  }

  /** Ends the process. Its pending callbacks no longer run. */
  end(how: CrashKind): void {
    this.#process.isGone = true
    this.#world.connections.ended(this.#process, how)
    // Every other kill comes during a shutdown, whose answers are checked but never arrive.
    if (how === 'kill' && this.#server.lives % 2 === 1 && !this.replica.isStopped)
      this.replica.close()
    for (const proposals of this.#acceptedProposals.values()) this.#world.workload.ended(proposals)
    this.#acceptedProposals.clear()
  }

  /** Checks, when a save is acknowledged, that a power failure would lose nothing. */
  #checkFiles(): void {
    const [world, { id, disk }] = [this.#world, this.#server]
    const { kept, lastFrame } = this.#storage.extent
    if (lastFrame === null || world.faults.mayHaveLostData(id)) return
    const isSynced = disk.files.get(segmentName(lastFrame.number))?.isSyncedAt(lastFrame.position)
    const unsynced = !isSynced && `${id} acknowledges a save that is not synced`
    verify(world, 'a save is synced before it is acknowledged', unsynced)
    const removedTo = kept[0]?.startIndex ?? 0
    const gap = removedTo > this.coveredIndex && `${id} has no file with entry ${removedTo}`
    if (removedTo > 0) verify(world, 'a snapshot covers the removed segments', gap)
  }

  /** Handles a snapshot restore. Proposals that the snapshot covers end with an unknown outcome. */
  #restored(snapshot: Snapshot): void {
    for (const [index, proposals] of this.#acceptedProposals) {
      if (index > snapshot.lastIndex) continue
      this.#world.workload.cut(proposals.filter(({ status }) => status === 'accepted'))
      this.#acceptedProposals.delete(index)
    }
    this.#world.checkers.restored(this.#server.id, snapshot, this.replica.digest)
    this.#world.observer.restored(this.#server, snapshot)
  }

  #applied(entry: Entry, outcome: Outcome): void {
    const { checkers, observer, clients, workload } = this.#world
    checkers.applied(this.#server.id, entry, this.replica.digest)
    observer.applied(this.#server, entry)
    if (clients === null) workload.applied(entry, this.#acceptedProposals.get(entry.index) ?? [])
    else clients.applied(this.#server, entry, outcome)
    this.#acceptedProposals.delete(entry.index)
  }
}

/** A process's event loop and its access to the host's clock. */
type Process = Clock & SimProcess & { isGone: boolean }

function createProcess(world: World, owner: SimServer): Process {
  const process: Process = {
    host: owner.id,
    isGone: false,
    now: () => owner.clock.now(),
    // A false alarm each second: it may end a leader's lease, but must never begin one.
    suspendedMs: () => Math.floor(Math.min(world.now, world.options.safetyMs) / 1000),
    wakeAt: (deadline, wake) => {
      if (!process.isGone) owner.clock.wakeAt(deadline, wake)
    },
    cancel: () => {
      if (!process.isGone) owner.clock.cancel()
    },
    soon: (callback) => process.at(world.now + world.options.turnMs, callback),
    at: (time, callback) => {
      owner.at(time, { kind: 'call', take: () => (process.isGone ? undefined : callback()) })
    },
  }
  return process
}
