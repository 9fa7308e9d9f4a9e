/** Finds the pragmas that an entry can contain only under `revision5`. */
import { SqlError } from './errors.ts'
import { checkedLengthMax, parse } from './sql-text.ts'

const mentionsPragma = /\bpragma(\b|_)/i

/**
 * Whether `revision5` decides about a statement. A statement that the earlier rules accept stays
 * under them, so that the activation changes no result of a working program.
 */
export function isLeftToRevision5(sql: string): boolean {
  return sql.length <= checkedLengthMax && mentionsPragma.test(sql) && !isAcceptedEarlier(sql)
}

function isAcceptedEarlier(sql: string): boolean {
  try {
    return parse(sql, 'entry', true).nonDeterministicError === null
  } catch (error) {
    if (error instanceof SqlError) return false
    throw error
  }
}
