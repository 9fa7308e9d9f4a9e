/** The migrator for the folders that `drizzle-kit generate` writes. */
import type { MigrationConfig, MigrationMeta, readMigrationFiles } from 'drizzle-orm/migrator'
import type { Database } from '../../client/database.ts'
import { checkLineEnds } from '../../client/hidden-sql.ts'
import { quotedName } from '../../engine/driver.ts'
import {
  checkDatabase,
  migrationSettings,
  migratorTimeout,
  transactionControl,
} from '../../session/session.ts'
import { droppedTable, renamedTo } from '../../sql/dropped-table.ts'
import { kindOf, refusal } from '../../sql/errors.ts'
import { foreignKeysOff, foreignKeysOn, parseForeignKeys } from '../../sql/pragma.ts'
import { statementsOf } from '../../sql/sql-text.ts'
import { type ModuleLoader, sessionsByOrm } from './driver.ts'

type Reader = Pick<Database, 'all'>

export async function migrateDrizzle(
  load: ModuleLoader,
  orm: { readonly $client: Database },
  config: MigrationConfig,
): Promise<void> {
  const db = orm.$client
  checkDatabase('migrate', db)
  const migrator = load<{ readMigrationFiles: typeof readMigrationFiles }>('drizzle-orm/migrator')
  const migrations = migrator.readMigrationFiles(config)
  const table = quotedName(config.migrationsTable ?? '__drizzle_migrations')
  const pending = (reader: Reader) => pendingMigrations(reader, table, migrations)
  const columns = 'id SERIAL PRIMARY KEY, hash text NOT NULL, created_at numeric'
  await db.run(`CREATE TABLE IF NOT EXISTS ${table} (${columns})`, [], migratorTimeout)
  if ((await pending(db)).length === 0) return
  const hasKeysOff = sessionsByOrm.get(orm)?.foreignKeys.setting === 'off'
  const keys = hasKeysOff ? foreignKeysOff : foreignKeysOn
  const runNext = (count: number): Promise<void> =>
    db.transaction(async (tx) => {
      for (const { sql, hash, folderMillis } of (await pending(tx)).slice(0, count)) {
        for (const statement of [keys, ...withOffForRebuilds(sql.flatMap(statementsToRun))]) {
          // SQLite would ignore the ON, because the migration is a transaction.
          if (!hasKeysOff || parseForeignKeys(statement) !== 'on') await tx.exec(statement)
        }
        await tx.exec(`INSERT INTO ${table} (hash, created_at) VALUES (?, ?)`, [hash, folderMillis])
      }
    }, migrationSettings)
  try {
    await runNext(Infinity)
  } catch (error) {
    if (kindOf(error) !== 'lostCascade') throw error
    // Retry with one transaction per migration, since only some want foreign keys off. Give up if
    // the timestamps are out of order: a migration older than the last recorded would be skipped.
    const times = (await pending(db)).map((one) => one.folderMillis)
    if (times.some((time, i) => time <= (times[i - 1] ?? -1))) throw error
    for (const _ of times) await runNext(1)
  }
}

/** Throws if a migration has not run, and is older than one that has, as after a merge. */
async function pendingMigrations(
  reader: Reader,
  table: string,
  migrations: readonly MigrationMeta[],
): Promise<MigrationMeta[]> {
  const rows = await reader.all(`SELECT hash, created_at FROM ${table}`, [], migratorTimeout)
  const hashes = new Set(rows.map((row) => row.hash))
  const times = new Set(rows.map((row) => Number(row.created_at)))
  const latest = Math.max(...times)
  const nameOf = (time: number) => `the migration with "when": ${time} in meta/_journal.json`
  for (const { hash, folderMillis } of migrations) {
    if (folderMillis > latest || times.has(folderMillis) || hashes.has(hash)) continue
    const record = `INSERT INTO ${table} (hash, created_at) VALUES ('${hash}', ${folderMillis})`
    const remedy = `to run it, raise that value above ${latest}; to skip it, run ${record}`
    throw refusal(nameOf(folderMillis), `it has not run, but a newer one has; ${remedy}`)
  }
  const pending = migrations.filter(({ folderMillis }) => folderMillis > latest)
  for (const [i, { sql, folderMillis }] of pending.entries()) {
    const later = pending.slice(i + 1).flatMap((one) => one.sql)
    for (const script of sql) checkLineEnds(nameOf(folderMillis), script, later)
  }
  return pending
}

/** Splits a migration, and drops COMMIT and BEGIN: `PRAGMA foreign_keys` works without them. */
function statementsToRun(script: string): string[] {
  return statementsOf(script).filter((sql) => {
    const control = transactionControl(sql)
    return control !== 'begin' && control !== 'commit'
  })
}

/**
 * Makes a migration's OFF cover all its rebuilds. Drizzle Kit writes one OFF for all of them, but
 * puts the ON after the first.
 */
function withOffForRebuilds(statements: readonly string[]): string[] {
  let hasOff = false
  let isOnAgain = false
  return statements.flatMap((sql, at) => {
    const setting = parseForeignKeys(sql)
    hasOff ||= setting === 'off'
    if (setting !== null) isOnAgain = hasOff && setting === 'on'
    const dropped = isOnAgain ? droppedTable(sql) : null
    const isRebuild = dropped !== null && dropped === renamedTo(statements[at + 1] ?? '')
    return isRebuild ? [foreignKeysOff, sql, foreignKeysOn] : sql
  })
}
