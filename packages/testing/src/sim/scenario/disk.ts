/**
 * The simulated disk of a scenario's server, which survives the server's crashes. It saves at once,
 * holds saves until a command completes them, or fails. Unsaved data is lost in a crash. Snapshots
 * are kept beside the log.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import type {
  Recovered,
  SaveBatch,
  SnapshotWriter,
  Space,
  Storage,
} from 'kontiki/internal/consensus/ports/index.js'
import type {
  Entry,
  LogIndex,
  ServerId,
  SnapshotPoint,
  Term,
} from 'kontiki/internal/consensus/raft/index.js'
import { MemorySnapshots } from 'kontiki/internal/consensus/storage/index.js'
import type { DiskMode } from './commands.ts'
import type { Tasks } from './manual-cluster.ts'

interface PendingSave {
  readonly batches: readonly SaveBatch[]
  readonly done: (error: Error | null) => void
}

/** Receives reports about saves; see transcript.ts. */
interface DiskWatcher {
  saving(batches: readonly SaveBatch[]): void
  saved(): void
}

/** The error that a failing disk reports. */
export class DiskFailure extends Error {
  override readonly name = 'DiskFailure'
  readonly code = 'EIO'
}

export class ManualDisk implements Storage {
  mode: DiskMode = 'saves'
  readonly space: { -readonly [Name in keyof Space]: Space[Name] } = {
    isFull: false,
    roomBytes: 0,
    watch: (changed) => {
      this.#onSpaceChanged = changed
    },
    // Nothing to check: only a scenario's commands change the free space.
    recheck: () => {},
  }
  readonly #tasks: Tasks
  readonly #watcher: DiskWatcher
  #currentTerm: Term
  #votedFor: ServerId | null
  /** The entries after {@link #baseIndex}. */
  #entries: Entry[]
  /** The last index of the snapshot that `#entries` follows; 0 if the log starts at index 1. */
  #baseIndex: LogIndex = 0
  #snapshots: ManualSnapshots
  #pendingSave: PendingSave | null = null
  /** Notifies the running server that the disk's free space has changed. */
  #onSpaceChanged: () => void = () => {}

  constructor(tasks: Tasks, initial: Recovered, watcher: DiskWatcher) {
    this.#tasks = tasks
    this.#watcher = watcher
    this.#currentTerm = initial.currentTerm
    this.#votedFor = initial.votedFor
    this.#entries = [...initial.entries]
    this.#snapshots = this.#createEmptySnapshots()
  }

  get snapshots(): ManualSnapshots {
    return this.#snapshots
  }

  /** Returns what is durable, even if the server has not been notified yet. */
  recover(): Recovered {
    return {
      currentTerm: this.#currentTerm,
      votedFor: this.#votedFor,
      entries: this.#entriesAfterSnapshot(),
      snapshot: this.#snapshots.latest,
    }
  }

  /**
   * The entries after the latest snapshot. A snapshot becomes durable only after the entries that
   * it covers.
   */
  #entriesAfterSnapshot(): Entry[] {
    const covered = this.#snapshots.latest?.lastIndex ?? 0
    assert(covered <= this.#lastIndex, 'a snapshot covers what is on the disk')
    return this.#entries.slice(covered - this.#baseIndex)
  }

  get #lastIndex(): LogIndex {
    return this.#baseIndex + this.#entries.length
  }

  /** Number of batches that are being saved. */
  get pending(): number {
    return this.#pendingSave?.batches.length ?? 0
  }

  /** Whether a save or a snapshot waits to become durable. */
  get isBusy(): boolean {
    return this.#pendingSave !== null || this.#snapshots.isPublishing
  }

  save(batches: readonly SaveBatch[], done: (error: Error | null) => void): void {
    assert(this.#pendingSave === null, 'one save at a time')
    const pendingSave = { batches, done }
    this.#pendingSave = pendingSave
    this.#watcher.saving(batches)
    this.#tasks.add(() => {
      if (this.#pendingSave === pendingSave && this.mode !== 'holds') this.finish()
    })
  }

  /**
   * Completes the save in progress or, if there is none, makes the waiting snapshot durable. In the
   * mode `fails`, the operation ends with an error.
   */
  finish(): void {
    const failure = this.mode === 'fails' ? new DiskFailure('the disk has failed') : null
    if (this.#pendingSave === null) {
      this.#snapshots.finish(failure)
      return
    }
    const { batches, done } = this.#pendingSave
    this.#pendingSave = null
    if (failure === null) {
      for (const batch of batches) this.#write(batch)
      this.#watcher.saved()
    }
    done(failure)
  }

  /** Completes the save and the snapshot that were held. Call it when the mode `holds` ends. */
  release(): void {
    if (this.#pendingSave !== null) this.finish()
    if (this.#snapshots.isPublishing) this.#publishSoon()
  }

  /** Simulates a loss of power. Of the batches being saved, the first `keeping` are durable. */
  crash(keeping: number): void {
    for (const batch of this.#pendingSave?.batches.slice(0, keeping) ?? []) this.#write(batch)
    this.#pendingSave = null
    this.#snapshots.crash()
    const entries = this.#entriesAfterSnapshot()
    this.#baseIndex = this.#snapshots.latest?.lastIndex ?? 0
    this.#entries = entries
  }

  /** Erases everything, as for a server that keeps its log in memory or gets a new disk. */
  wipe(): void {
    this.#currentTerm = 0
    this.#votedFor = null
    this.#entries = []
    this.#baseIndex = 0
    this.#snapshots = this.#createEmptySnapshots()
  }

  /** Limits the space left for the log to this number of bytes; null removes the limit. */
  fill(roomBytes: number | null): void {
    this.space.isFull = roomBytes !== null
    this.space.roomBytes = roomBytes ?? 0
    this.#tasks.add(this.#onSpaceChanged)
  }

  close(closed?: (error: Error | null) => void): void {
    if (closed !== undefined) this.#tasks.add(() => closed(null))
  }

  #createEmptySnapshots(): ManualSnapshots {
    return new ManualSnapshots(this.#tasks, () => this.#publishSoon())
  }

  /** Schedules the snapshot to become durable once no save is in progress. */
  #publishSoon(): void {
    this.#tasks.add(() => {
      if (this.mode === 'holds' || !this.#snapshots.isPublishing) return
      if (this.#pendingSave === null) this.finish()
      else this.#publishSoon()
    })
  }

  #write({ currentTerm, votedFor, snapshot, truncateFrom, entries }: SaveBatch): void {
    this.#currentTerm = currentTerm
    this.#votedFor = votedFor
    if (snapshot != null) {
      this.#snapshots.putInForce(snapshot)
      this.#baseIndex = snapshot.lastIndex
      this.#entries = []
    }
    if (truncateFrom !== null) this.#entries.length = truncateFrom - 1 - this.#baseIndex
    for (const entry of entries) {
      assert(entry.index === this.#lastIndex + 1, 'a save continues the log on the disk')
      this.#entries.push(entry)
    }
  }
}

type PublishCallback = (error: Error | null) => void

/**
 * The snapshots on a `ManualDisk`. Their chunks are written and read immediately. The server's own
 * snapshot may wait for a `save` command to become durable. A received snapshot replaces the log
 * through a save.
 */
class ManualSnapshots extends MemorySnapshots {
  readonly #onReadyToPublish: () => void
  #pendingPublish: PublishCallback | null = null

  /**
   * `onReadyToPublish` is called when a snapshot has been written. The snapshot becomes durable
   * only when {@link finish} is called.
   */
  constructor(tasks: Tasks, onReadyToPublish: () => void) {
    super((callback) => tasks.add(callback))
    this.#onReadyToPublish = onReadyToPublish
  }

  /** Whether a snapshot is written but not durable yet. */
  get isPublishing(): boolean {
    return this.#pendingPublish !== null
  }

  override begin(purpose: 'own' | 'received', point: SnapshotPoint): SnapshotWriter {
    const writer = super.begin(purpose, point)
    if (purpose === 'received') return writer
    const publish = writer.publish.bind(writer)
    writer.publish = (done) => {
      this.#pendingPublish = (error) => {
        if (error === null) publish(done)
        else done(error, null)
      }
      this.#onReadyToPublish()
    }
    return writer
  }

  finish(error: Error | null): void {
    const publish = this.#pendingPublish
    assert(publish !== null, 'what becomes durable waited for it')
    this.#pendingPublish = null
    publish(error)
  }

  /** Discards a snapshot that was not durable. */
  crash(): void {
    this.#pendingPublish = null
  }
}
