/** The refusals of statements whose effect depends on `PRAGMA foreign_keys`. */

import { renamedFirstAdvice } from '../engine/replaced-tables.ts'
import { kindOf, SqlError, withKind } from '../sql/errors.ts'

export const unknownSettingAdvice: string =
  'a PRAGMA foreign_keys of another connection may be meant for it. To keep the child rows, send ' +
  'PRAGMA foreign_keys = OFF in the same transaction. For a cascade, first send PRAGMA ' +
  'foreign_keys = ON in a call of its own, or in the same script to let DROP TABLE cascade'

export const checkedCommitAdvice: string =
  'foreign keys are checked at each commit, so run the related statements in one transaction, ' +
  'or send PRAGMA foreign_keys = ON for a cascade'

export function lostCascadeError(code: string, problem: string): SqlError {
  const advice = 'nothing was changed, so turn foreign keys off in a transaction of its own'
  return withKind(new SqlError(code, `${problem}; ${advice}`), 'lostCascade')
}

export function unknownSettingError(): SqlError {
  const problem = 'nothing was changed, because a statement affects the rows of a foreign key'
  return new SqlError('SQLITE_CONSTRAINT_FOREIGNKEY', `${problem}, and ${unknownSettingAdvice}`)
}

const dropsRenamedTable = /\brename\s+to\s+\W?(\w+)\b.*\bdrop\s+table\s+(if\s+exists\s+)?\W?\1\b/is

/** Adds the remedy to the error of a rebuild that has begun by renaming the old table. */
export function addRebuildAdvice(error: unknown, statements: readonly string[]): void {
  if (!(error instanceof SqlError) || kindOf(error) !== 'brokenKey') return
  if (dropsRenamedTable.test(statements.join(';'))) error.message += `; ${renamedFirstAdvice}`
}
