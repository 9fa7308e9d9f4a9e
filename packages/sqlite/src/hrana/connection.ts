/** What a client takes for its connection to SQLite: a transaction, and `PRAGMA foreign_keys`. */
import type { OperationSettings } from 'kontiki'
import type { CallClock } from 'kontiki/internal/api/calls/index.js'
import type { Database } from '../client/database.ts'
import { clockOf } from '../client/statements.ts'
import type { TransactionSettings } from '../client/transaction-settings.ts'
import type { Table } from '../engine/values.ts'
import { type Doubts, type RequestEnd, StreamKeys } from '../foreign-keys/stream-keys.ts'
import { noResult, Session } from '../session/session.ts'
import { answerTuning } from '../session/tuning.ts'
import { droppedTable } from '../sql/dropped-table.ts'
import { kindOf, refusal, SqlError } from '../sql/errors.ts'
import { parsePragma } from '../sql/pragma.ts'
import { tokensOf } from '../sql/sql-text.ts'
import { EarlierFailure, StatementError } from './errors.ts'
import { readInTransaction } from './large-query.ts'
import type { Rebuilds } from './rebuilds.ts'
import type { BoundStatement } from './results.ts'
import type { Statement } from './statement.ts'
import { type Open, type State, TransactionState } from './transaction-state.ts'

/** What the connections of one handler share. */
export interface SharedState {
  readonly db: Database
  readonly settings: TransactionSettings
  readonly rebuilds: Rebuilds
  readonly doubts: Doubts
}

const autocommit: State = { kind: 'autocommit' }

export class Connection {
  readonly clock: CallClock
  readonly #shared: SharedState
  readonly #session: Session<StreamKeys>
  readonly #callSettings: OperationSettings
  readonly #state = new TransactionState()
  /** Clients read `PRAGMA busy_timeout` back. It has no effect. */
  #busyTimeoutMs = 0

  /** The signal ends the running statement, and rolls the transaction back. */
  constructor(shared: SharedState, signal: AbortSignal) {
    this.clock = clockOf(shared.db)
    this.#shared = shared
    this.#callSettings = { timeoutMs: shared.settings.timeoutMs, signal }
    this.#session = new Session(
      shared.db,
      shared.settings,
      new StreamKeys(shared.doubts, this.clock),
    )
  }

  get isAutocommit(): boolean {
    return this.#state.isAutocommit
  }

  get hasOpenTransaction(): boolean {
    return this.#state.current.kind === 'open'
  }

  /** `nextSql` is the statement that the same request runs next, if this one succeeds. */
  async run(statement: Statement, bound: BoundStatement, nextSql?: string): Promise<Table> {
    const state = this.#state.current
    const { kind } = statement
    if (kind === 'rollback' && state.kind !== 'autocommit') {
      await this.rollback()
      return noResult
    }
    this.#admit(statement)
    if (kind === 'tuning') return this.#tune(statement.sql)
    if (state.kind !== 'open') return await this.#runAlone(statement, bound, nextSql)
    try {
      return await this.#runInTransaction(state, statement, bound)
    } catch (error) {
      const isOfStatement = error instanceof SqlError || error instanceof StatementError
      const isLost = !isOfStatement || state.transaction.hasConflict
      if (isLost && this.hasOpenTransaction) await this.abort(error)
      throw error
    }
  }

  /** Whether `runTogether` gives a statement the effect that it has in a transaction. */
  canRunTogether({ kind }: Statement): boolean {
    if (this.#callSettings.signal?.aborted) return false
    return kind === 'query' || kind === 'write'
  }

  /** Runs the statements between BEGIN and COMMIT as one write. */
  runTogether(statements: readonly BoundStatement[]): Promise<Table[]> {
    return this.#session.tablesInSteps(statements, this.#callSettings)
  }

  /** Records that a transaction could not begin, or that `runTogether` has failed. */
  failBegin(error: unknown): Promise<void> {
    return this.#rollBackInto({ kind: 'beginFailed', error })
  }

  /** Rolls the transaction back, although the client still takes it for open. */
  abort(error: unknown): Promise<void> {
    return this.#rollBackInto({ kind: 'aborted', error })
  }

  async rollback(): Promise<void> {
    if (this.#state.current.kind !== 'autocommit') await this.#rollBackInto(autocommit)
  }

  /** Follows the last statement of a request, and the closing of the stream. */
  endRequest(end: RequestEnd): void {
    if (end !== 'leave') this.#state.endRequest(end === 'close')
    this.#session.foreignKeys.endRequest(end)
  }

  #tune(sql: string): Table {
    const pragma = parsePragma(sql)
    if (pragma?.name !== 'busy_timeout') return answerTuning(sql) ?? noResult
    if (pragma.value !== null) this.#busyTimeoutMs = Math.max(0, Number(pragma.value) | 0)
    return { ...noResult, columns: ['timeout'], rows: [[this.#busyTimeoutMs]] }
  }

  /** Enters the state in which a statement runs. Throws if it belongs to a failed transaction. */
  #admit({ kind }: Statement): void {
    const state = this.#state.current
    if (state.kind === 'open' || state.kind === 'autocommit') return
    if (state.kind === 'ended' && kind === 'query') return
    const isBegin = kind === 'begin' || kind === 'beginReadOnly'
    const mayBegin = state.kind === 'beginFailed' || state.kind === 'ended'
    if (state.kind === 'clean' || (isBegin && mayBegin)) {
      this.#state.enter(autocommit)
      return
    }
    const { error } = state
    if (state.kind === 'aborted' && kind === 'commit') {
      this.#state.enter({ kind: 'commitFailed', error })
    }
    throw kind === 'commit' || state.kind === 'beginFailed' ? error : new EarlierFailure(error)
  }

  async #rollBackInto(next: State): Promise<void> {
    const state = this.#state.current
    this.#state.enter(next)
    if (state.kind === 'open') await state.transaction.rollback()
  }

  async #runAlone(statement: Statement, bound: BoundStatement, nextSql?: string): Promise<Table> {
    const { kind } = statement
    const { sql, params } = bound
    switch (kind) {
      case 'begin':
      case 'beginReadOnly':
        await this.#begin(kind === 'beginReadOnly', null)
        return noResult
      case 'savepoint':
        await this.#begin(false, [])
        return await this.run(statement, bound)
      case 'commit':
      case 'rollback':
        throw new SqlError('SQLITE_ERROR', `cannot ${kind} - no transaction is active`)
      case 'release':
      case 'rollbackTo':
        throw new SqlError('SQLITE_ERROR', `no such savepoint: ${savepointName(sql)}`)
    }
    if (statement.readsCounters) {
      const advice = 'use RETURNING, or put both statements into one transaction'
      throw refusal('last_insert_rowid() or changes() outside of a transaction', advice)
    }
    const { rebuilds } = this.#shared
    try {
      if (statement.verb === 'drop' && droppedTable(sql) !== null)
        return await rebuilds.drop(this.#session, sql, nextSql ?? '', this.#callSettings)
      return await this.#session.table(sql, params, this.#callSettings)
    } catch (error) {
      if (kind === 'query' && kindOf(error) === 'remoteLimit') {
        return await readInTransaction(this.#shared.db, bound, this.#callSettings)
      }
      if (rebuilds.takeRename(error, sql)) return noResult
      throw error
    }
  }

  async #begin(isReadOnly: boolean, savepoints: Open['savepoints']): Promise<void> {
    try {
      const transaction = await this.#session.begin(this.#callSettings)
      this.#state.enter({ kind: 'open', transaction, isReadOnly, savepoints })
    } catch (error) {
      await this.failBegin(error)
      throw error
    }
  }

  async #runInTransaction(open: Open, statement: Statement, bound: BoundStatement): Promise<Table> {
    const { transaction } = open
    switch (statement.kind) {
      case 'begin':
      case 'beginReadOnly':
        throw new SqlError('SQLITE_ERROR', 'cannot start a transaction within a transaction')
      case 'commit':
        await this.#commit(open)
        return noResult
      case 'savepoint':
      case 'release':
      case 'rollbackTo':
        await transaction.exec(bound.sql)
        if (followSavepoint(open.savepoints, statement) === 0) await this.#commit(open)
        return noResult
      case 'query':
        // A transaction refuses what differs by server, such as EXPLAIN and `sqlite_version()`.
        if (!open.isReadOnly || !statement.readsNoRows || statement.readsCounters) break
        return await this.#shared.db.table(bound.sql, bound.params, this.#callSettings)
      case 'write':
        if (open.isReadOnly) {
          throw new StatementError('SQLITE_READONLY', 'a read-only transaction cannot write')
        }
    }
    return await transaction.table(bound.sql, bound.params)
  }

  async #commit({ transaction }: Open): Promise<void> {
    try {
      await transaction.commit()
      this.#state.enter(autocommit)
    } catch (error) {
      await this.#rollBackInto({ kind: 'commitFailed', error })
      throw error
    }
  }
}

function savepointName(sql: string): string {
  return tokensOf(sql).at(-1)?.name ?? ''
}

/** Updates the list of savepoints after a statement has succeeded. Returns how many remain. */
function followSavepoint(savepoints: string[] | null, { kind, sql }: Statement): number | null {
  if (savepoints === null) return null
  const name = savepointName(sql)
  if (kind === 'savepoint') savepoints.push(name)
  else savepoints.length = savepoints.lastIndexOf(name) + (kind === 'release' ? 0 : 1)
  return savepoints.length
}
