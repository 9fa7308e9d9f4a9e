/**
 * Reports to the core when the disk is full and when it has space again. While the disk is full, it
 * checks the space regularly and takes snapshots, which may free a part of the log. Once an
 * operator has freed space, the server continues without a restart.
 */
import type { Space } from '../ports/index.ts'
import type { DiskSpace, Milliseconds } from '../raft/index.ts'

/**
 * Time between two checks of a full disk. Each check tries to create a file of a segment's size,
 * which takes about 10 ms of writing.
 */
export const recheckMs: Milliseconds = 1000

/**
 * Upper limit of the back-off between snapshots on a full disk. The number of checks between two
 * snapshots doubles up to this limit, because each attempt may write nearly all of a large state.
 */
const checksBetweenSnapshotsMax = 64

interface DiskWatchParts {
  readonly now: () => Milliseconds
  readonly step: (input: DiskSpace) => void
  readonly takeSnapshot: () => void
}

export class DiskWatch {
  readonly #space: Space | null
  readonly #parts: DiskWatchParts
  /** Time of the next check; infinite while the disk has space. */
  #recheckAt = Number.POSITIVE_INFINITY
  #checksUntilSnapshot = 0
  #checksBetweenSnapshots = 1

  constructor(space: Space | null, parts: DiskWatchParts) {
    this.#space = space
    this.#parts = parts
  }

  get recheckAt(): Milliseconds {
    return this.#recheckAt
  }

  start(): void {
    this.#space?.watch(() => this.#onSpaceChanged())
    if (this.#space?.isFull === true) this.#onSpaceChanged()
  }

  /** Reports the disk's state to the core, which may have missed a change while suspended. */
  reportSpace(): void {
    if (this.#space === null) return
    const { isFull, roomBytes } = this.#space
    this.#parts.step({ kind: 'diskSpace', isFull, roomBytes })
  }

  /** Checks the disk if it is time. Called whenever the driver's timer fires. */
  wake(): void {
    const now = this.#parts.now()
    if (this.#space === null || now < this.#recheckAt) return
    this.#recheckAt = now + recheckMs
    this.reportSpace()
    this.#snapshotIfDue()
    this.#space.recheck()
  }

  #onSpaceChanged(): void {
    const isFull = this.#space?.isFull === true
    this.#recheckAt = isFull ? this.#parts.now() + recheckMs : Number.POSITIVE_INFINITY
    this.#checksUntilSnapshot = 0
    this.#checksBetweenSnapshots = 1
    this.reportSpace()
    if (isFull) this.#snapshotIfDue()
  }

  #snapshotIfDue(): void {
    if (this.#checksUntilSnapshot > 0) {
      this.#checksUntilSnapshot -= 1
      return
    }
    this.#checksUntilSnapshot = this.#checksBetweenSnapshots - 1
    this.#checksBetweenSnapshots = Math.min(
      2 * this.#checksBetweenSnapshots,
      checksBetweenSnapshotsMax,
    )
    this.#parts.takeSnapshot()
  }
}
