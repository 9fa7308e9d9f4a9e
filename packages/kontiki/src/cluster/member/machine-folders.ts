/**
 * Swaps the folders of a member's on-disk state machines during a repair. The changes run one after
 * another, and a crash between any two of their operations loses no folder that a start needs.
 */
import {
  type DiskPort,
  isDamage,
  LocalFailure,
  lacksSpace,
  textOf,
} from '../../consensus/state-machine/index.ts'
import type { DataDirectory } from './directory.ts'

/** The folder of a data directory that has a subfolder for each on-disk state machine. */
export const machinesFolder = 'machines'

/** The folder of the files that the latest repair has quarantined. */
const damagedFolder = `${machinesFolder}.damaged`

/** The folder of the empty files that are used while a damaged member waits for a leader. */
const placeholderFolder = `${machinesFolder}.waiting`

/** The space that a restore should leave for the log. */
const logHeadroomBytes = 64 * 1024 * 1024

type Done = (error: Error | null) => void

/** Records that a sync of the files in `machinesFolder` has failed, until they are replaced. */
export interface FailedSyncRecord {
  readonly path: string
  readonly isSet: boolean
}

/** The folders of one data directory. A function may call `done` at once, and does not throw. */
export interface FolderPort {
  readonly path: string
  /** Absent if a failed sync loses no data, as with simulated files. */
  readonly failedSync?: FailedSyncRecord
  /** Makes the next `open` treat the state machines as empty, because a snapshot replaces them. */
  expectRestore?(): void
  exists(folder: string): boolean
  /** Whether the disk is known to have less free space than this. */
  lacks(bytes: number): boolean
  /** Opens all state machines in `folder`, creating it if needed. `adapt` wraps each one's port. */
  open(folder: string, adapt: (port: DiskPort) => DiskPort, done: Done): void
  close(done: Done): void
  /** Throws if a state machine finds its files gone. It is the only function here that throws. */
  check(): void
  /** The new name is durable when `done` is called. */
  rename(from: string, to: string, done: Done): void
  /** Succeeds if the folder does not exist. */
  remove(folder: string, done: Done): void
}

type Operation = (done: Done) => void

/** A sequence of operations of the port. The error of an operation is thrown at its `yield`. */
type Change = Generator<Operation, void, void>

interface QueuedChange {
  readonly change: Change
  readonly done: Done
}

export class MachineFolders {
  /** The damage that kept the files from being opened; null if there was none. */
  damage: Error | null = null
  readonly #port: FolderPort
  readonly #machine: { reset(): void }
  readonly #directory: DataDirectory | undefined
  /** The queue of changes. The first one is in progress. */
  readonly #changes: QueuedChange[] = []
  #isAbandoned = false

  constructor(port: FolderPort, machine: { reset(): void }, directory: DataDirectory | undefined) {
    this.#port = port
    this.#machine = machine
    this.#directory = directory
  }

  /** Opens the files at the start. With `rebuild`, damaged files do not stop the start. */
  open(isLogDamaged: boolean, rebuild: boolean, done: Done): void {
    this.#enqueue(this.#openSteps(isLogDamaged ? placeholderFolder : machinesFolder, rebuild), done)
  }

  /** The damage that a failed sync may have done to the files; null if no sync has failed. */
  get syncDamage(): Error | null {
    const { failedSync } = this.#port
    if (failedSync?.isSet !== true) return null
    const problem =
      'the on-disk state machines may have lost writes in a failed sync (if no member has ' +
      `intact files, restore a backup, or delete ${failedSync.path} and restart, to use the ` +
      'files as they are)'
    return Object.assign(new LocalFailure(problem), { code: 'CORRUPT' })
  }

  /** Throws if a sync has failed, or if a state machine finds that its files are gone. */
  check(): void {
    const { syncDamage } = this
    if (syncDamage !== null) throw syncDamage
    this.#port.check()
  }

  /** Ignores sync errors of the damaged files until `suspend`, so that snapshots still succeed. */
  abandon(): void {
    this.#isAbandoned = true
  }

  /** Closes the files, and leaves them as they are. The state machines forget all entries. */
  suspend(done: Done): void {
    this.#reopen(this.#openSteps(placeholderFolder, false), done)
  }

  /** Opens the files again, and sets `damage`. */
  resume(done: Done): void {
    this.damage = this.syncDamage
    if (this.damage !== null) this.suspend(done)
    else this.#reopen(this.#openSteps(machinesFolder, true), done)
  }

  /** Quarantines the files, and opens empty ones. `hasSnapshot`: a snapshot then restores them. */
  replace(done: Done, hasSnapshot = false): void {
    this.#reopen(this.#replaceSteps(hasSnapshot), done)
  }

  /** Deletes all quarantined files of the data directory, in the background. */
  removeQuarantined(): void {
    this.#enqueue(this.#freeSpaceSteps(null), () => {})
  }

  /** Closes the files after the changes in progress. */
  close(done: () => void): void {
    this.#enqueue(this.#closeSteps(), () => done())
  }

  #reopen(opening: Change, done: Done): void {
    this.#machine.reset()
    this.#isAbandoned = false
    this.#enqueue(opening, done)
  }

  *#closeSteps(): Change {
    yield (done) => this.#port.close(done)
    yield (done) => this.#port.remove(placeholderFolder, done)
  }

  *#openSteps(folder: string, toleratesDamage: boolean): Change {
    yield* this.#closeSteps()
    if (toleratesDamage) this.damage = null
    try {
      yield (done) => this.#port.open(folder, (port) => this.#wrapPort(port), done)
    } catch (error) {
      if (folder === placeholderFolder || !toleratesDamage || !isDamage(error)) throw error
      const problem = `the files in ${this.#port.path}/${folder} are damaged: ${textOf(error)}`
      const remedy = 'without other members, put exact copies back, or restore a backup'
      this.damage = new LocalFailure(`${problem}; ${remedy}`, { cause: error })
      yield* this.#openSteps(placeholderFolder, false)
    }
  }

  *#replaceSteps(hasSnapshot: boolean): Change {
    yield* this.#closeSteps()
    if (this.#port.exists(machinesFolder)) {
      yield (done) => this.#port.remove(damagedFolder, done)
      yield (done) => this.#port.rename(machinesFolder, damagedFolder, done)
    }
    if (hasSnapshot) this.#port.expectRestore?.()
    yield* this.#openSteps(machinesFolder, false)
  }

  /** Deletes the quarantined files, unless `neededBytes` are free. */
  *#freeSpaceSteps(neededBytes: number | null): Change {
    if (neededBytes !== null && !this.#port.lacks(neededBytes)) return
    this.#directory?.removeQuarantined()
    yield (done) => this.#port.remove(damagedFolder, done)
  }

  /** Wraps a port so that it deletes the quarantined files when it needs their space. */
  #wrapPort(port: DiskPort): DiskPort {
    return {
      ...port,
      sync: (forgetThrough, done) => {
        // The error is safe to ignore: after a crash, the snapshot shows the files to be behind.
        port.sync(forgetThrough, (ended) => done(this.#isAbandoned ? { value: undefined } : ended))
      },
      apply: (batch, done) => {
        port.apply(batch, (ended) => {
          if ('error' in ended && lacksSpace(ended.error)) this.removeQuarantined()
          done(ended)
        })
      },
      restore: (chunks, done) => {
        // The snapshot to restore is durable, so quarantined files may be deleted to make room.
        const neededBytes = (this.#directory?.snapshots?.latest?.size ?? 0) + logHeadroomBytes
        // If there is still no space, the restore reports its own failure.
        this.#enqueue(this.#freeSpaceSteps(neededBytes), () => port.restore(chunks, done))
      },
    }
  }

  #enqueue(change: Change, done: Done): void {
    if (this.#changes.push({ change, done }) === 1) this.#continueChange(null)
  }

  /** Resumes the change at the head of the queue with the result of its last operation. */
  #continueChange(error: Error | null): void {
    const { change, done } = this.#changes[0] as QueuedChange
    let operation: Operation | undefined
    let failure: Error | null = null
    try {
      operation = (error === null ? change.next() : change.throw(error)).value ?? undefined
    } catch (thrown) {
      failure = thrown as Error
    }
    if (operation !== undefined) {
      operation((result) => this.#continueChange(result))
      return
    }
    this.#changes.shift()
    // Check before `done`: a change that `done` adds to an empty queue is started by `#enqueue`.
    const hasNext = this.#changes.length > 0
    done(failure)
    if (hasNext) this.#continueChange(null)
  }
}
