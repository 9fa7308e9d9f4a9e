/**
 * Takes snapshots of this server's own state (§5.1.2). The state is read from the state machine and
 * written to a separate file piece by piece, one piece per turn, while entries continue to be
 * applied.
 */
import { assert } from '../../base/assert.ts'
import { noBytes } from '../../base/bytes.ts'
import { defineLimit } from '../../base/limits.ts'
import { isOutOfSpace } from '../../base/space.ts'
import type { SnapshotWriter } from '../ports/index.ts'
import type { Entry, LogIndex, Snapshot, SnapshotPoint } from '../raft/index.ts'
import { snapshotPause, textOf } from '../state-machine/index.ts'
import type { SnapshotFailures, SnapshotKind } from './snapshot-failures.ts'
import type { SnapshotOptions, SnapshotParts } from './snapshots.ts'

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

export class SnapshotTaker {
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
