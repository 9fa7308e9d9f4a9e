/** Writes a database as SQL, in the format of sqlite3's `.dump`, which ../dump loads. */
import { sqlite3Format } from '../dump/dump-reader.ts'
import { type Driver, openDriver, quotedName } from '../engine/driver.ts'
import { rowidNames } from '../engine/rowids.ts'
import { splitScript, tokensOf } from '../sql/sql-text.ts'
import {
  exactColumn,
  exactLiteralOf,
  mayBeInexact,
  plainColumn,
  plainLiteralsOf,
  quotedText,
} from './literals.ts'

/** The approximate length of the text that is yielded at a time. */
const pieceLength = 64 * 1024

/** Yields the SQL of the file at `path` in pieces, each of which ends with a line break. */
export function* dumpOf(path: string): Generator<string> {
  const file = openDriver(path)
  try {
    let piece = ''
    for (const statement of statementsOf(file)) {
      piece += `${statement}\n`
      if (piece.length < pieceLength) continue
      yield piece
      piece = ''
    }
    yield piece
  } finally {
    file.close()
  }
}

/** Adds the semicolon to a definition, which can end within a comment. */
export function terminated(sql: string): string {
  const ending = [';', '\n;'].find((one) => splitScript(sql + one).statements.length > 0)
  return sql + (ending ?? '*/;')
}

interface Definition {
  readonly type: string
  readonly name: string
  readonly sql: string
}

function* statementsOf(file: Driver): Generator<string> {
  const definitions = definitionsIn(file)
  const tables = definitions.filter(({ type }) => type === 'table')
  const hasVirtualTables = tables.some(isVirtual)
  yield* sqlite3Format.header.map((sql) => `${sql};`)
  if (hasVirtualTables) yield 'PRAGMA writable_schema=ON;'
  for (const table of tables) {
    if (isVirtual(table)) yield registrationOf(table)
    else {
      yield terminated(table.sql)
      yield* insertsOf(file, table.name, rowidToKeep(file, table.name))
    }
  }
  if (tables.some(hasCounter)) {
    yield 'DELETE FROM sqlite_sequence;'
    yield* insertsOf(file, 'sqlite_sequence', undefined)
  }
  // Triggers follow the rows, so that loading does not fire them.
  for (const { type, sql } of definitions) if (type !== 'table') yield terminated(sql)
  if (hasVirtualTables) yield 'PRAGMA writable_schema=OFF;'
  yield 'COMMIT;'
  // sqlite3 omits these numbers, although programs keep the version of their schema there.
  for (const pragma of ['user_version', 'application_id']) {
    const value = file.prepare(`PRAGMA ${pragma}`).get()?.[0]
    if (value !== 0n) yield `PRAGMA ${pragma}=${value};`
  }
}

function definitionsIn(file: Driver): Definition[] {
  const query = `SELECT type, name, sql FROM sqlite_schema
    WHERE sql NOT NULL AND name NOT GLOB 'sqlite_*' ORDER BY rowid`
  const rows = file.prepare(query).all() as [string, string, string][]
  return rows.map(([type, name, sql]) => ({ type, name, sql }))
}

function isVirtual({ sql }: Definition): boolean {
  return sql.startsWith('CREATE VIRTUAL TABLE')
}

/** A virtual table can have the word AUTOINCREMENT among its arguments, where it has no effect. */
function hasCounter(table: Definition): boolean {
  return !isVirtual(table) && tokensOf(table.sql).some(({ text }) => text === 'autoincrement')
}

/** Running the definition would create the shadow tables, which the dump has with their rows. */
function registrationOf({ name, sql }: Definition): string {
  const values = ["'table'", quotedText(name), quotedText(name), 0, quotedText(sql)]
  return `INSERT INTO sqlite_schema(type,name,tbl_name,rootpage,sql)VALUES(${values.join()});`
}

/** `rowid` is the name under which the statements set the rowid, if they must. */
function* insertsOf(file: Driver, table: string, rowid: string | undefined): Generator<string> {
  const encoding = String(file.prepare('PRAGMA encoding').get()?.[0])
  // Generated columns count as hidden.
  const stored = file.prepare('SELECT name FROM pragma_table_xinfo(?) WHERE NOT hidden').all(table)
  const columns = [...(rowid === undefined ? [] : [rowid]), ...stored.flat()].map(quotedName)
  const target = quotedName(table) + (rowid === undefined ? '' : ` (${columns.join()})`)
  // An index would return the rows in another order, and so they would get other rowids.
  const source = `FROM ${quotedName(table)} NOT INDEXED`
  let count = 0
  // Strings are much quicker to read than bytes, so they are used as long as they are exact.
  if (encoding === 'UTF-8') {
    let isComplete = true
    for (const row of file.prepare(`SELECT ${columns.map(plainColumn)} ${source}`).iterate()) {
      isComplete = !row.some(mayBeInexact)
      if (!isComplete) break
      yield `INSERT INTO ${target} VALUES(${plainLiteralsOf(row)});`
      count += 1
    }
    if (isComplete) return
  }
  const rest = file.prepare(`SELECT ${columns.map(exactColumn)} ${source} LIMIT -1 OFFSET ${count}`)
  for (const row of rest.iterate()) {
    const values = row.map((value) => exactLiteralOf(value, encoding))
    yield `INSERT INTO ${target} VALUES(${values.join()});`
  }
}

/**
 * Returns a name for the table's rowid if loading the columns alone would change the rowids. A
 * full-text index with external content would then refer to the wrong rows.
 */
function rowidToKeep(file: Driver, table: string): string | undefined {
  const isTrue = (sql: string, ...values: string[]): boolean =>
    file.prepare(`SELECT ${sql}`).get(...values)?.[0] === 1n
  if (isTrue('wr FROM pragma_table_list(?)', table)) return undefined
  // A primary key without an index is the rowid.
  const hasKey = isTrue('max(pk) > 0 FROM pragma_table_xinfo(?)', table)
  if (hasKey && !isTrue("max(origin = 'pk') FROM pragma_index_list(?)", table)) return undefined
  const columns = file.prepare('SELECT lower(name) FROM pragma_table_xinfo(?)').all(table).flat()
  const rowid = rowidNames.find((name) => !columns.includes(name))
  if (rowid === undefined) return undefined
  const of = (aggregate: string): string => `(SELECT ${aggregate} FROM ${quotedName(table)})`
  const hasGaps = `${of(`min(${rowid})`)} <> 1 OR ${of(`max(${rowid})`)} <> ${of('count(*)')}`
  return isTrue(hasGaps) ? rowid : undefined
}
