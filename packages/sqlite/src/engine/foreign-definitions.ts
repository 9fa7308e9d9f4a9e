/**
 * An imported file can have tables and indexes that the drivers read, but cannot create. An export
 * creates them again, so it needs definitions that work.
 */

import { refusal } from '../sql/errors.ts'
import { tokensOf } from '../sql/sql-text.ts'
import { type Driver, openDriver } from './driver.ts'

/** Matches SQLite's error for a string in double quotes, which its older builds accept. */
export const doubleQuotedPattern: RegExp = /no such column: "(.*)" - should this be a string/s

/** Returns the definitions that have strings in double quotes, by name, with single quotes. */
export function requotedDefinitions(file: Driver): Map<string, string> {
  const changed = createAll(file).filter(({ sql, created }) => created !== sql)
  return new Map(changed.map(({ name, created }) => [name, created]))
}

/** Returns a schema with its strings in single quotes. That takes a driver, or nothing changes. */
export function requotedSchema(definitions: readonly string[]): readonly string[] {
  let scratch: Driver
  try {
    scratch = openDriver(':memory:')
  } catch (error) {
    if ((error as { code?: unknown }).code === 'NO_DRIVER') return definitions
    throw error
  }
  try {
    return definitions.map((sql) =>
      /^CREATE (TABLE|(UNIQUE )?INDEX) /.test(sql) ? create(scratch, sql).created : sql,
    )
  } finally {
    scratch.close()
  }
}

/** Throws if a definition fails even with single quotes, as for an unknown collation. */
export function requireExportable(file: Driver): void {
  const failed = createAll(file).find(({ problem }) => problem !== null)
  if (failed === undefined) return
  const remedy = 'rebuild it in the original file'
  const reason = `SQLite cannot create it again (${failed.problem}); ${remedy}`
  throw refusal(`the ${failed.type} ${failed.name}`, reason)
}

interface Definition {
  readonly type: string
  readonly name: string
  readonly sql: string
}

interface Attempt {
  /** The text that was tried last. */
  readonly created: string
  /** SQLite's error for that text; null if it has worked. */
  readonly problem: string | null
}

/** Creates the file's tables and indexes in an empty database. */
function createAll(file: Driver): (Definition & Attempt)[] {
  const query = `SELECT type, name, sql FROM sqlite_schema
    WHERE rootpage > 0 AND sql NOT NULL AND name NOT GLOB 'sqlite_*' ORDER BY type = 'index'`
  const rows = file.prepare(query).all() as [string, string, string][]
  const scratch = openDriver(':memory:')
  try {
    return rows.map(([type, name, sql]) => ({ type, name, sql, ...create(scratch, sql) }))
  } finally {
    scratch.close()
  }
}

/** SQLite reports one string in double quotes at a time. */
function create(scratch: Driver, definition: string): Attempt {
  for (let sql = definition; ; ) {
    try {
      scratch.exec(sql)
      return { created: sql, problem: null }
    } catch (error) {
      const { message } = error as Error
      const string = doubleQuotedPattern.exec(message)?.[1]
      const requoted = string === undefined ? sql : withSingleQuotes(sql, string)
      if (requoted === sql) return { created: sql, problem: message }
      sql = requoted
    }
  }
}

/** Where the same text names a table or a constraint, SQLite accepts single quotes too. */
function withSingleQuotes(sql: string, string: string): string {
  const tokens = tokensOf(sql)
  const written = `"${string.replaceAll('"', '""')}"`
  const isIndex = tokens[1]?.text !== 'table'
  const columnsEnd = tokens.findIndex(({ text, depth }) => text === ')' && depth === 0)
  return tokens.reduceRight((changed, { text, start, end, depth }, at) => {
    if (text !== written) return changed
    // Among the columns of an index, even a string in single quotes is a name.
    const sign = isIndex && depth === 1 && at < columnsEnd ? '+' : ''
    return `${changed.slice(0, start)}${sign}'${string.replaceAll("'", "''")}'${changed.slice(end)}`
  }, sql)
}
