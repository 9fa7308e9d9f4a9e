/** A backup that succeeds can be restored, and `kontiki restore` refuses a corrupt database. */
import { createHash } from 'node:crypto'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { openAdmin, openStore } from 'kontiki'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { restoreCommand } from '../../../server/src/commands/backup.ts'
import { openDriver } from '../../src/engine/driver.ts'
import { type Database, defineDatabase, openDatabase } from '../../src/index.ts'
import { newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const timeoutMs = 60_000
const backupCount = Number(process.env.BACKUPS ?? 10)

/** Runs `kontiki restore`, and returns its warnings. */
async function restore(backup: Buffer, dataDir: string, ...flags: string[]): Promise<string> {
  const file = `${dataDir}.backup`
  writeFileSync(file, backup)
  const stdout = vi.spyOn(process.stdout, 'write').mockReturnValue(true)
  const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true)
  try {
    await restoreCommand().parseAsync([file, '--data-dir', dataDir, ...flags], { from: 'user' })
    return stderr.mock.calls.join()
  } finally {
    stdout.mockRestore()
    stderr.mockRestore()
  }
}

/** Overwrites bytes as if the server had sent them, so that the backup's checksum is right. */
function altered(backup: Buffer, offset: number, text: string): Buffer {
  const content = Buffer.from(backup.subarray(0, -32))
  content.write(text, offset)
  return Buffer.concat([content, createHash('sha256').update(content).digest()])
}

test("a restore checks each of a store's databases", async () => {
  const migrations = [
    `CREATE TABLE t (name UNIQUE, city); CREATE INDEX by_city ON t (lower(city));
    INSERT INTO t VALUES ('Heyerdahl', 'Larvik')`,
  ]
  const dataDir = newFolder()
  const machines = { app: defineDatabase(), crew: defineDatabase({ migrations }) }
  const store = await openStore({ dataDir, machines, timeoutMs })
  onTestFinished(() => store.close())
  await store.machines.crew.ready()
  const admin = openAdmin({ dataDir })
  onTestFinished(() => admin.close())
  const backup = await buffer(admin.backup())
  const newTarget = (): string => join(newFolder(), 'data')
  expect(await restore(backup, newTarget())).toBe('')

  const target = newTarget()
  const row = backup.indexOf('HeyerdahlLarvik')
  const badPage = altered(backup, row - 4080, 'x'.repeat(100))
  await expect(restore(badPage, target, '--allow-inconsistent')).rejects.toThrow(
    'is damaged: the database crew',
  )
  const digit = backup.lastIndexOf(',"hasFiles"') - 1
  const otherEntry = altered(backup, digit, String.fromCharCode(backup.readUInt8(digit) ^ 1))
  await expect(restore(otherEntry, target)).rejects.toThrow('its last write is entry')
  const badIndex = altered(backup, row, 'M')
  await expect(restore(badIndex, target)).rejects.toThrow(
    /missing from index.*--allow-inconsistent/,
  )
  expect(existsSync(target)).toBe(false)

  expect(await restore(badIndex, target, '--allow-inconsistent')).toContain('missing from index')
  expect(await restore(altered(backup, row, 'HeyerdahlN'), newTarget())).toContain('index by_city')
})

/** The accounts span several chunks of a snapshot, so that a torn copy splits a transfer. */
const bank = `CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance, photo);
  CREATE INDEX by_balance ON accounts (balance);
  CREATE TABLE transfers (id INTEGER PRIMARY KEY, source, target);
  WITH n (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT 500)
  INSERT INTO accounts SELECT i, 1000, zeroblob(3000) FROM n`

async function transfer(db: Database, id: number): Promise<void> {
  const source = (id * 7919) % 499
  const target = (id * 31) % 500
  const sql = 'UPDATE accounts SET balance = balance + ?, photo = ? WHERE id = ?'
  const photo = Buffer.alloc((id * 613) % 9000, id)
  await db.batch([
    { sql, params: [-1, photo, source] },
    { sql, params: [1, photo, target] },
    { sql: 'INSERT INTO transfers VALUES (?, ?, ?)', params: [id, source, target] },
  ])
}

async function checkRestoredBank(dataDir: string, acknowledged: number): Promise<void> {
  const db = await openDatabase({ dataDir, timeoutMs })
  try {
    expect(await db.all('PRAGMA integrity_check')).toEqual([{ integrity_check: 'ok' }])
    const unexplained = `SELECT id FROM (SELECT id, balance FROM accounts
      UNION ALL SELECT source, 1 FROM transfers UNION ALL SELECT target, -1 FROM transfers)
      GROUP BY id HAVING sum(balance) <> 1000`
    expect(await db.all(unexplained)).toEqual([])
    const totals = `SELECT sum(balance) AS money,
      (SELECT count(*) FROM transfers WHERE id <= ?) AS acknowledged FROM accounts`
    expect(await db.get(totals, [acknowledged])).toEqual({ money: 500_000, acknowledged })
  } finally {
    await db.close()
  }
}

/** Repeats each load until the work has ended. */
async function beside<Result>(loads: (() => unknown)[], work: Promise<Result>): Promise<Result> {
  let isWorking = true
  const ended = work.finally(() => {
    isWorking = false
  })
  const repeat = async (load: () => unknown): Promise<void> => {
    for (; isWorking; await sleep(2)) await load()
  }
  const [result] = await Promise.all([ended, ...loads.map(repeat)])
  return result
}

test(`${backupCount} backups beside writes and checkpoints are intact`, async ({ annotate }) => {
  const dataDir = newFolder()
  // A server waits for several election timeouts between two copies.
  const raft = { electionTimeoutMinMs: 100, electionTimeoutMaxMs: 150, heartbeatIntervalMs: 20 }
  const db = await openDatabase({ dataDir, migrations: [bank], raft, timeoutMs })
  onTestFinished(() => db.close())
  await db.ready()
  const admin = openAdmin({ dataDir })
  onTestFinished(() => admin.close())
  const checkpointer = openDriver(join(dataDir, 'machines/main/1.sqlite'))
  onTestFinished(() => checkpointer.close())
  checkpointer.exec('PRAGMA synchronous = OFF')
  const counts = { transfers: 0, queries: 0, checkpoints: 0 }
  const slowQuery = 'SELECT count(*) FROM accounts a, accounts b, accounts c WHERE c.id < ?'
  const loads = [
    () => transfer(db, ++counts.transfers),
    () => db.get(slowQuery, [++counts.queries % 10]),
    () => {
      checkpointer.exec('PRAGMA wal_checkpoint(PASSIVE)')
      counts.checkpoints += 1
    },
  ]
  const target = join(newFolder(), 'data')
  for (let i = 0; i < backupCount; i++) {
    const acknowledged = counts.transfers
    const backup = await beside(loads, buffer(admin.backup()))
    expect(await restore(backup, target)).toBe('')
    await checkRestoredBank(target, acknowledged)
    rmSync(target, { recursive: true })
  }
  await annotate(JSON.stringify(counts))
}, 1_200_000)
