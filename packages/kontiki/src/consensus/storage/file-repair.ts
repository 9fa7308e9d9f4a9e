/**
 * Repairs the files of a running server from its memory. A small file is written again. A damaged
 * snapshot is replaced by a new one. The log moves from a damaged segment to a new one, whose first
 * frame repeats the term and the vote, and the damaged segment is removed once a snapshot covers
 * its entries. If the server crashes before that, its next start finds the damage.
 */
import type { Checksum } from '../../base/crc32.ts'
import type { LogIndex } from '../raft/index.ts'
import { isFull, problemOf, type StorageError } from './errors.ts'
import { FileCheck } from './file-check.ts'
import { removeQuarantined } from './quarantine.ts'
import type { SegmentedLog } from './segmented-log.ts'
import { segmentNumbers } from './segments.ts'
import type { SmallFiles } from './small-files.ts'
import { snapshotIndexes } from './snapshot-files.ts'

/** What a repair needs from the server. */
export interface RepairNeeds {
  /** Whether a save is needed, to begin the new segment. */
  readonly save: boolean
  /** The index through which a snapshot is needed; 0 if none is needed. */
  readonly snapshotThrough: LogIndex
}

export class FileRepair {
  readonly #disk: SmallFiles
  readonly #log: SegmentedLog
  readonly #check: FileCheck
  /** The problems that were found since the last step, one line each. */
  #problems: string[] = []
  /** Segments up to this number must be removed, because one of them is damaged. */
  #removeThroughSegment = 0
  /** The damaged segment that the log must leave for a later one; 0 if there is none. */
  #segmentToLeave = 0
  /** The small files that wait for space. */
  #pendingFiles: readonly string[] = []
  #wasFull = false

  constructor(disk: SmallFiles, log: SegmentedLog, checksum: Checksum) {
    const found = (damage: StorageError): void => this.#onDamage(damage)
    this.#disk = disk
    this.#log = log
    this.#check = new FileCheck(disk, log, checksum, found)
    log.onDamage = found
    log.snapshots.onDamage = found
  }

  /**
   * Checks a part of the files, and repairs what it can by itself. Returns the new problems, and
   * what is still needed: null if all files are intact. Throws if the disk fails.
   */
  step(): { readonly problems: readonly string[]; readonly needs: RepairNeeds | null } {
    const { space } = this.#log
    this.#check.step()
    this.#rewriteSmallFiles()
    space.checkReserve()
    // When the disk becomes full, delete the quarantined files to free space.
    if (space.isFull && !this.#wasFull) removeQuarantined(this.#disk)
    this.#wasFull = space.isFull
    return { problems: this.#problems.splice(0), needs: this.#continueRepair() }
  }

  /** Checks the headers of all segments. The next call of `step` returns the problems. */
  checkAllHeaders(): void {
    this.#check.checkHeaders(1)
  }

  close(): void {
    this.#check.close()
  }

  #rewriteSmallFiles(): void {
    const names = this.#disk.damaged()
    const news = names.filter((name) => !this.#pendingFiles.includes(name))
    this.#problems.push(...news.map((name) => `${this.#disk.path}/${name} is damaged or missing`))
    this.#pendingFiles = names.filter((name) => {
      try {
        this.#disk.rewrite(name)
        return false
      } catch (error) {
        if (isFull(error)) return true
        throw error
      }
    })
  }

  #onDamage(damage: StorageError): void {
    const [number] = segmentNumbers([damage.file ?? ''])
    const [index] = snapshotIndexes([damage.file ?? ''])
    const isNews =
      number === undefined ? this.#markSnapshotDamaged(index) : this.#markSegmentDamaged(number)
    if (isNews) this.#problems.push(problemOf(damage))
  }

  #markSnapshotDamaged(index: LogIndex | undefined): boolean {
    const { snapshots } = this.#log
    if (snapshots.isLatestDamaged || index === undefined) return false
    if (index !== snapshots.latest?.lastIndex) return false
    snapshots.isLatestDamaged = true
    return true
  }

  #markSegmentDamaged(number: number): boolean {
    const { kept, active } = this.#log.extent
    const isKept = kept.some((segment) => segment.number === number)
    const mustRemove = isKept && number > this.#removeThroughSegment
    const mustLeave = number >= active.number && this.#segmentToLeave < active.number
    if (mustRemove) this.#removeThroughSegment = number
    if (mustLeave) {
      this.#segmentToLeave = active.number
      this.#log.leaveSegment()
    }
    return mustRemove || mustLeave
  }

  #continueRepair(): RepairNeeds | null {
    const { snapshots, extent } = this.#log
    const { kept } = extent
    const covered = snapshots.latest?.lastIndex ?? 0
    const save = this.#segmentToLeave > 0 && (kept.at(-1)?.number ?? 0) <= this.#segmentToLeave
    const doomed = kept.filter(({ number }) => number <= this.#removeThroughSegment).length
    // The first segment can be removed only if there is a snapshot, hence an index of at least 1.
    const starts = kept.slice(1, doomed + 1).map(({ startIndex }) => Math.max(1, startIndex))
    const needed = Math.max(0, ...starts)
    if (snapshots.isLatestDamaged) return { save, snapshotThrough: covered }
    if (needed > covered) return { save, snapshotThrough: needed }
    if (needed > 0) snapshots.discardPrefix(needed)
    return save || doomed > 0 || this.#pendingFiles.length > 0 ? { save, snapshotThrough: 0 } : null
  }
}
