/** `db.backup` through a handle that shares the member of another. */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { openStore } from 'kontiki'
import { RemoteServer } from 'kontiki/internal/api/sharing/index.js'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { openDriver } from '../../src/engine/driver.ts'
import { type Database, defineDatabase, openDatabase } from '../../src/index.ts'
import { newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const migrations = ['CREATE TABLE t (x)']
const timeoutMs = 60_000

async function alone(dataDir: string): Promise<Database> {
  const db = await openDatabase({ dataDir, migrations, timeoutMs })
  onTestFinished(() => db.close())
  return db
}

async function inStore(dataDir: string): Promise<Database> {
  const machines = { other: defineDatabase(), app: defineDatabase({ migrations }) }
  const store = await openStore({ dataDir, machines, timeoutMs })
  onTestFinished(() => store.close())
  return store.machines.app
}

test.each([alone, inStore])("a worker's backup has the latest write: %o", async (open) => {
  const dataDir = newFolder()
  const holder = await open(dataDir)
  const worker = await open(dataDir)
  await holder.run('INSERT INTO t VALUES (1)')
  const path = join(newFolder(), 'copy.sqlite')
  await worker.backup(path)
  const plain = openDriver(path)
  onTestFinished(() => plain.close())
  expect(plain.prepare('SELECT x FROM t').all()).toEqual([[1n]])
  expect(await holder.get('UPDATE t SET x = x + 1 RETURNING x')).toEqual({ x: 2 })
})

test('a worker writes no backup while its member lags', async () => {
  const dataDir = newFolder()
  await alone(dataDir)
  const worker = await alone(dataDir)
  await worker.run('INSERT INTO t VALUES (1)')
  const { status } = RemoteServer.prototype
  const lagging = vi.spyOn(RemoteServer.prototype, 'status')
  onTestFinished(() => lagging.mockRestore())
  lagging.mockImplementation(function (this: RemoteServer<unknown>) {
    return { ...status.call(this), lastApplied: 1 }
  })
  const folder = newFolder()
  const backup = worker.backup(join(folder, 'copy.sqlite'), { timeoutMs: 1000 })
  await expect(backup).rejects.toMatchObject({ code: 'TIMEOUT' })
  expect(readdirSync(folder)).toEqual([])
})
