/**
 * Temporary tables, views and triggers. They exist in one connection, so they must not outlive the
 * entry that has created them: a restarted server would lack them.
 */

import { refusal } from '../sql/errors.ts'
import { type Driver, quotedName } from './driver.ts'

const unsupportedObjectsQuery = `SELECT name FROM sqlite_temp_schema WHERE name = 'sqlite_sequence'
  OR rootpage = 0 AND type = 'table' OR lower(name) IN (SELECT lower(name) FROM sqlite_schema)`

/** Lists temporary objects in drop order: tables last, since dropping one can fire triggers. */
const temporaryObjectsQuery = `SELECT type, name FROM sqlite_temp_schema WHERE type != 'index'
  ORDER BY type = 'table', rowid DESC`

/** Throws for a temporary object that shadows a permanent one, or that cannot be dropped later. */
export function checkTemporaryObjects(driver: Driver): void {
  if (driver.prepare(unsupportedObjectsQuery).get() === undefined) return
  const reason = 'it must not be virtual, use AUTOINCREMENT, or have the name of a permanent one'
  throw refusal('this temporary object', reason)
}

export function dropTemporaryObjects(driver: Driver): void {
  // A parent may be dropped before its child. The commit resets this pragma.
  driver.exec('PRAGMA defer_foreign_keys = ON')
  for (const [type, name] of driver.prepare(temporaryObjectsQuery).all()) {
    driver.exec(`DROP ${type} IF EXISTS temp.${quotedName(name)}`)
  }
}
