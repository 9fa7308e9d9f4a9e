/** A database in a process whose working directory changes, or that has no temporary folder. */
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { Program } from '../../../../test/harness/running.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { Engine } from '../../src/engine/engine.ts'
import { realEngineRuntime } from '../../src/engine/engine-runtime.ts'
import { openDatabase } from '../../src/index.ts'
import { newFolder } from '../copy.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const entry = new URL('../../dist/index.js', import.meta.url).href

test('a relative directory still works after chdir, also in a helper process', async () => {
  const source = `
    import { openDatabase } from '${entry}'
    const migrations = ['CREATE TABLE t (x); INSERT INTO t VALUES (1), (2)']
    const db = await openDatabase({ dataDir: 'data', migrations, timeoutMs: 60_000 })
    process.chdir('/')
    await db.run('INSERT INTO t SELECT a.x FROM t a, t b WHERE a.x LIKE a.x')
    console.log(await db.get('SELECT count(instr(a.x, b.x)) AS n FROM t a, t b'))
    await db.close()`
  const command = [process.execPath, '--input-type=module', '-e', source]
  const ended = await new Program(command, { cwd: newFolder() }).ended
  expect(ended).toMatchObject({ status: 0, stdout: '{ n: 36 }\n' })
})

test.each([false, true])('the working directory can be deleted, thread: %s', async (thread) => {
  const settings = { dataDir: newFolder(), thread, timeoutMs: 60_000 }
  const source = `
    import { rmdirSync } from 'node:fs'
    import { openDatabase } from '${entry}'
    const migrations = ['CREATE TABLE t (x); INSERT INTO t VALUES (1), (2)']
    const db = await openDatabase({ ...${JSON.stringify(settings)}, migrations })
    rmdirSync(process.cwd())
    console.log(await db.get('SELECT count(instr(a.x, b.x)) AS n FROM t a, t b'))
    await db.close()`
  const command = [process.execPath, '--input-type=module', '-e', source]
  const ended = await new Program(command, { cwd: newFolder() }).ended
  expect(ended, ended.stderr).toMatchObject({ status: 0, stdout: '{ n: 4 }\n' })
})

test('a data directory whose path is too long for SQLite is refused with the limit', async () => {
  const dataDir = join(newFolder(), ...Array(3).fill('x'.repeat(200)))
  const message = expect.stringContaining(`more than 504 bytes: ${dataDir}`)
  await expect(openDatabase({ dataDir })).rejects.toMatchObject({ code: 'UNUSABLE', message })
})

test("a server's writes keep temporary data in memory, because the root can be read-only", () => {
  const { driver } = new Engine(join(newFolder(), 'db'), {
    role: 'server',
    runtime: realEngineRuntime,
  }).connection
  onTestFinished(() => driver.close())
  const inMemory = 2n
  expect(driver.prepare('PRAGMA temp_store').get()).toEqual([inMemory])
})
