/**
 * Connects the core, the state machine and the snapshot store (§5.1). Restores the state from a
 * snapshot at the start and after an InstallSnapshot, and takes a snapshot when the log has grown
 * enough.
 */
import { assert } from '../base/assert.ts'
import { noBytes } from '../base/bytes.ts'
import { defineLimit } from '../base/limits.ts'
import { checkNames, checkNumber, checkSwitch } from '../base/options.ts'
import { isOutOfSpace } from '../base/space.ts'
import { StepQueue, type Steps } from '../base/steps.ts'
import type {
  SnapshotChunk,
  SnapshotReader,
  SnapshotStore,
  SnapshotWriter,
} from '../ports/index.ts'
import type {
  Effects,
  Entry,
  Input,
  LogIndex,
  Milliseconds,
  Raft,
  Snapshot,
  SnapshotPoint,
} from '../raft/index.ts'
import { fullPauseMs, snapshotPause, textOf, UnusableFiles } from '../state-machine/index.ts'
import type { DiskMachines } from './disk-machines.ts'
import { SnapshotChunks } from './snapshot-chunks.ts'
import type { SnapshotFailures, SnapshotKind } from './snapshot-failures.ts'

/** The state machine's functions for snapshots. */
interface SnapshotSource {
  /**
   * Returns the state as of this call, in chunks. The chunks are read later, while entries continue
   * to be applied.
   */
  take(): Iterable<Uint8Array>
  /** Called with true after `take`, and with false once its chunks are no longer being read. */
  taking?(isTaking: boolean): void
  /**
   * Replaces the state by that of the snapshot, as it was after the snapshot's last entry. If it
   * returns steps, the last one replaces the state, and no entry may be applied before that.
   */
  restore(chunks: Iterable<Uint8Array>, snapshot: Snapshot): Steps<void> | void
  /** Estimates the size of the next snapshot; 0 if that is unknown. */
  nextBytes?(): number
  /** Whether a snapshot must wait: an entry is partly applied, or a replay is not checked yet. */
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
 * Reads snapshots for backups, part by part. The file stays open between two parts, because a newer
 * snapshot can replace it meanwhile.
 */

/** Receives a part of a snapshot, or the error, or two nulls if the snapshot is not available. */
export type SnapshotReadCallback = (
  error: Error | null,
  part: { readonly snapshot: Snapshot; readonly chunk: SnapshotChunk } | null,
) => void

/** The most bytes of a snapshot in one response to a backup. */
const downloadPartBytes = 256 * 1024

/** The number of parts that are read at once. A backup requests one part at a time. */
const concurrentReadsMax = 4

/** The most snapshots that stay open for backups. Each backup takes a snapshot of its own. */
const openSnapshotsMax = 4

/** An open file uses disk space even after its removal, so it is closed after this time. */
const readerIdleMaxMs: Milliseconds = 60_000

class SnapshotDownloads {
  readonly #store: SnapshotStore
  readonly #now: () => Milliseconds
  /** The open snapshots by their last index, in the order of their last use. */
  readonly #readers = new Map<LogIndex, { reader: SnapshotReader; readAt: Milliseconds }>()
  #readsInProgress = 0

  constructor(store: SnapshotStore, now: () => Milliseconds) {
    this.#store = store
    this.#now = now
  }

  /**
   * Reads the bytes from `offset` on, of the snapshot that ends with the entry at `lastIndex`. 0
   * selects the latest snapshot. Returns false, and does not call `done`, if too many reads are in
   * progress.
   */
  read(lastIndex: LogIndex, offset: number, done: SnapshotReadCallback): boolean {
    if (this.#readsInProgress >= concurrentReadsMax) return false
    this.#readsInProgress += 1
    if (lastIndex === 0) this.#closeReplaced()
    this.#read(lastIndex || (this.#store.latest?.lastIndex ?? 0), offset, (error, part) => {
      this.#readsInProgress -= 1
      done(error, part)
    })
    return true
  }

  #read(lastIndex: LogIndex, offset: number, done: SnapshotReadCallback): void {
    let reader: SnapshotReader | null
    try {
      reader = this.#readerOf(lastIndex)
    } catch (error) {
      done(error as Error, null)
      return
    }
    if (reader === null || offset > reader.snapshot.size) {
      done(null, null)
      return
    }
    const { snapshot } = reader
    reader.read(offset, downloadPartBytes, (error, chunk) => {
      done(error, chunk === null ? null : { snapshot, chunk })
    })
  }

  closeUnneeded(): void {
    for (const [lastIndex, { reader, readAt }] of this.#readers) {
      if (this.#readers.size <= openSnapshotsMax && this.#now() <= readAt + readerIdleMaxMs) return
      this.#readers.delete(lastIndex)
      reader.close()
    }
  }

  close(): void {
    for (const { reader } of this.#readers.values()) reader.close()
    this.#readers.clear()
  }

  /** Closes an open snapshot that another one with the same index has replaced. */
  #closeReplaced(): void {
    const { latest } = this.#store
    const reader = this.#readers.get(latest?.lastIndex ?? 0)?.reader
    if (latest === null || reader === undefined || reader.snapshot === latest) return
    this.#readers.delete(latest.lastIndex)
    reader.close()
  }

  #readerOf(lastIndex: LogIndex): SnapshotReader | null {
    const isLatest = this.#store.latest?.lastIndex === lastIndex
    const reader = this.#readers.get(lastIndex)?.reader ?? (isLatest ? this.#store.open() : null)
    if (reader === null) return null
    this.#readers.delete(lastIndex)
    this.#readers.set(lastIndex, { reader, readAt: this.#now() })
    this.closeUnneeded()
    return reader
  }
}

/*
 * Takes snapshots of this server's own state (§5.1.2). The state is read from the state machine and
 * written to a separate file piece by piece, one piece per turn, while entries continue to be
 * applied.
 */

/** Approximate size of a log entry without its command. */
const entryOverheadBytes = 32

/** The largest snapshot that a server takes while it closes. A larger one would take too long. */
const closingSnapshotBytesMax = 64 * 1024 * 1024

/**
 * Bytes of a snapshot written in one turn of the event loop, during which no entries are applied.
 * With less, the log of a busy server would grow faster than the snapshot.
 */
const bytesPerTurn = defineLimit('snapshot.bytesPerTurn', 512 * 1024, 700)

/** The buffer for one turn. All snapshots share it, because their writers copy it at once. */
const turnBuffer = new Uint8Array(bytesPerTurn())

interface SnapshotInProgress {
  readonly writer: SnapshotWriter
  readonly pieces: Iterator<Uint8Array>
  /** The remainder of a chunk that was too large for one turn. */
  rest: Uint8Array
}

class SnapshotTaker {
  /** The number of snapshots that were begun. */
  attempts = 0
  readonly #parts: SnapshotParts
  readonly #failures: SnapshotFailures
  readonly #soon: (callback: () => void) => void
  readonly #onTaken: (snapshot: Snapshot) => void
  #inProgress: SnapshotInProgress | null = null
  /** Bytes and entries applied since the last snapshot was begun. */
  #appliedBytes = 0
  #appliedEntries = 0
  /** The largest estimate of the state's size since the last snapshot was begun. */
  #largestSizeEstimate = 0
  #failure: string | null = null
  /** The kind of the snapshot that was begun last. */
  #kind: SnapshotKind = 'own'

  constructor(
    parts: SnapshotParts,
    failures: SnapshotFailures,
    soon: (callback: () => void) => void,
    taken: (snapshot: Snapshot) => void,
  ) {
    this.#parts = parts
    this.#failures = failures
    this.#soon = soon
    this.#onTaken = taken
  }

  get isTaking(): boolean {
    return this.#inProgress !== null
  }

  /** Why the last attempt failed; null if it did not fail, or is still in progress. */
  get failure(): string | null {
    return this.#failure
  }

  applied(entry: Entry): void {
    this.#appliedBytes += entry.command.length + entryOverheadBytes
    this.#appliedEntries += 1
  }

  /** Abandons the snapshot in progress, because the state was just replaced by another snapshot. */
  restored(): void {
    this.abandon()
    this.#appliedBytes = 0
    this.#appliedEntries = 0
    this.#largestSizeEstimate = 0
  }

  /** Whether the log has grown enough for a snapshot, or the state has shrunk to half its size. */
  isDue(): boolean {
    const { store, source, options } = this.#parts
    const estimate = source.nextBytes?.() ?? 0
    this.#largestSizeEstimate = Math.max(this.#largestSizeEstimate, estimate)
    if (this.#inProgress !== null || this.#appliedEntries === 0) return false
    // While the state grows as fast as the log, a snapshot would only write the same bytes again.
    const size = Math.max(store.latest?.size ?? 0, estimate)
    // Take a snapshot after large deletions, or restarts and new members would load deleted data.
    const freedBytes = this.#largestSizeEstimate - estimate
    if (freedBytes > Math.max(options.logBytesMin, estimate, size / 2)) return true
    return (
      this.#appliedBytes >= logBytesAfter(size, options) ||
      this.#appliedEntries >= options.logEntriesMax
    )
  }

  /** Whether the state is small, and a snapshot would spare the next start a long log replay. */
  get wouldSpeedUpRestart(): boolean {
    const size = this.#parts.source.nextBytes?.() ?? 0
    const logBytesMin = Math.max(this.#parts.options.logBytesMin, size / 4)
    // The size is an estimate, and the log needs space too.
    if (!this.isTaking && 2 * size > (this.#parts.store.freeBytes ?? Infinity)) return false
    return size <= closingSnapshotBytesMax && (this.isTaking || this.#appliedBytes >= logBytesMin)
  }

  /** Starts a snapshot of the current state. */
  take(point: SnapshotPoint): void {
    assert(this.#inProgress === null, 'one snapshot is taken at a time')
    assert(point.lastIndex >= this.#coveredIndex, 'a snapshot covers what the one before did')
    const { store, source, disks } = this.#parts
    // Reset the counters even if this attempt fails, for example on a full disk. The next attempt
    // then follows after the same log growth, or once when a full disk has space again. So failed
    // attempts are always retried, but write at most twice as much as the log does.
    this.#appliedBytes = 0
    this.#appliedEntries = 0
    this.#largestSizeEstimate = 0
    this.attempts += 1
    this.#failure = null
    this.#kind = 'own'
    this.#failures.clear('own')
    let writer: SnapshotWriter
    try {
      writer = store.begin('own', point)
    } catch (error) {
      this.#failure = this.#failures.report(this.#kind, error, this.#neededBytes)
      return
    }
    disks?.beginSnapshot(point.lastIndex)
    if (disks?.wantsFiles === true) {
      this.#kind = 'full'
      this.#failures.clear('full')
    }
    this.#runMachineCode(writer, () => {
      const taking: SnapshotInProgress = {
        writer,
        pieces: source.take()[Symbol.iterator](),
        rest: noBytes,
      }
      this.#inProgress = taking
      source.taking?.(true)
      this.#soon(() => this.#writeNextPart(taking))
    })
  }

  /**
   * Runs code of the state machine. If it throws, the snapshot is abandoned, the log is kept, and
   * the server continues.
   */
  #runMachineCode(writer: SnapshotWriter, pull: () => void): void {
    const { threw } = this.#parts
    try {
      pull()
    } catch (error) {
      if (threw === undefined) throw error
      const neededBytes = this.#neededBytes
      this.#endSnapshot()
      writer.abandon()
      if (isOutOfSpace(error)) {
        this.#failure = this.#failures.report(this.#kind, error, neededBytes)
        return
      }
      this.#failure = `the state machine threw: ${textOf(error)}`
      this.#failures.record(this.#kind, error, neededBytes)
      threw(error)
    }
  }

  /** Abandons the snapshot in progress. */
  abandon(): void {
    const taking = this.#inProgress
    this.#endSnapshot()
    try {
      taking?.pieces.return?.()
    } catch {
      // A `finally` block of the state machine threw. Its output is no longer needed.
    }
    taking?.writer.abandon()
  }

  #endSnapshot(): void {
    this.#inProgress = null
    this.#parts.source.taking?.(false)
    this.#parts.disks?.endSnapshot()
  }

  #fail(error: Error | null): void {
    this.#failure = this.#failures.report(this.#kind, error, this.#neededBytes)
    this.abandon()
  }

  /** Estimates the size of the snapshot in progress. */
  get #neededBytes(): number {
    const { source, store, disks } = this.#parts
    const inMemory = source.nextBytes?.() || (store.latest?.size ?? 0)
    const onDisk = this.#kind === 'full' ? Number(disks?.describe().copyBytes ?? 0) : 0
    return Math.max(inMemory + onDisk, this.#inProgress?.writer.size ?? 0)
  }

  get #coveredIndex(): LogIndex {
    return this.#parts.store.latest?.lastIndex ?? 0
  }

  #writeNextPart(taking: SnapshotInProgress): void {
    if (this.#inProgress !== taking) return
    let bytes: Uint8Array | null = null
    this.#runMachineCode(taking.writer, () => {
      bytes = nextBytesToWrite(taking)
    })
    if (this.#inProgress !== taking) return
    if (bytes === null) {
      taking.writer.finish((error) => this.#onWritten(taking, error))
      return
    }
    // Skip an empty append: it takes a turn, in which the state machine's wake-up could be missed.
    if (this.#parts.disks != null && (bytes as Uint8Array).length === 0) {
      this.#soon(() => this.#writeNextPart(taking))
      return
    }
    this.#parts.disks?.consumeWaitFlag()
    taking.writer.append(bytes, (error) => {
      if (this.#inProgress !== taking) return
      if (error !== null) this.#fail(error)
      else this.#soon(() => this.#writeNextPart(taking))
    })
  }

  #onWritten(taking: SnapshotInProgress, error: Error | null): void {
    if (this.#inProgress !== taking) return
    if (error !== null) {
      this.#fail(error)
      return
    }
    taking.writer.publish((failure, snapshot) => {
      if (this.#inProgress !== taking) return
      if (snapshot === null || failure !== null) {
        this.#fail(failure)
        return
      }
      this.#endSnapshot()
      this.#onTaken(snapshot)
    })
  }
}

/**
 * Returns the bytes of log after which the next snapshot is due: the last one's `size` times
 * `logGrowth`, within the limits. So snapshots cost no more writing than the log did.
 */
export function logBytesAfter(size: number, options: SnapshotOptions): number {
  const { logBytesMin, logBytesMax, logGrowth } = options
  return Math.min(Math.max(logBytesMin, logGrowth * size), logBytesMax)
}

/**
 * Returns the next bytes to write, at most `bytesPerTurn`: several small chunks of the state
 * machine, or a part of a large one. Returns null at the end.
 */
function nextBytesToWrite(taking: SnapshotInProgress): Uint8Array | null {
  let bytes = 0
  while (bytes < bytesPerTurn()) {
    if (taking.rest.length === 0) {
      const next = taking.pieces.next()
      if (next.done === true) return bytes === 0 ? null : turnBuffer.subarray(0, bytes)
      if (next.value === snapshotPause) break
      taking.rest = next.value
    }
    const part = taking.rest.subarray(0, bytesPerTurn() - bytes)
    taking.rest = taking.rest.subarray(part.length)
    turnBuffer.set(part, bytes)
    bytes += part.length
  }
  return turnBuffer.subarray(0, bytes)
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
   * with true it warns, and with false it stops with `REPLAY_CHANGED`. By default it stops only if
   * the change is certain and the members had agreed on the state. With false, a new format of
   * your own snapshot stops the member too.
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
