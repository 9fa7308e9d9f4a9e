/** Tries migrations in memory: for a database that is not active yet, and before an import. */
import { realpathSync, statSync } from 'node:fs'
import { SqlError } from '../sql/errors.ts'
import { openDriver } from './driver.ts'
import { Engine, internalTablesSql } from './engine.ts'
import { databaseFeatures } from './features.ts'
import type { Runtime } from './runtime.ts'
import { decodeResponse, encode } from './values.ts'

/** Runs the migrations on a database in memory, and throws the error of the first that fails. */
export function tryMigrationsInMemory(migrations: readonly string[], runtime: Runtime): void {
  let engine: Engine
  try {
    engine = new Engine(':memory:', { role: 'helper', runtime })
  } catch {
    // Skip the test if SQLite cannot be loaded, since a client need not have a driver.
    return
  }
  const stamp = { dateMs: runtime.wallClock(), seed: new Uint8Array(16) }
  const features = databaseFeatures({})
  let index = 0
  try {
    engine.connection.driver.exec(internalTablesSql)
    for (const script of migrations) {
      engine.connection.refresh()
      const command = encode(['write', encode(['migrate', ++index, script]), true, true])
      const commands = [{ ...stamp, index, command }]
      for (const result of engine.apply({ commands, features })) decodeResponse(result)
    }
  } catch (error) {
    if (!(error instanceof SqlError)) throw error
    throw new SqlError(error.code, `migration ${index}: ${error.message}`, error.statement)
  } finally {
    engine.connection.close()
  }
}

/** Whether the migrations would fail on a plain file, because the file has what they create. */
export function migrationsCollideWith(
  path: string,
  migrations: readonly string[],
  runtime: Runtime,
): boolean {
  try {
    const schema = unrecordedSchemaOf(path)
    if (schema !== '') tryMigrationsInMemory([schema, ...migrations], runtime)
    return false
  } catch (error) {
    // The import itself reports a file that cannot be read.
    return /already exists|already another|duplicate column/.test((error as Error).message)
  }
}

/** Returns the definitions of a file as a script; '' if the file records its migrations. */
function unrecordedSchemaOf(path: string): string {
  if (!statSync(path).isFile()) return ''
  const file = openDriver(realpathSync(path))
  const rowsOf = (sql: string): unknown[] => file.prepare(sql).all().flat()
  try {
    const hasRecord = rowsOf('SELECT name FROM sqlite_schema').includes('_kontiki_migrations')
    if (hasRecord && rowsOf('SELECT 1 FROM _kontiki_migrations').length > 0) return ''
    return rowsOf(`SELECT sql FROM sqlite_schema
      WHERE sql NOT NULL AND tbl_name NOT GLOB 'sqlite_*' AND tbl_name NOT GLOB '_kontiki_*'
        AND tbl_name NOT IN (SELECT name FROM pragma_table_list WHERE type = 'shadow')
      ORDER BY type <> 'table', rowid`).join('\n;')
  } finally {
    file.close()
  }
}
