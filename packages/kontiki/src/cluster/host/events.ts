/** The events that a server emits. */
import type { LogIndex, ServerId, Term } from '../../consensus/raft/index.ts'
import type { ServerRole } from '../../consensus/replica/index.ts'

/**
 * The events of a server, with the value that each listener receives. Subscribe with `server.on`.
 */
export interface ServerEvents {
  /**
   * The server's role has changed to `follower`, `preCandidate`, `candidate` or `leader`, or to
   * `stopped` after a failure or `close`.
   */
  readonly role: { readonly role: ServerRole; readonly term: Term; readonly why: string }
  /** The server has entered a new term. */
  readonly term: { readonly term: Term }
  /** The leader has changed. `leaderId` is null while this server knows of no leader. */
  readonly leader: { readonly leaderId: ServerId | null; readonly term: Term }
  /** This server has applied a committed entry. */
  readonly commit: { readonly index: LogIndex; readonly term: Term }
  /** A write to this server's log has become durable, after this time. */
  readonly saved: { readonly durationMs: number }
  /**
   * The entry at `index` has removed this server from the cluster. The server is passive now, and
   * can be closed. With `discover`, it joins again unless it is closing.
   */
  readonly removed: { readonly index: LogIndex }
  /** The entry at `index` has added this server to the cluster, as learner or voter. */
  readonly added: { readonly index: LogIndex }
  /** With `discover`: this server has decided something about the members, for this reason. */
  readonly decision: { readonly text: string }
  /**
   * A condition that an operator should look at, as one line of text: rejected servers, a full
   * disk, or what the server waits for before it participates. Without a listener, a serious
   * warning becomes a process warning, with `KONTIKI_` before its code. Each code except
   * `CERTIFICATE` is then printed at most once an hour.
   */
  readonly warning: { readonly code: string; readonly text: string }
  /**
   * The server has failed permanently and is closed, for example after a disk error. Without a
   * listener the error ends the process, as an uncaught exception.
   */
  readonly error: Error
  /** The server is closed, after a failure or `close`. */
  readonly closed: undefined
}
