/** The programs of "An existing application" turn a SQLite file into three instances. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { blocksOf, linkedProject } from '../../../../test/documents/pages.ts'
import { Program } from '../../../../test/harness/running.ts'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { readText, root } from '../../../../test/tidy/tree.ts'
import { openDriver } from '../../src/engine/driver.ts'
import { loadLibraries } from '../orm-libraries.ts'

const page = readText('docs/guide/existing-application.md')
const blocks = blocksOf(page).map(({ code }) => code)
const step = (text: string) => blocks.find((code) => code.includes(text)) ?? expect.fail(text)

/** Continues `main.mjs`: answers each line of the input with the rows of that statement. */
const prompt = `
  import { createInterface } from 'node:readline'
  import { store } from './cluster.mjs'
  process.once('SIGTERM', () => process.stdin.destroy())
  createInterface(process.stdin).on('line', async (line) => {
    if (line === 'schedule') { ${step('store.every')} }
    else console.log(line, JSON.stringify(await orm.raw(line)))
  })`

beforeAll(loadLibraries, 900_000)

function newProject(): string {
  const cwd = linkedProject({ knex: join(root, 'packages/sqlite/test/orms/node_modules/knex') })
  writeFileSync(join(cwd, 'import.mjs'), step('// import.mjs'))
  writeFileSync(join(cwd, 'cluster.mjs'), readText('examples/applications/cluster.mjs'))
  writeFileSync(join(cwd, 'main.mjs'), step('// main.mjs') + prompt)
  return cwd
}

function run(cwd: string, file: string, env = {}): Program {
  const program = new Program([process.execPath, file], { cwd, env, hasGroup: true })
  onTestFinished(async () => {
    program.signal('SIGKILL')
    await program.ended
  })
  return program
}

async function ask(instance: Program, sql: string): Promise<Record<string, unknown>[]> {
  instance.stdout = ''
  instance.type(sql)
  const [, rows = ''] = await instance.shows(/ (\[.*\])\n/)
  return JSON.parse(rows)
}

test('three instances start together on an imported file, and survive a crash', async () => {
  const projects = [newProject(), newProject(), newProject()] as const
  const file = openDriver(join(projects[0], 'app.sqlite'))
  file.exec("CREATE TABLE pages (title TEXT); INSERT INTO pages VALUES ('home')")
  file.close()
  expect(await run(projects[0], 'import.mjs').end(170_000)).toMatchObject({ status: 0 })

  const addresses = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const shared = { DISCOVER: addresses.join(), KONTIKI_SECRET: '5b0e7d91c3a8f4265d17e9b08c4fa362' }
  const instances = projects.map((cwd, i) => {
    return run(cwd, 'main.mjs', { ...shared, LISTEN: addresses[i] })
  })
  const [first, second, third] = instances as [Program, Program, Program]
  await Promise.all(instances.map((instance) => instance.shows(/started/)))
  await ask(first, "INSERT INTO sessions VALUES ('old')")

  first.signal('SIGKILL')
  await ask(second, "INSERT INTO pages VALUES ('news')")
  expect(await ask(third, 'SELECT title FROM pages')).toEqual([
    { title: 'home' },
    { title: 'news' },
  ])

  expect(await ask(third, 'SELECT id FROM sessions')).toEqual([{ id: 'old' }])
  second.type('schedule')
  await expect.poll(() => ask(third, 'SELECT id FROM sessions'), { timeout: 60_000 }).toEqual([])

  // Directus makes a collection of each table in this list.
  const tables = await ask(third, "SELECT name FROM sqlite_master WHERE type = 'table'")
  expect(tables).toEqual([{ name: 'pages' }, { name: 'sessions' }])

  third.signal('SIGTERM')
  expect(await third.end(170_000)).toMatchObject({ status: 0 })
}, 600_000)
