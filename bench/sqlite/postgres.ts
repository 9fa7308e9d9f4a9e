/** The inserts and transactions of the benchmark `sqlite`, in PostgreSQL. */
import type pg from 'pg'
import { closedLoop, type Measured } from '../load/loops.mjs'
import { inTransaction } from './postgres-transaction.ts'
import { nextAccounts, type SqlLoad } from './sql-loads.ts'

export function measurePostgres(pool: pg.Pool, load: SqlLoad): Promise<Measured> {
  // With a name, each connection prepares a statement once.
  const insert = { name: 'insert', text: 'INSERT INTO items (data) VALUES ($1)' }
  const operation =
    load.kind === 'insert'
      ? () => pool.query({ ...insert, values: ['x'.repeat(200)] })
      : () => transfer(pool, ...nextAccounts(load))
  return closedLoop({ ...load, operation })
}

/** Locks the row that it reads. With `SERIALIZABLE`, most transactions on one row would fail. */
function transfer(pool: pg.Pool, from: number, to: number): Promise<void> {
  return inTransaction(pool, async (client) => {
    const run = (text: string, ...values: number[]) => client.query({ name: text, text, values })
    const { rows } = await run('SELECT balance FROM accounts WHERE id = $1 FOR UPDATE', from)
    await run('UPDATE accounts SET balance = $1 WHERE id = $2', rows[0].balance - 1, from)
    await run('UPDATE accounts SET balance = balance + 1 WHERE id = $1', to)
  })
}
