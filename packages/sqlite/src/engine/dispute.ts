/**
 * A dispute: the voters' rows differ, and no side has a majority. Each answer could be wrong, so
 * the database refuses all statements until a majority agrees again. The metadata `dispute` names
 * the sides. Only the log changes it, so all members refuse the same entries.
 */
import { SqlError } from '../sql/errors.ts'

/** The `run` value of a `report` command that sets the dispute, from `revision6` on. */
export const disputeReportId = 'dispute'

/**
 * The value from an upgrade to `revision6` until a majority first agrees on all rows. No dispute
 * begins meanwhile, because earlier releases served such a difference.
 */
export const uncompared = '?'

export function isDisputed(dispute: string): boolean {
  return dispute !== '' && dispute !== uncompared
}

/** Throws during a dispute. Kontiki's own queries pass, since they compare the copies. */
export function checkUndisputed(dispute: string, sql: string): void {
  if (!isDisputed(dispute) || /\bFROM _kontiki_/.test(sql)) return
  throw new SqlError(
    'DIVERGED',
    `the database refuses all statements, because the rows of its members differ: ${dispute}; a ` +
      'procedure may not be deterministic; see "Choose the right data" in ' +
      'docs/operations/data-directories.md',
  )
}
