/**
 * The bytes of a batch of independent transactions, and of its result. Both contain the usual
 * encoding of each transaction or result, preceded by its length.
 */
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { splitPrincipal } from './access-encoding.ts'
import { batchBytesMax, codes } from './encoding.ts'
import { formatVersion } from './field-encoding.ts'
import { resultCodes } from './result-encoding.ts'
import { hasTimestampPrefix, splitTimestamp, timestampRequest } from './timestamps.ts'

export const transactionBatchesFeature = 'transactionBatches'

/**
 * A batch stops executing once its results exceed this size. So the last result still fits into
 * the message, whatever its size. Transactions that read nothing never reach this size.
 */
export const batchResultsBytesMax: number = 8 * batchBytesMax

/** Encodes a batch, which requests a timestamp if its first transaction does. */
export function encodeTransactions(transactions: readonly Uint8Array[]): Uint8Array {
  const writer = new ByteWriter()
  if (transactions[0] && hasTimestampPrefix(transactions[0])) writer.raw(timestampRequest)
  return encodeParts(writer, codes.transactionBatch, transactions)
}

/** Splits a batch, without its sender prefix, into transactions. Null if it is invalid. */
export function decodeTransactions(command: Uint8Array): Uint8Array[] | null {
  const [, batch] = splitTimestamp(command)
  const parts = batch.length > batchBytesMax ? null : decodeParts(batch, codes.transactionBatch)
  // Check each part, because a put of the old key-value machine can look like a batch.
  return parts?.every(beginsAsTransaction) ? parts : null
}

function beginsAsTransaction(part: Uint8Array): boolean {
  const at = hasTimestampPrefix(part) ? timestampRequest.length : 0
  const code = part[at] === formatVersion && part[at + 1]
  return code === codes.transaction || code === codes.laxTransaction
}

export function encodeTransactionResults(results: readonly Uint8Array[]): Uint8Array {
  return encodeParts(new ByteWriter(), resultCodes.transactionBatch, results)
}

/** Returns the results of the executed transactions; null if the whole batch was refused. */
export function decodeTransactionResults(response: Uint8Array): Uint8Array[] | null {
  return decodeParts(splitPrincipal(response)[1], resultCodes.transactionBatch)
}

function encodeParts(writer: ByteWriter, code: number, parts: readonly Uint8Array[]): Uint8Array {
  writer.byte(formatVersion).byte(code)
  for (const part of parts) writer.bytes(part)
  return writer.finish()
}

function decodeParts(bytes: Uint8Array, code: number): Uint8Array[] | null {
  if (bytes[0] !== formatVersion || bytes[1] !== code) return null
  const reader = new ByteReader(bytes.subarray(2))
  const parts: Uint8Array[] = []
  while (reader.remaining > 0 && !reader.hasFailed) parts.push(reader.bytes())
  return reader.isComplete ? parts : null
}
