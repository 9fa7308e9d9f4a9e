/** What an on-disk state machine (§5.2) needs from its files, and from its server. */
import type { LogIndex, Milliseconds } from '../raft/index.ts'
import type { MachineStats } from './state-machine.ts'

/** A command for an on-disk state machine. All its fields are the same on every server. */
export interface DiskCommand {
  /** The bytes that the client has proposed. */
  readonly command: Uint8Array
  /** The command's index in the log. */
  readonly index: LogIndex
  /** `Date.now()` of the leader that accepted the command. It can go back with a new leader. */
  readonly dateMs: number
  /** 16 random bytes from the leader that accepted the command. */
  readonly seed: Uint8Array
}

/** Commands that an on-disk state machine stores in one atomic change. */
export interface DiskBatch {
  /** The committed commands to apply, in the order of the log. */
  readonly commands: readonly DiskCommand[]
  /** The active version of the state machine, which all members support. */
  readonly version: number
  /** The active features of the state machine, which all members support. */
  readonly features: readonly string[]
}

/** The last command that the files of a state machine contain, and the stored results. */
export interface StoredCommands {
  /** The index of the last command that the files contain; 0 at first. */
  readonly index: LogIndex
  /** The stored results with the indexes of their commands, in any order. */
  readonly results: Iterable<readonly [index: LogIndex, result: Uint8Array]>
  /**
   * The `seed` of the last command, or its first bytes; empty if it is unknown. The server compares
   * it with the log, and so recognizes the files of another cluster.
   */
  readonly lastSeed?: Uint8Array
}

export type Ended<Value> = { readonly value: Value } | { readonly error: unknown }

/** A callback for the outcome of a call. It is called once, synchronously or later. */
export type Done<Value> = (ended: Ended<Value>) => void

/** The chunks of an on-disk state, read for a snapshot. */
export interface StateStream {
  /** The expected size; 0 if it is unknown. */
  readonly bytes: number
  /** Reads a chunk; null at the end. */
  next(done: Done<Uint8Array | null>): void
  close(done: Done<void>): void
}

/** The callback form of `DiskState`, the files of an on-disk state machine. No method throws. */
export interface DiskPort {
  apply(batch: DiskBatch, done: Done<readonly Uint8Array[]>): void
  query(query: Uint8Array, done: Done<Uint8Array>): void
  sync(forgetThrough: LogIndex, done: Done<void>): void
  snapshot(done: Done<StateStream>, isForMember?: boolean, forgetThrough?: LogIndex): void
  /** Replaces the files by a snapshot. Reads at most one chunk per turn of the event loop. */
  restore(chunks: Iterable<Uint8Array>, done: Done<StoredCommands>): void
  comparedIndex?(): LogIndex | null
  unconfirmedIndex?(): LogIndex | null
  describe(): MachineStats
  /** Returns a timestamp and a seed for a new command. */
  stamp(): Pick<DiskCommand, 'dateMs' | 'seed'>
}

/** What an on-disk state machine needs from its server. */
export interface DiskHost {
  now(): Milliseconds
  /** Returns the commands from `index` on that the state machine may execute now; perhaps none. */
  batchFrom(index: LogIndex, runner: object): (readonly [LogIndex, Uint8Array])[]
  /** Reports that the current step has ended early, because it waits for I/O. */
  wait(): void
  /** Lets the waiting steps continue. */
  wake(): void
  /** Whether the snapshot that begins now must contain the files. */
  readonly wantsFiles: boolean
  /** Whether the snapshot's files are for another member, and not only for a backup. */
  readonly isCopyForMember?: boolean
  /** The last index of the latest durable snapshot. */
  readonly snapshotIndex: LogIndex
  /** Whether the snapshot that is being restored is durable. */
  readonly isRestoredDurable: boolean
  /** Reports that the snapshot that is being restored contains the files. */
  foundFiles(): void
  /** Reports that the disk had no space for a batch. */
  lacksSpace(): void
  /** Stops the server in its next turn. */
  fail(error: Error): void
}
