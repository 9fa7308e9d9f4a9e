/** Detects a full-text index with 2,000 segments, whose writes fail with SQLITE_FULL. */
import { statfsSync } from 'node:fs'
import { dirname } from 'node:path'
import type { Connection } from './connection.ts'
import { quotedName } from './driver.ts'
import { SqlError } from './errors.ts'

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
