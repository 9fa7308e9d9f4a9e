/**
 * The transactions of Drizzle. A nested transaction is a savepoint with a proxy of its own, so it
 * can refuse statements after its end. They would otherwise become part of the outer transaction.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { parseForeignKeys } from '../client/foreign-keys.ts'
import type { OpenTransaction } from '../client/transaction.ts'
import { refusal } from '../engine/errors.ts'
import type { Params, Table } from '../engine/values.ts'
import { alreadyOpen, noResult, transactionControl } from './session.ts'

type Held = Pick<OpenTransaction, 'table' | 'commit' | 'rollback'>

/** The nested transaction whose callback is running. */
const running = new AsyncLocalStorage<DrizzleTransaction>()

export class DrizzleTransaction {
  readonly #begin: () => Promise<Held>
  readonly #outermost: DrizzleTransaction
  #held: Held | null = null
  /** Resolves when the nested transactions have ended. Savepoints cannot overlap. */
  #nested: Promise<unknown> = Promise.resolve()
  #savepoints = 0
  /** After a raw COMMIT, Drizzle's own commit has the same outcome. */
  #commit: Promise<void> | null = null
  /** A `PRAGMA foreign_keys` between a raw COMMIT and the next BEGIN. */
  #pragma: string | null = null

  constructor(begin: () => Promise<Held>, outermost?: DrizzleTransaction) {
    this.#begin = begin
    this.#outermost = outermost ?? this
  }

  /** Runs a statement, which may be Drizzle's `begin`, `commit` or `rollback`. */
  async table(sql: string, params?: Params): Promise<Table> {
    const control = transactionControl(sql)
    if (control === 'begin') {
      if (this.#held !== null) throw alreadyOpen()
      this.#held = await this.#begin()
      return this.#pragma === null ? noResult : this.#held.table(this.#pragma)
    }
    // The commit must not store half of a nested transaction.
    for (let awaited: unknown; control === 'commit' && awaited !== this.#nested; ) {
      awaited = this.#nested
      await awaited
    }
    const held = this.#held
    if (held === null) return this.#afterEnd(sql).then(() => noResult)
    if (control === null) return held.table(sql, params)
    this.#held = null
    const end = held[control]()
    this.#commit = control === 'commit' && this === this.#outermost ? end : null
    await end
    return noResult
  }

  async #afterEnd(sql: string): Promise<void> {
    const control = transactionControl(sql)
    // Drizzle also rolls back after a failed commit.
    if (control === 'rollback') return
    if (control === 'commit' && this.#commit !== null) return this.#commit
    if (parseForeignKeys(sql) === null) throw refusal('this call', 'its transaction has ended')
    this.#pragma = sql
  }

  /** Passes a nested transaction to `run`, when the earlier nested transactions have ended. */
  nest<Result>(run: (nested: DrizzleTransaction) => Promise<Result>): Promise<Result> {
    // A nested callback that uses the outer object would otherwise wait for itself.
    const caller = running.getStore() ?? this
    const isInside = caller.#outermost === this.#outermost && caller.#held !== null
    const parent = isInside && this.#held !== null ? caller : this
    const nested = new DrizzleTransaction(() => parent.#savepoint(), this.#outermost)
    const result = parent.#nested.then(() => running.run(nested, run, nested))
    parent.#nested = result.catch(() => {})
    return result
  }

  async #savepoint(): Promise<Held> {
    const name = `kontiki_${++this.#outermost.#savepoints}`
    const send = async (verb: string): Promise<void> => void (await this.table(`${verb} ${name}`))
    await send('SAVEPOINT')
    return {
      table: (sql, params) => this.table(sql, params),
      commit: () => send('RELEASE'),
      rollback: () => send('ROLLBACK TO').then(() => send('RELEASE')),
    }
  }
}
