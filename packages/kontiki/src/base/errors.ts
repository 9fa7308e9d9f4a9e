/** The base class of all errors that Kontiki reports to a program. */

/**
 * Whether a failed command was applied.
 *
 * - `notApplied`: it had no effect and will have none. It is safe to send it again.
 * - `unknown`: it may have been applied, or may still be applied later.
 * - `applied`: it was applied once, but its result is not available.
 */
export type Outcome = 'notApplied' | 'unknown' | 'applied'

/** The codes of {@link KontikiError} itself. Each subclass has codes of its own. */
export type KontikiErrorCode =
  /** The operation was not completed within its timeout. */
  | 'TIMEOUT'
  /** The caller aborted the operation. */
  | 'ABORTED'
  /** The client was closed, or the server on which the method was called. */
  | 'CLOSED'
  /** This client has too many pending operations, or its server too many watches. */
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
  /** A migration of this program's `defineMachine` fails on the current state. */
  | 'MIGRATION_FAILED'
  /**
   * The command threw an exception, was not deterministic, or stored a value that a snapshot cannot
   * hold. The message has the cause. With the outcome `notApplied`, it has changed nothing. With
   * `applied`, the state machine has no drafts, and the changes before the exception remain.
   */
  | 'COMMAND_FAILED'
  /** A query of `defineMachine` threw something else than `CommandRefused`. */
  | 'QUERY_FAILED'
  /** The members have different data, and no majority has that of this member. */
  | 'DIVERGED'
  /**
   * The leader's disk is full, or too few running voters have space to store the command. Send it
   * again when there is space. The outcome is `notApplied`, unless an earlier attempt got no
   * response.
   */
  | 'DISK_FULL'
  /** The response cannot be decoded. */
  | 'BAD_ANSWER'
  /** The server has stopped after a fatal error, for example of its disk. */
  | 'SERVER_FAILED'
  /** A member or worker is older than the last release. The message has the upgrade steps. */
  | 'OTHER_VERSION'
  /** A bundler has left out files that this feature needs. Mark `kontiki` as external. */
  | 'BUNDLED'

/**
 * The base class of all errors of Kontiki. `code` says what went wrong, and `outcome` says whether
 * a command may have been applied. `instanceof` also recognizes the errors of another copy of the
 * package, such as a copy in a bundle.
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
export class KontikiError<Code extends string = KontikiErrorCode> extends Error {
  /** Identifies the class in all copies of the package. Bundlers may change a class's name. */
  static readonly brand: string = 'kontiki.KontikiError'

  static {
    Object.defineProperty(KontikiError, Symbol.hasInstance, { value: isInstance })
  }

  override readonly name: 'KontikiError' | (string & {}) = 'KontikiError'
  /** What went wrong, for programs. Each subclass declares its own codes. */
  readonly code: KontikiErrorCode | Code
  /** Whether the command was applied, may have been applied, or had no effect. */
  readonly outcome: Outcome
  /** With the code `REFUSED`: the `reason` of the command's `CommandRefused`, or its message. */
  declare readonly reason?: unknown

  constructor(code: Code, outcome: Outcome, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause })
    this.code = code
    this.outcome = outcome
  }
}

/** Implements `instanceof` for error classes. Checks the prototype first, and then `brand`. */
function isInstance(this: typeof KontikiError, value: unknown): boolean {
  if (Function.prototype[Symbol.hasInstance].call(this, value)) return true
  // A user's subclass has no `brand` of its own, so only the prototype check above applies to it.
  if (!Object.hasOwn(this, 'brand') || typeof value !== 'object' || value === null) return false
  let type: unknown = value.constructor
  for (; typeof type === 'function'; type = Object.getPrototypeOf(type)) {
    if ((type as { brand?: unknown }).brand === this.brand) return true
  }
  return false
}

/**
 * Returns a copy of a Kontiki error with a subject, such as `put 'a'`, before its message. Returns
 * any other value unchanged. The copy gets a new stack trace. Call this in the `catch` of an async
 * function, so that the trace includes the code that awaits the function.
 */
export function withSubject(error: unknown, subject: string): unknown {
  return error instanceof KontikiError ? copyError(error, `${subject}: ${error.message}`) : error
}

/** Returns an error of the same class and with the same fields, but with the current stack. */
export function copyError<Failure extends Error>(
  error: Failure,
  message: string = error.message,
): Failure {
  const options = 'cause' in error ? { cause: error.cause } : undefined
  const copy = Object.setPrototypeOf(new Error(message, options), Object.getPrototypeOf(error))
  return Object.assign(copy, error)
}
