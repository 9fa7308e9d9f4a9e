/** The connection of the shell, whose scripts contain BEGIN and COMMIT. */
import type { OperationSettings } from 'kontiki'
import type { Database } from '../client/database.ts'
import type { OpenTransaction } from '../client/transaction.ts'
import { needsEarlierInsert } from '../engine/counters.ts'
import { refusal, SqlError } from '../engine/errors.ts'
import { parseForeignKeys } from '../engine/pragma.ts'
import type { Params, Table } from '../engine/values.ts'
import {
  alreadyOpenError,
  noResult,
  openSession,
  type Session,
  transactionControl,
} from './session.ts'

/** Runs statements in its open transaction if it has one, and otherwise one by one. */
export class ShellSession {
  readonly #session: Session
  #transaction: OpenTransaction | null = null

  constructor(db: Database) {
    this.#session = openSession(db, {})
  }

  get inTransaction(): boolean {
    return this.#transaction !== null
  }

  async execute(sql: string, params?: Params, settings?: OperationSettings): Promise<Table> {
    const transaction = this.#transaction
    const control = transactionControl(sql)
    if (transaction === null && needsEarlierInsert(sql)) {
      const advice = 'put BEGIN before the insert, and COMMIT after this statement'
      throw refusal('last_insert_rowid() outside of a transaction', `it would be 0; ${advice}`)
    }
    if (parseForeignKeys(sql) === 'on') this.#session.foreignKeys.set('on')
    if (control === null) return (transaction ?? this.#session).table(sql, params, settings)
    if (control === 'begin') {
      if (transaction !== null) throw alreadyOpenError()
      this.#transaction = await this.#session.begin()
    } else if (transaction !== null) {
      this.#transaction = null
      await transaction[control]()
    } else if (control === 'commit') throw new SqlError('SQLITE_ERROR', 'no transaction is open')
    return noResult
  }
}
