/** Tries the migrations of a database that is not active yet, and therefore empty. */
import { Engine, ownTables } from './engine.ts'
import { SqlError } from './errors.ts'
import { databaseFeatures } from './features.ts'
import type { Runtime } from './runtime.ts'
import { decodeResponse, encode } from './values.ts'

/** Runs the migrations on a database in memory, and throws the error of the first that fails. */
export function rehearse(migrations: readonly string[], runtime: Runtime): void {
  let engine: Engine
  try {
    engine = new Engine(':memory:', { role: 'helper', runtime })
  } catch {
    // A client needs no driver for SQLite.
    return
  }
  const stamp = { dateMs: runtime.date(), seed: new Uint8Array(16) }
  const features = databaseFeatures({})
  let index = 0
  try {
    engine.connection.driver.exec(ownTables)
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
