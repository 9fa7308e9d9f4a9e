/**
 * The check at the end of a write that has turned foreign keys off. An imported file can have rows
 * without a parent, so only the rows that the write itself has orphaned count.
 */
import type { Connection } from './connection.ts'
import { codeOf, SqlError } from './errors.ts'

/** The number of broken references in each table; Infinity if a parent key has no unique index. */
type Orphans = ReadonlyMap<string, number>

export function countOrphans(connection: Connection): Orphans {
  const tables = "SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name"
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
  const names = connection.own(tables).all().flat().map(String)
  return new Map(names.map((name) => [name, count(name)]))
}

/**
 * Throws if a table has more broken references than before. `write` names the write in the error.
 * `before` is null for an entry from before `revision2`: then any broken reference is an error.
 */
export function checkNoNewOrphans(
  connection: Connection,
  before: Orphans | null,
  write: string,
): void {
  const broken = (table: unknown): SqlError =>
    new SqlError('SQLITE_CONSTRAINT_FOREIGNKEY', `${write} breaks a foreign key of ${table}`)
  if (before === null) {
    const orphan = connection.own('PRAGMA foreign_key_check').get()
    if (orphan === undefined) return
    throw broken(orphan[0])
  }
  const after = countOrphans(connection)
  // A new table may be a renamed one, so it may have as many orphans as a vanished table had.
  const renamed = [...before].flatMap(([table, count]) => (after.has(table) ? [] : count))
  for (const [table, count] of after) {
    if (count > (before.get(table) ?? Math.max(0, ...renamed))) throw broken(table)
  }
}
