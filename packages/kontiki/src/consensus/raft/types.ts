/** The basic types of the core: server ids, terms, log positions, times and log entries. */
import { bytesEqual } from '../../base/bytes.ts'

/** A server's name; `host:port` in the course project. It is never empty, and so never falsy. */
export type ServerId = string

/** A term: a safe integer from 0 (§3.3). */
export type Term = number

/** A position in the log. The first entry has index 1; 0 means "before the first" (§3.5). */
export type LogIndex = number

/** Milliseconds of a monotonic clock, with a fraction. Only differences are meaningful. */
export type Milliseconds = number

/**
 * Identifies a request. Kontiki servers echo it in their answers. Positive, and ascending among the
 * requests to one server in one term.
 */
export type RequestId = number

/**
 * What an entry is for.
 * - `command`: an input of the state machine.
 * - `noop`: appended by a new leader to commit the entries before it (§6.4).
 * - `session`: an operation on a client session, with or without a command (§6.3).
 * - `configuration`: the members of the cluster from this entry on (§4.1).
 */
export type EntryKind = 'noop' | 'command' | 'session' | 'configuration'

/** One entry of the replicated log. It is immutable, and shared between log, disk and messages. */
export interface Entry {
  readonly index: LogIndex
  /** The term of the leader that created the entry. Later leaders replicate it unchanged. */
  readonly term: Term
  readonly kind: EntryKind
  /** The command, or the data of another kind of entry; empty for a no-op. */
  readonly command: Uint8Array
}

/**
 * Creates an entry. All entries are created here, so that they share one V8 object shape.
 *
 * @example
 * ```ts
 * entry(1, 1, 'command', new TextEncoder().encode('x=1'))
 * ```
 */
export function entry(index: LogIndex, term: Term, kind: EntryKind, command: Uint8Array): Entry {
  return { index, term, kind, command }
}

/** Whether two entries have the same place in the log, the same kind and the same command. */
export function isSameEntry(a: Entry, b: Entry): boolean {
  if (a === b) return true
  if (a.index !== b.index || a.term !== b.term || a.kind !== b.kind) return false
  return bytesEqual(a.command, b.command)
}
