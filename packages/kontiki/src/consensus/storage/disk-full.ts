/**
 * What the log does on a full disk (`Space`). The next segment is made while the current one is
 * nearly empty, so the log notices a full disk long before it has no room left. A save that does
 * not fit neither fails nor is acknowledged. The log removes its reserve to make room, and if that
 * is not enough, the save waits until there is space. Nothing else is saved meanwhile.
 *
 * Every other failed write stops the server, because the disk's content is then uncertain. After
 * `ENOSPC`, or without a free file descriptor, it is known: a file that was not created has no
 * name, and a partly written frame is written again with the same bytes. Besides, all servers often
 * fill up at the same time. The save cannot fail instead, because a leader may have sent its
 * entries already, and they can be committed without its own disk (§10.2.1).
 */
import { assert } from '../../base/assert.ts'
import { noBytes } from '../../base/bytes.ts'
import type { Disk, Space } from '../ports/index.ts'
import { isFull, isMissing } from './errors.ts'

interface LogSpaceParts {
  readonly soon: (callback: () => void) => void
  readonly reserve: Reserve
  readonly roomBytes: () => number
  /** Makes the next segment if it is missing. `made` receives whether it exists. */
  readonly createNextSegment: (made: (isThere: boolean) => void) => void
  /** Returns true while a snapshot is being written. The reserve is not recreated meanwhile. */
  readonly isWritingSnapshot: () => boolean
  /** Called when no disk operation of this class is in progress any more. */
  readonly onIdle: () => void
}

/** A save that waits for space. */
interface BlockedSave {
  readonly again: () => void
  /** Called if the log is closed before there is space. */
  readonly giveUp: () => void
}

export class LogSpace implements Space {
  readonly #parts: LogSpaceParts
  #isFull: boolean
  #onChange: () => void = () => {}
  #blockedSave: BlockedSave | null = null
  #isChecking = false
  #isClosed = false

  constructor(parts: LogSpaceParts) {
    this.#parts = parts
    this.#isFull = parts.reserve.isMissing
  }

  get isFull(): boolean {
    return this.#isFull
  }

  get roomBytes(): number {
    return this.#parts.roomBytes()
  }

  /** True while the disk makes or removes a file for this class. A closing log waits for it. */
  get isBusy(): boolean {
    return this.#isChecking || this.#parts.reserve.isChanging
  }

  watch(changed: () => void): void {
    this.#onChange = changed
  }

  /** Records that a background write has found the disk full. */
  onDiskFull(): void {
    this.#setFull(true)
  }

  /** Records that the disk is full, and repeats the waiting save once there may be space. */
  wait(waiting: BlockedSave): void {
    assert(this.#blockedSave === null, 'one save waits at a time')
    this.#setFull(true)
    if (this.#isClosed) {
      waiting.giveUp()
      return
    }
    this.#blockedSave = waiting
    this.#parts.reserve.giveUp(() => this.#retryBlockedSave())
  }

  /** Recreates the reserve if another program has removed it, or changed its size. */
  checkReserve(): void {
    if (this.#isClosed || this.#isFull || this.isBusy || !this.#parts.reserve.isLost()) return
    this.#isChecking = true
    this.#parts.reserve.make((isWhole) => {
      if (!isWhole) this.#setFull(true)
      this.#onSpaceChecked(false)
    })
  }

  /** On a full disk, deletes the reserve so that a snapshot fits and the log can be compacted. */
  makeRoom(): void {
    if (!this.#isFull || this.#isChecking) return
    this.#parts.reserve.giveUp(() => this.#retryBlockedSave())
  }

  giveUpReserve(): void {
    this.onDiskFull()
    this.makeRoom()
  }

  recheck(): void {
    if (!this.#isFull || this.#isClosed || this.isBusy) return
    if (this.#blockedSave !== null) {
      this.#retryBlockedSave()
      return
    }
    if (this.#parts.isWritingSnapshot()) return
    this.#isChecking = true
    this.#parts.createNextSegment((isThere) => {
      // Recreate the reserve, unless the log is closed or a waiting save needs the space.
      if (isThere && !this.#isClosed && this.#blockedSave === null) {
        this.#parts.reserve.make((isWhole) => this.#onSpaceChecked(isWhole))
      } else {
        this.#onSpaceChecked(false)
      }
    })
  }

  close(): void {
    this.#isClosed = true
    const waiting = this.#blockedSave
    this.#blockedSave = null
    waiting?.giveUp()
  }

  #onSpaceChecked(hasSpace: boolean): void {
    this.#isChecking = false
    if (hasSpace) this.#setFull(false)
    this.#retryBlockedSave()
  }

  #retryBlockedSave(): void {
    const waiting = this.#blockedSave
    this.#blockedSave = null
    waiting?.again()
    this.#parts.onIdle()
  }

  #setFull(isFull: boolean): void {
    if (this.#isFull === isFull || this.#isClosed) return
    this.#isFull = isFull
    this.#parts.soon(() => {
      if (!this.#isClosed) this.#onChange()
    })
  }
}

/*
 * The reserve is a file of zeros that holds disk space for emergencies. It is deleted when a write
 * needs room on a full disk, and recreated when there is space. It is not sparse, so its space is
 * really allocated (except on file systems that compress or copy on write).
 */

export const reserveName = 'reserve'

/**
 * The default size of the reserve, in segments. One is for terms, votes and the saves that are
 * under way when the disk becomes full. The other is for a snapshot, after which a part of the log
 * can be removed. A larger state needs a larger reserve.
 */
export const defaultReserveSegments = 2

export class Reserve {
  readonly #disk: Disk
  readonly #bytes: number
  #state: 'there' | 'gone' | 'changing'
  /** The callbacks to run once the reserve file has been deleted. */
  #removalCallbacks: (() => void)[] = []

  /** `isThere`: whether the reserve file exists, as {@link openReserve} returns. */
  constructor(disk: Disk, bytes: number, isThere: boolean) {
    this.#disk = disk
    this.#bytes = bytes
    this.#state = isThere ? 'there' : 'gone'
  }

  get isChanging(): boolean {
    return this.#state === 'changing'
  }

  /** True if the reserve should exist, but does not. */
  get isMissing(): boolean {
    return this.#bytes > 0 && this.#state !== 'there'
  }

  /** Returns true, and counts the reserve as gone, if its file is missing or has another size. */
  isLost(): boolean {
    if (this.#state !== 'there') return false
    try {
      if (sizeOf(this.#disk) === this.#bytes) return false
    } catch (error) {
      if (!isMissing(error)) return false
    }
    this.#state = 'gone'
    return true
  }

  /** Removes the reserve, and then calls `gone`. Does nothing if there is no reserve. */
  giveUp(gone: () => void): void {
    if (this.#state === 'gone') return
    this.#removalCallbacks.push(gone)
    if (this.#state === 'changing') return
    this.#state = 'changing'
    this.#disk.removeLater(reserveName, (error) =>
      this.#setState(error === null ? 'gone' : 'there'),
    )
  }

  /**
   * Creates the reserve if it is missing. `made` receives false if that failed, and may be called
   * at once.
   */
  make(made: (isThere: boolean) => void): void {
    assert(this.#state !== 'changing', 'a reserve changes in one way at a time')
    if (!this.isMissing) {
      made(true)
      return
    }
    this.#state = 'changing'
    this.#disk.createLater(reserveName, noBytes, this.#bytes, (error, file) => {
      file?.close()
      this.#setState(error === null ? 'there' : 'gone')
      made(error === null)
    })
  }

  #setState(state: 'there' | 'gone'): void {
    this.#state = state
    const waiting = this.#removalCallbacks
    this.#removalCallbacks = []
    for (const gone of waiting) gone()
  }
}

/** Creates the reserve at a start, unless it has this size already. Returns whether it exists. */
export function openReserve(disk: Disk, names: readonly string[], bytes: number): boolean {
  if (names.includes(reserveName)) {
    if (sizeOf(disk) === bytes) return true
    disk.remove(reserveName)
  }
  if (bytes === 0) return false
  try {
    disk.create(reserveName, noBytes, bytes)
    return true
  } catch (error) {
    if (isFull(error)) return false
    throw error
  }
}

function sizeOf(disk: Disk): number {
  const file = disk.openToRead(reserveName)
  const { size } = file
  file.close()
  return size
}
