/** The types of SQL rows and parameters. */
import { openStore } from 'kontiki'
import {
  type BatchStatement,
  type Database,
  defineDatabase,
  type GivenParams,
  type Params,
  type SqlValue,
  type Transaction,
} from 'kontiki/sqlite'
import { expectTypeOf } from 'vitest'

interface User {
  id: number
  name: string
}

const select = 'SELECT id, name FROM users'

export async function rowsHaveSqlValuesByDefault(): Promise<void> {
  const store = await openStore({ dataDir: 'data', machines: { db: defineDatabase() } })
  expectTypeOf(await store.machines.db.all(select)).toEqualTypeOf<Record<string, SqlValue>[]>()
}

export async function rowsHaveTheGivenShape(db: Database): Promise<void> {
  expectTypeOf(await db.all<User>(select)).toEqualTypeOf<User[]>()
  expectTypeOf((await db.run<User>(select)).rows[0]).toEqualTypeOf<User | undefined>()
  const user = await db.get<User>(select)
  expectTypeOf(user?.name).toEqualTypeOf<string | undefined>()
  // @ts-expect-error: there may be no row
  void user.name
  // @ts-expect-error: the shape has no such column
  void user?.email
}

export async function aTransactionReturnsTheResultOfItsCallback(db: Database): Promise<void> {
  expectTypeOf(await db.transaction((tx) => tx.all<User>(select))).toEqualTypeOf<User[]>()
  // @ts-expect-error: the transaction commits when the callback returns
  await db.transaction((tx) => tx.commit())
}

export async function parametersAreSqlValues(db: Database): Promise<void> {
  await db.run('VALUES (?, ?, ?, ?, ?, ?)', [1, 2n, 'three', null, true, new Uint8Array()])
  await db.run('VALUES (:name)', { name: 'Ada' })
  // @ts-expect-error: SQLite has no dates
  await db.run('VALUES (?)', [new Date()])
  // @ts-expect-error: a single parameter needs an array too
  await db.run('VALUES (?)', 'Ada')
}

export async function namedParametersCanHaveAnInterface(db: Database, user: User): Promise<void> {
  const sql = 'VALUES (:id, :name)'
  await db.run(sql, user)
  await db.batch([{ sql, params: user }])
  await db.transaction((tx) => tx.exec(sql, user))
  expectTypeOf(await db.all<User>(sql, user)).toEqualTypeOf<User[]>()
}

export function aProcedureAcceptsAnInterface(tx: Transaction, user: User): void {
  tx.run('VALUES (:id, :name)', user)
}

export function programsCanReadParameters(params: Params, statement: BatchStatement): void {
  type Value = SqlValue | boolean
  expectTypeOf(params).toEqualTypeOf<readonly Value[] | Readonly<Record<string, Value>>>()
  expectTypeOf(statement.params).toEqualTypeOf<Params | undefined>()
}

export function mocksCanReadParameters(params: Parameters<Database['get']>[1]): unknown {
  expectTypeOf(params).toEqualTypeOf<GivenParams | undefined>()
  return params && 'length' in params ? params.length : params?.id
}
