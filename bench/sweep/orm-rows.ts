/** The groups of the ORMs: large inserts, a large result and a long transaction. */
import { equal } from 'node:assert/strict'
import { prismaAdapter } from 'kontiki/sqlite'
import { openOwnDatabase, PlainDatabase, requireNodeSqlite } from './databases.ts'
import { createItems, itemOf, rowsIn } from './items.ts'
import { loadPackage, requirePackage, type Untyped } from './orm-packages.ts'
import {
  type OpenOrm,
  openDrizzle,
  openKnex,
  openKysely,
  openSequelize,
  openTypeorm,
} from './orms.ts'
import { listOf, repeat, textOf, timeoutMs } from './repetition.ts'
import type { SweepGroup } from './sweep-group.ts'
import type { Trial } from './trial.ts'

const sizes = { size: 25_000, step: 500 }

const installedOrms = {
  kysely: openKysely,
  knex: openKnex,
  typeorm: openTypeorm,
  sequelize: openSequelize,
}

export const ormGroups: readonly SweepGroup[] = [
  ormGroup('drizzle', openDrizzle),
  ...Object.entries(installedOrms).map(([name, open]) => ({
    ...ormGroup(name, open),
    checkInstalled: () => requirePackage(name),
  })),
  {
    name: 'orm-prisma',
    ...sizes,
    checkInstalled: () => requirePackage('.generated'),
    measure: measurePrisma,
  },
]

function ormGroup(name: string, open: OpenOrm): SweepGroup {
  const peer = { name: `${name} on node:sqlite`, checkInstalled: requireNodeSqlite }
  return { name: `orm-${name}`, ...sizes, peer, measure: (trial, n) => measureOrm(trial, n, open) }
}

async function measureOrm(trial: Trial, n: number, open: OpenOrm): Promise<void> {
  const db = trial.isKontiki
    ? await openOwnDatabase(trial, [createItems])
    : new PlainDatabase(trial, [createItems])
  const orm = await open(db, trial)
  await trial.time('insert, 500 in a call', () =>
    repeat(n / 500, 1, () => orm.add(listOf(500, itemOf))),
  )
  // The first scan starts a helper process, and has a row of its own.
  await db.get('SELECT sum(stock) FROM items')
  await trial.time('all rows', async () => equal((await orm.all()).length, n))
  await trial.time('n/25 inserts in a transaction', () =>
    orm.transaction((tx) => repeat(n / 25, 1, (at) => orm.add([itemOf(at)], tx))),
  )
  equal(await rowsIn(db), n + n / 25)
}

async function measurePrisma(trial: Trial, n: number): Promise<void> {
  const db = await openOwnDatabase(trial, [
    `CREATE TABLE User (
      id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE, visits INTEGER DEFAULT 0,
      born DATETIME, isAdmin BOOLEAN, large BIGINT, price DECIMAL, score REAL, photo BLOB,
      data JSONB
    )`,
  ])
  const { PrismaClient } = loadPackage(trial, './node_modules/.generated')
  const prisma = new PrismaClient({ adapter: prismaAdapter(db) })
  await trial.time('insert, 500 in a call', () =>
    repeat(n / 500, 1, (call) => {
      const data = listOf(500, (at) => ({ name: textOf(call * 500 + at) }))
      return prisma.user.createMany({ data })
    }),
  )
  await db.get('SELECT sum(visits) FROM User')
  await trial.time('all rows', async () => equal((await prisma.user.findMany()).length, n))
  const insertSingly = (tx: Untyped) =>
    repeat(n / 25, 1, (at) => tx.user.create({ data: { name: String(at) } }))
  await trial.time('n/25 inserts in a transaction', () =>
    prisma.$transaction(insertSingly, { timeout: timeoutMs }),
  )
  equal(await rowsIn(db, 'User'), n + n / 25)
}
