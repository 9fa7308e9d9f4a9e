/** The counters right after an import, which replaces the internal rows that they depend on. */
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { openDriver } from '../../src/engine/driver.ts'
import { encode } from '../../src/engine/values.ts'
import { newFolder } from '../copy.ts'
import { requireDriver, SimulatedCopy } from '../transactions/simulated.ts'

beforeEach(requireDriver)

const insert = "INSERT INTO items VALUES ('a'), ('b'), ('c')"

async function openImported(): Promise<SimulatedCopy> {
  const path = join(newFolder(), 'plain.sqlite')
  const plain = openDriver(path)
  plain.exec('CREATE TABLE items (name); CREATE TABLE counts (count CHECK (count > 0), id)')
  plain.close()
  const copy = new SimulatedCopy()
  await copy.db.import(path)
  return copy
}

test.each([true, false])(
  'a migration without foreign keys has both counters (after a sync: %s)',
  async (hasSynced) => {
    const copy = await openImported()
    if (hasSynced) await copy.file.sync(0)
    const record = 'INSERT INTO counts VALUES (changes(), last_insert_rowid())'
    await copy.propose(['migrate', 1, `PRAGMA foreign_keys = OFF; ${insert}; ${record}`])
    expect(await copy.rows('SELECT * FROM counts')).toEqual([[3, 3]])
  },
)

test('a trial has the exact changes()', async () => {
  const { file } = await openImported()
  const record = 'INSERT INTO counts VALUES (changes(), 0)'
  const command = encode(['batch', [insert, [], null], [record, [], null]])
  const request = { kind: 'write', ticket: 'a', place: 'helper', timeoutMs: 1000, command } as const
  expect(await file.requests.answer(request)).toEqual(['passed'])
})
