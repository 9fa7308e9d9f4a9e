/** A transaction in PostgreSQL, for the benchmarks that compare with it. */
import type pg from 'pg'

/** Runs an action on one connection of the pool. Commits, or rolls back if the action throws. */
export async function inTransaction(
  pool: pg.Pool,
  action: (client: pg.PoolClient) => Promise<void>,
): Promise<void> {
  const client = await pool.connect()
  try {
    await client.query('BEGIN')
    await action(client)
    await client.query('COMMIT')
  } catch (error) {
    await client.query('ROLLBACK')
    throw error
  } finally {
    client.release()
  }
}
