/** The group of `kontiki sql`, beside `sqlite3`: imports, exports and scripts. */
import { equal, ok } from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { openPlainFile, requireNodeSqlite } from './databases.ts'
import { createItems, fillItems, scriptOfInserts } from './items.ts'
import { kontiki, requireProgram } from './programs.ts'
import { serve } from './served-cluster.ts'
import type { SweepGroup } from './sweep-group.ts'
import type { Redirections, Trial } from './trial.ts'

export const shellGroup: SweepGroup = {
  name: 'shell',
  size: 200_000,
  peer: { name: 'sqlite3', checkInstalled: () => requireProgram('sqlite3', 'sqlite3') },
  checkInstalled: requireNodeSqlite,
  measure,
}

const countItems = 'SELECT count(*) AS n FROM items'

/** The shell on one database. */
interface Shell {
  /** The address of Kontiki's server, or the name of the peer's file. */
  readonly place: string
  run(words: readonly string[], redirections?: Redirections): Promise<string>
}

async function openShell(trial: Trial, name: string): Promise<Shell> {
  const place = trial.isKontiki ? (await serve(trial, name, true)).address : `${name}.sqlite`
  const command = trial.isKontiki
    ? kontiki('sql', '--servers', place, '--timeout', '2m')
    : ['sqlite3', '-cmd', 'PRAGMA synchronous = FULL', place]
  const run: Shell['run'] = (words, files) => trial.command([...command, ...words], files)
  await run(['SELECT 1'])
  return { place, run }
}

/** The rows of a second database fill the time between the exports of the first. */
async function measure(trial: Trial, n: number): Promise<void> {
  const source = openPlainFile(trial, 'source.sqlite')
  source.exec(`${createItems}; ${fillItems(n, 200)}`)
  source.close()
  const shell = await openShell(trial, 'first')
  await trial.time('start and SELECT 1', () => shell.run(['SELECT 1']))
  const load = trial.isKontiki ? '.import' : '.restore'
  await trial.time('.import', () => shell.run([`${load} source.sqlite`]))
  await trial.time('.dump', () => shell.run(['.dump'], { output: 'dump.sql' }))
  await trial.time('print n/50 rows', async () => {
    ok((await shell.run([`SELECT * FROM items LIMIT ${n / 50}`])).length > 4 * n)
  })
  await measureSecondDatabase(trial, n)
  await trial.time('.backup', () => shell.run(['.backup copy.sqlite']))
  await trial.time('a backup right after another', () => shell.run(['.backup again.sqlite']))
  for (const name of ['copy.sqlite', 'again.sqlite']) {
    equal(openPlainFile(trial, name).prepare(countItems).get()?.n, n)
  }
}

async function measureSecondDatabase(trial: Trial, n: number): Promise<void> {
  const shell = await openShell(trial, 'second')
  await trial.time('load the dump', () => shell.run([], { input: 'dump.sql' }))
  writeFileSync(trial.path('script.sql'), scriptOfInserts(n / 100))
  await trial.time('script of n/100 inserts', () => shell.run([], { input: 'script.sql' }))
  equal(Number(/\d+/.exec(await shell.run([countItems]))), n + n / 100)
  if (!trial.isKontiki) return
  await trial.time('kontiki backup', () =>
    trial.command(kontiki('backup', 'all.backup', '--servers', shell.place)),
  )
  await trial.time('kontiki restore', () =>
    trial.command(kontiki('restore', 'all.backup', '--id', 'a', '--data-dir', 'restored')),
  )
}
