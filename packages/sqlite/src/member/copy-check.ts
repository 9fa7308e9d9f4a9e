/** Checks a database that has been unpacked from a snapshot or a backup, before it is used. */
import { isDamage } from 'kontiki/internal/consensus/state-machine/index.js'
import { type Driver, type DriverName, openDriver } from '../engine/driver.ts'
import { codeOf, deterministicError } from '../sql/errors.ts'

export interface CopyFinding {
  /**
   * - `damaged`: the structure of the pages is broken.
   * - `inconsistent`: the pages are intact, but their contents do not fit together.
   * - `doubtful`: statements or another build of SQLite can cause this finding in a correct copy.
   */
  readonly kind: 'damaged' | 'inconsistent' | 'doubtful'
  readonly problem: string
}

/** The indexes that depend on no expression, and so on no function of a build. */
const plainIndexesQuery = `SELECT i.name FROM sqlite_schema t, pragma_index_list(t.name) i
  WHERE t.type = 'table' AND t.rootpage > 0 AND NOT i.partial AND NOT EXISTS (
    SELECT 1 FROM pragma_index_info(i.name) k
    WHERE k.cid NOT IN (SELECT cid FROM pragma_table_xinfo(t.name) WHERE NOT hidden))`

/** Describes the first damage to the structure of the pages; undefined if there is none. */
export function findPageDamage(file: Driver): string | undefined {
  const [finding] = file.prepare('PRAGMA main.quick_check(1)').get() ?? []
  return /^\*\*\* in database main \*\*\*\n(.*)/.exec(String(finding))?.[1]
}

/** Checks the pages of a copy. With the log index of its snapshot, also checks its content. */
export function checkCopy(
  path: string,
  { driver, index }: { readonly driver?: DriverName | undefined; readonly index?: number },
): CopyFinding | null {
  const file = openDriver(path, driver)
  let kind: CopyFinding['kind'] = 'damaged'
  try {
    // An exclusive connection needs no disk space for a shared-memory file. CHECK constraints can
    // depend on the time.
    file.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA ignore_check_constraints = ON')
    const problem = findPageDamage(file)
    if (problem !== undefined) return { kind, problem }
    kind = 'inconsistent'
    return index === undefined ? null : checkContent(file, index)
  } catch (error) {
    const problem = (error as Error).message
    if (isDamage({ code: codeOf(error) })) return { kind, problem }
    if (deterministicError(error) === null) throw error
    return { kind: 'doubtful', problem }
  } finally {
    file.close()
  }
}

function checkContent(file: Driver, index: number): CopyFinding | null {
  const last = Number(file.prepare('SELECT max(entry) FROM _kontiki_results').get()?.[0])
  if (last !== index) {
    return { kind: 'inconsistent', problem: `its last write is entry ${last} instead of ${index}` }
  }
  const findings = file.prepare('PRAGMA integrity_check').all().flat().map(String)
  if (findings[0] === 'ok') return null
  const indexes = file.prepare(plainIndexesQuery).all().flat()
  const problem = findings.find((text) => indexes.some((name) => text.endsWith(` index ${name}`)))
  if (problem !== undefined) return { kind: 'inconsistent', problem }
  return { kind: 'doubtful', problem: String(findings[0]) }
}
