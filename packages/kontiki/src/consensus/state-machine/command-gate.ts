/** How an on-disk state machine influences what its leader appends to the log. */
import type { LogIndex, ServerId, Term } from '../raft/index.ts'

/** Called with the answer to a command. If it is not applied here, its outcome may be unknown. */
export type Answered = (isApplied: boolean) => void

/** Proposes a client's command, which may differ from the one that the client has sent. */
export type Submit = (command: Uint8Array, answered?: Answered) => void

/** Receives each client's command. It must not throw, and must call `submit` once, now or later. */
export type CommandGate = (command: Uint8Array, submit: Submit) => void

export interface GatedCommand {
  readonly gate: CommandGate
  /** The end of the request: the part that is meant for the gate's state machine. */
  readonly command: Uint8Array
}

/** Follows a command of the state machine itself. A server that stops may call neither method. */
export interface AppendEvents {
  /** The command is in the leader's log, and not committed yet. Only called for a follower. */
  appended(index: LogIndex, term: Term): void
  /** `backlogMs`: how long committed entries wait to be applied. It can be a forecast. */
  answered(backlogMs: number): void
}

/** The log of a server, for the commands of one state machine. */
export interface OwnLog {
  term(): Term
  /**
   * Proposes a command without a session, directly behind those that were submitted before. If
   * `awaitedBy` is a follower, it gets a commit offer, as for a command that it has forwarded.
   */
  append(command: Uint8Array, awaitedBy: ServerId, events: AppendEvents): void
}

/** The connection between a state machine and its server's log. Each side sets its own part. */
export interface LogAccess {
  gate: CommandGate | null
  log: OwnLog | null
  /** Marks the query of a user who may not write, and so must not cause a command of the server. */
  markReader: ((query: Uint8Array) => Uint8Array) | null
}
