/**
 * An imported file can have tables and indexes that the drivers read, but cannot create. An export
 * creates them again, so it needs definitions that work.
 */
import { type Driver, openDriver } from './driver.ts'
import { refusal } from './errors.ts'
import { tokensOf } from './sql-text.ts'

/** Matches SQLite's error for a string in double quotes, which its older builds accept. */
export const doubleQuotedPattern: RegExp = /no such column: "(.*)" - should this be a string/s

/**
 * Returns the definitions that have strings in double quotes, by name, with single quotes instead.
 * Throws if a definition cannot be created for another reason, such as an unknown collation.
 */
export function requotedDefinitions(file: Driver): Map<string, string> {
  const query = `SELECT type, name, sql FROM sqlite_schema
    WHERE rootpage > 0 AND sql NOT NULL AND name NOT GLOB 'sqlite_*' ORDER BY type = 'index'`
  const changed = new Map<string, string>()
  const scratch = openDriver(':memory:')
  try {
    for (const [type, name, sql] of file.prepare(query).all() as [string, string, string][]) {
      const created = create(scratch, sql, `the ${type} ${name}`)
      if (created !== sql) changed.set(name, created)
    }
  } finally {
    scratch.close()
  }
  return changed
}

/** Runs a definition, and returns the text that has worked. SQLite reports one string at a time. */
function create(scratch: Driver, definition: string, subject: string): string {
  for (let sql = definition; ; ) {
    try {
      scratch.exec(sql)
      return sql
    } catch (error) {
      const { message } = error as Error
      const string = doubleQuotedPattern.exec(message)?.[1]
      const requoted = string === undefined ? sql : withSingleQuotes(sql, string)
      if (requoted === sql) {
        const remedy = 'rebuild it in the original file'
        throw refusal(subject, `SQLite cannot create it again (${message}); ${remedy}`)
      }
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
