// Returns the free pages of a database to the file system, by exporting it and importing it again.
// Rowids, AUTOINCREMENT counters and the record of migrations are kept. `PRAGMA freelist_count`
// shows the number of free pages.
//
// 1. For each full-text table t, run INSERT INTO t (t) VALUES ('optimize'), which frees its space.
// 2. Stop all traffic to the database, including workers, scheduled tasks and an ORM's migrator,
//    and leave the members running. A write during the next step can be lost.
// 3. In one member, run `await shrinkDatabase(db, 'exports')`. Each member needs free space of four
//    times the exported file, and the folder needs eight times its size.
// 4. Resume the traffic, and delete the files compact-* in that folder.
//
// After a failure, remove its cause, and call the function again with the same folder. While the
// view unfinished_shrink exists, your rows are only in the export that the view names. If the
// import refuses a definition, no row has been deleted yet: replace it in a migration first.
//
// For standalone servers, stop their clients, export the database with the shell, and import the
// file into a new cluster. That cluster does not get the store's keys and users.
import { randomUUID } from 'node:crypto'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { openDatabase } from 'kontiki/sqlite'

/** @typedef {import('kontiki/sqlite').Database} Database */

/**
 * @param {Database} db A database of a member, not of a remote client.
 * @param {string} folder An existing folder for the export, which must survive a restart.
 */
export async function shrinkDatabase(db, folder) {
  /** @param {unknown} id */
  const exportPath = (id) => join(folder, `compact-${id}.sqlite`)

  if (!(await db.get("SELECT 1 FROM sqlite_schema WHERE name = 'unfinished_shrink'"))) {
    const id = randomUUID()
    await db.backup(exportPath(id))

    // Try all steps on a scratch database, before any row is deleted.
    const dataDir = join(folder, `compact-check-${id}`)
    const scratch = await openDatabase({ dataDir, timeoutMs: 60_000 })
    try {
      await scratch.import(exportPath(id))
      await dropTables(scratch, id)
      await scratch.import(exportPath(id))
    } finally {
      await scratch.close()
      await rm(dataDir, { recursive: true })
    }
    await dropTables(db, id)
  }
  const unfinished = await db.get('SELECT id FROM unfinished_shrink')
  await db.import(exportPath(unfinished?.id))
}

/**
 * Replaces all tables by a view that names their export. The import removes that view.
 * @param {Database} db
 * @param {string} id
 */
async function dropTables(db, id) {
  const tables = await db.all(`SELECT format('DROP TABLE "%w"', name) AS sql FROM pragma_table_list
    WHERE type IN ('virtual', 'table') AND name NOT GLOB 'sqlite_*' AND name NOT GLOB '_kontiki_*'
    ORDER BY type DESC`)
  await db.transaction(
    async (tx) => {
      await tx.run('PRAGMA foreign_keys = OFF')
      await tx.run(`CREATE VIEW unfinished_shrink AS SELECT '${id}' AS id`)
      await tx.batch(tables.map(({ sql }) => ({ sql: String(sql) })))
    },
    { timeoutMs: 60_000 },
  )
}
