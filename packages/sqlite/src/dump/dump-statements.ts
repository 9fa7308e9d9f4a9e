/** Recognises the statements of a dump. */
import { tokensOf } from '../sql/sql-text.ts'

const quoted = /(?:"[^"]*")+|(?:'[^']*')+|(?:`[^`]*`)+|\[[^\]]*\]/.source
/** A comment ends such a name. A space beyond ASCII does not. */
const unquoted = /(?:(?!--|\/\*)[^ \t\n\f\r"(])+/.source
const name = `${quoted}|${unquoted}`

const statisticsPattern = /^(ANALYZE "?sqlite_\w+"?$|INSERT INTO "?sqlite_stat\d)/
const otherDumpStatements = [
  /^CREATE (UNIQUE INDEX|INDEX|VIEW|TRIGGER|VIRTUAL TABLE)\s/,
  /^INSERT INTO (?:(?:"[^"]*")+|[^\s"(]+)(?:\([^)]*\))? ?VALUES\(/,
  /^INSERT INTO (?:"[^"]*")+ \((?:"[^"]*",?)+\) VALUES\(/,
  /^(DELETE FROM "?sqlite_sequence"?|PRAGMA writable_schema=(ON|OFF))$/,
]

type NamingKind = 'insert' | 'create' | 'drop' | 'register'

/** The statements that name a table or another object, in group 1. */
const namingPatterns: Record<NamingKind, RegExp> = {
  insert: new RegExp(`^INSERT INTO (${name})\\s*(?:\\((?:"[^"]*"|[^")])*\\)\\s*)?VALUES\\s*\\(`),
  create: new RegExp(`^CREATE (?:VIRTUAL )?TABLE (?:IF NOT EXISTS )?(${name})`),
  drop: new RegExp(`^DROP (?:TABLE|INDEX|VIEW|TRIGGER) IF EXISTS (${name})$`),
  /** A dump creates a virtual table by writing to the schema. */
  register: /^INSERT INTO sqlite_(?:master|schema)\([^)]*\)VALUES\('table',((?:'[^']*')+)/,
}

/** Returns the object of a statement of this kind, in lower case; null for another statement. */
export function objectOf(kind: NamingKind, sql: string): string | null {
  return exactObjectOf(kind, sql)?.toLowerCase() ?? null
}

function exactObjectOf(kind: NamingKind, sql: string): string | null {
  const written = namingPatterns[kind].exec(sql)?.[1]
  if (written === undefined) return null
  if (written.startsWith('[')) return written.slice(1, -1)
  const quote = /^["'`]/.exec(written)?.[0]
  return quote === undefined ? written : written.slice(1, -1).replaceAll(quote + quote, quote)
}

export function isCounterReset(sql: string): boolean {
  return /^DELETE FROM "?sqlite_sequence"?$/.test(sql)
}

/** Limits a dump's reset of all AUTOINCREMENT counters to the tables that the dump creates. */
export function sparingOtherCounters(
  sql: string,
  dump: readonly { readonly sql: string }[],
): string {
  if (!isCounterReset(sql)) return sql
  const tables = dump.flatMap((statement) => exactObjectOf('create', statement.sql) ?? [])
  const names = tables.map((table) => `'${table.replaceAll("'", "''")}'`)
  return names.length === 0 ? sql : `${sql} WHERE name IN (${names.join()})`
}

/** Whether a statement serves to create `sqlite_sequence`, which AUTOINCREMENT creates anyway. */
export function isCounterSetUp(sql: string): boolean {
  return sql.startsWith('PRAGMA writable_schema=') || objectOf('create', sql) === 'sqlite_sequence'
}

export function isStatistics(sql: string): boolean {
  return statisticsPattern.test(sql)
}

/** Whether a statement creates an empty table. `CREATE TABLE … AS` would read other tables. */
export function isTableDefinition(sql: string): boolean {
  if (!sql.startsWith('CREATE TABLE ')) return false
  return !tokensOf(sql).some(({ text, depth }) => text === 'as' && depth === 0)
}

/** Whether sqlite3's `.dump` writes such a statement. */
export function isSqlite3Statement(sql: string): boolean {
  // A driver would silently ignore the text after a NUL character.
  if (sql.includes('\0')) return false
  return (
    isTableDefinition(sql) || isStatistics(sql) || otherDumpStatements.some((one) => one.test(sql))
  )
}

/**
 * Returns a check for the successive statements of another tool's dump. No header distinguishes
 * that from a script, so it may fill only its own tables, and drop a table only before creating it.
 */
export function selfContainedCheck(): (sql: string) => boolean {
  const tables = new Set<string>()
  return (sql) => {
    if (sql.includes('\0')) return false
    const created = objectOf('create', sql) ?? objectOf('register', sql)
    if (created !== null) tables.add(created)
    const filled = objectOf('insert', sql)
    if (filled !== null) return tables.has(filled) || filled.startsWith('sqlite_')
    const dropped = objectOf('drop', sql)
    return dropped === null ? isSqlite3Statement(sql) : !tables.has(dropped)
  }
}

/** Whether a statement of a dump is always refused in an ordinary script. */
export function needsLoader(sql: string): boolean {
  return /^(ANALYZE|PRAGMA) /.test(sql) || objectOf('register', sql) !== null
}
