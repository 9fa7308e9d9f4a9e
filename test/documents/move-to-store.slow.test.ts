/** Follows the error of `openStore`, and the recipe's way from `openDatabase` and `openServer`. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { freePorts, Program } from '@kontiki/testing/internal/process/index.js'
import { expect, test } from 'vitest'
import { provideDriver } from '../rigs/sqlite/driver.ts'
import { readText } from '../tidy/tree.ts'
import { linkedProject } from './pages.ts'

const recipe = 'examples/recipes/move-to-store.mjs'

/** Runs the steps in one program, each in its own scope. Resolves with the printed lines. */
async function run(cwd: string, declarations: string, steps: string[]): Promise<string[]> {
  const program = `
    import { writeFileSync } from 'node:fs'
    import { defineMachine, openServer, openStore } from 'kontiki'
    import { defineDatabase, openDatabase } from 'kontiki/sqlite'
    import { guests, moveDatabase, moveGuests } from './recipe.mjs'
    const printError = ({ code, message }) => console.log(code, message)
    ${declarations}
    ${steps.map((step) => `{\n${step}\n}`).join('\n')}`
  writeFileSync(join(cwd, 'recipe.mjs'), readText(recipe))
  writeFileSync(join(cwd, 'app.mjs'), program)
  const ended = await new Program([process.execPath, 'app.mjs'], { cwd }).end(120_000)
  expect(ended.status, ended.stderr).toBe(0)
  return ended.stdout.trim().split('\n')
}

test('a database moves with its counters and migrations, also after a wrong edit', async () => {
  const driver = await provideDriver()
  const cwd = linkedProject(driver === null ? {} : { 'better-sqlite3': driver })
  const declarations = `
    const migrations = [
      'CREATE TABLE guests (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT)',
      "INSERT INTO guests (name) VALUES ('Ada')",
    ]
    const machines = { db: defineDatabase({ migrations }) }`
  const [refusal, rows, reverseRefusal] = await run(cwd, declarations, [
    `const db = await openDatabase({ dataDir: 'data', migrations })
     await db.run("INSERT INTO guests (name) VALUES ('Bob'), ('Cy')")
     await db.run('DELETE FROM guests WHERE id = 3')
     await db.close()`,
    `await openStore({ dataDir: 'data', machines }).catch(printError)`,
    `writeFileSync('data/machine', 'store\\n')
     const store = await openStore({ dataDir: 'data', machines }).catch(() => null)
     store?.server.on('error', () => {})
     await store?.ready().catch(() => {})
     await store?.close().catch(() => {})
     writeFileSync('data/machine', 'defineDiskMachine')`,
    `await moveDatabase('data', 'new-data', migrations)`,
    `const store = await openStore({ dataDir: 'new-data', machines })
     const { db } = store.machines
     await store.lock('guests', () => db.run("INSERT INTO guests (name) VALUES ('Di')"))
     console.log((await db.table('SELECT * FROM guests')).rows.join(' '))
     await store.close()`,
    `await openDatabase({ dataDir: 'new-data', migrations }).catch(printError)`,
  ])
  expect(refusal).toMatch(/^OTHER_MACHINE .* of openDatabase.*db\.backup and db\.import/)
  expect(refusal).toContain(recipe)
  expect(rows).toBe('1,Ada 2,Bob 4,Di')
  expect(reverseRefusal).toMatch(/^OTHER_MACHINE .* of openStore/)
})

test('a state machine moves with its state, and its ids stay unique', async () => {
  const declarations = `
    const servers = { a: '127.0.0.1:${(await freePorts(1))[0]}' }
    const settings = { id: 'a', servers, dataDir: 'data' }
    const machine = defineMachine({
      version: 1,
      state: () => ({ names: new Map() }),
      commands: { add: (state, name, { index }) => (state.names.set(index, name), index) },
    })
    let highestId`
  const [refusal, count, step] = await run(linkedProject(), declarations, [
    `const old = await openServer({ ...settings, bootstrap: true, machine })
     for (let i = 0; i < 30; i++) highestId = await old.commands.add('Ada')
     await old.close()`,
    `await openStore({ ...settings, machines: { guests } }).catch(printError)`,
    `const deployed = await openServer({ ...settings, machine: guests })
     while (await deployed.queries.dump().then(() => false, ({ code }) => code === 'NOT_ACTIVE'));
     await deployed.close()`,
    `await moveGuests(settings, 'new-data')`,
    `const store = await openStore({ dataDir: 'new-data', machines: { guests } })
     const { commands, queries } = store.machines.guests
     const id = await store.lock('guests', () => commands.add('Bob'))
     console.log(String((await queries.dump()).length))
     console.log(String(id - highestId))
     await store.close()`,
  ])
  expect(refusal).toMatch(/^OTHER_MACHINE .* of openServer.*a query and a command/)
  expect(refusal).toContain(recipe)
  expect(count).toBe('31')
  expect(Number(step)).toBeGreaterThan(0)
})
