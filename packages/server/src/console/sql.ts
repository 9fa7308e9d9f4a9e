/** The console's SQL prompt: runs one query in a database of the store's `machines`. */

import { type Database, defineDatabase, SqlError, type SqlValue } from '@kontiki/sqlite'
import { isRead } from '@kontiki/sqlite/internal'
import { isBytes } from 'kontiki/internal/base/realms.js'
import type { ByteClient } from 'kontiki/internal/library'
import { withMachines } from 'kontiki/internal/store-api'
import type { SqlCell, SqlResult } from './messages.ts'

const rowsMax = 200
const cellLengthMax = 500
const timeoutMs = 5000

/** Runs a query with the user's client. Proposals are rejected, so the query cannot write. */
export async function runQuery(client: ByteClient, name: string, sql: string): Promise<SqlResult> {
  const advice = 'use kontiki sql for a statement that changes the database'
  const refusal = new SqlError('REFUSED', `the console runs only queries: ${advice}`)
  // Reject a write early: its dry run would be sent as a query, and could keep the server busy.
  if (!isRead(sql)) throw refusal
  const readOnly: ByteClient = {
    query: (query, settings) => client.query(query, settings),
    propose: () => Promise.reject(refusal),
  }
  const { machines } = withMachines({} as Calls, readOnly, { [name]: defineDatabase() }, timeoutMs)
  const began = performance.now()
  const { columns, rows } = await (machines[name] as Database).table(sql)
  return {
    columns,
    rows: rows.slice(0, rowsMax).map((row) => row.map(toCell)),
    rowCount: rows.length,
    tookMs: performance.now() - began,
  }
}

interface Calls {
  readonly machines: Readonly<Record<string, unknown>>
}

function toCell(value: SqlValue): SqlCell {
  if (value === null) return { type: 'null', text: 'NULL' }
  if (typeof value === 'string') return { type: 'text', text: truncated(value) }
  if (!isBytes(value)) return { type: 'number', text: String(value) }
  const hex = Buffer.from(value.subarray(0, cellLengthMax)).toString('hex')
  return { type: 'bytes', text: truncated(`x'${hex}'`) }
}

function truncated(text: string): string {
  return text.length > cellLengthMax ? `${text.slice(0, cellLengthMax)}…` : text
}
