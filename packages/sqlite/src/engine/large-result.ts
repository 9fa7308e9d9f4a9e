/**
 * The result of a transaction's query above `resultBytesMax`. Its rows are encoded and hashed while
 * they are read, because small values take many times their size as objects.
 */
import { createHash } from 'node:crypto'
import type { Steps } from 'kontiki/internal/base/steps.js'
import type { Call } from './commands.ts'
import {
  decodeEach,
  encode,
  encodeEach,
  type PackedTable,
  type SqlValue,
  type Table,
} from './values.ts'

/** Whether a statement may return up to `largeResultBytesMax`. Its commit needs `revision4`. */
export function isLargeCall([, , rows]: Call): boolean {
  return rows === 'allLarge' || rows === 'firstLarge'
}

export class LargeResult {
  /** The encoded rows; empty unless they are kept. */
  readonly chunks: Uint8Array[] = []
  /** The result without its rows. */
  readonly table: PackedTable
  readonly hash: Uint8Array

  /** `read` runs the statement. A replay needs only the hash, and so does not keep the rows. */
  constructor(read: (takeChunk: (rows: Table['rows']) => void) => PackedTable, keepsRows: boolean) {
    const hash = createHash('sha256')
    const takeChunk = (rows: Table['rows']): void => {
      const bytes = encodeEach(rows)
      hash.update(bytes)
      // Copy the chunk, because the encoder's buffer can be twice as large as its content.
      if (keepsRows) this.chunks.push(Buffer.from(bytes))
    }
    const [columns, lastRows, changes, rowid] = read(takeChunk)
    takeChunk(lastRows)
    this.table = [columns, [], changes, rowid]
    this.hash = hash.update(encode(this.table)).digest()
  }
}

/** Puts the rows of encoded chunks, by default those of a `LargeResult`, before a table's own. */
export function* withRows(
  [columns, lastRows, changes, rowid]: PackedTable,
  chunks: readonly Uint8Array[],
  decodeChunk: (chunk: Uint8Array) => unknown[] = decodeEach,
): Steps<PackedTable> {
  const rows: (readonly SqlValue[])[] = []
  for (const chunk of chunks) {
    for (const row of decodeChunk(chunk)) rows.push(row as SqlValue[])
    yield
  }
  for (const row of lastRows) rows.push(row)
  return [columns, rows, changes, rowid]
}
