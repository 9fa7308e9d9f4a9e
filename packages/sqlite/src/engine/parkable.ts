/**
 * A parkable command asks the leader to append the command inside it as soon as no transaction has
 * the write lock. The leader refuses by appending the whole instead. That entry fails as malformed
 * in every release, and the client then waits for the lock itself. A refusal must go through the
 * log, because only the sessions there can tell whether the request repeats an applied one.
 */
import { isBytes, isSwitch, isText, matchesShape } from './commands.ts'
import { decode, encode, encodeCommand } from './values.ts'

export interface Parkable {
  /** The client's pass, which keeps its writes in order; '' for a command that has no order. */
  readonly pass: string
  /** If false, the leader refuses the command instead of parking it. */
  readonly mayWait: boolean
  readonly command: Uint8Array
}

const prefix = encode(['parkable', null, null, null]).subarray(0, -3)

export function encodeParkable({ pass, mayWait, command }: Parkable): Uint8Array {
  return encodeCommand(['parkable', pass, mayWait, command])
}

/** Returns null if the bytes are not a parkable command. */
export function decodeParkable(bytes: Uint8Array): Parkable | null {
  if (!prefix.every((byte, i) => bytes[i] === byte)) return null
  try {
    const fields = decode(bytes) as ['parkable', string, boolean, Uint8Array]
    const [, pass, mayWait, command] = fields
    const isValid = matchesShape(fields, [isText, isText, isSwitch, isBytes])
    return isValid ? { pass, mayWait, command } : null
  } catch {
    return null
  }
}
