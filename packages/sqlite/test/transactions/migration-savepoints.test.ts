/** The transactions of an ORM's migration are savepoints, whose rollback can undo other writes. */
import { beforeEach, expect, test } from 'vitest'
import { Migration } from '../../src/adapters/migration-scope.ts'
import { requireDriver, SimulatedCopy } from './simulated.ts'

beforeEach(requireDriver)

async function beginMigration() {
  const { db } = new SimulatedCopy({ migrations: ['CREATE TABLE t (name)'] })
  await db.ready()
  const names = async () => (await db.table('SELECT name FROM t')).rows.flat()
  return { migration: new Migration(await db.begin()), names }
}

const insert = 'INSERT INTO t VALUES (?)'

test.each(['an earlier transaction', 'a later transaction', 'no transaction'])(
  'a migration is refused if a rollback has undone a write of %s',
  async (writer) => {
    const { migration, names } = await beginMigration()
    const earlier = writer === 'an earlier transaction' ? await migration.begin() : null
    const failing = await migration.begin()
    const later = writer === 'a later transaction' ? await migration.begin() : null
    const good = earlier ?? later
    await (good ?? migration).table(insert, ['good'])
    await good?.commit()
    await failing.rollback()
    await expect(migration.finish()).rejects.toThrow('has undone concurrent writes')
    expect(await names()).toEqual([])
  },
)

test('a rollback beside reads undoes only its own writes', async () => {
  const { migration, names } = await beginMigration()
  await migration.table(insert, ['before'])
  const failing = await migration.begin()
  await failing.table(insert, ['undone'])
  await migration.table('SELECT * FROM t')
  await failing.rollback()
  const good = await migration.begin()
  await good.table(insert, ['after'])
  await good.commit()
  await migration.finish()
  expect(await names()).toEqual(['before', 'after'])
})
