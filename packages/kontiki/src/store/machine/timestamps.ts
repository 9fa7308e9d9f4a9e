/**
 * The timestamp of a command: the wall-clock time at which the leader appended it to the log. It is
 * a prefix that follows the sender's prefix: `timestampMark`, and the milliseconds since 1970 plus
 * one. A client sends the number 0 to request a timestamp, and the leader replaces it.
 */
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import type { Milliseconds } from '../../consensus/raft/index.ts'
import type { StoreCommand, StoreQuery } from './requests.ts'

/** The first byte of a timestamp prefix. */
const timestampMark = 0x82

/** The highest timestamp of a `Date`. With any time to live added, it is still a safe integer. */
const dateMsMax = 8.64e15

/** The prefix with which a client requests a timestamp. */
export const timestampRequest: Uint8Array = Uint8Array.of(timestampMark, 0)

/** Whether a request needs a timestamp, and therefore the feature `expiringKeys`. */
export function needsTimestamp(request: StoreCommand | StoreQuery): boolean {
  switch (request.kind) {
    case 'put':
      return request.ttlMs !== undefined
    case 'batch':
      return request.puts.some(needsTimestamp)
    case 'transaction':
      return request.success.some(needsTimestamp) || request.failure.some(needsTimestamp)
    default:
      return request.kind === 'increment' || request.kind === 'expire'
  }
}

export function hasTimestampPrefix(command: Uint8Array): boolean {
  return command[0] === timestampMark
}

/** Splits a command into its timestamp (null if no leader has set one) and the rest. */
export function splitTimestamp(command: Uint8Array): readonly [Milliseconds | null, Uint8Array] {
  if (!hasTimestampPrefix(command)) return [null, command]
  const reader = new ByteReader(command.subarray(1))
  const dateMs = reader.number() - 1
  return [dateMs >= 0 && dateMs <= dateMsMax ? dateMs : null, reader.bytes(reader.remaining)]
}

/** Returns the bytes of `sender`, a new timestamp, and the command without its old timestamp. */
export function withTimestamp(sender: Uint8Array, command: Uint8Array, dateMs: number): Uint8Array {
  const writer = new ByteWriter(sender.length + command.length + 9).raw(sender).byte(timestampMark)
  writer.number(Math.max(0, Math.floor(dateMs)) + 1)
  return writer.raw(splitTimestamp(command)[1]).finish()
}
