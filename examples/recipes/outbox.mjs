// Adds a job if, and only if, a SQL transaction commits. A queue cannot participate in that
// transaction, so the job is first a row in the table `outbox`, and is then moved to its queue.
//
//   startOutbox(store, db) // in every instance, with `outboxMigration` among the migrations
//   const row = await db.transaction(async (tx) => {
//     await tx.run('INSERT INTO users VALUES (?)', ['ada'])
//     return await addToOutbox(tx, 'mails', { to: 'ada@example.com' })
//   })
//   await moveRow(store, db, row).catch(console.error) // if this fails, the task moves the row
//
// Until its row has been moved, `queue.get(row.id)` returns null at once, even with `wait`.
import { randomUUID } from 'node:crypto'

/** @import { Store } from 'kontiki' */
/** @import { Database } from 'kontiki/sqlite' */
/** @typedef {{ id: string, queue: string, input: string }} OutboxRow */

export const outboxMigration = 'CREATE TABLE outbox (id TEXT PRIMARY KEY, queue TEXT, input TEXT)'

/**
 * Inserts a job within a transaction, and resolves with its row.
 * @param {Pick<Database, 'run'>} tx
 * @param {string} queue
 * @param {unknown} input
 * @returns {Promise<OutboxRow>}
 */
export async function addToOutbox(tx, queue, input) {
  // Each row needs a new id, because a queue drops a second job with the same id as a duplicate.
  const row = { id: randomUUID(), queue, input: JSON.stringify(input) }
  await tx.run('INSERT INTO outbox VALUES (?, ?, ?)', [row.id, row.queue, row.input])
  return row
}

/**
 * Moves a committed row to its queue. After a crash between the two steps, the row is moved again.
 * The queue ignores that duplicate, unless the job has failed or its `keep` time has passed.
 * @param {Store} store
 * @param {Database} db
 * @param {OutboxRow} row
 */
export async function moveRow(store, db, { id, queue, input }) {
  await store.queue(queue).add(JSON.parse(input), { id })
  await db.run('DELETE FROM outbox WHERE id = ?', [id])
}

/**
 * Moves the rows that a crash or an outage has left behind. A row that `add` rejects stays in the
 * table, and does not delay the others. Do not call this for each request, because concurrent
 * calls all move the same rows.
 * @param {Store} store
 * @param {Database} db
 */
export async function moveOutbox(store, db) {
  const rows = /** @type {OutboxRow[]} */ (await db.all('SELECT * FROM outbox LIMIT 1000'))
  const moves = await Promise.allSettled(rows.map((row) => moveRow(store, db, row)))
  const failed = moves.find((move) => move.status === 'rejected')
  if (failed) throw failed.reason
}

/**
 * Runs `moveOutbox` every minute in one instance. Resolves when the store is closed.
 * @param {Store} store
 * @param {Database} db
 */
export function startOutbox(store, db) {
  return store.every('outbox', '* * * * *', () => moveOutbox(store, db))
}
