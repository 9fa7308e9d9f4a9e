/** The calls of a `defineMachine` and their replies, as they are sent and stored. */
import type { CommandRefused } from '../../consensus/state-machine/index.ts'
import { encodeTyped, isJson, type Typed } from './typed-values.ts'

/** The name of a command or query, and its input. */
export type Call = readonly [name: string, input?: unknown]

/** A command as the leader writes it into the log. The seed is in base64. */
export type StampedCall = readonly [dateMs: number, seed: string, ...call: Call]

/**
 * The reply to a call. `inactive`: not all members have the command or query. `starting`: no
 * feature is active yet. `absent`: an additional state machine is not active yet. A command's own
 * refusal (`refused`) is also marked `inactive`, so that older clients see that it had no effect.
 */
export type Reply =
  | { readonly value?: unknown; readonly typed?: Typed }
  | { readonly refusal: 'inactive' | 'starting' | 'absent'; readonly refused?: Refusal }

export interface Refusal {
  readonly message: string
  readonly reason: Typed
  /** A command without a draft may have made changes before it threw. */
  readonly mayHaveChanged?: true
  /** A query has thrown something else than `CommandRefused`. */
  readonly isFailure?: true
}

/** Throws a TypeError if the value cannot be sent. */
export function replyWith(value: unknown): Reply {
  if (value === undefined || isJson(value)) return { value }
  try {
    // Add `value` for tests that call `apply` directly. It is not enumerable, so it is not sent.
    return Object.defineProperty({ typed: encodeTyped(value, 'result', 2) }, 'value', { value })
  } catch (error) {
    if (!(error instanceof TypeError)) throw error
    throw new TypeError(
      `its result cannot be sent, because ${error.message}; return ` +
        'plain objects, arrays, Maps, Sets, Dates, bytes and primitives',
    )
  }
}

/** Returns null if `reason` is missing or cannot be sent. The message then takes its place. */
export function refusalOf({ message }: CommandRefused, reason: unknown): Refusal | null {
  if (reason === undefined) return null
  try {
    return { message, reason: encodeTyped(reason, 'reason', 3) }
  } catch (failure) {
    if (failure instanceof TypeError) return null
    throw failure
  }
}

export function refusing(refused: Refusal): Reply {
  return { refusal: 'inactive', refused }
}
