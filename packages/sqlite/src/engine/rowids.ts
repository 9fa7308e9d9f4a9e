/**
 * Keeps the largest rowid out of all tables. While a table has it, SQLite chooses new rowids at
 * random, and AUTOINCREMENT fails with the code of a full disk.
 */

import { type Instruction, tableOf } from '../bytecode/effects.ts'
import { refusal, type SqlError } from '../sql/errors.ts'
import { tokensOf } from '../sql/sql-text.ts'
import { callsLastRowid } from './counters.ts'
import { type Driver, quotedName } from './driver.ts'

export const largestRowid: bigint = 2n ** 63n - 1n

/** From this rowid on, AUTOINCREMENT can run out unnoticed, as ignored inserts advance it too. */
export const nearLargestRowid: bigint = largestRowid - 2n ** 32n

export const rowidNames: readonly string[] = ['_rowid_', 'rowid', 'oid']
const rowidTriggerMarker = '_kontiki_rowid'

/** Marks a Delete opcode that deletes nothing, and only calls a hook that some builds have. */
const noOpDeleteFlag = 0x40

export function largestRowidError(): SqlError {
  return refusal(`the rowid ${largestRowid}`, 'SQLite would choose the next one at random')
}

/** Returns a name for a table's rowid (`_rowid_`, `rowid` or `oid`) that no column uses. */
export function rowidOf(driver: Pick<Driver, 'prepare'>, table: string): string {
  const columns = driver.prepare('SELECT lower(name) FROM pragma_table_xinfo(?)').all(table).flat()
  const name = rowidNames.find((one) => !columns.includes(one))
  if (name !== undefined) return name
  throw refusal(`the table ${table}`, `its columns have all of the names ${rowidNames.join(', ')}`)
}

/**
 * Returns the tables in which a statement could insert the largest rowid, get a random one, and
 * delete the largest again. A check after the statement would find nothing there.
 */
export function findRowidTriggerTables(programs: readonly (readonly Instruction[])[]): string[] {
  const isDelete = ({ opcode, p2 }: Instruction): boolean =>
    opcode === 'Delete' && !(p2 & noOpDeleteFlag)
  const [main = [], ...triggers] = programs
  const severalTimes = [
    ...tablesOfRepeatedInserts(main),
    ...tablesOf(triggers, ({ opcode }) => opcode === 'Insert'),
  ]
  const [deleted, chosen] = [
    tablesOf(programs, isDelete),
    tablesOf(programs, ({ opcode }) => opcode === 'NewRowid'),
  ]
  return [...new Set(deleted)].filter((one) => chosen.includes(one) && severalTimes.includes(one))
}

/**
 * Returns the tables into which a statement inserts several rows while it calls
 * `last_insert_rowid()`. A trigger on such a table makes SQLite compute all rows first.
 */
export function findTablesWithChainedRowids(sql: string, main: readonly Instruction[]): string[] {
  return main.some(callsLastRowid) && mayCallInLaterRow(sql) ? tablesOfRepeatedInserts(main) : []
}

/** False if an insert has only one row, or calls `last_insert_rowid()` only in its first one. */
function mayCallInLaterRow(sql: string): boolean {
  const tokens = tokensOf(sql)
  const start = tokens.findIndex(({ text, depth }) => depth === 0 && /^(select|values)$/.test(text))
  if (tokens[start]?.text !== 'values')
    return tokens.some(({ text }) => /^(from|union|intersect|except|values)$/.test(text))
  const rows = tokens.slice(start + 1)
  const firstRowEnd = rows.findIndex(({ text, depth }) => depth === 0 && !/^[()]$/.test(text))
  // A subquery can call the function through a view.
  const mayCall = /last_insert_rowid|^from$/i
  return firstRowEnd >= 0 && rows.slice(firstRowEnd).some(({ text }) => mayCall.test(text))
}

export function chainedRowidError(): SqlError {
  const what = 'last_insert_rowid() in an insert of several rows that can also delete rows'
  const advice = 'pass the rowid as a parameter, or insert one row per statement'
  return refusal(what, `its value would differ from that in SQLite; ${advice}`)
}

function tablesOfRepeatedInserts(main: readonly Instruction[]): string[] {
  // Ignore jumps to instruction 1: every program ends with one, and it is not a loop.
  const jumps = main.filter(
    ({ opcode, p2 }) => /^(Goto|Next|Prev|SorterNext)$/.test(opcode) && p2 > 1,
  )
  const repeats = ({ at }: Instruction): boolean =>
    jumps.some((jump) => jump.p2 <= at && at < jump.at)
  return tablesOf([main], (step) => step.opcode === 'NewRowid' && repeats(step))
}

function tablesOf(
  programs: readonly (readonly Instruction[])[],
  isWanted: (step: Instruction) => boolean,
): string[] {
  return programs.flatMap((steps) =>
    steps.filter(isWanted).flatMap((step) => tableOf(steps, step) ?? []),
  )
}

/** Calls `run` with temporary triggers that refuse a rowid of `least` or more in the tables. */
export function withRowidTriggers<Result>(
  driver: Driver,
  tables: readonly string[],
  run: () => Result,
  least: bigint = largestRowid,
): Result {
  if (tables.length === 0) return run()
  const events = [
    'AFTER INSERT',
    'AFTER UPDATE',
    ...(least < largestRowid ? ['BEFORE INSERT'] : []),
  ]
  const triggers: string[] = []
  try {
    for (const table of tables) {
      const [name, rowid] = [quotedName(table), rowidOf(driver, table)]
      const largest = `SELECT 1 FROM ${name} WHERE ${rowid} >= ${least}`
      if (driver.prepare(largest).get() !== undefined) throw largestRowidError()
      for (const event of events) {
        const trigger = `${rowidTriggerMarker}_${triggers.length}`
        triggers.push(trigger)
        driver.exec(`CREATE TEMP TRIGGER ${trigger} ${event} ON ${name}
          WHEN new.${rowid} >= ${least} BEGIN SELECT RAISE(ABORT, '${rowidTriggerMarker}'); END`)
      }
    }
    return run()
  } catch (error) {
    throw (error as Error).message === rowidTriggerMarker ? largestRowidError() : error
  } finally {
    for (const trigger of triggers) driver.exec(`DROP TRIGGER IF EXISTS temp.${trigger}`)
  }
}
