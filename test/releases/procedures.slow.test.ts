/** SQL procedures during a rolling upgrade, its rollback, and afterwards. */
import { randomUUID } from 'node:crypto'
import * as sqlite from '@kontiki/sqlite'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../harness/waiting.ts'
import { provideDriver } from '../rigs/sqlite/driver.ts'
import { loadRelease } from './libraries.ts'
import type { Place } from './programs.ts'
import { newPlaces } from './recordings.ts'

beforeAll(provideDriver, 900_000)

const column = { type: Date }
const add = (tx: sqlite.Transaction, value: string) => tx.run('INSERT INTO t VALUES (?)', [value])
const procedures = {
  stamp: { 1: (tx: sqlite.Transaction) => add(tx, `${new Date().toJSON()} ${Math.random()}`) },
  compare: { 1: (tx: sqlite.Transaction) => add(tx, String(column.type === Date)) },
  register: { 1: (tx: sqlite.Transaction) => add(tx, randomUUID()) },
}

test('both releases give a procedure the same rows', { timeout: 180_000 }, async () => {
  const last = (await loadRelease()).sqlite
  const places = await newPlaces('a', 'b', 'c')
  const open = async (release: typeof sqlite, place: Place) => {
    const migrations = ['CREATE TABLE t (x)']
    const db = await release.openDatabase({ ...place, bootstrap: true, migrations, procedures })
    onTestFinished(() => db.close())
    return db
  }
  const members = await Promise.all(places.map((place) => open(last, place)))
  const callEach = async (): Promise<void> => {
    for (const db of members) for (const name of ['stamp', 'compare']) await db.call(name)
    const rows = await Promise.all(members.map((db) => db.all('SELECT x FROM t')))
    expect(rows).toEqual([rows[0], rows[0], rows[0]])
    expect(rows[0]).not.toContainEqual({ x: 'false' })
  }
  const deploy = async (release: typeof sqlite, positions: readonly number[]): Promise<void> => {
    for (const at of positions) {
      await members[at]?.close()
      members[at] = await open(release, places[at] as Place)
      await callEach()
    }
  }
  await callEach()
  await deploy(sqlite, [0, 1])
  await deploy(last, [1, 0])
  await deploy(sqlite, [0, 1, 2])

  const [db = expect.fail()] = members
  const activeNames = () => db.server.status().features?.active?.names ?? []
  await waitFor('the activation', () => activeNames().includes('disk.revision-7'))
  await expect(db.call('register')).rejects.toThrow('not deterministic')
  await callEach()
})
