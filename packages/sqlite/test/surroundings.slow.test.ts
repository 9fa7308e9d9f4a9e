/** A database in a process whose working directory changes, or that has no temporary folder. */
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { provideDriver } from '../../../scripts/sqlite/driver.ts'
import { Program } from '../../../test/harness/running.ts'
import { Engine } from '../src/engine/engine.ts'
import { newFolder } from './copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const entry = new URL('../dist/index.js', import.meta.url).href

test('a relative directory still works after chdir, also in a helper process', async () => {
  const source = `
    import { openDatabase } from '${entry}'
    const migrations = ['CREATE TABLE t (x); INSERT INTO t VALUES (1), (2)']
    const db = await openDatabase({ dataDir: 'data', migrations, timeoutMs: 60_000 })
    process.chdir('/')
    await db.run('INSERT INTO t SELECT a.x FROM t a, t b')
    console.log(await db.get('SELECT count(*) AS n FROM t a, t b'))
    await db.close()`
  const command = [process.execPath, '--input-type=module', '-e', source]
  const ended = await new Program(command, { cwd: newFolder() }).ended
  expect(ended).toMatchObject({ status: 0, stdout: '{ n: 36 }\n' })
})

test("a server's writes keep temporary data in memory, because the root can be read-only", () => {
  const { driver } = new Engine(join(newFolder(), 'db'), { role: 'server' }).connection
  onTestFinished(() => driver.close())
  const inMemory = 2n
  expect(driver.prepare('PRAGMA temp_store').get()).toEqual([inMemory])
})
