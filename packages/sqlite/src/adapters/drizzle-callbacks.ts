/** The callbacks of Drizzle's driver `sqlite-proxy`. */
import type { Database } from '../client/database.ts'
import { refusal, type SqlError } from '../engine/errors.ts'
import type { Params, Table } from '../engine/values.ts'
import { transactionControl } from './session.ts'

export type DrizzleMethod = 'run' | 'all' | 'values' | 'get'

/** What Drizzle expects of a driver; the result of `run` also has `changes`. */
export interface DrizzleResult extends Omit<Table, 'rows'> {
  rows: unknown[]
}

/** Builds Drizzle's result. Copies the counters' getters: reading one could cause a conflict. */
export function drizzleResult(
  table: Table,
  method?: DrizzleMethod,
  rows: readonly unknown[] = table.rows,
): DrizzleResult {
  const result = Object.defineProperties({}, Object.getOwnPropertyDescriptors(table))
  return Object.assign(result, { rows: method === 'get' ? rows[0] : rows }) as DrizzleResult
}

export function sharedConnectionError(sql: string): SqlError {
  const advice = 'create the ORM with drizzle(db) of kontiki/drizzle, and call its transaction()'
  return refusal(`${sql.toUpperCase()} on a connection that all callers share`, advice)
}

/**
 * Returns the first two arguments for `drizzle` of `drizzle-orm/sqlite-proxy`.
 *
 * @deprecated Use `drizzle` of `kontiki/drizzle`. These callbacks cannot see which transaction a
 * statement belongs to, so `transaction()` is refused.
 */
export function drizzleCallbacks(
  db: Database,
): [
  (sql: string, params: Params, method: DrizzleMethod) => Promise<DrizzleResult>,
  (batch: { sql: string; params: Params; method: DrizzleMethod }[]) => Promise<DrizzleResult[]>,
] {
  return [
    async (sql, params, method) => {
      if (transactionControl(sql) !== null) throw sharedConnectionError(sql)
      return drizzleResult(await db.table(sql, params), method)
    },
    async (batch) => {
      return (await db.tables(batch)).map((table, i) => drizzleResult(table, batch[i]?.method))
    },
  ]
}
