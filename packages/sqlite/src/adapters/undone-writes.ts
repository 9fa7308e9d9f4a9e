/**
 * Refuses the commit of Drizzle or Knex if the rollback of a nested transaction has undone a write
 * from outside of it. Unlike TypeORM and Sequelize, they show to which level a statement belongs.
 */
import type { OpenTransaction } from '../client/transaction.ts'
import type { Table } from '../engine/values.ts'
import { overlapError, writesRows } from './nested-rollbacks.ts'

/** The savepoints of the nested transactions whose object or callback has sent a statement. */
export type Savepoints = readonly string[]

const savepointStatement = /^(SAVEPOINT|RELEASE|ROLLBACK TO)(?: SAVEPOINT)? (\w+);?$/

export class UndoneWrites {
  /** For each open savepoint, the writes from outside that have followed it. */
  readonly #open = new Map<string, Savepoints[]>()
  #undone: Savepoints[] = []

  /** Follows a statement of the transaction. Call it in the order in which the statements run. */
  watch(sql: string, own: Savepoints, running: Promise<Table>): Promise<Table> {
    if (this.#open.size + own.length === 0) return running
    const [, verb, name = ''] = savepointStatement.exec(sql) ?? []
    const writes = this.#open.get(name)
    if (verb === 'SAVEPOINT' && own.includes(name)) this.#open.set(name, [])
    else this.#open.delete(name)
    const others = [...this.#open].filter(([savepoint]) => !own.includes(savepoint))
    return running.then((table) => {
      if (verb === 'ROLLBACK TO' && writes !== undefined) {
        // A write that an inner rollback has undone is not missed after its own rollback.
        this.#undone = [...this.#undone.filter((one) => !one.includes(name)), ...writes]
      } else if (others.length > 0 && writesRows(sql)) {
        for (const [, following] of others) following.push(own)
      }
      return table
    })
  }

  /** Ends the outermost transaction. */
  end(
    transaction: Pick<OpenTransaction, 'commit' | 'rollback'>,
    how: 'commit' | 'rollback',
  ): Promise<void> {
    const isRefused = how === 'commit' && this.#undone.length > 0
    this.#open.clear()
    this.#undone = []
    if (!isRefused) return transaction[how]()
    return transaction.rollback().then(() => Promise.reject(overlapError()))
  }
}
