/** A member whose database could not be synced does not trust that file again. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { openAdmin } from 'kontiki'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import type { Place } from '../../../../test/releases/programs.ts'
import { newPlaces } from '../../../../test/releases/recordings.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { openDatabase } from '../../src/index.ts'
import { HelperPool } from '../../src/member/helper-pool.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

async function open(place: Place) {
  const migrations = ['CREATE TABLE t (x); INSERT INTO t VALUES (1)']
  const db = await openDatabase({ ...place, migrations, bootstrap: true, timeoutMs: 60_000 })
  onTestFinished(() => db.close())
  await db.ready()
  return db
}

test('after an I/O error of a checkpoint, the next start fetches a copy', async () => {
  const places = await newPlaces('a', 'b', 'c')
  const place = places[0] as Place
  const [db] = await Promise.all([open(place), ...places.slice(1).map(open)])
  const stopped = new Promise<Error>((resolve) => db.server.on('error', resolve))
  const failure = Object.assign(new Error('disk I/O error'), { code: 'SQLITE_IOERR' })
  const { run } = HelperPool.prototype
  const spy = vi.spyOn(HelperPool.prototype, 'run')
  spy.mockImplementation(function (this: HelperPool, ...given) {
    return given[0][0] === 'checkpoint' ? Promise.reject(failure) : run.apply(this, given)
  })
  onTestFinished(() => spy.mockRestore())
  const admin = openAdmin({ servers: db.server.address })
  onTestFinished(() => admin.close())
  admin.takeSnapshot(db.server.address).catch(() => {})
  expect((await stopped).message).toContain('failed to sync')
  await db.close()
  spy.mockRestore()
  const again = await open(place)
  await waitFor('the repair', () => existsSync(join(place.dataDir, 'machines.damaged')))
  expect(await again.all('SELECT x FROM t')).toEqual([{ x: 1 }])
})
