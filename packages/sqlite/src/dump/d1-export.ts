/** An export of Cloudflare D1 is a dump with another first line, and without BEGIN and COMMIT. */
import { tokensOf } from '../sql/sql-text.ts'
import { type ScriptStatement, sqlite3Format } from './dump-reader.ts'
import { isCounterReset, isSqlite3Statement, objectOf } from './dump-statements.ts'

const d1Header = 'PRAGMA defer_foreign_keys=TRUE'

const createKeywords = /^create (table( if not exists)?|(unique )?index|view|trigger) /i

/** An export inserts a second row for each AUTOINCREMENT counter. This keeps the higher one. */
const mergeCounters = `DELETE FROM sqlite_sequence WHERE rowid NOT IN (
  SELECT min(rowid) FROM sqlite_sequence
  WHERE (name, seq) IN (SELECT name, max(seq) FROM sqlite_sequence GROUP BY name) GROUP BY name)`

/** The advice after an error in an export that has run statement by statement. */
export const d1Remedy: string =
  'the earlier statements were applied; to load an export of D1 completely or not at all, ' +
  'export the schema too, use a database without tables, and install a driver for SQLite'

/** Gives an export at the start of a script the header and the COMMIT of sqlite3's dumps. */
export async function* withFramedExport(
  script: AsyncGenerator<ScriptStatement>,
): AsyncGenerator<ScriptStatement> {
  let next = await script.next()
  if (!next.done && next.value.sql === d1Header) {
    const frame = { line: next.value.line, isFrame: true }
    let isEmpty = true
    let hasTables = false
    let finalReset: ScriptStatement | null = null
    for (const sql of sqlite3Format.header) yield { ...frame, sql }
    for (next = await script.next(); !next.done; next = await script.next()) {
      const sql = next.value.sql.replace(createKeywords, (words) => words.toUpperCase())
      const isReset = isCounterReset(sql)
      // No export begins with the reset of all counters, so such a script means it.
      if (!isSqlite3Statement(sql) || returnsRows(sql) || (isReset && isEmpty)) break
      isEmpty = false
      hasTables ||= sql.startsWith('CREATE TABLE')
      finalReset = isReset ? next.value : null
      if (!isReset) yield { ...next.value, sql }
      if (objectOf('insert', sql) === 'sqlite_sequence') yield { ...frame, sql: mergeCounters }
    }
    yield { ...frame, sql: 'COMMIT' }
    // No export without a schema ends with the reset either.
    if (finalReset !== null && !hasTables) yield finalReset
  }
  if (!next.done) yield next.value
  yield* script
}

function returnsRows(sql: string): boolean {
  return /returning/i.test(sql) && tokensOf(sql).some(({ text }) => text === 'returning')
}
