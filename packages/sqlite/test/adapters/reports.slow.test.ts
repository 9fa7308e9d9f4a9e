/** What the adapters report in errors. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as sqliteProxy from 'drizzle-orm/sqlite-proxy'
import { beforeAll, expect, test, vi } from 'vitest'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { openDrizzle } from '../../src/adapters/drizzle/driver.ts'
import { drizzle, migrate } from '../../src/drizzle.ts'
import { checkBinding } from '../../src/engine/driver.ts'
import { prismaAdapter } from '../../src/index.ts'
import { Copy, newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

test("Drizzle's migrate refuses a merged branch's older migration, with remedies", async () => {
  const { db } = new Copy()
  const deploy = (times: Record<string, number>): Promise<void> => {
    const folder = newFolder()
    const entries = Object.entries(times).map(([tag, when]) => ({ tag, when }))
    mkdirSync(join(folder, 'meta'))
    writeFileSync(join(folder, 'meta/_journal.json'), JSON.stringify({ entries }))
    for (const { tag } of entries) {
      writeFileSync(join(folder, `${tag}.sql`), `CREATE TABLE ${tag} (id)`)
    }
    return migrate(drizzle(db), { migrationsFolder: folder })
  }
  await deploy({ first: 1000, deployed: 3000 })
  const merged = deploy({ first: 1000, deployed: 3000, merged: 2000, next: 4000 })
  await expect(merged).rejects.toThrow(/"when": 2000 .* refused.* above 3000/)
  await expect(db.all('SELECT * FROM next')).rejects.toThrow('no such table')
  await deploy({ first: 1000, deployed: 3000, merged: 3001 })
  expect(await db.all('SELECT * FROM merged')).toEqual([])

  const skipping = () => deploy({ first: 1000, old: 2500, deployed: 3000 })
  const message = await skipping().catch((error) => error.message)
  await db.run(/INSERT .*/.exec(message)?.[0] ?? '')
  await skipping()
  await expect(db.all('SELECT * FROM old')).rejects.toThrow('no such table')
})

test.each([
  ['1.0.0-rc.6', false],
  ['0.29.5', false],
  ['0.30.0', true],
  ['0.44.7', true],
])('the version %s of Drizzle is accepted: %s', (npmVersion, isAccepted) => {
  const load = (name: string) =>
    (name === 'drizzle-orm/version' ? { npmVersion } : sqliteProxy) as never
  const open = () => openDrizzle(load, new Copy().db)
  if (isAccepted) expect(open()).toHaveProperty('$client')
  else expect(open).toThrow('npm install drizzle-orm@0.45')
})

test('better-sqlite3 13 is refused on Node.js 20, which it would crash', () => {
  expect(() => checkBinding('13.2.0', '20.19.0')).toThrow('npm install better-sqlite3@12')
  checkBinding('12.11.1', '20.19.0')
  checkBinding('13.2.0', '22.12.0')
})

test.each([
  [undefined, 'numbers', "timestampFormat: 'unixepoch-ms'"],
  [undefined, 'mixed', "timestampFormat: 'unixepoch-ms'"],
  [undefined, 'strings', 1],
  ['iso8601', 'numbers', "timestampFormat: 'unixepoch-ms'"],
  ['unixepoch-ms', 'strings', "timestampFormat: 'iso8601'"],
  ['unixepoch-ms', 'numbers', 1],
  ['unixepoch-ms', 'mixed', 'convert them to the format unixepoch-ms'],
  ['iso8601', 'mixed', 'convert them to the format iso8601'],
] as const)('Prisma with the format %s and stored %s', async (timestampFormat, table, outcome) => {
  const [past, future] = [2020, 2100].map((year) => new Date(Date.UTC(year, 0)))
  const tables = {
    numbers: `(${Number(past)}), (${Number(future)})`,
    strings: `('${past?.toISOString()}'), ('${future?.toISOString()}')`,
    mixed: `(${Number(past)}), ('${future?.toISOString()}')`,
  }
  const migrations = Object.entries(tables).flatMap(([name, rows]) => [
    `CREATE TABLE "${name.toUpperCase()}" (at DATETIME)`,
    `INSERT INTO ${name} VALUES (NULL), ${rows}`,
  ])
  const adapter = await prismaAdapter(new Copy({ migrations }).db, { timestampFormat }).connect()
  const name = `\`main\`.\`${table.toUpperCase()}\``
  const sql = `DELETE FROM ${name} WHERE ${name}.\`at\` < ?`
  const query = { sql, args: ['2030-01-01T00:00:00.000Z'], argTypes: [{ scalarType: 'datetime' }] }
  const transaction = await adapter.startTransaction()
  for (const target of [transaction, adapter]) {
    if (outcome === 1) expect(await target.executeRaw(query)).toBe(1)
    else await expect(target.executeRaw(query)).rejects.toThrow(outcome)
    await transaction.rollback()
  }
})

test('with an explicit format, Prisma writes dates to a table that has the other', async () => {
  const table = 'CREATE TABLE Tag (id INTEGER PRIMARY KEY, at DATETIME DEFAULT CURRENT_TIMESTAMP)'
  const { db } = new Copy({ migrations: [`${table}; INSERT INTO Tag (id) VALUES (1)`] })
  const adapter = await prismaAdapter(db, { timestampFormat: 'unixepoch-ms' }).connect()
  const args = ['2030-01-01T00:00:00.000Z']
  const run = (sql: string) =>
    adapter.executeRaw({ sql, args, argTypes: [{ scalarType: 'datetime' }] })
  for (const filter of ['`t0`.`at` >= ?', 'at = ?', 'at NOT IN (?)'])
    await expect(run(`DELETE FROM Tag AS t0 WHERE ${filter}`)).rejects.toThrow('are strings')
  expect(await run('INSERT INTO `main`.`Tag` (`at`) VALUES (?) RETURNING `at` AS `at`')).toBe(1)
  expect(await run('UPDATE `Tag` SET `at` = ? WHERE `Tag`.`id` = 1 RETURNING `at`')).toBe(1)
})

test("Prisma's first transaction does not wait for the formats of the dates", async () => {
  const tables = Array.from({ length: 120 }, (_, i) => `CREATE TABLE t${i} (at DATETIME)`)
  const { db } = new Copy({ migrations: [`${tables.join(';')}; INSERT INTO t110 VALUES (5)`] })
  const reads = vi.spyOn(db, 'table')
  const adapter = await prismaAdapter(db).connect()
  expect(reads.mock.calls.length).toBeLessThan(10)
  reads.mockClear()
  await (await adapter.startTransaction()).rollback()
  expect(reads).not.toHaveBeenCalled()
  const purge = (table: string) =>
    adapter.executeRaw({
      sql: `DELETE FROM ${table} WHERE at < ?`,
      args: ['2030-01-01T00:00:00.000Z'],
      argTypes: [{ scalarType: 'datetime' }],
    })
  await expect(purge('t110')).rejects.toThrow('its stored dates are numbers')
  expect(await purge('t10')).toBe(0)
})

test.each(['arrive', 'can be read'])(
  'Prisma finds dates that %s after it connects',
  async (how) => {
    const { db } = new Copy({ migrations: ['CREATE TABLE t (at DATETIME)'] })
    if (how === 'can be read') vi.spyOn(db, 'table').mockRejectedValueOnce(new Error('no leader'))
    const adapter = await prismaAdapter(db).connect()
    await db.run('INSERT INTO t VALUES (5)')
    const argTypes = [{ scalarType: 'datetime' }]
    const purge = { sql: 'DELETE FROM t WHERE at < ?', args: ['2030-01-01'], argTypes }
    await expect(adapter.executeRaw(purge)).rejects.toThrow('its stored dates are numbers')
  },
)

test("the JSON of Prisma's error names the fields of a failed constraint", async () => {
  const { db } = new Copy({ migrations: ['CREATE TABLE users (email UNIQUE)'] })
  const adapter = await prismaAdapter(db).connect()
  const insert = { sql: 'INSERT INTO users VALUES (1), (1)', args: [], argTypes: [] }
  const json = await adapter.executeRaw(insert).then(String, JSON.stringify)
  expect(JSON.parse(json)).toMatchObject({ cause: { constraint: { fields: ['email'] } } })
})
