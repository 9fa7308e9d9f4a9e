/** Workers of the last release and of the current code take over one member from each other. */
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { Program, Workplace } from '../harness/running.ts'
import { provideDriver } from '../rigs/sqlite/driver.ts'
import { root } from '../tidy/tree.ts'
import { installRelease } from './libraries.ts'

/** Counts its visits in a key and in a table until SIGTERM, and then prints all three counts. */
const worker = `
  import { openStore } from 'kontiki'
  import { defineDatabase } from 'kontiki/sqlite'
  const machines = { db: defineDatabase({ migrations: ['CREATE TABLE visits (at)'] }) }
  const store = await openStore({ dataDir: process.argv[1], machines, timeoutMs: 60_000 })
  const { db } = store.machines
  let [isRunning, own] = [true, 0]
  process.once('SIGTERM', () => (isRunning = false))
  while (isRunning) {
    await store.lock('turn', async () => {
      const { value = 0 } = (await store.get('visits')) ?? {}
      await db.transaction((tx) => tx.run('INSERT INTO visits VALUES (?)', [value]))
      await store.put('visits', value + 1, { ttl: '1d' })
    }, { ttl: '10m' })
    console.error('visit', ++own)
  }
  const { rows } = await db.get('SELECT count(*) AS rows FROM visits')
  console.log(JSON.stringify({ own, rows, key: (await store.get('visits')).value }))
  await store.close()`

beforeAll(provideDriver, 900_000)

test('a reload and its rollback keep a lock exclusive, and apply each write once', async () => {
  const workplace = new Workplace()
  onTestFinished(() => workplace.remove())
  const visits = (one: Program) => one.errors.filter((line) => line.startsWith('visit')).length
  const works = (one: Program) => one.says(new RegExp(`^visit ${visits(one) + 3}$`))
  const start = async (library: string): Promise<Program> => {
    const command = [process.execPath, '--input-type=module', '-e', worker, workplace.folder]
    // In its own folder, a package can be imported by its name.
    const program = new Program(command, { cwd: library })
    onTestFinished(async () => void (await program.kill()))
    await works(program)
    return program
  }
  let total = 0
  const stop = async (program: Program): Promise<unknown> => {
    program.signal('SIGTERM')
    const { status, stdout, stderr } = await program.end()
    expect(status, stderr).toBe(0)
    const { own, ...stored } = JSON.parse(stdout)
    total += own
    return stored
  }
  const old = installRelease()
  // The newest worker takes over. One old worker stays, so that no new feature becomes active.
  const [first, staying, upgraded] = [await start(old), await start(old), await start(root)]
  await stop(first)
  await Promise.all([works(staying), works(upgraded)])
  await stop(upgraded)
  await works(staying)
  expect(await stop(staying)).toEqual({ rows: total, key: total })
})
