/** The recipe of the outbox survives crashes and bad rows. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { Program } from '../harness/running.ts'
import { provideDriver } from '../rigs/sqlite/driver.ts'
import { readText } from '../tidy/tree.ts'
import { linkedProject } from './pages.ts'

beforeAll(provideDriver, 900_000)

test('the outbox adds one job, even if its row is moved twice or follows a bad one', async () => {
  // The program does not move its own row at first, as if it had crashed after the commit.
  const main = `
    import { openStore } from 'kontiki'
    import { defineDatabase } from 'kontiki/sqlite'
    import { addToOutbox, moveOutbox, moveRow, outboxMigration, startOutbox } from './outbox.mjs'
    const machines = { db: defineDatabase({ migrations: [outboxMigration] }) }
    const store = await openStore({ dataDir: 'data', machines, timeoutMs: 60_000 })
    const { db } = store.machines
    await store.ready()
    await db.run("INSERT INTO outbox VALUES ('bad', 'mails', 'no JSON')")
    await db.transaction(async (tx) => {
      await addToOutbox(tx, 'mails', 'rolled back')
      throw new Error('a failed check')
    }).catch((error) => console.log(error.message))
    const row = await db.transaction(async (tx) => {
      return await addToOutbox(tx, 'mails', { to: 'ada@example.com' })
    })
    const moves = await Promise.allSettled([moveOutbox(store, db), moveOutbox(store, db)])
    console.log(moves.map(({ reason }) => reason.name).join())
    console.log((await db.all('SELECT * FROM outbox')).map(({ id }) => id))
    await moveRow(store, db, row)
    for await (const { input } of store.queue('mails').jobs('waiting')) console.log(input)
    await Promise.all([startOutbox(store, db), store.close()])`
  const cwd = linkedProject()
  writeFileSync(join(cwd, 'main.mjs'), main)
  writeFileSync(join(cwd, 'outbox.mjs'), readText('examples/recipes/outbox.mjs'))
  const program = new Program([process.execPath, 'main.mjs'], { cwd, hasGroup: true })
  const stdout = "a failed check\nSyntaxError,SyntaxError\n[ 'bad' ]\n{ to: 'ada@example.com' }\n"
  expect(await program.end(170_000)).toMatchObject({ status: 0, stdout })
})
