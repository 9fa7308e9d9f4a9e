/** The segments of full-text indexes: merges them, and detects their limit of 2,000. */
import { statfsSync } from 'node:fs'
import { dirname } from 'node:path'
import { deterministicError, SqlError } from '../sql/errors.ts'
import type { Connection } from './connection.ts'
import { type Driver, quotedName } from './driver.ts'

/** With `crisismerge` up to this value, FTS5 stays far below its limit of 2,000 segments. */
const safeCrisisMergeMax = 500

/** With less free space than this, SQLITE_FULL is attributed to the disk. */
const freeDiskBytesMin = 64 * 1024 * 1024

/** Returns an error if SQLITE_FULL probably came from a full-text index, and not from the disk. */
export function segmentLimitError(connection: Connection): SqlError | null {
  const sql = `SELECT name FROM pragma_table_list
    WHERE type = 'shadow' AND name GLOB '*_config' ORDER BY name`
  for (const name of connection.own(sql).all().flat().map(String)) {
    const setting = `SELECT 1 FROM ${quotedName(name)} WHERE k = 'crisismerge' AND v > ?`
    if (connection.own(setting).get(safeCrisisMergeMax) === undefined) continue
    const disk = connection.path === ':memory:' ? null : statfsSync(dirname(connection.path))
    if (disk !== null && disk.bavail * disk.bsize < freeDiskBytesMin) return null
    const problem = `the full-text index ${name.slice(0, -'_config'.length)} has too many segments`
    return new SqlError(
      'TOO_MUCH_WORK',
      `${problem}: lower its setting crisismerge, or optimize it`,
    )
  }
  return null
}

/** Merges each full-text index, which until then keeps the words of deleted rows. */
export function optimizeFullTextIndexes(file: Driver): void {
  const indexes = `SELECT name FROM sqlite_schema
    WHERE type = 'table' AND rootpage = 0 AND sql LIKE '%using%fts%'`
  for (const name of file.prepare(indexes).all().flat().map(quotedName)) {
    try {
      file.exec(`INSERT INTO ${name} (${name}) VALUES ('optimize')`)
    } catch (error) {
      // A table such as fts5vocab has no index, and a broken index must not prevent a backup.
      if (deterministicError(error) === null) throw error
    }
  }
}
