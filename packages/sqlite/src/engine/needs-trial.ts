/**
 * Decides whether a write needs a trial (a dry run). A write skips it only if its time has a known
 * and small bound. Only the client acts on this decision, so it may differ between servers.
 *
 * - Almost nothing: only searches by a unique key; a new table, view or trigger.
 * - Linear in the size of the database: one loop over a table or an index; a cascade or several
 *   searches through indexes; a plain `CREATE INDEX`; `ALTER TABLE`.
 * - Uncertain: a long insert without a query; a scan that may be repeated; a procedure; an index on
 *   an expression or a generated column; `DROP TABLE`; a command to a full-text index.
 * - No bound: a join; a recursion; a costly function; a loop in a trigger; a cascade without an
 *   index; an unknown opcode; any other long statement; changes of both the schema and the rows.
 *
 * Triggers, cascades, large values and each earlier `INSERT … SELECT` of a batch multiply an
 * estimate. A long insert that repeats one row of parameters counts as a batch of short ones.
 */

import { beginsAsChange, tokensOf } from '../sql/sql-text.ts'
import { decodeCommand, type Step } from './commands.ts'
import type { Connection } from './connection.ts'
import type { Engine } from './engine.ts'

/** An upper estimate in milliseconds for each statement; `true` if any statement is unbounded. */
export type Estimates = readonly number[] | true

/**
 * The placeholder estimate for a write whose time is probably linear in its data, such as a long
 * insert. Such a write needs a trial, but unlike an unbounded write, it is never overtaken.
 */
export const uncertainMs: number = 2 ** 40

/** An estimate runs on the event loop, so the SQL's length and the analysis time are limited. */
const analyzedSqlLengthMax = 4096
const analysisMsMax = 5

/** The speed at which a slow host reads and rewrites a table. */
const scannedBytesPerMs = 25_000
/** The time per character of a statement without a scan, since its text limits the rows written. */
const msPerCharacter = 0.001
/** Above this size per statement, estimates are scaled up: large values take longer to write. */
const usualStatementBytes = 500

const schemaVerbs = ['create', 'drop', 'alter', 'reindex', 'pragma', 'begin', 'commit', 'end']
const selectPattern = /\bselect\b/i
const tableDefinitionQuery =
  "SELECT sql FROM sqlite_schema WHERE type = 'table' AND lower(name) = ?"

/** Returns an estimate if the SQL text alone shows that a trial is needed; otherwise null. */
export function estimateByText(statements: readonly string[]): number | null {
  if (statements.some(isSchemaStatement)) {
    // The work of other statements is unknown until the schema has changed.
    if (!statements.every(isSchemaStatement)) return Infinity
    return uncertainUnless(statements.filter(hasCostlyRows), (sql) => selectPattern.test(sql))
  }
  const long = statements.filter((sql) => sql.length > analyzedSqlLengthMax)
  return uncertainUnless(
    long,
    (sql) => !/^\s*(insert|replace)\b/i.test(sql) || selectPattern.test(sql),
  )
}

/** Matches a row of only parameters and nulls (group 1), and at least two repetitions. */
const repeatedRowPattern = /(\((?:[?, ]|null)+\))(?:, ?\1){2,}/i
/** Shorter SQL is within the limit for parameters, which differs between builds of SQLite. */
const splitSqlLengthMax = 32 * 1024

/**
 * Returns short inserts that do the work of a long one whose rows have the same text, as ORMs write
 * it; otherwise null. Each has two rows, since an insert of one row omits the search for orphans.
 */
export function asShortInserts(sql: string): string[] | null {
  if (sql.length <= analyzedSqlLengthMax || sql.length > splitSqlLengthMax) return null
  if (estimateByText([sql]) !== uncertainMs || !beginsAsChange(sql)) return null
  const [rows, row] = repeatedRowPattern.exec(sql) ?? []
  if (rows === undefined || row === undefined) return null
  const count = rows.split(row).length - 1
  return Array(Math.ceil(count / 2)).fill(sql.replace(rows, `${row}, ${row}`))
}

function uncertainUnless(
  statements: readonly string[],
  isUnbounded: (sql: string) => boolean,
): number | null {
  if (statements.length === 0) return null
  return statements.some(isUnbounded) ? Infinity : uncertainMs
}

/** Estimates each statement. With `areRepeated` (a long batch), any scan counts as unbounded. */
export function estimate(
  { connection, runtime }: Engine,
  statements: readonly string[],
  areRepeated: boolean,
  limitMs: number = Infinity,
): Estimates {
  if (estimateByText(statements) !== null) return true
  const endsAt = runtime.now() + analysisMsMax
  connection.refresh()
  const read = (pragma: string): number => Number(connection.own(`PRAGMA ${pragma}`).get()?.[0])
  const bytes = (read('page_count') - read('freelist_count')) * read('page_size')
  const scanMs = bytes / scannedBytesPerMs
  const estimates = statements.map((sql, i) => {
    // Preparing a pragma would change the server's connection.
    if (isSchemaStatement(sql)) return estimateSchemaChange(connection, sql, scanMs)
    if (i > 0 && runtime.now() > endsAt) return Infinity
    return estimateStatement(connection, sql, areRepeated ? Infinity : scanMs)
  })
  return estimates.includes(Infinity) || estimates.map((ms) => (ms < limitMs ? ms : uncertainMs))
}

/** Whether each statement of a batch reaches only a few rows of this copy with its parameters. */
export function reachesFewRows({ connection, runtime }: Engine, bytes: Uint8Array): boolean {
  const command = decodeCommand(bytes)
  if (command[0] !== 'batch') return false
  const endsAt = runtime.now() + analysisMsMax
  connection.refresh()
  const steps = command.slice(1) as Step[]
  // The measurement would miss the rows that such a statement adds for the later ones.
  if (steps.slice(0, -1).some(([sql]) => mayDoubleTable(sql))) return false
  return steps.every(([sql, params], i) => {
    if (sql.length > analyzedSqlLengthMax || isSchemaStatement(sql)) return false
    if (i > 0 && runtime.now() > endsAt) return false
    try {
      const statement = connection.write(sql)
      // The estimate of a quick statement is high only because of its triggers.
      if (statement.isQuick) return statement.cost?.runs === 1
      return connection.isQuick(statement, params)
    } catch {
      return false
    }
  })
}

/** Returns the estimate of a whole write, whose command has this number of bytes. */
export function sumEstimates(
  statements: readonly string[],
  estimates: ReadonlyMap<string, number>,
  bytes: number,
): number {
  let growth = Math.max(1, bytes / statements.length / usualStatementBytes)
  let sumMs = 0
  for (const sql of statements) {
    sumMs += growth * (estimates.get(sql) ?? Infinity)
    if (statements.length > 1 && mayDoubleTable(sql)) growth *= 2
  }
  return sumMs
}

/** Whether a statement is INSERT … SELECT, which can double a table that the next one reads. */
function mayDoubleTable(sql: string): boolean {
  return /\binto\b/i.test(sql) && selectPattern.test(sql)
}

/** Whether a statement only changes the schema or a setting. */
export function isSchemaStatement(sql: string): boolean {
  if (beginsAsChange(sql)) return false
  return schemaVerbs.includes(wordsOf(sql)[0] ?? '')
}

function wordsOf(sql: string): string[] {
  const words = tokensOf(sql.slice(0, analyzedSqlLengthMax)).map(({ text }) => text)
  return words.filter((word) => !/^(;|unique|temp|temporary)$/.test(word))
}

/**
 * Whether a change of the schema can do any amount of work for each row: it evaluates a query or an
 * expression, or it drops a table, which runs the actions of foreign keys.
 */
function hasCostlyRows(sql: string): boolean {
  const words = wordsOf(sql)
  const [verb, object = ''] = words
  if (verb === 'create' && /^(view|trigger|virtual)$/.test(object)) return false
  if (verb === 'create' && object === 'table') {
    return words.find((word) => word === '(' || word === 'as') !== '('
  }
  if (sql.length > analyzedSqlLengthMax) return true
  if (verb === 'drop') return object === 'table'
  if (verb === 'alter') return words.includes('check') || words.includes('as')
  if (verb !== 'create') return verb === 'reindex'
  // An index with further parentheses, `||`, LIKE or GLOB evaluates an expression for each row.
  return words.filter((word) => /^(\(|\||like|glob)$/.test(word)).length > 1
}

function estimateSchemaChange(connection: Connection, sql: string, scanMs: number): number {
  const [verb, object] = wordsOf(sql)
  if (verb === 'create' && object !== 'index') return 0
  const tokens = tokensOf(sql)
  const table = tokens.find((_, i) => tokens[i - 1]?.text === 'on')?.name ?? ''
  const definition = String(connection.own(tableDefinitionQuery).get(table)?.[0])
  // An index on a generated column evaluates the expression of that column.
  return /\bas\b/i.test(definition) ? uncertainMs : scanMs
}

/** Estimates one statement's milliseconds. `scanMs` is the time of one loop over a table. */
export function estimateStatement(connection: Connection, sql: string, scanMs: number): number {
  try {
    const { cost, writesVirtual } = connection.write(sql)
    if (cost === null) return Infinity
    if (cost.isUncertain || (writesVirtual && isFullTextCommand(sql))) return uncertainMs
    return cost.runs * (cost.scans ? scanMs : sql.length * msPerCharacter)
  } catch {
    // This copy may lack the latest tables. The trial waits for them, or reports the error.
    return Infinity
  }
}

/** Whether the SQL is a full-text command, `INSERT INTO t (t)`, which can read any view. */
function isFullTextCommand(sql: string): boolean {
  const names = tokensOf(sql).map(({ name }) => name)
  const open = names.indexOf('(', names.indexOf('into'))
  return names.slice(open, names.indexOf(')', open)).includes(names[open - 1] ?? '')
}
