/**
 * An early write had its trial on a member's copy that may be stale, and carries that copy's last
 * index. If the leader's log has no later command, the leader unwraps and appends the write.
 * Otherwise the entry fails as malformed, in every release, and the member repeats the trial.
 */
import { isBytes, isCount, isText, matchesShape } from './commands.ts'
import { decode, encode, encodeCommand } from './values.ts'

const prefix = encode(['early', null, null]).subarray(0, -2)

export function encodeEarlyWrite(triedAt: number, write: Uint8Array): Uint8Array {
  return encodeCommand(['early', triedAt, write])
}

/** Decodes an early write. Returns null if the bytes are not one. */
export function decodeEarlyWrite(bytes: Uint8Array): { triedAt: number; write: Uint8Array } | null {
  if (!prefix.every((byte, i) => bytes[i] === byte)) return null
  try {
    const early = decode(bytes) as ['early', number, Uint8Array]
    return matchesShape(early, [isText, isCount, isBytes])
      ? { triedAt: early[1], write: early[2] }
      : null
  } catch {
    return null
  }
}
