/**
 * Lets a client rebuild a table in separate statements, as `drizzle-kit push` does: it turns
 * foreign keys off, copies the table, drops it, and renames the copy. Kontiki checks foreign keys
 * at each commit, so the DROP fails if the table has child rows. It then runs again together with
 * the RENAME, and the client's own RENAME has nothing left to do.
 */

import type { OperationSettings } from 'kontiki'
import type { Database } from '../client/database.ts'
import type { BatchStatement } from '../client/statements.ts'
import { quotedName } from '../engine/driver.ts'
import type { Table } from '../engine/values.ts'
import type { StreamKeys } from '../foreign-keys/stream-keys.ts'
import { noResult, type Session } from '../session/session.ts'
import { droppedTable, renamedTo } from '../sql/dropped-table.ts'
import { kindOf, SqlError } from '../sql/errors.ts'
import { tokensOf } from '../sql/sql-text.ts'

/** Drizzle begins the name of a table's copy with this. No other tool's name is as distinct. */
const copyPrefix = '__new_'

const sharedColumnsQuery = `SELECT old.name, old.type = copy.type
  FROM pragma_table_info(?) old JOIN pragma_table_info(?) copy ON old.name = copy.name`

type StreamSession = Session<StreamKeys>

export class Rebuilds {
  readonly #db: Database
  /** The tables whose copy has been renamed ahead of the client's statement. */
  readonly #renamed = new Set<string>()

  constructor(db: Database) {
    this.#db = db
  }

  /** Runs DROP TABLE. `nextSql` is the statement that follows in the same request, if any. */
  async drop(
    session: StreamSession,
    sql: string,
    nextSql: string,
    settings: OperationSettings,
  ): Promise<Table> {
    const table = droppedTable(sql) ?? ''
    const runWithRename = async (...statements: BatchStatement[]): Promise<boolean> => {
      try {
        await session.tables(statements, settings)
      } catch (error) {
        if (kindOf(error) === 'brokenKey' || Object(error).code === 'SQLITE_ERROR') return false
        throw error
      }
      this.#renamed.add(table.toLowerCase())
      return true
    }
    // After the stream's own ON, only an entry that also renames the copy notices lost child rows.
    const cascades = session.foreignKeys.expectations()(sql) === 'on'
    if (renamedTo(nextSql)?.toLowerCase() === table.toLowerCase()) {
      const replace = () => runWithRename({ sql }, { sql: nextSql })
      if (cascades && (await replace())) return noResult
      return await session.table(sql, [], settings, replace)
    }
    // Tools that drop all tables write IF EXISTS, and may meet the copy of a failed migration.
    const check = tokensOf(sql)[2]?.text === 'if' ? null : await this.#checkOfCopy(table, settings)
    if (check === null) return await session.table(sql, [], settings)
    const rename = `ALTER TABLE ${quotedName(copyPrefix + table)} RENAME TO ${quotedName(table)}`
    const replace = () => runWithRename(check, { sql }, { sql: rename })
    try {
      if (cascades && (await replace())) return noResult
      await session.tables([check, { sql }], settings).catch(async (error) => {
        if (kindOf(error) !== 'brokenKey' || !(await replace())) throw error
      })
      return noResult
    } catch (error) {
      throw Object(error).code === 'CONDITION_FAILED' ? outdatedCopyError(table) : error
    }
  }

  /** Whether a statement has failed because it is a RENAME that has run already. True only once. */
  takeRename(error: unknown, sql: string): boolean {
    if (kindOf(error) !== 'missingTable') return false
    return this.#renamed.delete(renamedTo(sql)?.toLowerCase() ?? '')
  }

  /** Returns a statement that fails if a table and its copy differ; null without a copy. */
  async #checkOfCopy(table: string, settings: OperationSettings): Promise<BatchStatement | null> {
    const { rows } = await this.#db.table(sharedColumnsQuery, [table, copyPrefix + table], settings)
    if (rows.length === 0) return null
    const [old, copy] = [quotedName(table), quotedName(copyPrefix + table)]
    // Drizzle leaves the copy empty if its user has agreed to lose the rows.
    if ((await this.#db.get(`SELECT 1 FROM ${copy}`, [], settings)) === undefined) return null
    const values = rows.map(([name, hasSameType]) => comparable(quotedName(name), !hasSameType))
    const from = (one: string): string => `SELECT ${values.join(', ')} FROM ${one}`
    const differences = [
      `(SELECT count(*) FROM ${old}) != (SELECT count(*) FROM ${copy})`,
      `EXISTS (${from(old)} EXCEPT ${from(copy)})`,
    ]
    return { sql: `SELECT 1 WHERE ${differences.join(' OR ')}`, expectRows: 0 }
  }
}

/** A column with a new type has converted its values between numbers and text. */
function comparable(column: string, hasNewType: boolean): string {
  const number = `CAST(${column} AS NUMERIC)`
  return hasNewType
    ? `iif(${number} = ${column}, ${number}, ${column})`
    : `${column} COLLATE BINARY`
}

function outdatedCopyError(table: string): SqlError {
  const problem = `${table} has other rows than its copy ${copyPrefix}${table}, and would lose them`
  const advice =
    'drop the copy, and rebuild the table while nothing writes to it, or in one transaction'
  return new SqlError('REFUSED', `DROP TABLE is refused: ${problem}; ${advice}`)
}
