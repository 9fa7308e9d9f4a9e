/**
 * The check at the end of a write that has turned foreign keys off. An imported file can have rows
 * without a parent, so only the rows that the write itself has orphaned count.
 */

import { codeOf, SqlError } from '../sql/errors.ts'
import { tokensOf } from '../sql/sql-text.ts'
import type { Connection } from './connection.ts'

/** The number of broken references in each table; Infinity if a parent key has no unique index. */
type Orphans = ReadonlyMap<string, number>

type TableFilter = (table: string) => boolean

const dependenciesQuery = `SELECT name, tbl_name, NULL FROM sqlite_schema WHERE type = 'index'
  UNION ALL SELECT tbl_name, NULL, sql FROM sqlite_schema WHERE type = 'trigger'`
const tablesQuery = "SELECT name, sql FROM sqlite_schema WHERE type = 'table' ORDER BY name"

/** A statement shows these names in another form, so each of them may occur in it. */
const namesWithQuotes = /['"`]/
/** A statement can change these tables without naming them. */
const internalNames = /^(sqlite|_kontiki)_/
/** The virtual table `t` stores its rows in tables such as `t_content`. */
const shadowName =
  /^(.*)_(config|content|data|docsize|idx|node|parent|rowid|segdir|segments|stat)$/s

/**
 * Call this before the statements run. It returns a function that throws if they have broken a
 * foreign key. `write` names the write in the error.
 */
export function prepareKeyCheck(
  connection: Connection,
  statements: readonly string[],
  write: string,
): () => void {
  if (!connection.isRevision2) return () => checkNoOrphans(connection, write)
  const isAffected = findAffectedTables(connection, statements)
  const before = countOrphans(connection, isAffected)
  return () => checkNoNewOrphans(before, countOrphans(connection, isAffected), write)
}

/**
 * Finds the tables that the statements can change, and their children. Stored entries have passed a
 * check of all tables, so miss none: any word that could be a name counts, also in a trigger.
 */
function findAffectedTables(connection: Connection, statements: readonly string[]): TableFilter {
  const names = new Set([...new Set(statements)].flatMap(namesIn))
  const dependencies = connection.own(dependenciesQuery).all()
  for (let count = 0; count < names.size; ) {
    count = names.size
    for (const [name, table, trigger] of dependencies) {
      if (!names.has(lowerCase(name)) && !namesWithQuotes.test(String(name))) continue
      if (trigger === null) names.add(lowerCase(table))
      else for (const next of namesIn(String(trigger))) names.add(next)
    }
  }
  const mayChange = (table: string): boolean =>
    names.has(table) ||
    namesWithQuotes.test(table) ||
    internalNames.test(table) ||
    names.has(shadowName.exec(table)?.[1] ?? table)
  const children = new Set<unknown>()
  for (const [table, definition] of connection.own(tablesQuery).all()) {
    if (parentsIn(String(definition)).some(mayChange)) children.add(table)
  }
  return (table) => children.has(table) || mayChange(lowerCase(table))
}

/** Returns the words of a statement, except the parents that a definition only refers to. */
function namesIn(sql: string): string[] {
  const tokens = tokensOf(sql)
  if (tokens[0]?.text === 'select') return []
  return tokens.filter((_, i) => tokens[i - 1]?.text !== 'references').map(({ name }) => name)
}

function parentsIn(definition: string): string[] {
  const tokens = /references/i.test(definition) ? tokensOf(definition) : []
  return tokens.filter((_, i) => tokens[i - 1]?.text === 'references').map(({ name }) => name)
}

function lowerCase(name: unknown): string {
  return String(name).toLowerCase()
}

function countOrphans(connection: Connection, isAffected: TableFilter): Orphans {
  const count = (table: string): number => {
    try {
      return Number(
        connection.own('SELECT count(*) FROM pragma_foreign_key_check(?)').get(table)?.[0],
      )
    } catch (error) {
      if (codeOf(error) !== 'SQLITE_ERROR') throw error
      return Infinity
    }
  }
  const names = connection
    .own(tablesQuery)
    .all()
    .map(([name]) => String(name))
  return new Map(names.filter(isAffected).map((name) => [name, count(name)]))
}

function checkNoNewOrphans(before: Orphans, after: Orphans, write: string): void {
  // A new table may be a renamed one, so it may have as many orphans as a vanished table had.
  const renamed = [...before].flatMap(([table, count]) => (after.has(table) ? [] : count))
  for (const [table, count] of after) {
    if (count > (before.get(table) ?? Math.max(0, ...renamed))) throw brokenKeyError(write, table)
  }
}

/** Before `revision2`, any broken reference is an error. */
function checkNoOrphans(connection: Connection, write: string): void {
  const orphan = connection.own('PRAGMA foreign_key_check').get()
  if (orphan !== undefined) throw brokenKeyError(write, orphan[0])
}

function brokenKeyError(write: string, table: unknown): SqlError {
  return new SqlError('SQLITE_CONSTRAINT_FOREIGNKEY', `${write} breaks a foreign key of ${table}`)
}
