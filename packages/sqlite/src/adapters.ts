/** Adapters for the query builders Kysely and Drizzle. They import neither library. */
import type { Database } from './database.ts'
import { refusal } from './errors.ts'
import type { Params, Table } from './values.ts'

type DrizzleMethod = 'run' | 'all' | 'values' | 'get'

/** What Drizzle expects of a driver; the result of `run` also has `changes`. */
interface DrizzleResult extends Omit<Table, 'rows'> {
  rows: unknown[]
}

/**
 * Returns the first two arguments for `drizzle` of `drizzle-orm/sqlite-proxy`.
 *
 * @example
 * ```ts
 * const orm = drizzle(...drizzleCallbacks(db), { schema })
 * ```
 */
export function drizzleCallbacks(
  db: Database,
): [
  (sql: string, params: Params, method: DrizzleMethod) => Promise<DrizzleResult>,
  (batch: { sql: string; params: Params; method: DrizzleMethod }[]) => Promise<DrizzleResult[]>,
] {
  const shaped = (table: Table, method?: DrizzleMethod): DrizzleResult => {
    return { ...table, rows: (method === 'get' ? table.rows[0] : table.rows) as unknown[] }
  }
  return [
    async (sql, params, method) => shaped(await db.table(sql, params), method),
    async (batch) => (await db.tables(batch)).map((table, i) => shaped(table, batch[i]?.method)),
  ]
}

interface KyselyConnection {
  executeQuery<Shape>(query: {
    sql: string
    parameters: readonly unknown[]
  }): Promise<{ rows: Shape[]; numAffectedRows: bigint; insertId: bigint }>
  streamQuery(): never
}

/** A `Dialect` of Kysely. */
export interface KyselyDialect<Adapter, Introspector, Compiler, Kysely> {
  createAdapter(): Adapter
  createIntrospector(kysely: Kysely): Introspector
  createQueryCompiler(): Compiler
  createDriver(): Record<'init' | 'releaseConnection' | 'destroy', () => Promise<void>> &
    Record<`${'begin' | 'commit' | 'rollback'}Transaction`, () => Promise<void>> & {
      acquireConnection(): Promise<KyselyConnection>
    }
}

/**
 * Returns a dialect for Kysely. The second argument is the module `kysely`.
 *
 * @example
 * ```ts
 * const builder = new kysely.Kysely<Tables>({ dialect: kyselyDialect(db, kysely) })
 * ```
 */
export function kyselyDialect<Adapter, Introspector, Compiler, Kysely>(
  db: Database,
  kysely: {
    SqliteAdapter: new () => Adapter
    SqliteIntrospector: new (kysely: Kysely) => Introspector
    SqliteQueryCompiler: new () => Compiler
  },
): KyselyDialect<Adapter, Introspector, Compiler, Kysely> {
  const connection: KyselyConnection = {
    async executeQuery<Shape>({ sql, parameters }: { sql: string; parameters: unknown }) {
      const { rows, changes, lastInsertRowid } = await db.run<Shape>(sql, parameters as Params)
      return { rows, numAffectedRows: BigInt(changes), insertId: BigInt(lastInsertRowid) }
    },
    streamQuery() {
      throw refusal('a stream', 'read pages with LIMIT')
    },
  }
  const nothing = async (): Promise<void> => {}
  const refuse = async (): Promise<void> => {
    throw refusal('an interactive transaction', 'use a batch or a procedure')
  }
  return {
    createAdapter: () => new kysely.SqliteAdapter(),
    createIntrospector: (instance) => new kysely.SqliteIntrospector(instance),
    createQueryCompiler: () => new kysely.SqliteQueryCompiler(),
    createDriver: () => ({
      acquireConnection: async () => connection,
      ...{ init: nothing, releaseConnection: nothing, destroy: nothing },
      ...{ beginTransaction: refuse, commitTransaction: refuse, rollbackTransaction: refuse },
    }),
  }
}
