/** Gives ORMs and the shell what they expect of SQLite: a connection with BEGIN and COMMIT. */
import type { OperationSettings } from 'kontiki'
import type { Database } from '../client/database.ts'
import {
  type InteractiveTransaction,
  type OpenTransaction,
  parseForeignKeys,
  type TransactionSettings,
} from '../client/transaction.ts'
import { refusal, SqlError } from '../engine/errors.ts'
import { isRead, tokensOf } from '../engine/sql-text.ts'
import type { Params, Table } from '../engine/values.ts'

/** A migration may pause between its statements, and other instances wait for its end. */
export const migrationSettings: TransactionSettings = { timeoutMs: 600_000, holdMs: 600_000 }

/** What a program sets with PRAGMA. The sessions of one ORM share it, like one connection. */
export interface Pragmas {
  foreignKeys: boolean
}

export const noResult: Table = { columns: [], rows: [], changes: 0, lastInsertRowid: 0 }

export const foreignKeysOff = 'PRAGMA foreign_keys = OFF'

/** Runs statements in its open transaction if it has one, and otherwise one by one. */
export class Session {
  readonly #db: Database
  readonly #settings: TransactionSettings
  readonly #pragmas: Pragmas
  #transaction: OpenTransaction | null = null

  constructor(
    db: Database,
    settings: TransactionSettings = {},
    pragmas: Pragmas = { foreignKeys: true },
  ) {
    this.#db = db
    this.#settings = settings
    this.#pragmas = pragmas
  }

  get inTransaction(): boolean {
    return this.#transaction !== null
  }

  async begin(settings: TransactionSettings = {}): Promise<void> {
    if (this.#transaction !== null) {
      throw new SqlError('SQLITE_ERROR', 'a transaction is already open; nest one with SAVEPOINT')
    }
    const transaction = await this.#db.begin({ ...this.#settings, ...settings })
    try {
      if (!this.#pragmas.foreignKeys) await transaction.exec(foreignKeysOff)
    } catch (error) {
      await transaction.rollback()
      throw error
    }
    this.#transaction = transaction
  }

  async commit(): Promise<void> {
    const transaction = this.#transaction
    if (transaction === null) throw new SqlError('SQLITE_ERROR', 'no transaction is open')
    this.#transaction = null
    await transaction.commit()
  }

  /** Does nothing without a transaction, because ORMs also call it after a failed commit. */
  async rollback(): Promise<void> {
    const transaction = this.#transaction
    this.#transaction = null
    await transaction?.rollback()
  }

  /** Like `table`, and the statement may also be BEGIN, COMMIT or ROLLBACK. */
  async execute(sql: string, params?: Params, settings?: OperationSettings): Promise<Table> {
    const control = transactionControl(sql)
    if (!this.inTransaction && needsEarlierInsert(sql)) {
      const advice = 'put BEGIN before the insert, and COMMIT after this statement'
      throw refusal('last_insert_rowid() outside of a transaction', `it would be 0; ${advice}`)
    }
    if (control === null) return this.table(sql, params, settings)
    await this[control]()
    return noResult
  }

  /** Runs one statement. `PRAGMA foreign_keys` outside of a transaction applies to later ones. */
  async table(sql: string, params?: Params, settings?: OperationSettings): Promise<Table> {
    // The database does not know the setting of this session.
    if (/^\s*pragma\s+foreign_keys[\s;]*$/i.test(sql)) {
      return { ...noResult, columns: ['foreign_keys'], rows: [[Number(this.#pragmas.foreignKeys)]] }
    }
    const foreignKeys = parseForeignKeys(sql)
    if (foreignKeys === 'on') this.#pragmas.foreignKeys = true
    if (this.#transaction !== null) return this.#transaction.table(sql, params, settings)
    if (foreignKeys !== null) {
      this.#pragmas.foreignKeys = foreignKeys === 'on'
      return noResult
    }
    if (this.#pragmas.foreignKeys || isRead(sql)) return this.#db.table(sql, params, settings)
    // With foreign keys on, DROP TABLE and DELETE would cascade against the program's wish.
    const withoutKeys = async (tx: InteractiveTransaction): Promise<Table> => {
      await tx.exec(foreignKeysOff)
      return tx.table(sql, params)
    }
    return this.#db.transaction(withoutKeys, { ...this.#settings, ...settings })
  }

  /** Runs a statement and ignores its result, so a changed result is no conflict. */
  async exec(sql: string, params?: Params): Promise<void> {
    await (this.#transaction?.exec(sql, params) ?? this.table(sql, params))
  }
}

/** Returns what a statement does to the whole transaction; null for any other statement. */
export function transactionControl(sql: string): 'begin' | 'commit' | 'rollback' | null {
  if (sql.length > 1000 || !/\b(begin|commit|end|rollback)\b/i.test(sql)) return null
  const names = tokensOf(sql).map(({ name }) => name)
  const words = names.join(' ').replace(/( ;)+$/, '')
  if (/^begin( deferred| immediate| exclusive)?( transaction)?$/.test(words)) return 'begin'
  if (/^(commit|end)( transaction)?$/.test(words)) return 'commit'
  return /^rollback( transaction)?$/.test(words) ? 'rollback' : null
}

function needsEarlierInsert(sql: string): boolean {
  if (!/last_insert_rowid/i.test(sql)) return false
  const words = tokensOf(sql).map(({ text }) => text)
  return words[0] !== 'create' && words.includes('last_insert_rowid')
}

/** Throws unless an adapter has received a database. A forgotten `await` is the usual mistake. */
export function checkDatabase(adapter: string, db: Database): void {
  if (typeof db?.table === 'function') return
  const wanted = 'the result of `await openDatabase(…)` or of `connectDatabase(…)`'
  throw new SqlError('BAD_INPUT', `${adapter} needs a database of Kontiki: ${wanted}`)
}
