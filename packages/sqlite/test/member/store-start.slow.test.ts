/** The start of a database in a store. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connectStore, openStore } from 'kontiki'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { defineDatabase } from '../../src/index.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

async function open() {
  const dataDir = mkdtempSync(join(tmpdir(), 'kontiki-start-'))
  onTestFinished(() => rmSync(dataDir, { recursive: true, force: true }))
  const servers = { a: `127.0.0.1:${(await freePorts(1))[0]}` }
  const machines = { db: defineDatabase({ migrations: ['CREATE TABLE notes (text)'] }) }
  const settings = { servers, timeoutMs: 60_000 }
  const store = await openStore({ ...settings, id: 'a', dataDir, bootstrap: true, machines })
  onTestFinished(() => store.close())
  return { store, settings }
}

test('the migrations run without a statement', async () => {
  const { settings } = await open()
  const client = connectStore({ ...settings, machines: { db: defineDatabase() } })
  onTestFinished(() => client.close())
  const sql = "SELECT name FROM sqlite_schema WHERE name = 'notes'"
  expect(await waitFor('the table', () => client.machines.db.get(sql))).toEqual({ name: 'notes' })
})

test('ready waits until the member has caught up, and rejects once it is closed', async () => {
  const { store } = await open()
  const { db } = store.machines
  await db.ready()
  const behind = { ...store.server.status(), notCurrent: 'a has not caught up' }
  const status = vi.spyOn(store.server, 'status').mockReturnValue(behind)
  await expect(db.ready({ timeoutMs: 1000 })).rejects.toMatchObject({ code: 'TIMEOUT' })
  const ended = db.ready().catch((error) => error)
  await store.close()
  status.mockRestore()
  expect(await ended).toMatchObject({ code: 'CLOSED' })
})
