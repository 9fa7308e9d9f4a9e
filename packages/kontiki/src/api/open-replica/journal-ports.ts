/**
 * The ports for the log and for snapshots, over a journal. The latest snapshot also stays in
 * memory, from where a leader sends it.
 */
import type {
  Recovered,
  SaveBatch,
  SnapshotReader,
  SnapshotStore,
  SnapshotWriter,
  Storage,
} from '../../consensus/ports/index.ts'
import {
  type Entry,
  type Snapshot,
  type SnapshotPoint,
  snapshot,
} from '../../consensus/raft/index.ts'
import { MemorySnapshots } from '../../consensus/storage/index.ts'
import type { Journal } from './journal.ts'

interface JournalParts {
  readonly journal: Journal
  readonly soon: (callback: () => void) => void
  /** Returns the index of the last durable entry in the core's log. */
  readonly durableIndex: () => number
  readonly failed: (error: Error) => void
}

export class JournalPorts implements Storage, SnapshotStore {
  readonly #parts: JournalParts
  readonly #memorySnapshots: MemorySnapshots
  #entries: readonly Entry[]
  #incomingSnapshot: SnapshotWriter | null = null
  /** Runs after the next save, to store a snapshot whose entries were not durable yet. */
  #afterSave: (() => void) | null = null

  constructor(parts: JournalParts, loaded: Awaited<ReturnType<Journal['open']>>) {
    this.#parts = parts
    this.#entries = loaded.entries
    this.#memorySnapshots = new MemorySnapshots(parts.soon)
    const stored = parts.journal.state.snapshot
    if (stored === null) return
    this.#memorySnapshots.begin('received', stored).append(loaded.content, () => {})
    this.#memorySnapshots.putInForce(stored)
  }

  recover(): Recovered {
    const { currentTerm, votedFor, snapshot } = this.#parts.journal.state
    const entries = this.#entries
    this.#entries = []
    return { currentTerm, votedFor, snapshot, entries }
  }

  save(batches: readonly SaveBatch[], done: (error: Error | null) => void): void {
    const { journal, failed } = this.#parts
    const saved = (): void => {
      for (const { snapshot } of batches) if (snapshot) this.#memorySnapshots.putInForce(snapshot)
      done(null)
      this.#afterSave?.()
    }
    journal
      .save(batches, this.#incomingSnapshot?.read() ?? [])
      .then(saved, done)
      .catch(failed)
  }

  /** Does nothing: the owner of the journal closes the journal. */
  close(): void {}

  get latest(): Snapshot | null {
    return this.#memorySnapshots.latest
  }

  open(): SnapshotReader {
    return this.#memorySnapshots.open()
  }

  /** Does nothing: the journal already deleted these entries when it stored the snapshot. */
  discardPrefix(): void {}

  begin(purpose: 'own' | 'received', point: SnapshotPoint): SnapshotWriter {
    const writer = this.#memorySnapshots.begin(purpose, point)
    if (purpose === 'received') this.#incomingSnapshot = writer
    else this.#storeBeforePublishing(writer, point)
    return writer
  }

  /**
   * Delays storing a snapshot until its entries are durable in this member's log. Otherwise a crash
   * could leave the snapshot with a log that contradicts it.
   */
  #storeBeforePublishing(writer: SnapshotWriter, point: SnapshotPoint): void {
    const { journal, durableIndex, failed } = this.#parts
    const { lastIndex, lastTerm, configuration } = point
    const [publish, abandon] = [writer.publish.bind(writer), writer.abandon.bind(writer)]
    let isAbandoned = false
    writer.abandon = () => {
      isAbandoned = true
      abandon()
    }
    writer.publish = (done) => {
      this.#afterSave = () => {
        if (!isAbandoned && durableIndex() < lastIndex) return
        this.#afterSave = null
        const taken = snapshot(lastIndex, lastTerm, configuration, writer.size, writer.checksum)
        const saved = journal.saveSnapshot(taken, writer.read(), 'own', () => isAbandoned)
        saved.then(() => publish(done), failed)
      }
      this.#afterSave()
    }
  }
}
