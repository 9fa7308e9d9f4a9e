/**
 * The simulated disk of a server, with its files, its current faults, and the effects of a crash. A
 * process uses it through a session (session.ts), which ends with the process, while the disk
 * stays. damage-policy.ts decides which faults are allowed.
 */
import type { Random } from 'kontiki/internal/base/random.js'
import type { Milliseconds } from 'kontiki/internal/consensus/raft/index.js'
import { SectorFile, type SectorLossChances } from './files.ts'

/** How a process ends: it is killed, or the host loses power. See {@link SimDisk.crash}. */
export type CrashKind = 'kill' | 'power'

export interface DiskOptions {
  /** Minimum duration of a durable write. */
  readonly syncMinMs: Milliseconds
  /** Mean of the exponentially distributed time added to the minimum. */
  readonly syncMeanMs: Milliseconds
  /** Duration of a write to the operating system's memory. */
  readonly writeMs: Milliseconds
  readonly loss: SectorLossChances
}

/** Thrown to abort a synchronous disk call during which the simulated process has crashed. */
export class ProcessEnded extends Error {
  override readonly name = 'ProcessEnded'
}

/** Schedules a callback for a process. It does not run if the process has ended by then. */
export type Schedule = (delayMs: Milliseconds, callback: () => void) => void

/** An operation that a process has started and the disk has not completed. */
interface DiskOperation {
  readonly schedule: Schedule
  /** Carries out the operation, or lets it fail, and notifies the process. */
  readonly finish: () => void
  /** Called if the process ends first. Leaves a random part of the operation done. */
  readonly abandon: () => void
}

export class SimDisk {
  readonly path: string
  readonly options: DiskOptions
  readonly random: Random
  readonly files: Map<string, SectorFile> = new Map()
  /** The operations in progress, each with the slowness at its start. */
  readonly #inProgress = new Map<DiskOperation, number>()

  /** Factor by which every operation is slower. */
  slowness: number = 1
  /** Whether the disk hangs: it completes no operation until {@link unhang}. */
  isHung = false
  /** How many of the next writes fail. */
  failuresToCome = 0
  /** Whether reads fail. */
  isUnreadable = false
  /** Maximum total size of all files in bytes. */
  capacity: number = Number.POSITIVE_INFINITY
  /** The speed at which the log is written. */
  bytesPerMs: number = Number.POSITIVE_INFINITY
  /** Whether overwriting part of a file needs space too, as on copy-on-write file systems. */
  copiesOnWrite = false
  /** Whether the disk acknowledges syncs without performing them. */
  isLying = false
  /** The process crashes after this many synchronous disk operations; Infinity means never. */
  operationsUntilCrash: number = Number.POSITIVE_INFINITY

  /** Number of errors reported to the running process. */
  injectedErrors = 0
  #hasReportedFailure = false

  /** Operations that would have completed while the disk hung. */
  #hungOperations: DiskOperation[] = []

  constructor(path: string, options: DiskOptions, random: Random) {
    this.path = path
    this.options = options
    this.random = random
  }

  /** Whether the process has ended during a synchronous operation. */
  get hasEnded(): boolean {
    return this.operationsUntilCrash <= 0
  }

  /** Creates an error to report to the process, and counts it. */
  error(code: 'EIO' | 'ENOSPC', doing: string): Error & { readonly code: typeof code } {
    this.injectedErrors += 1
    this.#hasReportedFailure ||= code === 'EIO'
    return Object.assign(new Error(`${code}: simulated, ${doing}`), { name: 'DiskError', code })
  }

  /** Whether an operation will fail, or one of the running process has failed. */
  get isFailing(): boolean {
    return this.failuresToCome > 0 || this.isUnreadable || this.#hasReportedFailure
  }

  /** Whether the disk is slow, or still works on an operation that began while it was. */
  get isSlow(): boolean {
    return Math.max(this.slowness, ...this.#inProgress.values()) > 1
  }

  get isFull(): boolean {
    return this.capacity < Number.POSITIVE_INFINITY
  }

  /** Limits the free space to `roomBytes`. */
  fill(roomBytes: number, copiesOnWrite: boolean): void {
    this.capacity = this.#usedBytes + roomBytes
    this.copiesOnWrite = copiesOnWrite
  }

  /** Removes the limit on space. */
  empty(): void {
    this.capacity = Number.POSITIVE_INFINITY
    this.copiesOnWrite = false
  }

  /** Whether there is no space for `bytes` more. */
  lacksSpaceFor(bytes: number): boolean {
    return this.isFull && this.#usedBytes + bytes > this.capacity
  }

  get #usedBytes(): number {
    let bytes = 0
    for (const { size } of this.files.values()) bytes += size
    return bytes
  }

  /** Whether the operation about to complete fails. Decrements `failuresToCome`. */
  takeFailure(): boolean {
    if (this.failuresToCome === 0) return false
    this.failuresToCome -= 1
    return true
  }

  /** Draws the duration of a durable write. */
  syncMs(): Milliseconds {
    const { syncMinMs, syncMeanMs } = this.options
    return (syncMinMs - syncMeanMs * Math.log(1 - this.random.float())) * this.slowness
  }

  /** The duration of a write to memory. */
  writeMs(): Milliseconds {
    return this.options.writeMs * this.slowness
  }

  /** Completes an operation whose time has passed, unless the disk hangs. */
  completeUnlessHung(operation: DiskOperation): void {
    if (this.isHung) this.#hungOperations.push(operation)
    else if (this.#inProgress.delete(operation)) operation.finish()
  }

  /** Ends a hang, and completes the operations that were held, one after the other. */
  unhang(): void {
    this.isHung = false
    const held = this.#hungOperations.splice(0)
    for (const operation of held) operation.schedule(0, () => this.completeUnlessHung(operation))
  }

  /** Removes all faults. Lost data stays lost. */
  repair(): void {
    this.slowness = 1
    this.failuresToCome = 0
    this.isUnreadable = false
    this.empty()
    this.isLying = false
    this.operationsUntilCrash = Number.POSITIVE_INFINITY
    this.unhang()
  }

  /** Starts an operation that takes this long. */
  begin(operation: DiskOperation, delayMs: Milliseconds): void {
    this.#inProgress.set(operation, this.slowness)
    operation.schedule(delayMs, () => this.completeUnlessHung(operation))
  }

  /**
   * Handles the end of the process. Operations in progress are done in part or not at all. Data
   * written but not synced survives if the process was killed. After a power failure any part of it
   * may be lost. Returns the number of lost and torn sectors.
   */
  crash(kind: CrashKind): { lost: number; torn: number } {
    for (const operation of this.#inProgress.keys()) operation.abandon()
    this.#inProgress.clear()
    this.#hungOperations = []
    this.operationsUntilCrash = Number.POSITIVE_INFINITY
    this.injectedErrors = 0
    this.#hasReportedFailure = false
    const total = { lost: 0, torn: 0 }
    if (kind === 'kill') return total
    for (const file of this.files.values()) {
      const { lost, torn } = file.losePower(this.random, this.options.loss)
      total.lost += lost
      total.torn += torn
    }
    return total
  }

  /**
   * Flips a random bit in a file whose name contains `part`. Returns where, or null if there is no
   * data.
   */
  flipBit(part: string = ''): string | null {
    const written = [...this.files].filter(([name, { size }]) => size > 0 && name.includes(part))
    if (written.length === 0) return null
    const [name, file] = this.random.pick(written)
    // A segment is mostly zeros, so half of the flips aim at the part that has data.
    const last = file.read().findLastIndex((byte) => byte !== 0)
    const aimsAtData = this.random.chance(0.5) && last >= 0
    const position = this.random.integer(0, aimsAtData ? last : file.size - 1)
    const bit = this.random.integer(0, 7)
    file.flipBit(position, bit)
    return `${name} at ${position}, bit ${bit}`
  }

  /** Deletes all files. */
  wipe(): void {
    this.files.clear()
  }

  /** Returns the current content of all files. */
  copy(): ReadonlyMap<string, Uint8Array> {
    return new Map([...this.files].map(([name, file]) => [name, file.read()]))
  }

  /** Replaces all files, durably, by those of a copy. */
  putBack(copy: ReadonlyMap<string, Uint8Array>): void {
    this.files.clear()
    for (const [name, bytes] of copy) {
      const file = new SectorFile(bytes.slice())
      // Mark the file as truncated, which lets writes extend it, since the original may have been.
      file.cut(bytes.length)
      this.files.set(name, file)
    }
  }
}
