/**
 * Decides whether a write needs a trial. Only the client acts on this decision, so it may differ
 * between servers. A write whose time grows no faster than its tables needs no trial.
 */
import type { Connection } from './connection.ts'
import { tokensOf } from './sql-text.ts'

/** Preparing longer SQL, or preparing for longer, would hold the event loop. */
const lengthMax = 4096
const judgingMsMax = 5

/** These read each table at most once, unless `computesRows` finds an exception. */
const schemaVerbs = ['create', 'drop', 'alter', 'reindex', 'pragma', 'begin', 'commit', 'end']

/** With `areRepeated`, the write has so many statements that one loop in each is too much. */
export function needsTrial(
  connection: Connection,
  statements: readonly string[],
  areRepeated: boolean,
): boolean {
  const endsAt = performance.now() + judgingMsMax
  connection.refresh()
  return statements.some((sql, i) => {
    if (i > 0 && performance.now() > endsAt) return true
    // Preparing a pragma would change the server's connection.
    return isOfSchema(sql) ? computesRows(sql) : mayBeLong(connection, sql, areRepeated)
  })
}

/** Whether a statement only changes the schema or a setting. */
export function isOfSchema(sql: string): boolean {
  if (/^\s*(insert|replace|update|delete)\b/i.test(sql)) return false
  const words = tokensOf(sql.slice(0, lengthMax)).map(({ text }) => text)
  const [verb = '', object] = words.filter((word) => word !== ';')
  const isFromQuery = verb === 'create' && object === 'table' && /\bselect\b/i.test(sql)
  return schemaVerbs.includes(verb) && !isFromQuery
}

/**
 * Whether a change of the schema can do any amount of work for each row: it evaluates an expression
 * of an index or a new column, or it drops a table, which runs the actions of foreign keys.
 */
export function computesRows(sql: string): boolean {
  const words = tokensOf(sql.slice(0, lengthMax)).map(({ text }) => text)
  const [verb, object] = words.filter((word) => word !== ';' && word !== 'unique')
  if (verb === 'drop') return object === 'table'
  if (verb === 'alter') return words.includes('check') || words.includes('as')
  if (verb !== 'create' || object !== 'index') return verb === 'reindex'
  // A plain index has only the parentheses around its columns.
  return words.indexOf('(') !== words.lastIndexOf('(') || words.includes('like')
}

function mayBeLong(connection: Connection, sql: string, isRepeated: boolean): boolean {
  if (sql.length > lengthMax) {
    const isBulkInsert = /^\s*(insert|replace)\b/i.test(sql) && !/\bselect\b/i.test(sql)
    const trigger = "SELECT 1 FROM sqlite_schema WHERE type = 'trigger'"
    return !isBulkInsert || connection.own(trigger).get() !== undefined
  }
  try {
    const statement = connection.write(sql)
    // A full-text index reads its whole content again, which can be any view.
    if (statement.writesVirtual && /'rebuild'/i.test(sql)) return true
    return statement.mayBeLong === true || (isRepeated && !statement.isQuick)
  } catch {
    // This copy may lack the latest tables. The trial waits for them, or reports the error.
    return true
  }
}
