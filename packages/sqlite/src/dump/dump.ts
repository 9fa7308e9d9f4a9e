/**
 * Loads a dump, such as that of sqlite3's `.dump` or Python's `iterdump`, completely or not at all.
 * A small dump of new tables is one batch. Any other dump may not fit into an entry, or writes to
 * `sqlite_schema`, so it is rebuilt in a temporary file, and that file is imported.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Database } from '../client/database.ts'
import { type Driver, openDriver } from '../engine/driver.ts'
import { codeOf, refusal, SqlError } from '../sql/errors.ts'
import { d1Remedy, withFramedExport } from './d1-export.ts'
import { type Dump, DumpReader, type ScriptStatement, sqlite3Format } from './dump-reader.ts'
import {
  isCounterSetUp,
  isStatistics,
  isTableDefinition,
  needsLoader,
  objectOf,
  selfContainedCheck,
  sparingOtherCounters,
} from './dump-statements.ts'

export interface StatementToRun extends ScriptStatement {
  /** If the statement fails, roll back and call this. The script continues unless it rejects. */
  readonly recover?: (error: unknown) => Promise<void>
}

/** The database that gets a dump, and the ways to show the progress of a long one. */
export interface DumpTarget {
  readonly db: Database
  /** Shows the current text of `progress` until the returned function is called. */
  showProgress(progress: () => string): () => void
  importFile(path: string): Promise<void>
}

const headerRemedy = `if it is a whole dump, add the first line ${sqlite3Format.header[0]};`

const namesQuery = `SELECT name FROM sqlite_schema
  WHERE name NOT GLOB 'sqlite_*' AND name NOT GLOB '_kontiki_*'`

/** After this pause, the input may come from a program that waits for its statement's output. */
const inputPauseMs = 100
/** After an error that a valid dump can cause, the rest of the input may pause for this long. */
const dumpPauseMsMax = 3000

/**
 * Loads a dump if the script begins with one. Yields the statements that remain for the caller to
 * run: those after the dump, or all of a script that is not a dump.
 */
export async function* loadLeadingDump(
  target: DumpTarget,
  input: AsyncGenerator<ScriptStatement>,
): AsyncGenerator<StatementToRun> {
  const script = withFramedExport(input)
  const reader = new DumpReader(script)
  await reader.readAhead(inputPauseMs)
  const { finding, format, head, dump } = reader
  const isForLoader = format.isCertain || head.some(({ sql }) => needsLoader(sql))
  if (format.isCertain && dump.body.at(-1)?.sql === 'ROLLBACK') throw failedDumpError()
  if (head[0]?.isFrame) yield* loadExport(target, reader)
  else if (finding === 'largeDump') await importDump(target, dump)
  else if (finding === 'smallDump' && isForLoader) await loadAsBatch(target, dump)
  else if (format.isCertain) yield* head
  else yield* runOrLoad(target, reader)
  yield* script
}

function failedDumpError(): SqlError {
  const problem = 'the dump ends with ROLLBACK, so nothing was loaded'
  const remedy = "sqlite3 ends a dump so if its file is damaged: try sqlite3's .recover"
  return new SqlError('BAD_INPUT', `${problem}; ${remedy}`)
}

/** Loads an export of D1 at once if that is possible. Otherwise it yields the statements. */
async function* loadExport(target: DumpTarget, reader: DumpReader): AsyncGenerator<StatementToRun> {
  const { finding, dump } = reader
  if (finding === 'largeDump') {
    if (await isReadyForImport(target.db)) await importDump(target, dump)
    else yield* runExport(dump)
    return
  }
  const isSelfContained = selfContainedCheck()
  const canImport = dump.body.every(({ sql, isFrame }) => isFrame || isSelfContained(sql))
  try {
    await loadAsBatch(target, dump, { canImport })
  } catch (error) {
    if (!(error instanceof SqlError) || error.outcome !== 'notApplied') throw error
    if (!['TOO_LARGE', 'TOO_MUCH_WORK', 'TIMEOUT'].includes(error.code)) throw error
    yield* runExport(dump)
  }
}

/** Whether this process has a driver, and the database has nothing that an import would replace. */
async function isReadyForImport(db: Database): Promise<boolean> {
  try {
    openDriver(':memory:').close()
  } catch {
    return false
  }
  return (await db.get(namesQuery)) === undefined
}

/** Yields the statements of an export of D1, each of which then commits on its own. */
async function* runExport({ body, rest }: Dump): AsyncGenerator<StatementToRun> {
  const recover = async (error: unknown): Promise<void> => {
    if (error instanceof SqlError) error.message += `; ${d1Remedy}`
    throw error
  }
  for (let i = 0; ; i++) {
    const statement: ScriptStatement = body[i] ?? (await rest.next()).value
    if (statement.sql === 'COMMIT') return
    if (!isStatistics(statement.sql)) yield { ...statement, joinsNext: false, recover }
  }
}

/** Yields a transaction as it is written. If that fails as a valid dump can, it is loaded. */
async function* runOrLoad(target: DumpTarget, reader: DumpReader): AsyncGenerator<StatementToRun> {
  let isLoaded = false
  for (let i = 0; !isLoaded; i++) {
    if (i === reader.head.length) await reader.readNext()
    const statement = reader.head[i]
    if (statement === undefined) return
    const recover = async (error: unknown): Promise<void> => {
      if (!canHappenToDump(error, statement)) throw error
      await loadAfterError(target, reader, error)
      isLoaded = true
    }
    const dump = reader.finding === 'noDump' ? [] : reader.head
    // `recover` loads the statements after the head too, so the caller must not take them early.
    const joinsNext = statement.joinsNext === true && i + 1 < reader.head.length
    yield { ...statement, sql: sparingOtherCounters(statement.sql, dump), joinsNext, recover }
  }
}

async function loadAfterError(
  target: DumpTarget,
  reader: DumpReader,
  error: SqlError,
): Promise<void> {
  await reader.readAhead(dumpPauseMsMax)
  const { finding, dump } = reader
  if (finding === 'noDump') throw error
  if (finding === 'undecided') throw new SqlError(error.code, `${error.message}; ${headerRemedy}`)
  if (finding === 'truncated') {
    const problem = 'the script ends before its COMMIT, so nothing was loaded'
    throw new SqlError(error.code, `${problem}; its first error was: ${error.message}`)
  }
  const load = finding === 'largeDump' ? importDump : loadAsBatch
  await load(target, dump).catch((second: unknown) => {
    if (!(second instanceof SqlError) || second.outcome !== 'notApplied') throw second
    const problem = `${error.message}; the script does not load as a dump either`
    throw new SqlError(error.code, `${problem}: ${second.message}`)
  })
}

/** A dump can exceed a transaction, and its rows can refer to later rows and tables. */
function canHappenToDump(error: unknown, { sql }: ScriptStatement): error is SqlError {
  if (!(error instanceof SqlError) || error.outcome !== 'notApplied') return false
  if (needsLoader(sql)) return true
  const codes = ['TOO_LARGE', 'TOO_MUCH_WORK', 'SQLITE_CONSTRAINT_FOREIGNKEY']
  return codes.includes(error.code) || /no such table|foreign key mismatch/.test(error.message)
}

async function loadAsBatch(
  target: DumpTarget,
  dump: Dump,
  { canImport = true } = {},
): Promise<void> {
  const body = dump.body
    .slice(0, -1)
    .filter(({ sql }) => !isStatistics(sql) && !isCounterSetUp(sql))
  const isOfTable = ({ sql }: ScriptStatement): boolean =>
    isTableDefinition(sql) || /^(DROP TABLE|DROP INDEX|CREATE UNIQUE INDEX) /.test(sql)
  // Create all tables and their unique indexes first, and defer foreign keys: a row can precede
  // the row it refers to.
  const statements = [
    { sql: 'PRAGMA defer_foreign_keys = ON', line: 1 },
    ...body.filter(isOfTable),
    ...body.filter((statement) => !isOfTable(statement)),
  ]
  try {
    await target.db.batch(statements.map(({ sql }) => ({ sql: sparingOtherCounters(sql, body) })))
  } catch (error) {
    if (!(error instanceof SqlError) || error.outcome !== 'notApplied') throw error
    // An import does not check foreign keys, and this script has not turned them off.
    if (!dump.format.isCertain && error.code === 'SQLITE_CONSTRAINT_FOREIGNKEY') {
      throw new SqlError(error.code, `a row refers to a missing row; ${headerRemedy}`)
    }
    const line = statements[error.statement ?? -1]?.line
    const place = line === undefined ? '' : `line ${line}: `
    if (!canImport) throw new SqlError(error.code, place + error.message)
    // Fall back to an import, which can also fill tables that migrations have created.
    await importDump(target, dump).catch((second: unknown) => {
      if (!(second instanceof SqlError) || second.code !== 'REFUSED') throw second
      throw new SqlError(error.code, `${place}${error.message}; ${second.message}`)
    })
  }
}

async function importDump(target: DumpTarget, dump: Dump): Promise<void> {
  const existing = (await target.db.table(namesQuery)).rows.flat()
  if (existing.length > 0 && !dump.format.isCertain) {
    throw refusal('replacing the database by the script', headerRemedy)
  }
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-dump-'))
  try {
    const path = join(folder, 'dump.sqlite')
    const file = openDriver(path)
    const reached = { line: 1 }
    const hideProgress = target.showProgress(() => `reading the dump: line ${reached.line}`)
    try {
      await runDumpInFile(file, dump, reached)
      const dumped = new Set(file.prepare(namesQuery).all().flat())
      const lost = existing.find((name) => !dumped.has(name))
      if (lost !== undefined) {
        throw refusal('replacing the database by the dump', `the dump lacks ${lost}`)
      }
    } finally {
      hideProgress()
      file.close()
    }
    await target.importFile(path)
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

/** Runs the statements of a dump in a file, up to its COMMIT. Keeps `reached` current. */
async function runDumpInFile(
  file: Driver,
  { format, body, rest }: Dump,
  reached: { line: number },
): Promise<void> {
  const isDumpStatement = format.newCheck()
  const virtualTables = new Set<string | null>()
  file.allowSchemaWrites()
  file.exec('PRAGMA foreign_keys = OFF; PRAGMA synchronous = OFF; BEGIN')
  for (let i = 0; file.inTransaction(); i++) {
    const statement: ScriptStatement | undefined = body[i] ?? (await rest.next()).value
    if (statement === undefined) {
      throw new SqlError('BAD_INPUT', 'the dump ends before its COMMIT, so nothing was loaded')
    }
    const { sql, line, isFrame } = statement
    reached.line = line
    try {
      if (sql !== 'COMMIT' && !isFrame && !isDumpStatement(sql)) {
        throw new Error('a complete dump has no such statement, so nothing was loaded')
      }
      const virtualTable = objectOf('register', sql)
      if (virtualTable !== null) virtualTables.add(virtualTable)
      // Python also dumps the rows of a virtual table, which its shadow tables already have.
      if (!isStatistics(sql) && !virtualTables.has(objectOf('insert', sql))) file.exec(sql)
    } catch (error) {
      throw new SqlError(codeOf(error) ?? 'BAD_INPUT', `line ${line}: ${(error as Error).message}`)
    }
  }
}
