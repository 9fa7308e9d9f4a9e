/** The driver of an explored core: it performs the core's effects, until the process crashes. */
import {
  type Answer,
  type ChunkEffect,
  type Entry,
  type Input,
  type Milliseconds,
  type Notice,
  type Raft,
  type Save,
  type ServerId,
  type Snapshot,
  saved,
} from 'kontiki/internal/consensus/raft/index.js'
import type { Packet } from './actions.ts'
import {
  addsNothing,
  type Disk,
  diskAfterSave,
  entriesIn,
  type SnapshotWithEntries,
} from './model-disk.ts'
import { Violation } from './violation.ts'

/** What a server has emitted during one action. */
export interface Output {
  readonly sent: SentPacket[]
  readonly answers: Answer[]
  readonly notices: Notice[]
}

export interface SentPacket {
  readonly packet: Packet
  /** The content of the sender's disk at the moment when the packet left. */
  readonly disk: Disk
}

type StoreChunk = Extract<ChunkEffect, { kind: 'storeChunk' }>

/** Every snapshot has this size. So it takes two chunks if `snapshotChunkBytesMax` is 1. */
const snapshotBytes = 2

export class ModelDriver {
  readonly raft: Raft
  disk: Disk
  now: Milliseconds
  /** The state machine, which is the list of the entries that it has applied. */
  applied: readonly Entry[]
  /** The saves that are not durable yet, oldest first. */
  readonly saves: Save[] = []
  /** The received chunks that are not stored yet, oldest first. */
  readonly chunks: StoreChunk[] = []
  /** The stored bytes of an incoming snapshot. */
  receivedBytes: readonly number[] = []
  /** The snapshot that this server is writing. */
  unfinishedSnapshot: SnapshotWithEntries | null = null
  /** The peers for which the core has reported a loss of acknowledged entries. */
  readonly forgetfulPeers: Set<ServerId> = new Set()
  /** The number of inputs that the current batch still lacks. */
  inputsUntilEffects = 0
  #output: Output = { sent: [], answers: [], notices: [] }

  constructor(raft: Raft, disk: Disk) {
    this.raft = raft
    this.disk = disk
    this.now = raft.state.now
    this.applied = entriesIn(disk.snapshot)
  }

  takeOutput(): Output {
    const output = this.#output
    this.#output = { sent: [], answers: [], notices: [] }
    return output
  }

  send(packets: readonly Packet[]): void {
    for (const packet of packets) this.#output.sent.push({ packet, disk: this.disk })
  }

  step(input: Input): void {
    this.raft.step(input, this.now)
    if (this.inputsUntilEffects > 0) this.inputsUntilEffects -= 1
    if (this.inputsUntilEffects === 0) this.#performEffects()
  }

  #performEffects(): void {
    const effects = this.raft.takeEffects()
    this.send(effects.send)
    this.#output.answers.push(...effects.answers)
    this.#output.notices.push(...effects.notices)
    for (const notice of effects.notices) {
      if (notice.kind === 'forgetfulPeer') this.forgetfulPeers.add(notice.peer)
    }
    if (effects.save !== null) this.#queueSave(effects.save)
    if (effects.restore !== null) this.applied = entriesIn(effects.restore)
    if (effects.apply.length > 0) this.applied = [...this.applied, ...effects.apply]
    if ((effects.discardPrefix ?? 0) > (this.disk.snapshot?.lastIndex ?? 0)) {
      const detail = `no durable snapshot covers the discarded entry ${effects.discardPrefix}`
      throw new Violation('Snapshots are complete', detail)
    }
    for (const chunk of effects.chunks) this.#performChunkEffect(chunk)
    for (const read of effects.reads ?? []) {
      this.step({ kind: 'entriesRead', ...read, entries: this.disk.log.slice(read.index - 1) })
    }
  }

  /**
   * Queues a save. One that writes nothing completes together with the save before it. Otherwise
   * each repetition of a request would lengthen the queue, and no search would end.
   */
  #queueSave(save: Save): void {
    const last = this.saves.at(-1)
    if (last === undefined || !addsNothing(save, last)) {
      this.saves.push(save)
      return
    }
    const thenSend = [...last.thenSend, ...save.thenSend]
    this.saves[this.saves.length - 1] = { ...last, saveId: save.saveId, thenSend }
  }

  /** Makes the oldest pending save durable. */
  completeSave(): void {
    const save = this.saves.shift() as Save
    this.disk = diskAfterSave(this.disk, save)
    this.send(save.thenSend)
    this.step(saved(save))
  }

  /** Begins a snapshot, if new entries are applied and all of them are durable. */
  beginSnapshot(): void {
    const { id, lastApplied, durableIndex, snapshot: latest } = this.raft.state
    if (lastApplied > durableIndex || lastApplied <= (latest?.lastIndex ?? 0)) return
    this.unfinishedSnapshot = {
      ...this.raft.snapshotPoint,
      size: snapshotBytes,
      // Two servers may write the same state as different bytes.
      checksum: 16 * Number(id) + lastApplied,
      entries: this.applied,
    }
  }

  /** Makes the unfinished snapshot durable, or else a new one. The disk keeps the latest. */
  completeSnapshot(): void {
    if (this.unfinishedSnapshot === null) this.beginSnapshot()
    const snapshot = this.unfinishedSnapshot
    if (snapshot === null) return
    this.unfinishedSnapshot = null
    const isLatest = snapshot.lastIndex > (this.disk.snapshot?.lastIndex ?? 0)
    if (isLatest) this.disk = { ...this.disk, snapshot }
    this.step({ kind: 'snapshotTaken', snapshot })
  }

  #performChunkEffect(effect: ChunkEffect): void {
    if (effect.kind === 'storeChunk') {
      this.chunks.push(effect)
    } else if (effect.kind === 'discardChunks') {
      this.receivedBytes = []
    } else {
      const { peer, snapshot, offset, bytesMax } = effect
      const data = bytesOf(snapshot).slice(offset, offset + bytesMax)
      this.step({ kind: 'chunkRead', peer, snapshot, offset, data, checksum: 0 })
    }
  }

  /** Stores the oldest received chunk, which must continue the stored part of its snapshot. */
  storeChunk(): void {
    const { snapshot, offset, data } = this.chunks.shift() as StoreChunk
    this.receivedBytes = offset === 0 ? [...data] : [...this.receivedBytes, ...data]
    const bytesStored = offset + data.length
    if (this.receivedBytes.join() !== bytesOf(snapshot).slice(0, bytesStored).join()) {
      const detail = `the chunk at offset ${offset} does not continue the stored bytes`
      throw new Violation('Snapshots are complete', detail)
    }
    const isWhole = bytesStored === snapshot.size
    this.step({ kind: 'chunkStored', snapshot, bytesStored, isWhole })
  }
}

function bytesOf({ size, checksum }: Snapshot): Uint8Array {
  return new Uint8Array(size).fill(checksum)
}
