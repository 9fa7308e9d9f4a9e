/**
 * Connects the core, the state machine and the snapshot store (§5.1). Restores the state from a
 * snapshot at the start and after an InstallSnapshot, and takes a snapshot when the log has grown
 * enough.
 */
import { checkNames, checkNumber, checkSwitch } from '../../base/options.ts'
import { isOutOfSpace } from '../../base/space.ts'
import { StepQueue, type Steps } from '../../base/steps.ts'
import type { SnapshotReader, SnapshotStore } from '../ports/index.ts'
import type { Effects, Entry, Input, LogIndex, Raft, Snapshot } from '../raft/index.ts'
import { fullPauseMs, UnusableFiles } from '../state-machine/index.ts'
import type { DiskMachines } from './disk-machines.ts'
import { SnapshotChunks } from './snapshot-chunks.ts'
import { SnapshotDownloads, type SnapshotReadCallback } from './snapshot-downloads.ts'
import type { SnapshotFailures } from './snapshot-failures.ts'
import { SnapshotTaker } from './snapshot-taker.ts'

/** The state machine's functions for snapshots. */
interface SnapshotSource {
  /**
   * Returns the state as of this call, in chunks. The chunks are read later, while entries continue
   * to be applied.
   */
  take(): Iterable<Uint8Array>
  /**
   * Replaces the state by that of the snapshot, as it was after the snapshot's last entry. If it
   * returns steps, the last one replaces the state, and no entry may be applied before that.
   */
  restore(chunks: Iterable<Uint8Array>, snapshot: Snapshot): Steps<void> | void
  /** Estimates the size of the next snapshot; 0 if that is unknown. */
  nextBytes?(): number
  /** Whether a snapshot must wait: a batch is partly applied, or a replay is not checked yet. */
  isApplying?(): boolean
}

/** The dependencies that a driver needs to take snapshots. */
export interface SnapshotParts {
  readonly source: SnapshotSource
  readonly store: SnapshotStore
  readonly options: SnapshotOptions
  /** Called if the state machine throws while a snapshot is taken. If absent, the server fails. */
  readonly threw?: (error: unknown) => void
  /** Called with a description if the disk fails to store a snapshot. */
  readonly notStored?: ((text: string) => void) | undefined
  /** The on-disk state machines, if there are any. */
  readonly disks?: DiskMachines | null
}

/** The functions of the driver that snapshots need. */
interface SnapshotDriver {
  readonly raft: Raft
  readonly soon: (callback: () => void) => void
  readonly step: (input: Input) => void
  readonly failed: (error: Error) => void
  readonly failures: SnapshotFailures
}

export class Snapshots {
  readonly #parts: SnapshotParts
  readonly #driver: SnapshotDriver
  readonly #taker: SnapshotTaker
  readonly #chunks: SnapshotChunks
  readonly #downloads: SnapshotDownloads
  /** The index that a postponed snapshot must cover; 0 if no snapshot is postponed. */
  #postponedIndex: LogIndex = 0
  #wasDiskFull = false
  /** The number of the last snapshot attempt that was a retry after a full disk. */
  #retriedAttempt = 0
  /** Runs the remaining steps of a snapshot's restore, in later turns. */
  readonly #restoreQueue: StepQueue
  /** Steps that wait for an on-disk state machine. They continue in the driver's next turn. */
  readonly #blockedSteps: (() => void)[] = []

  constructor(parts: SnapshotParts, driver: SnapshotDriver) {
    const { step, failed, failures } = driver
    const soon = (callback: () => void): void => {
      if (parts.disks?.consumeWaitFlag() === true) this.#blockedSteps.push(callback)
      else driver.soon(callback)
    }
    this.#parts = parts
    this.#driver = driver
    this.#restoreQueue = new StepQueue(soon)
    this.#taker = new SnapshotTaker(parts, failures, soon, (snapshot) => {
      step({ kind: 'snapshotTaken', snapshot })
    })
    this.#chunks = new SnapshotChunks(
      parts.store,
      step,
      failed,
      (peer) => parts.disks?.ensureFullSnapshot(peer) ?? true,
      ({ size }, error) => {
        // The files of on-disk state machines are unpacked beside the snapshot.
        failures.report('received', error, parts.disks == null ? size : 2 * size)
      },
    )
    this.#downloads = new SnapshotDownloads(parts.store, () => driver.raft.state.now)
  }

  /**
   * Restores the latest snapshot at the start: at once, unless an on-disk state machine needs time.
   */
  restoreLatest(): void {
    const { store, disks } = this.#parts
    if (store.latest === null) return
    const reader = store.open()
    const steps = this.#restoreSteps(chunksOf(reader), reader.snapshot)
    while (steps.next().done !== true) {
      if (disks?.consumeWaitFlag() !== true) continue
      this.#continueRestore(steps)
      return
    }
  }

  /**
   * Installs a leader's snapshot. Called before the save of the same batch starts, and before its
   * entries are applied.
   */
  restore({ restore }: Effects): void {
    if (restore === null) return
    this.#driver.failures.clear('received')
    this.#taker.restored()
    this.#restoreQueue.clear()
    const steps = this.#restoreSteps(this.#chunks.takeReceived()[Symbol.iterator](), restore)
    // Run the first step now: it rejects a newer program's snapshot before the log is replaced.
    if (steps.next().done !== true) this.#continueRestore(steps)
  }

  #continueRestore(steps: Steps<void>): void {
    const failed = (error: unknown): never => {
      throw error
    }
    this.#restoreQueue.add(steps, () => {}, failed)
  }

  /** Restores a snapshot. If an on-disk state machine runs out of space, retries after a pause. */
  *#restoreSteps(first: Iterator<Uint8Array>, snapshot: Snapshot): Steps<void> {
    const { source, store, disks } = this.#parts
    const { raft, failures } = this.#driver
    for (let chunks = first; ; chunks = chunksOf(store.open())) {
      const startedAt = raft.state.now
      try {
        yield* source.restore({ [Symbol.iterator]: () => chunks }, snapshot) ?? []
        failures.clear('unpacked')
        return
      } catch (error) {
        // `UnusableFiles` goes to the repair, which deletes the old files and then tries again.
        if (disks == null || error instanceof UnusableFiles || !isOutOfSpace(error)) throw error
        failures.report('unpacked', error, snapshot.size)
      } finally {
        chunks.return?.()
      }
      // Each attempt fills the disk. Pause for long, so that the log has space most of the time.
      const repeatAt = raft.state.now + fullPauseMs + 4 * (raft.state.now - startedAt)
      while (raft.state.now < repeatAt) yield disks.wait()
    }
  }

  applied(entry: Entry): void {
    this.#taker.applied(entry)
  }

  /** Performs the effects on snapshots, after all entries of the batch have been applied. */
  perform({ chunks, discardPrefix }: Effects): void {
    for (const effect of chunks) this.#chunks.perform(effect)
    this.#chunks.closeUnneeded(this.#driver.raft.state)
    this.#downloads.closeUnneeded()
    if (discardPrefix !== null) this.#parts.store.discardPrefix(discardPrefix)
    const committed = this.#parts.disks?.indexToCommitForSnapshot ?? null
    if (committed !== null) this.#driver.step({ kind: 'committed', index: committed })
    if (this.#blockedSteps.length > 0) for (const step of this.#blockedSteps.splice(0)) step()
    const isDue = this.#taker.isDue() || this.#parts.disks?.claimDueSnapshot() === true
    if (isDue || this.#claimRetryAfterFullDisk()) this.take()
    else if (this.#postponedIndex > 0) this.take(this.#postponedIndex)
  }

  /**
   * Whether to retry a failed snapshot now, because the full disk has space again. The retry may
   * fill the disk itself, so a failed retry is not retried.
   */
  #claimRetryAfterFullDisk(): boolean {
    const { raft, failures } = this.#driver
    const hasRegainedSpace = this.#wasDiskFull && !raft.state.diskIsFull
    this.#wasDiskFull = raft.state.diskIsFull
    if (!hasRegainedSpace || failures.of('own') === null) return false
    if (this.#retriedAttempt === this.#taker.attempts) return false
    this.#retriedAttempt = this.#taker.attempts + 1
    return true
  }

  get isTaking(): boolean {
    return this.#taker.isTaking
  }

  /** Whether a snapshot waits for the end of an entry or of a batch. */
  get isPostponed(): boolean {
    return this.#postponedIndex > 0
  }

  get wouldSpeedUpRestart(): boolean {
    return this.#taker.wouldSpeedUpRestart
  }

  /** Why the last attempt to take a snapshot failed; null if it did not fail. */
  get failure(): string | null {
    return this.#taker.failure
  }

  /**
   * Takes a snapshot now, unless one is in progress, or the last one covers `to` or all applied
   * entries.
   */
  take(to: LogIndex = Number.POSITIVE_INFINITY): void {
    const { source, disks } = this.#parts
    if (source.isApplying?.() === true || (!this.#taker.isTaking && disks?.postponesSnapshot)) {
      this.#postponedIndex = Math.max(this.#postponedIndex, to)
      return
    }
    this.#postponedIndex = 0
    const { raft } = this.#driver
    const covered = this.#parts.store.latest?.lastIndex ?? 0
    const point = raft.snapshotPoint
    // Without a majority no new entry commits, so a needed snapshot may reuse the last one's index.
    const mayReuseIndex =
      disks?.mayReuseIndex === true || this.#parts.store.isLatestDamaged === true
    const newEntriesMin = mayReuseIndex ? 0 : 1
    if (this.#taker.isTaking || Math.min(point.lastIndex, to) < covered + newEntriesMin) return
    if (point.lastIndex < (raft.state.snapshot?.lastIndex ?? 0) + newEntriesMin) return
    this.#taker.take(point)
  }

  /** Reads a part of a snapshot for a backup; see {@link SnapshotDownloads.read}. */
  read(lastIndex: LogIndex, offset: number, done: SnapshotReadCallback): boolean {
    if (lastIndex === 0 && this.#parts.disks?.ensureFullSnapshot(null) === false) return false
    return this.#downloads.read(lastIndex, offset, done)
  }

  close(): void {
    this.#restoreQueue.clear()
    this.#taker.abandon()
    this.#chunks.close()
    this.#downloads.close()
  }
}

function* chunksOf(reader: SnapshotReader): Generator<Uint8Array> {
  try {
    yield* reader.readAll()
  } finally {
    reader.close()
  }
}

/*
 * When a server takes a snapshot of its own state (§5.1.2), with the reason for each default. All
 * entries since the last snapshot count, not only those of clients: keep-alives and elections also
 * fill the log of an idle cluster.
 */

export interface SnapshotOptions {
  /**
   * Bytes of log below which no snapshot is taken, unless the key-value store has shrunk by more
   * than this. A restart replays this many bytes quickly.
   */
  readonly logBytesMin: number
  /**
   * Bytes of log above which a snapshot is always due, however large the state is. An entry counts
   * as the length of its command plus 32. A limit shortens a restart, and causes more writing.
   */
  readonly logBytesMax: number
  /**
   * Between `logBytesMin` and `logBytesMax`, a snapshot is due when the log is this many times as
   * large as the last snapshot, or as the store's estimate of the next one if that is larger.
   */
  readonly logGrowth: number
  /** Number of entries above which a snapshot is always due. Set it if commands are slow. */
  readonly logEntriesMax: number
  /**
   * What a member does if its program computes another state from the log than before the restart:
   * by default it stops with `REPLAY_CHANGED`. With true it serves the changed state and warns,
   * even if other members have a different state, so set that for one start only. With false, a
   * new format of your own snapshot stops the member too.
   */
  readonly acceptChangedReplay?: boolean | undefined
}

export type GivenSnapshotOptions = Partial<SnapshotOptions>

export const defaultSnapshotOptions: SnapshotOptions = {
  logBytesMin: 4 * 1024 * 1024,
  logBytesMax: Number.MAX_SAFE_INTEGER,
  logGrowth: 1,
  logEntriesMax: Number.MAX_SAFE_INTEGER,
}

/** Returns the defaults, overridden by `given`. Throws OptionError if a value is invalid. */
export function snapshotOptions(given: GivenSnapshotOptions = {}): SnapshotOptions {
  checkNames('snapshots', given, [...Object.keys(defaultSnapshotOptions), 'acceptChangedReplay'])
  checkSwitch('acceptChangedReplay', given.acceptChangedReplay)
  const options = { ...defaultSnapshotOptions, ...given }
  checkNumber('logBytesMin', options.logBytesMin, 1)
  checkNumber('logBytesMax', options.logBytesMax, options.logBytesMin)
  checkNumber('logGrowth', options.logGrowth, 0)
  checkNumber('logEntriesMax', options.logEntriesMax, 1)
  return options
}
