/**
 * SQLite ignores `PRAGMA foreign_keys` inside a transaction, so a transaction that turns the keys
 * off runs all of its statements without them. It fails if that would lose a cascade.
 */
import { quotedName } from '../engine/driver.ts'
import { SqlError } from '../engine/errors.ts'
import { tokensOf } from '../engine/sql-text.ts'
import { tablesIn } from '../engine/table-names.ts'
import { allRows, type Run } from './all-rows.ts'

export const readsForeignKeys: RegExp = /^\s*pragma\s+(main\.)?foreign_keys[\s;]*$/i
export const mayCascade: RegExp = /\b(delete\s+from|replace)\b/i

export const cascadingTablesQuery = `SELECT name FROM sqlite_schema
  WHERE type = 'table' AND instr(lower(sql), 'cascade') ORDER BY name`

/** For each table: the text of its triggers, and the tables into which its deletions cascade. */
const dependentsQuery = `SELECT tbl_name, sql, NULL FROM sqlite_schema WHERE type = 'trigger'
  UNION SELECT key."table", NULL, child.name
    FROM sqlite_schema child, pragma_foreign_key_list(child.name) key
    WHERE child.type = 'table' AND key.on_delete NOT IN ('NO ACTION', 'RESTRICT')
  ORDER BY 1, 2, 3`

/** Returns the child tables into which the statements, or their triggers, could cascade. */
export async function findChildTables(statements: readonly string[], run: Run): Promise<string[]> {
  const rows = await allRows(dependentsQuery, run)
  const reached = new Set(statements.flatMap((sql) => tablesIn(tokensOf(sql))))
  const children = new Set<string>()
  for (const table of reached) {
    for (const [parent, trigger, child] of rows) {
      if (String(parent).toLowerCase() !== table) continue
      if (trigger === null) children.add(String(child))
      else for (const next of tablesIn(tokensOf(String(trigger)))) reached.add(next)
    }
  }
  return [...children]
}

/** Counts the orphaned rows that an ON DELETE action would have deleted or changed. */
export async function countMissedCascades(tables: readonly string[], run: Run): Promise<number> {
  let count = 0
  for (const table of tables) {
    const [, orphans] = await run(`PRAGMA foreign_key_check(${quotedName(table)})`)
    if (orphans.length === 0) continue
    const [columns, keys] = await run(`PRAGMA foreign_key_list(${quotedName(table)})`)
    const acting = keys.filter((key) =>
      /^(CASCADE|SET)/.test(`${key[columns.indexOf('on_delete')]}`),
    )
    const ids = acting.map(([id]) => id)
    count += orphans.filter(([, , , id = null]) => ids.includes(id)).length
  }
  return count
}

const lostCascadeAdvice =
  'nothing was changed, so turn foreign keys off in a transaction of its own'

export function lostCascadeError(code: string, problem: string): SqlError {
  return new SqlError(code, `${problem}; ${lostCascadeAdvice}`)
}

export function isLostCascade(error: unknown): boolean {
  return error instanceof SqlError && error.message.endsWith(lostCascadeAdvice)
}

/** Returns the value of `PRAGMA foreign_keys = …`; null for other statements. */
export function parseForeignKeys(sql: string): 'on' | 'off' | null {
  if (sql.length > 1000 || !/foreign_keys/i.test(sql)) return null
  const words = tokensOf(sql).map(({ name }) => name)
  const value = /^pragma (?:main \. )?foreign_keys [=(] (\w+)( \))?( ;)*$/.exec(
    words.join(' '),
  )?.[1]
  if (value === undefined) return null
  return /^(off|0|false|no)$/.test(value) ? 'off' : 'on'
}
