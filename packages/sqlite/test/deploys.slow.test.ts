/** `store.ready()` and `store.health()` cover the databases beside the store. */
import { connectStore, type MemberStore } from 'kontiki'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { provideDriver } from '../../../scripts/sqlite/driver.ts'
import { Instances } from '../../../test/harness/instances.ts'
import { defineDatabase } from '../src/index.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const first = "CREATE TABLE users (email); INSERT INTO users VALUES ('same'), ('same')"
const wrong = 'CREATE UNIQUE INDEX emails ON users (email)'
const program = (...migrations: string[]) => ({ machines: { db: defineDatabase({ migrations }) } })

test('a failing migration stops a member and a client, until the rollback', async () => {
  const instances = new Instances()
  const bad = await instances.open('a', { size: 1, ...program(first, wrong) })
  await expect(bad.ready()).rejects.toThrow(/migration 2: UNIQUE/)
  expect(bad.health()).toEqual({ ok: false, reason: expect.stringMatching(/machines.db.*UNIQUE/) })
  const client = connectStore({ servers: bad.server.address, ...program(first, wrong) })
  onTestFinished(() => client.close())
  await expect(client.ready()).rejects.toThrow(/migration 2: UNIQUE/)
  await instances.close(bad)
  const [old] = await instances.ready('a', { size: 1, ...program(first) })
  expect(old?.health()).toEqual({ ok: true, reason: null })
})

test('the first instance with a new database is ready before the others have it', async () => {
  const instances = new Instances()
  const [a] = await instances.ready('abc')
  await instances.close(a as MemberStore)
  const [again] = await instances.ready('a', program(first))
  expect(again?.server.status().features?.active?.names).not.toContain('machines.db@1')
})
