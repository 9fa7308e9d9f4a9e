/**
 * Answers entries that change nothing while a trial has SQLite's lock: a write that the hold flag
 * rejects, a refused early or parkable command, and a repeated `hold`. Storing their results at
 * once would end the trial. After a crash, they are applied again and have the same results.
 */
import { decodeCommand } from './commands.ts'
import type { Connection } from './connection.ts'
import { decodeEarlyWrite } from './early-write.ts'
import { decodeParkable } from './parkable.ts'
import { decodeWrapped, isHeld } from './transaction-commands.ts'
import { encode, encodeError, malformed } from './values.ts'

interface Entry {
  readonly index: number
  readonly command: Uint8Array
}

/** Returns the results of the leading entries that change nothing. */
export function resultsOfNoOps(
  connection: Connection,
  entries: readonly Entry[],
  skipEntry: number | undefined,
): Uint8Array[] {
  const results: Uint8Array[] = []
  for (const entry of isHeld(connection) ? entries : []) {
    const result = entry.index === skipEntry ? null : resultIfNoOp(entry)
    if (result === null) break
    results.push(result)
  }
  return results
}

function resultIfNoOp(entry: Entry): Uint8Array | null {
  const isRefused = decodeEarlyWrite(entry.command) ?? decodeParkable(entry.command)
  if (isRefused) return encodeError(malformed())
  try {
    const command = decodeCommand(entry.command)
    if (command[0] !== 'write') return command[0] === 'hold' ? encode([entry.index]) : null
    const [, bytes, , hasWaited] = command
    decodeWrapped(bytes)
    return hasWaited ? null : encode([null])
  } catch {
    // Leave a malformed entry to the engine, which stores its error.
    return null
  }
}
