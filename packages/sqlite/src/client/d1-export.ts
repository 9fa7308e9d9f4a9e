/** An export of Cloudflare D1 is a dump with another first line, and without BEGIN and COMMIT. */
import { type ScriptStatement, sqlite3Format } from './dump-reader.ts'
import { isSqlite3Statement, selfContainedCheck } from './dump-statements.ts'

const d1Header = 'PRAGMA defer_foreign_keys=TRUE'

/** The advice after an error in an export that has run statement by statement. */
export const d1Remedy: string =
  'the earlier statements were applied; to load an export of D1 completely or not at all, ' +
  'use a database without tables, and a shell that has a driver for SQLite'

/** Gives an export at the start of a script the header and the COMMIT of sqlite3's dumps. */
export async function* withFramedExport(
  script: AsyncGenerator<ScriptStatement>,
): AsyncGenerator<ScriptStatement> {
  let next = await script.next()
  if (!next.done && next.value.sql === d1Header) {
    const frame = { line: next.value.line, isFrame: true }
    const isSelfContained = selfContainedCheck()
    for (const sql of sqlite3Format.header) yield { ...frame, sql }
    for (next = await script.next(); !next.done; next = await script.next()) {
      if (!isSqlite3Statement(next.value.sql) || !isSelfContained(next.value.sql)) break
      yield next.value
    }
    yield { ...frame, sql: 'COMMIT' }
  }
  if (!next.done) yield next.value
  yield* script
}
