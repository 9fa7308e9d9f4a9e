/**
 * SQLite ignores `PRAGMA foreign_keys` inside a transaction, so a transaction that turns the keys
 * off runs all of its statements without them. It fails if that would lose a cascade.
 */
import { quotedName } from '../engine/driver.ts'
import { SqlError } from '../engine/errors.ts'
import { tokensOf } from '../engine/sql-text.ts'
import type { PackedTable } from '../engine/values.ts'

export const readsForeignKeys: RegExp = /^\s*pragma\s+(main\.)?foreign_keys[\s;]*$/i
export const mayCascade: RegExp = /\b(delete\s+from|replace)\b/i

export const cascadingTables = `SELECT name FROM sqlite_schema
  WHERE type = 'table' AND instr(lower(sql), 'cascade') ORDER BY name`

/** Counts the rows without a parent which an action of their key would have deleted or changed. */
export async function countMissedActions(
  run: (sql: string) => Promise<PackedTable>,
): Promise<number> {
  const [, orphans] = await run('PRAGMA foreign_key_check')
  let count = 0
  for (const table of new Set(orphans.map(([name]) => name))) {
    const [columns, keys] = await run(`PRAGMA foreign_key_list(${quotedName(table)})`)
    const acting = keys.filter((key) =>
      /^(CASCADE|SET)/.test(`${key[columns.indexOf('on_delete')]}`),
    )
    const ids = acting.map(([id]) => id)
    count += orphans.filter(([name, , , id = null]) => name === table && ids.includes(id)).length
  }
  return count
}

const advice = 'nothing was changed, so turn foreign keys off in a transaction of its own'

export function lostCascade(code: string, problem: string): SqlError {
  return new SqlError(code, `${problem}; ${advice}`)
}

export function isLostCascade(error: unknown): boolean {
  return error instanceof SqlError && error.message.endsWith(advice)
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
