/** The pragmas that only tune SQLite. Programs send them at startup, so adapters ignore them. */

import type { Table } from '../engine/values.ts'
import { parsePragma, withSingleEquals } from '../sql/pragma.ts'
import { fixedSettings, maintenancePragmas } from '../sql/pragma-settings.ts'
import { noResult } from './session.ts'

/** Whether a statement whose result nobody reads can be left out. */
export function isTuning(sql: string): boolean {
  const pragma = parsePragma(sql)
  return answerTuning(sql) !== null || fixedSettings.get(pragma?.name ?? '')?.isTuning === true
}

/** Returns the result of a tuning pragma; null for a statement that the database must answer. */
export function answerTuning(sql: string): Table | null {
  const pragma = parsePragma(sql) && parsePragma(withSingleEquals(sql))
  if (pragma === null) return null
  const { name, value, isWellFormed } = pragma
  // No checkpoint was blocked, and no page was left to copy.
  if (name === 'wal_checkpoint') return tableOf(['busy', 'log', 'checkpointed'], [0, 0, 0])
  if (maintenancePragmas.has(name)) return noResult
  const setting = fixedSettings.get(name)
  if (!setting?.isTuning) return null
  if (value === null && setting.varies && isWellFormed) return null
  if (value !== null && !setting.echoes) return noResult
  return tableOf([setting.column ?? name], [setting.inForce])
}

function tableOf(columns: string[], row: (string | number)[]): Table {
  return { ...noResult, columns, rows: [row] }
}
