/**
 * Checks the segments and the snapshot of an open log in the background. It reads a limited amount
 * in each step, so that the server's own writes are not delayed, and reports the files that are
 * damaged or missing. It changes nothing.
 */
import { bytesEqual, noBytes } from '../../base/bytes.ts'
import type { Checksum } from '../../base/crc32.ts'
import type { Disk, ReadFile } from '../ports/index.ts'
import { corrupt, damageOf, isMissing, type StorageError } from './errors.ts'
import { FileChanges } from './file-changes.ts'
import { frameExtent, markBytes, readMark, sectorBytes, viewOf } from './format.ts'
import type { SegmentedLog } from './segmented-log.ts'
import { encodeHeader, segmentName } from './segments.ts'
import { snapshotName } from './snapshot-files.ts'

/** One step of the check performs this many reads of `bytesPerRead` each. */
const readsPerStep = 4
const bytesPerRead = 64 * 1024

/** The reads per step for a file that another program has changed, which is checked at once. */
const urgentReadsPerStep = 256

/** From this many steps after the last save, a changed timestamp means a foreign write. */
const writeSettleSteps = 2

/** One step checks the headers of this many older segments, in turn. */
const headersPerStep = 32

/** The idle steps between two passes over all files. The pause grows with the files' size. */
const idleSteps = { min: 4, perMiB: 30, max: 600 }

/** A read that the check waits for. The check continues with its bytes, or with its error. */
type PendingRead = (done: (error: Error | null, bytes: Uint8Array | null) => void) => void
type ReadSteps<Result> = Generator<PendingRead, Result, Uint8Array>

/** The sequence numbers of a segment's first frame, and of the frame after its last intact one. */
interface FrameRange {
  readonly first: number
  readonly next: number
  /** The end of the last intact frame. */
  readonly position: number
}

export class FileCheck {
  readonly #disk: Disk
  readonly #log: SegmentedLog
  readonly #checksum: Checksum
  readonly #onDamage: (damage: StorageError) => void
  readonly #changes: FileChanges
  /** The names of the files that another program has changed, and that must be read next. */
  readonly #changedFiles = new Set<string>()
  readonly #fullPass = new CheckPass(readsPerStep)
  readonly #urgentPass = new CheckPass(urgentReadsPerStep)
  /** The log's latest sequence number, and the step of the check that first saw it. */
  #lastSave = { sequence: 0, step: 0 }
  /** The steps since the end of the last pass. */
  #idleStepCount = idleSteps.min
  #steps = 0

  constructor(
    disk: Disk,
    log: SegmentedLog,
    checksum: Checksum,
    found: (damage: StorageError) => void,
  ) {
    this.#disk = disk
    this.#log = log
    this.#checksum = checksum
    this.#onDamage = found
    this.#changes = new FileChanges(disk)
    const { kept, spare, active } = log.extent
    for (const { number } of [...kept, spare ?? active]) this.#detectSegmentChange(number)
    if (log.snapshots.latest)
      this.#changes.detectChange(snapshotName(log.snapshots.latest.lastIndex), true)
    // Record a new snapshot's timestamps at once: another program may overwrite it before a step.
    log.snapshots.onPublished = (name) => this.#changes.detectChange(name, true)
  }

  /** Checks the header and size of the newest two segments, and of every `every`-th older one. */
  checkHeaders(every: number): void {
    const { kept, spare, active } = this.#log.extent
    for (const { number } of [...kept, ...(spare === null ? [] : [spare])]) {
      if (number < active.number && (number + this.#steps) % every !== 0) continue
      this.#runCheck(segmentName(number), () => this.#checkSegment(number))
    }
  }

  /** Checks that the files still exist, and reads the next part of their contents. */
  step(): void {
    this.#steps += 1
    const { kept, sequence } = this.#log.extent
    if (sequence !== this.#lastSave.sequence) this.#lastSave = { sequence, step: this.#steps }
    this.checkHeaders(Math.ceil(kept.length / headersPerStep))
    const { snapshots } = this.#log
    // Skip while busy: a new snapshot with the same index may just be replacing the file.
    if (snapshots.latest !== null && !snapshots.isBusy) {
      const name = snapshotName(snapshots.latest.lastIndex)
      if (this.#changes.detectChange(name, true) === 'changed') this.#changedFiles.add(name)
      this.#runCheck(name, () => snapshots.checkHeader())
    }
    this.#changes.prune(kept.length + 2)
    if (this.#urgentPass.isRunning) this.#urgentPass.step()
    else if (this.#changedFiles.size > 0) {
      const names = new Set(this.#changedFiles)
      this.#changedFiles.clear()
      this.#urgentPass.begin(this.#readFiles((name) => names.has(name)))
    }
    if (this.#fullPass.isRunning) this.#fullPass.step()
    else if (this.#idleStepCount < this.#idleStepsWanted) this.#idleStepCount += 1
    else {
      this.#idleStepCount = 0
      this.#fullPass.begin(this.#readFiles(() => true))
    }
  }

  /** Ends the check, and closes the files that it reads. */
  close(): void {
    this.#fullPass.close()
    this.#urgentPass.close()
  }

  get #idleStepsWanted(): number {
    const { kept, active, lastFrame } = this.#log.extent
    const logBytes = (kept.length - 1) * active.size + (lastFrame?.position ?? 0)
    const sizeMiB = Math.floor((logBytes + (this.#log.snapshots.latest?.size ?? 0)) / 2 ** 20)
    return Math.min(idleSteps.min + idleSteps.perMiB * sizeMiB, idleSteps.max)
  }

  /** Queues a segment for reading if it changed. Returns its salt if the open file was replaced. */
  #detectSegmentChange(number: number): number | undefined {
    const { active, spare, sequence } = this.#log.extent
    const salt = [active, spare].find((header) => header?.number === number)?.salt
    const { sequence: seen, step } = this.#lastSave
    const isIdle = sequence === seen && this.#steps >= step + writeSettleSteps
    const change = this.#changes.detectChange(
      segmentName(number),
      number < active.number || isIdle,
      salt,
    )
    // Also read the next segment, since only it reveals that this one lacks its last frames.
    if (change === 'changed')
      this.#changedFiles.add(segmentName(number)).add(segmentName(number + 1))
    return change === 'detached' ? salt : undefined
  }

  /** Throws if a segment's header or last frame is damaged, or the open file was replaced. */
  #checkSegment(number: number): void {
    const { lastFrame, sequence } = this.#log.extent
    const detachedSalt = this.#detectSegmentChange(number)
    const { file, salt } = this.#open(number)
    try {
      // A different salt is no damage: the log itself is recreating the segment.
      if (salt === detachedSalt) {
        throw corrupt(this.#disk.path, segmentName(number), 0, 'a copy has replaced the open file')
      }
      if (lastFrame?.number !== number) return
      const bytes = file.readNow(lastFrame.position, sectorBytes)
      if (readMark(bytes, viewOf(bytes), 0, salt, this.#checksum)?.kind === 'frame') return
      const what = `frame ${sequence - 1} is damaged`
      throw corrupt(this.#disk.path, segmentName(number), lastFrame.position, what)
    } finally {
      file.close()
    }
  }

  #runCheck(name: string, check: () => void): void {
    try {
      check()
    } catch (error) {
      this.#onCheckError(name, error)
    }
  }

  #onCheckError(name: string, error: unknown): void {
    const [oldest, next] = this.#log.extent.kept
    const isCovered =
      (next?.startIndex ?? Infinity) <= (this.#log.snapshots.latest?.lastIndex ?? -1)
    // The log may just be removing its oldest segment.
    if (isCovered && isMissing(error) && name === segmentName(oldest?.number ?? 0)) return
    const damage = damageOf(this.#disk.path, name, error)
    if (damage !== null) this.#onDamage(damage)
  }

  *#readFiles(isWanted: (name: string) => boolean): ReadSteps<void> {
    const { kept, sequence } = this.#log.extent
    const numbers = kept.map(({ number }) => number)
    let before: FrameRange | null = null
    for (const number of numbers) {
      try {
        const isKept = number >= (this.#log.extent.kept[0]?.number ?? 0)
        const isRead = isKept && isWanted(segmentName(number))
        const frames: FrameRange | null = isRead ? yield* this.#readSegment(number, sequence) : null
        if (before !== null && frames !== null)
          this.#requireFrames(number - 1, before, frames.first)
        if (frames !== null && number === numbers.at(-1))
          this.#requireFrames(number, frames, sequence)
        before = frames
      } catch (error) {
        this.#onCheckError(segmentName(number), error)
        before = null
      }
    }
    yield* this.#readSnapshot(isWanted)
  }

  /** Reports a segment whose intact frames end before the frame `until`. */
  #requireFrames(number: number, { next, position }: FrameRange, until: number): void {
    if (next === until) return
    this.#onDamage(
      corrupt(this.#disk.path, segmentName(number), position, `frame ${next} is damaged`),
    )
  }

  /** Opens a segment, and throws if its header or its size is wrong. */
  #open(number: number): { file: ReadFile; salt: number } {
    const name = segmentName(number)
    const file = this.#disk.openToRead(name)
    try {
      const { size } = file
      if (size >= sectorBytes && size % sectorBytes === 0) {
        const bytes = file.readNow(0, sectorBytes)
        const salt = viewOf(bytes).getUint32(12, true)
        const header = { number, logId: this.#log.logId, salt, size }
        if (bytesEqual(bytes, encodeHeader(header, this.#checksum))) return { file, salt }
      }
      throw corrupt(this.#disk.path, name, 0, 'the header is damaged, or the file is cut short')
    } catch (error) {
      file.close()
      throw error
    }
  }

  /** Reads a segment's frames, and stops before the first broken one or before frame `until`. */
  *#readSegment(number: number, until: number): ReadSteps<FrameRange> {
    const { file, salt } = this.#open(number)
    const window = new ReadWindow(file)
    let frames = null as FrameRange | null
    try {
      for (let position = sectorBytes; position < file.size && frames?.next !== until; ) {
        const head = yield* window.from(position)
        const mark = readMark(head, viewOf(head), 0, salt, this.#checksum)
        if (mark?.kind !== 'frame' || mark.sequence !== (frames?.next ?? mark.sequence)) break
        const end = position + frameExtent(mark.length)
        let sum = salt
        for (let at = position + markBytes; at < Math.min(end, file.size); ) {
          const piece = (yield* window.from(at)).subarray(0, end - at)
          sum = this.#checksum(piece, sum)
          at += piece.length
        }
        if (sum !== mark.contentChecksum) break
        const first: number = frames?.first ?? mark.sequence
        frames = { first, next: mark.sequence + 1, position: end }
        position = end
      }
    } finally {
      file.close()
    }
    if (frames !== null) return frames
    throw corrupt(this.#disk.path, segmentName(number), sectorBytes, 'the first frame is damaged')
  }

  *#readSnapshot(isWanted: (name: string) => boolean): ReadSteps<void> {
    const { snapshots } = this.#log
    const { latest } = snapshots
    if (latest === null || !isWanted(snapshotName(latest.lastIndex))) return
    try {
      const reader = snapshots.open()
      try {
        for (let at = 0; at < latest.size && snapshots.latest === latest; at += bytesPerRead) {
          yield (done) =>
            reader.read(at, bytesPerRead, (error, part) => done(error, part?.data ?? null))
        }
      } finally {
        reader.close()
      }
    } catch (error) {
      const isReplaced = snapshots.isBusy || snapshots.latest !== latest
      if (!isReplaced) this.#onCheckError(snapshotName(latest.lastIndex), error)
    }
  }
}

/** Performs the reads of a pass over files, a limited number in each step. */
class CheckPass {
  readonly #readsPerStep: number
  #readSteps: ReadSteps<void> | null = null
  /** The read with which the next step begins; null while a read is in progress. */
  #nextRead: PendingRead | null = null

  constructor(pieces: number) {
    this.#readsPerStep = pieces
  }

  get isRunning(): boolean {
    return this.#readSteps !== null
  }

  begin(reading: ReadSteps<void>): void {
    this.#readSteps = reading
    this.#continue(reading.next(), this.#readsPerStep)
  }

  step(pieces: number = this.#readsPerStep): void {
    const [reading, read] = [this.#readSteps, this.#nextRead]
    this.#nextRead = null
    read?.((error, bytes) => {
      if (reading === null || this.#readSteps !== reading) return
      this.#continue(bytes === null ? reading.throw(error) : reading.next(bytes), pieces - 1)
    })
  }

  close(): void {
    this.#readSteps?.return()
    this.#readSteps = null
  }

  #continue(next: IteratorResult<PendingRead, void>, pieces: number): void {
    if (next.done === true) this.#readSteps = null
    else {
      this.#nextRead = next.value
      if (pieces > 0) this.step(pieces)
    }
  }
}

/** A read buffer for a file that is read at increasing positions. */
class ReadWindow {
  readonly #file: ReadFile
  #position = 0
  #bytes = noBytes

  constructor(file: ReadFile) {
    this.#file = file
  }

  /** Returns bytes from `position` on, at least up to the end of that sector. */
  *from(position: number): ReadSteps<Uint8Array> {
    if (position >= this.#position + this.#bytes.length) {
      const length = Math.min(bytesPerRead, this.#file.size - position)
      this.#bytes = yield (done) => this.#file.read(position, length, done)
      this.#position = position
    }
    return this.#bytes.subarray(position - this.#position)
  }
}
