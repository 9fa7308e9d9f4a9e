/** Follows the error of `openStore`, and the manual's way from `openDatabase` and `openServer`. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { freePorts, Program } from '@kontiki/testing/internal/process/index.js'
import { expect, test } from 'vitest'
import { provideDriver } from '../../scripts/sqlite/driver.ts'
import { readText } from '../tidy/tree.ts'
import { blocksOf, linkedProject } from './pages.ts'

const page = 'docs/operations/troubleshooting.md'
const [moveDatabase, extendMachine, moveMachine] = blocksOf(
  readText(page).split('# Move to openStore')[1] ?? '',
)

/** Runs the steps in one program, each in its own scope. Resolves with the printed lines. */
async function run(cwd: string, declarations: string, steps: unknown[]): Promise<string[]> {
  const program = `
    import { writeFileSync } from 'node:fs'
    import { CommandRefused, defineMachine, openServer, openStore } from 'kontiki'
    import { defineDatabase, openDatabase } from 'kontiki/sqlite'
    const printError = ({ code, message }) => console.log(code, message)
    ${declarations}
    ${steps.map((step) => `{\n${step}\n}`).join('\n')}`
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
    moveDatabase?.code,
    `const store = await openStore({ dataDir: 'new-data', machines })
     const { db } = store.machines
     await store.lock('guests', () => db.run("INSERT INTO guests (name) VALUES ('Di')"))
     console.log((await db.table('SELECT * FROM guests')).rows.join(' '))
     await store.close()`,
    `await openDatabase({ dataDir: 'new-data', migrations }).catch(printError)`,
  ])
  expect(refusal).toMatch(/^OTHER_MACHINE .* of openDatabase.*db\.backup and db\.import/)
  expect(refusal).toContain(`${page}#move-to-openstore`)
  expect(rows).toBe('1,Ada 2,Bob 4,Di')
  expect(reverseRefusal).toMatch(/^OTHER_MACHINE .* of openStore/)
})

test("the guide's state machine moves with its state", async () => {
  const guide = readText('docs/guide/state-machines.md')
  const declarations = `
    const definition = ${/defineMachine\((\{.*?^\})\)/ms.exec(guide)?.[1]}
    const servers = { a: '127.0.0.1:${(await freePorts(1))[0]}' }
    const machine = defineMachine(definition)`
  const [refusal, owner] = await run(linkedProject(), declarations, [
    `const settings = { id: 'a', servers, dataDir: 'data', bootstrap: true }
     const server = await openServer({ ...settings, machine })
     await server.commands.take({ seat: '12A', name: 'Ada' })
     await server.close()`,
    `const machines = { seats: machine }
     await openStore({ id: 'a', servers, dataDir: 'data', machines }).catch(printError)`,
    `${extendMachine?.code}
     const deployed = await openServer({ id: 'a', servers, dataDir: 'data', machine: seats })
     while (await deployed.queries.dump().then(() => false, ({ code }) => code === 'NOT_ACTIVE'));
     await deployed.close()
     ${moveMachine?.code}
     const moved = await openStore({ dataDir: 'new-data', machines: { seats } })
     console.log(await moved.lock('seats', () => moved.machines.seats.queries.owner('12A')))
     await moved.close()`,
  ])
  expect(refusal).toMatch(/^OTHER_MACHINE .* of openServer.*a query and a command/)
  expect(refusal).toContain(`${page}#move-to-openstore`)
  expect(owner).toBe('Ada')
})

test("the manual's ids from the log index stay unique after a move", async () => {
  const newId = /compute new ids as `(.*?)`/.exec(readText(page))?.[1]
  const declarations = `
    const machine = defineMachine({
      version: 1,
      state: () => ({}),
      commands: {
        newId: (state, _, context) => ${newId},
        load: (state, highestId) => void (state.idBase = highestId),
      },
    })
    const servers = { a: '127.0.0.1:${(await freePorts(1))[0]}' }
    let highestId`
  const [step] = await run(linkedProject(), declarations, [
    `const old = await openServer({ id: 'a', servers, dataDir: 'data', bootstrap: true, machine })
     for (let i = 0; i < 30; i++) highestId = await old.commands.newId()
     await old.close()`,
    `const store = await openStore({ dataDir: 'new-data', machines: { machine } })
     const { commands } = store.machines.machine
     await commands.load(highestId)
     console.log(String((await commands.newId()) - highestId))
     await store.close()`,
  ])
  expect(Number(step)).toBeGreaterThan(0)
})
