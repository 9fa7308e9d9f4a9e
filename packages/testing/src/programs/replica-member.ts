/** A simulated member of `openReplica`. Its storage is slow, and fails in the middle of calls. */

import * as portable from 'kontiki/internal/api/open-replica/index.js'
import { concatBytes } from 'kontiki/internal/base/bytes.js'
import type { Recovered, SaveBatch } from 'kontiki/internal/consensus/ports/index.js'
import type { RaftState } from 'kontiki/internal/consensus/raft/index.js'
import { Replica } from 'kontiki/internal/consensus/replica/index.js'
import { decodeDatagram } from 'kontiki/internal/consensus/wire/index.js'
import { ClusterProcess, faultNamed, ObservedStorage } from '../sim/index.ts'
import type { ReplicaWorld } from './replica-world.ts'

export class ReplicaMember {
  readonly #world: ReplicaWorld
  readonly place: number
  readonly id: string
  disk: portable.ReplicaStorage = portable.memoryStorage()
  /** The storage from which this member is recovered. Each start attempts that again. */
  source: portable.ReplicaStorage | null = null
  isFounder: boolean
  lives = 0
  process: ClusterProcess | null = null
  api: portable.KontikiReplica | null = null
  state: RaftState | null = null
  /** The state of the state machine: the commands in the order in which it has applied them. */
  commands: number[] = []
  receive: (message: Uint8Array) => void = () => {}
  #incarnation = -1
  /** The index of the last entry that a restart would find. */
  #storedIndex = 0
  #isTruncating = false
  #unsaved: readonly SaveBatch[] = []

  constructor(world: ReplicaWorld, place: number) {
    this.#world = world
    this.place = place
    this.id = `s${place + 1}`
    this.isFounder = place > 0
  }

  get isUp(): boolean {
    return this.process !== null
  }

  get isActive(): boolean {
    return this.process?.isPaused === false
  }

  readonly pause = (): void => this.process?.pause()
  readonly unpause = (): void => this.process?.resume()

  crash(): void {
    if (this.process !== null) this.process.isGone = true
    Object.assign(this, { process: null, api: null, state: null, commands: [], receive() {} })
  }

  /** Restarts the member with an empty storage. */
  empty(isFounder = false, source: portable.ReplicaStorage | null = null): void {
    this.#world.checkers?.emptied(this.id, this.#incarnation)
    this.#incarnation = -1
    this.#unsaved = []
    Object.assign(this, { disk: portable.memoryStorage(), isFounder, source }).crash()
    this.start()
  }

  start(): void {
    this.#world.tell(`${this.id}: starts, life ${++this.lives}`)
    const process = new ClusterProcess(this.#world, this.id, 1)
    this.process = process
    process.soon(() => this.#open(process).catch((error) => this.#world.stopped(this, error)))
  }

  async #open(process: ClusterProcess): Promise<void> {
    const [world, { id, source }, storage] = [this.#world, this, this.#storage(process)]
    const runtime = { ...world.runtimeOf(process), createReplica: this.#createReplica }
    try {
      if (source) await portable.recoverReplicaOn(runtime, { from: { ...source }, to: storage, id })
    } catch (error) {
      if (!String(error).includes('must be an empty storage')) throw error
    }
    // A leader with a long log makes a follower truncate its own, instead of sending a snapshot.
    const raft = { ...world.options.raft, ...(this.place % 2 === 1 && { trailingEntriesMax: 200 }) }
    this.api = await portable.openReplicaOn(runtime, {
      ...{ id, storage, messageBytesMax: world.messageBytesMax, raft },
      ...(this.isFounder ? { voters: world.serverIds.slice(1) } : { join: true }),
      snapshots: { logEntriesMax: world.random.pick([3, 3, 6, 50]), acceptChangedReplay: false },
      stateMachine: {
        apply: (command) => this.commands.push(command as number),
        query: () => this.commands.length,
        snapshot: () => [new Uint8Array(Float64Array.from(this.commands).buffer)],
        restore: (chunks) => {
          this.commands = [...new Float64Array(concatBytes([...chunks]).slice().buffer)]
        },
      },
      transport: {
        send: (to, bytes) => world.network.send(this.place, world.serverIds.indexOf(to), bytes),
        listen: (receive) => Object.assign(this, { receive }),
      },
    })
    world.listenTo(this, this.api)
  }

  /** Creates the member's Raft server, and reports all that it does to the checkers. */
  readonly #createReplica = (parts: ConstructorParameters<typeof Replica>[0]): Replica => {
    const [world, { id }, recovered] = [this.#world, this, parts.storage.recover()]
    if (parts.configuration.voters.length > 0) world.watch(id, parts.configuration, recovered)
    world.checkers?.saving(id, savedPartOf(this.#unsaved, recovered))
    world.checkers?.restarted(id, recovered)
    const saving = (batches: readonly SaveBatch[]): void => {
      this.#unsaved = batches
      // A leader that is cut off appends entries which it must truncate later.
      if (world.leader === this && !world.connections.isCalm && world.random.chance(0.03))
        faultNamed('partitions').strikeServer?.(world.nemesis, this, 800)
      world.checkers?.saving(id, batches)
    }
    const saved = (batches: readonly SaveBatch[]): void => {
      const index = batches.at(-1)?.entries.at(-1)?.index ?? 0
      const seen = `${id} has saved entry ${index}, but would restart with ${this.#storedIndex}`
      world.require('a storage opens after each write', index <= this.#storedIndex, seen)
      this.#unsaved = []
      world.checkers?.saved(id)
    }
    const send = (to: string, bytes: Uint8Array): void => {
      const decoded = decodeDatagram(bytes, id, to)
      if (decoded.kind === 'message') world.checkers?.sent(decoded.message)
      parts.transport.send(to, bytes)
    }
    const replica: Replica = new Replica({
      ...parts,
      storage: new ObservedStorage(parts.storage, recovered, { saving, saved }),
      transport: { send },
      events: {
        ...parts.events,
        applied: (entry) => world.checkers?.applied(id, entry, replica.digest),
        restored: (snapshot) => world.checkers?.restored(id, snapshot, replica.digest),
      },
    })
    this.#unsaved = []
    this.state = replica.state
    this.#incarnation = parts.incarnationOf?.(id) ?? -1
    return replica
  }

  /** Checks what a crash at this moment would leave. */
  async #checkDisk(): Promise<void> {
    const [world, { disk, id, state }] = [this.#world, this]
    const journal = new portable.Journal(disk, { id, clusterId: '', incarnation: 0 })
    const log = await journal.read().catch(String)
    const [problem, count] = typeof log === 'string' ? [log, 0] : ['', log.entries.length]
    this.#storedIndex = (journal.state.snapshot?.lastIndex ?? 0) + count
    this.#isTruncating = journal.state.deletingFrom > 1
    const isValid = problem === '' || problem.includes('recoverReplica has not completed')
    world.require('a storage opens after each write', isValid, `on ${id}, ${problem}`)
    const covered = journal.state.snapshot?.lastIndex
    if (state === null || covered === undefined) return
    const isDurable = covered <= Math.max(state.durableIndex, state.log.baseIndex)
    world.require('a snapshot is stored after its entries', isDurable, `${id} stores ${covered}`)
  }

  /** A failed call leaves all of a write or nothing, and any of the records of `deleteLog`. */
  #storage(process: ClusterProcess): portable.ReplicaStorage {
    const [world, { disk, id, source }, { random }] = [this.#world, this, this.#world]
    let calls = 0
    const write = async (...steps: (() => unknown)[]): Promise<void> => {
      world.require('calls of a storage do not overlap', ++calls === 1, id)
      const stallMs = world.strikes(0.005, this, 'slowDisks') ? 800 : 0
      const waitMs = stallMs + random.between(0, world.options.syncMs)
      await new Promise<void>((resolve) => process.after(waitMs, resolve))
      // Recoveries and truncations are rare and take several writes, so more of those fail.
      const tearChance = this.api ? this.#isTruncating && 0.4 : source && 0.08
      const isTorn = world.strikes(tearChance || 0.004, this, 'failingDisks')
      for (const step of steps) {
        if (!isTorn || random.chance(0.5)) step()
        if (step === steps[0] || step === steps.at(-1)) await this.#checkDisk()
      }
      calls -= 1
      if (isTorn) throw new Error('simulated')
    }
    return {
      get: disk.get,
      readLog: async (first) => (await disk.readLog(first)).slice(0, 3),
      set: (key, value) => write(() => disk.set(key, value)),
      delete: (key) => write(() => disk.delete(key)),
      appendLog: (index, bytes) => write(() => disk.appendLog(index, bytes)),
      deleteLog: (first, last) => {
        const indexes = Array.from({ length: last - first + 1 }, (_, at) => first + at)
        return write(...indexes.map((index) => () => disk.deleteLog(index, index)))
      },
    }
  }
}

/**
 * Returns what a crash has left of a save, which takes several calls of the storage. The checkers
 * then require all entries before the first one that the save was to change.
 */
function savedPartOf(batches: readonly SaveBatch[], recovered: Recovered): SaveBatch[] {
  if (batches.length === 0) return []
  const covered = recovered.snapshot?.lastIndex ?? 0
  const snapshot = batches.find((one) => one.snapshot?.lastIndex === covered)?.snapshot ?? null
  const changed = batches.map((one) => one.truncateFrom ?? one.entries[0]?.index ?? Infinity)
  const truncateFrom = Math.max(covered + 1, Math.min(...changed))
  const entries = recovered.entries.filter(({ index }) => index >= truncateFrom)
  return [{ ...recovered, snapshot, truncateFrom, entries }]
}
