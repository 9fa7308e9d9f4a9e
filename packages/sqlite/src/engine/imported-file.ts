/** Validates an imported file, and decides which migrations count as already applied in it. */

import { codeOf, refusal, SqlError } from '../sql/errors.ts'
import { parse, tokensOf } from '../sql/sql-text.ts'
import { checkPortable } from './builds.ts'
import type { Connection } from './connection.ts'
import { type Driver, quotedName } from './driver.ts'
import { timeArgumentPositions } from './functions.ts'
import { largestRowid, largestRowidError, rowidOf } from './rowids.ts'

const isUserObject = "NOT GLOB 'sqlite_*' AND one.name NOT GLOB '_kontiki_*'"

/** Throws if the file is damaged, or has a definition that no write could create or use. */
export function checkFile(file: Driver, { isRevision2, differences }: Connection): void {
  const definitions = (): string[][] => {
    const sql = `SELECT type, name, sql FROM sqlite_schema one WHERE sql NOT NULL
      AND (name ${isUserObject} OR ${isRevision2} AND type <> 'table')`
    return file.prepare(sql).all() as string[][]
  }
  withDamageError(() => {
    // Check portability first, because the integrity check calls the functions of indexes.
    for (const [type, name, sql] of differences === '' ? [] : definitions()) {
      checkPortable(String(sql), differences, `the ${type} ${name}`)
    }
    checkIntegrity(file)
  })
  for (const [type, name, sql] of definitions()) {
    const { nonDeterministicError } = parse(String(sql), isRevision2 ? 'entry' : 'oldEntry')
    if (nonDeterministicError !== null) throw nonDeterministicError
    // Views are exempt, because queries may use the time zone.
    const zone = isRevision2 && type !== 'view' ? findTimeZone(String(sql)) : undefined
    if (zone === undefined) continue
    throw refusal(`'${zone}' in the ${type} ${name}`, 'the servers can have different time zones')
  }
  // Try a write: a file with an unknown version in its header can be read, but not written.
  withDamageError(() => file.exec('BEGIN; PRAGMA user_version = 0; ROLLBACK'))
}

/** Runs a check, and reports damage as an SQL error, since all servers check the same bytes. */
function withDamageError(check: () => void): void {
  try {
    check()
  } catch (error) {
    throw /^SQLITE_(NOTADB|CORRUPT|READONLY)$/.test(codeOf(error) ?? '') ? damagedFile() : error
  }
}

function damagedFile(): SqlError {
  return new SqlError('SQLITE_NOTADB', 'the file is not a SQLite database, or it is damaged')
}

/** Returns the modifier of a date function that depends on the time zone. */
function findTimeZone(sql: string): string | undefined {
  const tokens = tokensOf(sql)
  const isModifier = (depth: number, at: number): boolean => {
    const open = tokens.findLastIndex((token, i) => i < at && token.depth < depth)
    return (
      tokens[at - 1]?.text === ',' &&
      Object.hasOwn(timeArgumentPositions, tokens[open - 1]?.name ?? '')
    )
  }
  return tokens.find(
    ({ text, depth }, i) => /^'(localtime|utc)'$/i.test(text) && isModifier(depth, i),
  )?.name
}

/** Under `revision2`: drops statistics and refuses the largest rowid, so copies cannot diverge. */
export function prepareFile(file: Driver): void {
  file.exec(dropStatistics)
  file.prepare('SELECT number, hash FROM _kontiki_migrations').all()
  const tables = `SELECT name FROM pragma_table_list one
    WHERE type IN ('table', 'shadow') AND NOT wr AND name ${isUserObject} ORDER BY name`
  for (const name of file.prepare(tables).all().flat().map(String)) {
    const sql = `SELECT 1 FROM ${quotedName(name)} WHERE ${rowidOf(file, name)} = ${largestRowid}`
    if (file.prepare(sql).get() !== undefined) throw largestRowidError()
  }
}

/** Drops the statistics of ANALYZE, which can make query plans differ between connections. */
export const dropStatistics: string = [1, 2, 3, 4]
  .map((number) => `DROP TABLE IF EXISTS sqlite_stat${number};`)
  .join('')

/** Runs the full `integrity_check`: `quick_check` accepts an index that differs from its table. */
function checkIntegrity(file: Driver): void {
  // Skip CHECK constraints, which would use this server's own time and random numbers here.
  file.exec('PRAGMA ignore_check_constraints = ON')
  if (file.prepare('PRAGMA integrity_check(1)').get()?.[0] !== 'ok') throw damagedFile()
}

/**
 * Copies the record of applied migrations into an imported file that has some of their tables, but
 * no record. The migrations cannot run again there, so the file must have all that they created.
 */
export function copyMigrationHistory(old: Driver, file: Driver): void {
  const record = 'SELECT number, hash FROM _kontiki_migrations'
  const migrations = old.prepare(record).all()
  if (migrations.length === 0 || file.prepare(record).get() !== undefined) return
  const [wanted, found] = [namesIn(old), new Set(namesIn(file))]
  if (!wanted.some((name) => found.has(name))) return
  const missing = wanted.find((name) => !found.has(name))
  if (missing !== undefined) {
    throw refusal('the file', `it lacks the ${missing}, which the migrations have made`)
  }
  for (const row of migrations) {
    file.prepare('INSERT INTO _kontiki_migrations VALUES (?, ?)').run(...row)
  }
}

/** Returns the tables, indexes, views, triggers and columns. */
function namesIn(file: Driver): string[] {
  const sql = `SELECT type || ' ' || lower(name) FROM sqlite_schema one WHERE name ${isUserObject}
    UNION SELECT 'column ' || lower(one.name || '.' || info.name)
      FROM sqlite_schema one, pragma_table_xinfo(one.name) info
      WHERE one.type = 'table' AND one.name ${isUserObject}
    ORDER BY 1`
  return file.prepare(sql).all().flat().map(String)
}
