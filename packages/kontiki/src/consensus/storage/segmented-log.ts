/**
 * The log on disk: Figure 3.1's persistent state as one ordered stream of frames, in segments of
 * fixed size. Each save appends one frame with one durable write. The driver merges saves,
 * open-log.ts reads the log back, and docs/internals/storage-format.md lists what is durable when.
 *
 * The files of old segments are never reused, because recovery tells an unfinished write from
 * damage by the zeros after the last frame.
 */
import { assert } from '../../base/assert.ts'
import type { Checksum } from '../../base/crc32.ts'
import type { Disk, Recovered, SaveBatch, Storage } from '../ports/index.ts'
import type { Entry, LogIndex, Snapshot } from '../raft/index.ts'
import type { TermLimit } from './directory-files.ts'
import { LogSpace, type Reserve } from './disk-full.ts'
import { EntryReader } from './entry-reader.ts'
import { diskFailed, isFull, StorageError } from './errors.ts'
import {
  encodeFrame,
  encodeSeal,
  frameBytesMax,
  frameExtent,
  markBytes,
  RecordBuffer,
  recordBytes,
  sectorBytes,
} from './format.ts'
import type { Reconciled, RecoveredLog } from './recovery.ts'
import { assertValid, type ReplayState } from './replay-state.ts'
import {
  type KeptSegment,
  KeptSegments,
  type LogId,
  type OpenSegment,
  type SegmentHeader,
  SegmentSupply,
  type SegmentSupplyOptions,
} from './segments.ts'
import type { SnapshotFiles } from './snapshot-files.ts'

type Done = (error: Error | null) => void

export class SegmentedLog implements Storage {
  /** Warnings for the operator from opening the log, one line each. */
  readonly notes: readonly string[]
  readonly #path: string
  readonly #options: LogOptions
  readonly space: LogSpace
  readonly #supply: SegmentSupply
  readonly #markWriter: MarkWriter
  readonly #encoder: SaveEncoder
  readonly #keptSegments: KeptSegments
  readonly snapshots: SnapshotFiles
  /** Called if a read of old entries finds a segment damaged or missing. */
  onDamage: (error: StorageError) => void = () => {}
  #recovered: Recovered | null
  #activeSegment: OpenSegment
  #isActiveClosed = false
  /** The sequence number of the next frame. */
  #sequence: number
  /** The sequence number in the last seal. It equals `#sequence` until a frame follows the seal. */
  #sealedSequence: number
  #lastFrame: LogExtent['lastFrame'] = null
  #isSealPlanned = false
  #failure: StorageError | null = null
  #isSaving = false
  #mustSwitchSegment = false
  #onClosed: Done | null = null
  #isReleased = false

  constructor(
    disk: Disk,
    options: LogOptions,
    log: RecoveredLog,
    { recovered, replacedBy }: Reconciled,
    snapshots: SnapshotFiles,
    files: LogFiles,
  ) {
    this.notes = log.notes
    this.#path = disk.path
    this.#options = options
    this.#activeSegment = files.active
    const onIdle = (): void => this.#releaseWhenIdle()
    this.space = new LogSpace({
      soon: options.soon,
      reserve: files.reserve,
      roomBytes: () => this.#supply.roomBytes(this.#activeSegment),
      createNextSegment: (made) => this.#supply.createNextSegment(this.#activeSegment, made),
      isWritingSnapshot: () => snapshots.isWriting,
      onIdle,
    })
    this.#supply = new SegmentSupply(disk, options, files.spare, this.space)
    this.#markWriter = new MarkWriter({
      path: disk.path,
      checksum: options.checksum,
      onFailure: (failure) => this.#failInBackground(failure),
      onDiskFull: () => this.space.onDiskFull(),
      onIdle,
    })
    this.#encoder = new SaveEncoder(log.state, replacedBy)
    this.#keptSegments = new KeptSegments(disk, log.kept, onIdle)
    this.snapshots = snapshots
    snapshots.discard = (index) => this.#keptSegments.discard(index)
    snapshots.onIdle = onIdle
    snapshots.makeRoom = () => this.space.makeRoom()
    snapshots.onDiskFull = () => this.space.onDiskFull()
    const damaged = (error: StorageError): void => this.onDamage(error)
    const reader = new EntryReader({ ...options, disk, kept: this.#keptSegments, damaged })
    const { tailBytes } = options
    this.#recovered =
      tailBytes === undefined
        ? recovered
        : withStoredLog(recovered, replacedBy === null ? log : null, tailBytes, reader)
    this.#sequence = log.sequence
    // Opening has sealed the existing frames.
    this.#sealedSequence = log.sequence
  }

  /** The random number that identifies this log, drawn when the log was made. */
  get logId(): LogId {
    return this.#options.logId
  }

  /** True if nothing was ever saved. Read it before calling `recover`. */
  get isBlank(): boolean {
    // Every entry has a term above 0.
    const { currentTerm, snapshot } = this.#recovered as Recovered
    return currentTerm === 0 && snapshot === null
  }

  /** The files of the log at this moment, and the sequence number of the next frame. */
  get extent(): LogExtent {
    const { header: active } = this.#activeSegment
    const [sequence, lastFrame] = [this.#sequence, this.#lastFrame]
    return { kept: this.#keptSegments.all, spare: this.#supply.spare, active, sequence, lastFrame }
  }

  /** Makes the next frame begin a new segment, because the current or the next one is damaged. */
  leaveSegment(): void {
    this.#mustSwitchSegment = true
  }

  recover(): Recovered {
    const recovered = this.#recovered
    assert(recovered !== null, 'recover is called once, before the first save')
    this.#recovered = null
    return recovered
  }

  save(batches: readonly SaveBatch[], done: Done): void {
    assert(!this.#isSaving, 'one save is under way at a time')
    assert(this.#onClosed === null, 'nothing is saved after close')
    assert(this.#recovered === null, 'recover is called before the first save')
    this.#isSaving = true
    const failure = this.#failure ?? tooLargeError(this.#path, batches)
    if (failure !== null) {
      this.#options.soon(() => this.#fail(failure, done))
      return
    }
    this.#raiseTermBound(batches, done)
  }

  /** Raises the bound on terms durably before a save reaches it: see directory-files.ts. */
  #raiseTermBound(batches: readonly SaveBatch[], done: Done): void {
    const { limit } = this.#options
    const { currentTerm = 0 } = batches.at(-1) ?? {}
    if (!limit?.isReachedBy(currentTerm)) this.#saveBatches(batches, done)
    else {
      limit.raise(currentTerm, (error) => {
        if (error === null) this.#saveBatches(batches, done)
        else this.#retryIfFull(error, done, () => this.#raiseTermBound(batches, done))
      })
    }
  }

  #saveBatches(batches: readonly SaveBatch[], done: Done): void {
    const snapshot = batches.findLast((batch) => batch.snapshot != null)?.snapshot ?? null
    if (snapshot === null) this.#saveRecords(batches, done)
    else this.#publishSnapshot(snapshot, batches, done)
  }

  /** Makes the snapshot durable before the log records that it begins after the snapshot. */
  #publishSnapshot(snapshot: Snapshot, batches: readonly SaveBatch[], done: Done): void {
    this.snapshots.putInForce(snapshot, (error) => {
      if (error === null) this.#saveRecords(batches, done)
      else this.#retryIfFull(error, done, () => this.#publishSnapshot(snapshot, batches, done))
    })
  }

  #saveRecords(batches: readonly SaveBatch[], done: Done): void {
    const save = this.#encoder.encode(batches)
    if (this.#encoder.body.isEmpty) this.#options.soon(() => this.#finishSave(done))
    else this.#markWriter.afterSeal(() => this.#placeFrame(save, done))
  }

  close(closed: Done = () => {}): void {
    assert(this.#onClosed === null, 'a storage is closed once')
    this.#onClosed = closed
    this.snapshots.close()
    this.space.close()
    this.#releaseWhenIdle()
  }

  /** Writes the frame after the last one if it fits, otherwise at the start of a new segment. */
  #placeFrame(save: EncodedSave, done: Done): void {
    if (this.#failure !== null) {
      this.#fail(this.#failure, done)
      return
    }
    const isLeaving = this.#mustSwitchSegment
    this.#mustSwitchSegment = false
    if (isLeaving) this.#supply.dropSpare()
    const active = this.#activeSegment
    const extent = frameExtent(this.#encoder.body.length - markBytes)
    const isFirst = active.position === sectorBytes
    // One sector stays free for the `continued` mark, which points to the next segment.
    if (!isLeaving && !isFirst && active.position + extent + sectorBytes <= active.header.size) {
      this.#write(save, null, active, null, done)
      return
    }
    const first = save.first()
    const length = first.length + this.#encoder.body.length - 2 * markBytes
    const bytes = sectorBytes + frameExtent(length) + sectorBytes
    if (!isLeaving && isFirst && bytes <= active.header.size) {
      this.#write(save, first, active, null, done)
      return
    }
    this.#switchSegment(save, active, first, bytes, done)
  }

  /**
   * Writes the save to a new segment. If the current segment is still empty, the new one replaces
   * it, so that the log never contains an empty segment.
   */
  #switchSegment(
    save: EncodedSave,
    active: OpenSegment,
    first: RecordBuffer,
    bytes: number,
    done: Done,
  ): void {
    const isEmpty = active.position === sectorBytes
    const number = active.header.number + (isEmpty ? 0 : 1)
    // Windows does not replace a file that is open.
    if (isEmpty) active.file.close()
    this.#isActiveClosed = isEmpty
    this.#supply.take(number, bytes, (error, made) => {
      if (error !== null) {
        this.#fail(error, done)
        return
      }
      this.#isActiveClosed = false
      this.#write(save, first, { ...made, position: sectorBytes }, isEmpty ? null : active, done)
    })
  }

  /**
   * Writes the frame to `segment`. If the frame begins a new segment, `left` is the previous one.
   */
  #write(
    save: EncodedSave,
    first: RecordBuffer | null,
    segment: OpenSegment,
    left: OpenSegment | null,
    done: Done,
  ): void {
    const { checksum } = this.#options
    const sequence = this.#sequence
    const bytes = encodeFrame(first, this.#encoder.body, sequence, segment.header.salt, checksum)
    const extent = bytes.reduce((sum, piece) => sum + piece.length, 0)
    this.#activeSegment = segment
    segment.file.writeDurably(bytes, segment.position, (cause) => {
      if (cause !== null) {
        const failure = diskFailed(this.#path, 'write', segment.name, segment.position, cause)
        // The same bytes go to the same place, over any part of them that is already on the disk.
        this.#retryIfFull(failure, done, () => this.#write(save, first, segment, left, done))
        return
      }
      this.#lastFrame = { number: segment.header.number, position: segment.position }
      segment.position += extent
      this.#supply.wrote(extent)
      this.#sequence = sequence + 1
      this.#onFrameDurable(save, segment.header.number)
      if (left !== null) this.#markWriter.leave(left, sequence)
      this.#supply.prepare(segment.header.number + 1, () => this.#releaseWhenIdle())
      this.#finishSave(done)
    })
  }

  /**
   * Updates the list of segments after a durable frame. If a snapshot in the frame replaces the
   * log, the earlier segments are removed.
   */
  #onFrameDurable({ startIndex, replaces }: EncodedSave, number: number): void {
    this.#keptSegments.wrote(number, startIndex)
    if (replaces === null) return
    this.#keptSegments.replaced()
    this.#keptSegments.discard(replaces.lastIndex)
  }

  /**
   * Repeats a write that had no room, once there is space. Any other failure is final, since the
   * content of the disk is then unknown.
   */
  #retryIfFull(failure: Error, done: Done, again: () => void): void {
    if ((failure as StorageError).code !== 'FULL') this.#fail(failure as StorageError, done)
    else this.space.wait({ again, giveUp: () => this.#fail(failure as StorageError, done) })
  }

  /**
   * Handles the failure of a write that no save waits for. The content of the disk is then unknown.
   */
  #failInBackground(failure: StorageError): void {
    this.#failure ??= failure
    this.#options.failed?.(this.#failure)
  }

  #finishSave(done: Done): void {
    this.#isSaving = false
    done(null)
    this.#sealLater()
    this.#releaseWhenIdle()
  }

  #fail(failure: StorageError, done: Done): void {
    this.#failure = failure
    this.#isSaving = false
    done(failure)
    this.#releaseWhenIdle()
  }

  /**
   * Writes a seal once the log is idle. Under load, each frame proves the previous one durable, and
   * a seal would delay saves. There is only one timer, because each timer wakes the process.
   */
  #sealLater(): void {
    if (this.#isSealPlanned) return
    this.#isSealPlanned = true
    const sequence = this.#sequence
    this.#options.later(() => {
      this.#isSealPlanned = false
      if (this.#sequence === sequence) this.#sealIfIdle(sequence)
      else this.#sealLater()
    })
  }

  #sealIfIdle(sequence: number): void {
    const isBusy = this.#isSaving || this.#markWriter.isSealing
    const isOver = this.#failure !== null || this.#onClosed !== null
    if (isBusy || isOver || this.#sealedSequence === sequence) return
    this.#sealedSequence = sequence
    this.#markWriter.seal(this.#activeSegment, sequence)
  }

  /** Closes the files once no operation is in progress, after a last seal, which is synced. */
  #releaseWhenIdle(): void {
    const isWriting = this.#isSaving || this.#markWriter.isWriting || this.space.isBusy
    const isQuiet = !isWriting && !this.#keptSegments.isRemoving && !this.snapshots.isBusy
    if (this.#onClosed === null || this.#isReleased || !isQuiet || this.#supply.isCreating) return
    this.#isReleased = true
    if (this.#failure !== null || this.#activeSegment.position === sectorBytes) {
      this.#options.soon(() => this.#closeFiles(this.#failure))
      return
    }
    this.#markWriter.writeFinalSeal(this.#activeSegment, this.#sequence, (error) =>
      this.#closeFiles(error),
    )
  }

  #closeFiles(error: Error | null): void {
    if (!this.#isActiveClosed) this.#activeSegment.file.close()
    this.#supply.close()
    this.#onClosed?.(error)
  }
}

/* The parts of an open log: its settings, and the files that open-log.ts has found or made. */

interface LogOptions extends SegmentSupplyOptions {
  readonly soon: (callback: () => void) => void
  readonly later: (callback: () => void) => void
  readonly failed?: (error: StorageError) => void
  /** The upper bound on the log's terms; omitted or null if the log has no `terms.json`. */
  readonly limit?: TermLimit | null
  readonly tailBytes?: number | undefined
}

interface LogExtent {
  /** The segments with frames, oldest first. */
  readonly kept: readonly KeptSegment[]
  /** The next segment, if it has been created. */
  readonly spare: SegmentHeader | null
  readonly active: SegmentHeader
  readonly sequence: number
  /** The place of the last frame that was written since the opening; null if there is none. */
  readonly lastFrame: { readonly number: number; readonly position: number } | null
}

interface LogFiles {
  readonly active: OpenSegment
  readonly spare: OpenSegment | null
  readonly reserve: Reserve
}

/**
 * Adds on-demand reading of older entries to `recovered`, which holds only the newest entries.
 * `log` is null if the snapshot has replaced all entries.
 */
function withStoredLog(
  recovered: Recovered,
  log: RecoveredLog | null,
  tailBytes: number,
  reader: EntryReader,
): Recovered {
  const { entries: tail, snapshot } = recovered
  const covered = snapshot?.lastIndex ?? 0
  const tailIndex = tail[0]?.index ?? (log?.state.lastIndex ?? covered) + 1
  const stored: Required<Recovered>['stored'] = {
    tailBytes,
    tail,
    terms: log?.state.termsBetween(covered, tailIndex - 1) ?? [],
    configurations: log?.configurations.filter(({ index }) => index > covered) ?? [],
    read: (first, done) => reader.read(first, done),
  }
  let all: readonly Entry[] | undefined
  return {
    ...recovered,
    stored,
    get entries() {
      all ??= reader.readRuns(covered + 1, stored.terms).concat(tail)
      return all
    },
  }
}

/*
 * Encodes a save as records. Only changes are recorded, in the order that the rules of the log
 * require (replay-state.ts). A save that begins a segment first repeats the state before it.
 */

/** One save. Its records stay in the encoder's body until the next save. */
interface EncodedSave {
  /** Returns the records that precede the save in a new segment: log position, term and vote. */
  readonly first: () => RecordBuffer
  /** The index of the log's last entry before this save. */
  readonly startIndex: LogIndex
  /** The snapshot in this save that replaces the log with all its entries; or null. */
  readonly replaces: Snapshot | null
}

class SaveEncoder {
  readonly body: RecordBuffer = new RecordBuffer(markBytes)
  readonly #state: ReplayState
  /** A snapshot that is later than the log on disk. The next save replaces the log with it. */
  #pendingSnapshot: Snapshot | null

  constructor(state: ReplayState, due: Snapshot | null) {
    this.#state = state
    this.#pendingSnapshot = due
  }

  encode(batches: readonly SaveBatch[]): EncodedSave {
    const { currentTerm, votedFor, lastIndex, lastTerm } = this.#state
    let replaces = this.#pendingSnapshot
    this.body.clear()
    for (const batch of batches) {
      this.#encodeBatch(batch)
      replaces = batch.snapshot ?? replaces
    }
    const first = (): RecordBuffer => {
      const buffer = new RecordBuffer(markBytes)
      buffer.start(lastIndex, lastTerm)
      buffer.hardState(currentTerm, votedFor)
      return buffer
    }
    return { first, startIndex: lastIndex, replaces }
  }

  #encodeBatch(batch: SaveBatch): void {
    const { currentTerm, votedFor, truncateFrom, entries } = batch
    const state = this.#state
    if (currentTerm !== state.currentTerm || votedFor !== state.votedFor) {
      assertValid(state.setHardState(currentTerm, votedFor))
      this.body.hardState(currentTerm, votedFor)
    }
    const due = this.#pendingSnapshot
    this.#pendingSnapshot = null
    if (due !== null) this.#replace(due)
    if (batch.snapshot != null) this.#replace(batch.snapshot)
    if (truncateFrom !== null && truncateFrom <= state.lastIndex) {
      assertValid(state.truncateFrom(truncateFrom))
      this.body.truncate(truncateFrom)
    }
    for (const entry of entries) {
      assertValid(state.append(entry.index, entry.term))
      this.body.entry(entry)
    }
  }

  #replace({ lastIndex, lastTerm }: Snapshot): void {
    assertValid(this.#state.replace(lastIndex, lastTerm))
    this.body.replace(lastIndex, lastTerm)
  }
}

/** Returns an error if the batches are too large for one save, otherwise null. */
function tooLargeError(path: string, batches: readonly SaveBatch[]): StorageError | null {
  let bytes = 0
  for (const { entries } of batches) {
    for (const { command } of entries) bytes += recordBytes + command.length
  }
  if (bytes <= frameBytesMax) return null
  const message = `cannot save ${bytes} bytes at once in ${path}: the limit is ${frameBytesMax}`
  return new StorageError('TOO_LARGE', message)
}

/*
 * Writes seals and `continued` marks in the background. A seal is placed where the next frame will
 * go, so that frame overwrites it. A `continued` mark ends a full segment, and records that the log
 * continues in the next one. Both only help to detect damage, so they are skipped on a full disk.
 */

interface MarkWriterParts {
  readonly path: string
  readonly checksum: Checksum
  /** Called if a mark could not be written. The content of the disk is then unknown. */
  readonly onFailure: (failure: StorageError) => void
  /** Called if the disk was too full to write a seal or a `continued` mark. */
  readonly onDiskFull: () => void
  /** Called when a write has ended. */
  readonly onIdle: () => void
}

class MarkWriter {
  readonly #parts: MarkWriterParts
  #isSealing = false
  /** The number of segments in which a `continued` mark is being written. */
  #marksInProgress = 0
  /** The frame write that waits until the seal is written, since both have the same offset. */
  #deferredWrite: (() => void) | null = null

  constructor(parts: MarkWriterParts) {
    this.#parts = parts
  }

  get isWriting(): boolean {
    return this.#isSealing || this.#marksInProgress > 0
  }

  get isSealing(): boolean {
    return this.#isSealing
  }

  /** Calls `then` once no seal is being written. */
  afterSeal(then: () => void): void {
    if (this.#isSealing) this.#deferredWrite = then
    else then()
  }

  /** Writes a seal: all frames below `sequence` are durable. */
  seal(segment: OpenSegment, sequence: number): void {
    this.#isSealing = true
    segment.file.write([this.#encodeMark('seal', segment, sequence)], segment.position, (cause) => {
      this.#isSealing = false
      if (cause !== null) this.#failed(segment, cause)
      const afterSeal = this.#deferredWrite
      this.#deferredWrite = null
      afterSeal?.()
      this.#parts.onIdle()
    })
  }

  /** Records durably that the log continues in the next segment, and closes this one. */
  leave(segment: OpenSegment, sequence: number): void {
    this.#marksInProgress += 1
    const mark = this.#encodeMark('continued', segment, sequence)
    segment.file.writeDurably([mark], segment.position, (cause) => {
      this.#marksInProgress -= 1
      segment.file.close()
      if (cause !== null) this.#failed(segment, cause)
      this.#parts.onIdle()
    })
  }

  /** Writes the last seal before the log is closed, durably. */
  writeFinalSeal(
    segment: OpenSegment,
    sequence: number,
    done: (error: StorageError | null) => void,
  ): void {
    const mark = this.#encodeMark('seal', segment, sequence)
    segment.file.writeDurably([mark], segment.position, (cause) => {
      done(cause === null || isFull(cause) ? null : this.#failure(segment, cause))
    })
  }

  #failed(segment: OpenSegment, cause: Error): void {
    if (isFull(cause)) this.#parts.onDiskFull()
    else this.#parts.onFailure(this.#failure(segment, cause))
  }

  #failure({ name, position }: OpenSegment, cause: Error): StorageError {
    return diskFailed(this.#parts.path, 'write', name, position, cause)
  }

  #encodeMark(kind: 'seal' | 'continued', { header }: OpenSegment, sequence: number): Uint8Array {
    return encodeSeal(kind, sequence, header.salt, this.#parts.checksum)
  }
}
