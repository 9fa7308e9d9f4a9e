/**
 * Follows the statements of Kysely's Migrator. The Migrator does not tell the dialect whether a
 * migration has failed, but it records each successful one in its table of migrations.
 */
import { isDeepStrictEqual } from 'node:util'
import type { OpenTransaction } from '../../client/transaction.ts'
import type { Params, Table } from '../../engine/values.ts'
import { refusal } from '../../sql/errors.ts'
import type { KyselyNode } from './counters.ts'

/** The Migrator's statements before it locks: it lists all tables, and creates its own two. */
const setupStatementPatterns = [
  /"sqlite_master" where "type" in \(\?, \?\) and "name" not like \? order by /i,
  /^create table .* primary key, "timestamp" varchar\(255\) not null\)$/i,
  /^create table .* primary key, "is_locked" integer default 0 not null\)$/i,
]

/** Whether the Migrator sends this statement before it takes its lock. */
export function precedesLock(sql: string, [first]: readonly unknown[]): boolean {
  const isOnLockRow =
    first === 'migration_lock' && /^(select "id" |insert .*"is_locked")/i.test(sql)
  return isOnLockRow || setupStatementPatterns.some((pattern) => pattern.test(sql))
}

/** Sets a savepoint after each recorded migration, so that a failed migration can be undone. */
export class MigrationRecord {
  readonly #transaction: OpenTransaction
  /** The Migrator's query of its table of migrations: the first statement under its lock. */
  #historyQuery: { sql: string; params: Params; table: object | undefined } | undefined
  #hasUnrecordedStatements = false

  constructor(transaction: OpenTransaction) {
    this.#transaction = transaction
  }

  async run(sql: string, params: Params, node?: KyselyNode): Promise<Table> {
    // A schema or a plugin changes the text of a name, so the syntax trees are compared.
    const table = node?.into ?? node?.from?.froms[0]
    const isFirst = this.#historyQuery === undefined
    if (isFirst && node?.kind !== 'SelectQueryNode') throw unrecognizedStatementError()
    this.#historyQuery ??= { sql, params, table }
    this.#hasUnrecordedStatements = !isFirst
    const result = await this.#transaction.table(sql, params)
    const isWrite = node?.kind === 'InsertQueryNode' || node?.kind === 'DeleteQueryNode'
    if (isFirst || (isWrite && isDeepStrictEqual(table, this.#historyQuery.table))) {
      await this.#transaction.exec('SAVEPOINT kontiki_recorded')
      this.#hasUnrecordedStatements = false
    }
    return result
  }

  /** Rolls back to the last recorded migration. Throws if that changes the migrations table. */
  async undoUnrecorded(): Promise<void> {
    if (this.#historyQuery === undefined || !this.#hasUnrecordedStatements) return
    const { sql, params } = this.#historyQuery
    const before = await this.#transaction.table(sql, params)
    await this.#transaction.exec('ROLLBACK TO kontiki_recorded')
    const after = await this.#transaction.table(sql, params)
    if (!isDeepStrictEqual(before.rows, after.rows)) throw unrecognizedStatementError()
  }
}

function unrecognizedStatementError(): Error {
  const problem =
    'a statement on the table of migrations was not recognized, so nothing was changed'
  return refusal(
    'this run of the Migrator',
    `${problem}; run it without plugins that change that table`,
  )
}
