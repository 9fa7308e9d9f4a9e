/**
 * The error of a failed client operation. It has a code for programs, a message for people, and the
 * outcome: whether the command may have been applied.
 */
import { type ClientResponseMessage, clientMethods } from '../wire/index.ts'
import type { ClientOperation } from './operation.ts'
import type { ServerLink } from './server-link.ts'

/**
 * Whether a failed command was applied.
 *
 * - `notApplied`: it had no effect and will have none. It is safe to send it again.
 * - `unknown`: it may have been applied, or may still be applied later.
 * - `applied`: it was applied once, but its result is not available.
 */
export type Outcome = 'notApplied' | 'unknown' | 'applied'

/** The reason of a {@link KontikiError}. */
export type KontikiErrorCode =
  /** The operation was not completed within its timeout. */
  | 'TIMEOUT'
  /** The caller aborted the operation. */
  | 'ABORTED'
  /** The client was closed, or the server whose object was used. */
  | 'CLOSED'
  /** This client has too many pending operations. */
  | 'OVERLOADED'
  /** The command or query exceeds the size limit of this client or of the cluster. */
  | 'TOO_LARGE'
  /**
   * The session expired while the command was in progress. The servers no longer know its outcome.
   */
  | 'SESSION_EXPIRED'
  /**
   * The result was lost. Without a session: the leader changed or the connection was lost while the
   * command was in progress. With a session: the command was applied, but its response exceeds the
   * servers' size limit.
   */
  | 'ANSWER_LOST'
  /** The operation was meant for one server, which cannot be reached. */
  | 'UNREACHABLE'
  /** The server or its state machine rejected the operation. The message has the reason. */
  | 'REFUSED'
  /** The store has access control, and this client has not logged in, or needs the role root. */
  | 'DENIED'
  /**
   * The command or query is new, and not all members of the cluster run a program that has it. See
   * `defineMachine`.
   */
  | 'NOT_ACTIVE'
  /**
   * The state machine threw an exception while it applied the command, on every server alike. The
   * message is that of the exception. Changes that the state machine made before the exception
   * remain; the outcome is `applied`.
   */
  | 'COMMAND_FAILED'
  /**
   * The disk of the leader is full, or those of so many servers that no majority can store the
   * command. Send it again when there is space. The outcome is `notApplied`, unless the response to
   * an earlier attempt was lost.
   */
  | 'DISK_FULL'
  /** The response cannot be decoded. */
  | 'BAD_ANSWER'
  /** The server has stopped after a fatal error, for example of its disk. */
  | 'SERVER_FAILED'

/**
 * The error of a failed operation. `outcome` tells whether a command may have been applied.
 *
 * @example
 * ```ts
 * try {
 *   await client.propose(command)
 * } catch (error) {
 *   if (error instanceof KontikiError && error.outcome === 'notApplied') {
 *     // The command had no effect: it is safe to propose it again.
 *   }
 * }
 * ```
 */
export class KontikiError extends Error {
  override readonly name = 'KontikiError'
  /** The reason, for programs. */
  readonly code: KontikiErrorCode
  /** Whether the command was applied, may have been applied, or had no effect. */
  readonly outcome: Outcome

  constructor(code: KontikiErrorCode, outcome: Outcome, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause })
    this.code = code
    this.outcome = outcome
  }
}

/*
 * The message of a failed operation: what was tried, and the last answer or failure of each server.
 */

/** The number of servers that a message lists. */
const serversMax = 8

/**
 * Builds the message: the problem, the number of attempts, whether the command may have been
 * applied, and the last answer or failure of each server. For an operation that only one server can
 * answer, the problem is enough.
 */
export function failureText(
  problem: string,
  operation: ClientOperation,
  outcome: Outcome,
  servers: readonly ServerLink[],
): string {
  if (operation.onlyServer !== null) return problem
  const failures = servers.map(({ lastWord }) => lastWord).filter((text) => text !== null)
  const summary = `${problem} (${sendings(operation, outcome)})`
  return [summary, ...failures.slice(0, serversMax)].join('; ')
}

function sendings({ attempts, kind }: ClientOperation, outcome: Outcome): string {
  const sent =
    attempts === 0 ? 'never sent' : attempts === 1 ? 'sent once' : `sent ${attempts} times`
  if (clientMethods[kind].isRepeatable) return sent
  return `${sent}, ${effects[outcome]}`
}

const effects: { readonly [K in Outcome]: string } = {
  notApplied: 'had no effect',
  unknown: 'may have taken effect',
  applied: 'was applied',
}

/** Describes a server's refusal. */
export function refusalText(message: ClientResponseMessage): string {
  const { status, message: why } = message
  const explanation = why === '' ? '' : `, ${why}`
  if (status !== 'notLeader') return `${refusals[status]}${explanation}`
  const hint = 'leaderHint' in message ? message.leaderHint : null
  if (hint === null) return `not the leader, leader unknown${explanation}`
  const where = hint.address === '' || hint.address === hint.id ? '' : ` at ${hint.address}`
  return `not the leader, which is ${hint.id}${where}${explanation}`
}

const refusals = {
  ok: 'done',
  sessionExpired: 'unknown session',
  overloaded: 'overloaded',
  tooLarge: 'too large',
  unknown: 'outcome unknown',
  unavailable: 'unavailable',
  badRequest: 'refused',
  denied: 'denied',
  diskFull: 'no room on disk',
  commandFailed: 'the state machine failed',
} as const
