/**
 * Stable storage for the persistent state of Figure 3.1.
 *
 * It uses callbacks instead of promises for two reasons. The simulator runs the same driver without
 * an event loop, one event after the other. And frequent operations should not create a promise for
 * each batch.
 */
import type {
  Entry,
  LogIndex,
  LogOutline,
  ReadEntries,
  ServerId,
  Snapshot,
  Term,
} from '../raft/index.ts'

/** A log that can be read while the server runs, so that only its tail has to be in memory. */
interface StoredLog extends LogOutline {
  /**
   * Reads a durable entry and some of the entries after it. Calls `done` afterwards, never during
   * this call. Without an error, `entries` is empty only if the entry was discarded.
   */
  readonly read: (
    first: ReadEntries,
    done: (error: Error | null, entries: readonly Entry[]) => void,
  ) => void
}

/** The durable state from before the start, whether the server was stopped or crashed. */
export interface Recovered {
  readonly currentTerm: Term
  readonly votedFor: ServerId | null
  /** Contiguous, from the first entry after the snapshot; from index 1 if there is no snapshot. */
  readonly entries: readonly Entry[]
  /**
   * Set if the storage can read its entries later. Use it instead of `entries`, which is then a
   * getter that loads the whole log into memory, and works only until the first save.
   */
  readonly stored?: StoredLog
  /** The snapshot that replaces all earlier entries; omitted or null if there is none. */
  readonly snapshot?: Snapshot | null
  /**
   * Set if a damaged log was discarded and is being rebuilt; otherwise 0 or omitted. Once the log
   * has an entry of this term or a later one, it again contains everything that this server had
   * acknowledged.
   */
  readonly rebuildTerm?: Term
}

/** The state to make durable: the persistent part of the core's `Save`. */
export interface SaveBatch {
  readonly currentTerm: Term
  readonly votedFor: ServerId | null
  /** The finished snapshot from a leader. It replaces the whole log before the rest is written. */
  readonly snapshot?: Snapshot | null
  readonly truncateFrom: LogIndex | null
  readonly entries: readonly Entry[]
}

/** The free space of a storage that can run out of it. */
export interface Space {
  /**
   * Whether the disk has no space for more log than is already reserved. Further saves are written
   * as long as they fit. Others wait, and are neither refused nor acknowledged.
   */
  readonly isFull: boolean
  /** On a full disk: the bytes of entries that still fit, besides a reserve for terms and votes. */
  readonly roomBytes: number
  /** Calls `changed` later, each time `isFull` has changed. There is one watcher. */
  watch(changed: () => void): void
  /** Retries the saves that wait for space, then checks the free space again. */
  recheck(): void
  /** Records that the disk is full, and deletes the reserve so that other files fit. */
  giveUpReserve?(): void
}

export interface Storage {
  /** Reports a full disk. If omitted or null, a save that does not fit simply fails. */
  readonly space?: Space | null
  /** Returns the stored state. Called once, before the first save. Opening has checked it. */
  recover(): Recovered
  /**
   * Makes the batches durable in order. After a crash, all of them or only the first ones are
   * stored, each completely or not at all. Calls `done` once, never during this call: with null
   * when all are durable, or with an error. After an error the storage accepts no more saves, since
   * the content of the disk is unknown until it is read again. Only one call may be in progress:
   * the next must wait for `done`.
   */
  save(batches: readonly SaveBatch[], done: (error: Error | null) => void): void
  /**
   * Closes the storage. A save in progress is completed first, and its `done` is called. No other
   * save may follow. `closed` is called when this storage can no longer write to the disk. Only
   * then may the directory be opened again, or used by another process.
   */
  close(closed?: (error: Error | null) => void): void
}
