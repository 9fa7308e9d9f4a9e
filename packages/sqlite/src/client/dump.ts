/**
 * Loads the text that sqlite3's `.dump` writes, completely or not at all. A small dump of new
 * tables is one batch. Any other dump may not fit into an entry, or writes to `sqlite_schema`, so
 * it is rebuilt in a temporary file, and that file is imported.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Driver, openDriver } from '../engine/driver.ts'
import { codeOf, refusal, SqlError } from '../engine/errors.ts'
import { tokensOf } from '../engine/sql-text.ts'
import type { Database } from './database.ts'

/** A statement without its semicolon, or a command of the shell such as `.tables`. */
export interface ScriptStatement {
  readonly sql: string
  /** The line in which it begins, from 1. */
  readonly line: number
}

/** The size limit for loading a dump as one batch: half of the default limit of a command. */
const batchBytesMax = 512 * 1024

const dumpHeader = ['PRAGMA foreign_keys=OFF', 'BEGIN TRANSACTION']
const statisticsPattern = /^(ANALYZE "?sqlite_\w+"?$|INSERT INTO "?sqlite_stat\d)/
const otherDumpStatements = [
  /^CREATE (UNIQUE INDEX|INDEX|VIEW|TRIGGER|VIRTUAL TABLE)\s/,
  /^INSERT INTO (?:(?:"[^"]*")+|[^\s"(]+)(?:\([^)]*\))? ?VALUES\(/,
  /^(DELETE FROM "?sqlite_sequence"?|PRAGMA writable_schema=(ON|OFF))$/,
]

/**
 * Loads a dump if the script begins with one. Yields the statements that remain for the caller to
 * run: those after the dump, or all of a script that is not a dump.
 */
export async function* loadLeadingDump(
  db: Database,
  script: AsyncGenerator<ScriptStatement>,
): AsyncGenerator<ScriptStatement> {
  const head: ScriptStatement[] = []
  let [bytes, isComplete] = [0, false]
  while (bytes <= batchBytesMax && !isComplete) {
    const { done, value } = await script.next()
    if (done) return yield* head
    const expected = dumpHeader[head.length]
    isComplete = expected === undefined && value.sql === 'COMMIT'
    head.push(value)
    // Add the few bytes that a batch needs to frame each statement.
    bytes += Buffer.byteLength(value.sql) + 16
    if (isComplete || (expected ? value.sql === expected : isDumpStatement(value.sql))) continue
    yield* head
    return yield* script
  }
  const body = head.slice(dumpHeader.length)
  if (isComplete && bytes <= batchBytesMax) await loadSmallDump(db, body, script)
  else await importDump(db, body, script)
  yield* script
}

function isDumpStatement(sql: string): boolean {
  // A driver would silently ignore the text after a NUL character.
  if (sql.includes('\0')) return false
  return (
    isTableDefinition(sql) ||
    statisticsPattern.test(sql) ||
    otherDumpStatements.some((one) => one.test(sql))
  )
}

/** Whether a statement creates an empty table. `CREATE TABLE … AS` would read other tables. */
function isTableDefinition(sql: string): boolean {
  if (!sql.startsWith('CREATE TABLE ')) return false
  return !tokensOf(sql).some(({ text, depth }) => text === 'as' && depth === 0)
}

async function loadSmallDump(
  db: Database,
  body: readonly ScriptStatement[],
  script: AsyncIterator<ScriptStatement>,
): Promise<void> {
  // Create all tables first, and defer foreign keys: a row can precede the row it refers to.
  const statements = [
    { sql: 'PRAGMA defer_foreign_keys = ON', line: 1 },
    ...body.filter(({ sql }) => isTableDefinition(sql)),
    ...body
      .slice(0, -1)
      .filter(({ sql }) => !isTableDefinition(sql) && !statisticsPattern.test(sql)),
  ]
  try {
    await db.batch(statements.map(({ sql }) => ({ sql })))
  } catch (error) {
    if (!(error instanceof SqlError) || error.outcome !== 'notApplied') throw error
    // Fall back to an import, which can also fill tables that migrations have created.
    await importDump(db, body, script).catch((second: unknown) => {
      if (!(second instanceof SqlError) || second.code !== 'REFUSED') throw second
      const line = statements[error.statement ?? -1]?.line
      const place = line === undefined ? '' : `line ${line}: `
      throw new SqlError(error.code, `${place}${error.message}; ${second.message}`)
    })
  }
}

async function importDump(
  db: Database,
  head: readonly ScriptStatement[],
  script: AsyncIterator<ScriptStatement>,
): Promise<void> {
  const names = `SELECT name FROM sqlite_schema
    WHERE name NOT GLOB 'sqlite_*' AND name NOT GLOB '_kontiki_*'`
  const existing = (await db.table(names)).rows.flat()
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-dump-'))
  try {
    const path = join(folder, 'dump.sqlite')
    const file = openDriver(path)
    try {
      await runDumpInFile(file, head, script)
      const dumped = new Set(file.prepare(names).all().flat())
      const lost = existing.find((name) => !dumped.has(name))
      if (lost !== undefined) {
        throw refusal('replacing the database by the dump', `the dump lacks ${lost}`)
      }
    } finally {
      file.close()
    }
    await db.import(path)
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

/** Runs the statements of a dump in a file, up to its COMMIT. */
async function runDumpInFile(
  file: Driver,
  head: readonly ScriptStatement[],
  script: AsyncIterator<ScriptStatement>,
): Promise<void> {
  file.allowSchemaWrites()
  file.exec('PRAGMA foreign_keys = OFF; PRAGMA synchronous = OFF; BEGIN')
  for (let i = 0; file.inTransaction(); i++) {
    const statement: ScriptStatement | undefined = head[i] ?? (await script.next()).value
    if (statement === undefined) {
      throw new SqlError('BAD_INPUT', 'the dump ends before its COMMIT, so nothing was loaded')
    }
    const { sql, line } = statement
    try {
      if (sql !== 'COMMIT' && !isDumpStatement(sql)) {
        throw new Error('a complete dump has no such statement, so nothing was loaded')
      }
      if (!statisticsPattern.test(sql)) file.exec(sql)
    } catch (error) {
      throw new SqlError(codeOf(error) ?? 'BAD_INPUT', `line ${line}: ${(error as Error).message}`)
    }
  }
}
