/**
 * What a program implements for `openReplica`, and what it gets. These interfaces stay compatible.
 * They handle only opaque bytes, which have their own version and checksum.
 *
 * No transaction spans two calls of a storage: journal.ts orders the writes so that a crash is safe
 * anywhere. So files, IndexedDB and a key-value service all qualify. One atomic save of term, vote
 * and entries would need transactions, and a test without crashes could not check it. The transport
 * gives no guarantees, so each message names its sender, receiver, cluster and incarnation.
 *
 * The internal ports are not public, because they have callbacks, streams and the rules of our own
 * files, and they change. There is no method for a lock, because locks differ too much between
 * storages. A later release may use further keys, and add optional methods.
 */

import type { ServerEvents } from '../../cluster/host/index.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'
import type { MembersAnswer } from '../../consensus/wire/index.ts'
import type {
  Listener,
  MachineCalls,
  OperationSettings,
  ProposeSettings,
  QuerySettings,
} from '../calls/index.ts'

/**
 * Bytes that a member passes to its storage or transport. They are never in a `SharedArrayBuffer`,
 * so `fetch`, `Blob` and `WebSocket` accept them.
 */
// biome-ignore lint/suspicious/noExplicitAny: any Uint8Array must fit, also before TypeScript 5.7.
type OutgoingBytes = Uint8Array & { readonly buffer: any }

/** One or more entries of the log, as bytes that only Kontiki interprets. */
export interface LogRecord {
  /** The log index of the record's first entry. The indexes of two records can be far apart. */
  readonly index: number
  /** The encoded entries. The storage must return them unchanged. */
  readonly bytes: Uint8Array
}

/**
 * The durable data of one member: a few named values, and a log of records. Test an implementation
 * with `checkStorage`.
 *
 * A method may return a promise. The member makes one call at a time, and never changes bytes that
 * it has passed or received. A write must be durable when it resolves. After a crash, a value or a
 * record must be complete or unchanged. A call that throws or rejects stops the member.
 */
export interface ReplicaStorage {
  /** Returns the value of a key, or null or undefined if there is none. */
  get(key: string): Promise<Uint8Array | null | undefined> | Uint8Array | null | undefined
  /** Stores a value of at most 256 KiB, and replaces the former value of the key. */
  set(key: string, value: OutgoingBytes): Promise<void> | void
  /** Deletes the value of a key. */
  delete(key: string): Promise<void> | void
  /**
   * Returns the records from the index `first` on, in ascending order. It may return only the first
   * few of them, but at least one if there is any.
   */
  readLog(first: number): Promise<readonly LogRecord[]> | readonly LogRecord[]
  /** Adds a record whose index is above all stored ones. It has up to 1,000,000 bytes. */
  appendLog(index: number, bytes: OutgoingBytes): Promise<void> | void
  /** Deletes the records from `first` through `last`. A crash may leave any of them. */
  deleteLog(first: number, last: number): Promise<void> | void
  /** Optional: releases the storage. It is the member's last call. */
  close?(): Promise<void> | void
}

/**
 * Carries messages between the members. It may lose, repeat, delay and reorder them, and may
 * deliver each to all members. It must not change them, and must keep other senders out.
 */
export interface ReplicaTransport {
  /**
   * Sends a message to the member with the id `to`. The member does not wait for the result, and
   * never changes the bytes. If the call throws or rejects, the message counts as lost.
   */
  send(to: string, message: OutgoingBytes): unknown
  /** Starts to pass each arriving message to `receive`, which copies it. May return a promise. */
  listen(receive: (message: Uint8Array | ArrayBuffer) => void): unknown
  /** Optional: releases the transport. It is the member's last call, and may be asynchronous. */
  close?(): unknown
}

/** A running member, returned by `openReplica`. Each method works on every member. */
export interface KontikiReplica<
  Command = unknown,
  Query = unknown,
  Result = unknown,
  Answer = Result,
> {
  /** The name of this member. */
  readonly id: string
  /** Replicates a command and applies it exactly once. Resolves with the state machine's result. */
  propose(command: Command, settings?: ProposeSettings): Promise<Result>
  /** Reads from the state machine. Linearizable by default. */
  query(query: Query, settings?: QuerySettings): Promise<Answer>
  /**
   * Resolves when the cluster executes commands, and this member has checked its replay. Waits
   * without limit by default. Rejects with `MIGRATION_FAILED` if a migration of `defineMachine`
   * fails on the current state.
   */
  ready(settings?: OperationSettings): Promise<void>
  /**
   * Adds a member that was opened with `join: true`. It is a learner until it has caught up, and
   * stays one with `votes: false`. The default timeout is 30 s.
   */
  addServer(
    id: string,
    settings?: OperationSettings & { readonly votes?: boolean },
  ): Promise<MembersAnswer>
  /** Removes a member. A leader transfers its leadership first. The default timeout is 30 s. */
  removeServer(id: string, settings?: OperationSettings): Promise<MembersAnswer>
  /**
   * Transfers the leadership to a voter, or to the most up-to-date one if `to` is null. The default
   * timeout is 30 s.
   */
  transferLeadership(to: string | null, settings?: OperationSettings): Promise<MembersAnswer>
  /**
   * Stores a snapshot with all commands that have completed before this call, so that this member
   * never applies them again. Resolves with its last index. It needs a majority, and times out
   * after 60 s by default.
   */
  takeSnapshot(settings?: OperationSettings): Promise<number>
  /** Returns the state of this member: role, term, log positions, voters, and more. */
  status(): ServerStatus
  /** Adds a listener for one of the events of a server, except `decision` and `saved`. */
  on<Name extends keyof ServerEvents>(name: Name, listener: Listener<Name>): void
  /** Removes a listener. */
  off<Name extends keyof ServerEvents>(name: Name, listener: Listener<Name>): void
  /**
   * Stops the member, and closes its transport and its storage. Operations in progress fail. A
   * leader transfers its leadership first.
   */
  close(): Promise<void>
}

/** A running member whose state machine was defined with `defineMachine`. */
export type MachineReplica<Commands, Queries> = Omit<KontikiReplica, 'propose' | 'query'> &
  MachineCalls<Commands, Queries>
