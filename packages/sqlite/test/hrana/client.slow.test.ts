/** `@libsql/client` gets the same results from the handler, and from its port, as from a file. */
import { join } from 'node:path'
import { freePorts, Program } from '@kontiki/testing/internal/process/index.js'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { blocksOf, linkedProject } from '../../../../test/documents/pages.ts'
import { readText, root } from '../../../../test/tidy/tree.ts'
import { openDatabase } from '../../src/index.ts'
import { newFolder } from '../copy.ts'
import { loadLibraries, type Untyped } from '../orm-libraries.ts'
import { start } from './hrana.ts'

let createClient: (config: object) => Untyped

beforeAll(async () => {
  createClient = (await loadLibraries()).createClient
}, 900_000)

const schema = `
  CREATE TABLE parents (id INTEGER PRIMARY KEY, name TEXT UNIQUE, score REAL, photo BLOB);
  CREATE TABLE children (parent INTEGER REFERENCES parents ON DELETE CASCADE);
  INSERT INTO parents VALUES (1, 'a', 2, x'00ff'); INSERT INTO children VALUES (1)`

const rebuild = [
  'CREATE TABLE __new_parents (id INTEGER PRIMARY KEY, name TEXT)',
  'INSERT INTO __new_parents SELECT id, name FROM parents',
  'DROP TABLE parents',
  'ALTER TABLE `__new_parents` RENAME TO `parents`',
]
const off = 'PRAGMA foreign_keys=OFF;'
const on = 'PRAGMA foreign_keys=ON;'

async function each(target: Untyped, statements: string[]): Promise<void> {
  for (const sql of statements) await target.execute(sql)
}

async function inTransaction(client: Untyped, statements: string[], end = 'commit') {
  const transaction = await client.transaction('write')
  await each(transaction, statements)
  await transaction[end]()
}

const programs: Record<string, (client: Untyped) => Promise<unknown>> = {
  'a number as REAL': (client) => client.execute('SELECT 5 / ?, typeof(?) AS t', [2, 1]),
  'a number in a TEXT column': (client) => client.execute('UPDATE parents SET name = ?', [1]),
  'named arguments': (client) => client.execute('SELECT :a + $b', { a: 1n, $b: 2n ** 62n }),
  'a failing batch': (client) =>
    client.batch(['DELETE FROM children', "INSERT INTO parents (name) VALUES ('a')"], 'write'),
  'a reading batch': async (client) => (await client.batch(['SELECT * FROM parents'], 'read'))[0],
  'a rollback': (client) => inTransaction(client, ['DELETE FROM parents'], 'rollback'),
  'a cascade': (client) => inTransaction(client, ['DELETE FROM parents']),
  'a batch that drops a parent, and then its children': (client) =>
    client
      .batch(['DROP TABLE parents', 'DROP TABLE children', ...schema.split(';')])
      .then(() => {}),
  'a rebuild in migrate': (client) => client.migrate([off, ...rebuild, on]).then(() => {}),
  'a rebuild in a script': (client) =>
    client.executeMultiple(`${off} BEGIN; ${rebuild.join(';')}; COMMIT`),
  'a rebuild in single calls': (client) => each(client, [off, ...rebuild, on]),
  'a rebuild in a script without BEGIN': (client) =>
    client.executeMultiple(off + rebuild.join(';').replaceAll('__new_', 'copy_of_')),
  'a rename without a copy': (client) =>
    each(client, [off, ...rebuild, ...rebuild.slice(-1)]).catch((error) => {
      throw { code: error.message.includes('no such table') }
    }),
  'a rebuild in a batch after the pragma': (client) =>
    each(client, [off]).then(() => client.batch(rebuild).then(() => {})),
  'a rebuild in a transaction after the pragma': (client) =>
    each(client, [off]).then(() => inTransaction(client, rebuild)),
  'a cascade after a rebuild': (client) =>
    client.migrate(rebuild).then(() => each(client, ['DELETE FROM parents'])),
}

const schemaQueries = [
  'SELECT count(*), group_concat(upper(name)) FROM sqlite_schema',
  'SELECT sqlite_master.name FROM "sqlite_master" ORDER BY 1 LIMIT 1',
  'SELECT name FROM main.sqlite_master ORDER BY rowid DESC',
  'SELECT (SELECT count(*) FROM sqlite_master), EXISTS (SELECT * FROM sqlite_master m WHERE 0)',
  'SELECT p.name FROM sqlite_master AS m, pragma_table_info(m.name) p',
  'WITH t AS (SELECT 1 FROM sqlite_master LEFT JOIN sqlite_schema s USING (name)) SELECT * FROM t',
  "SELECT count(*) FROM pragma_table_list() WHERE schema = 'main'",
]
for (const sql of schemaQueries) programs[sql] = (client) => client.execute(sql)

async function observe(client: Untyped, program: (client: Untyped) => Promise<unknown>) {
  onTestFinished(() => client.close())
  const shown = (result: Untyped) => result && [result.columns, result.columnTypes, result.rows]
  await client.executeMultiple(schema)
  const result = await program(client).then(shown, (error) => [error.code, error.statementIndex])
  const tables = await client.batch(['SELECT * FROM parents', 'SELECT * FROM children'])
  return [result, ...tables.map(shown)]
}

const fileClient = () =>
  createClient({ url: `file:${join(newFolder(), 'plain.db')}`, intMode: 'string' })

test.each(Object.entries(programs))('%s has the result that a file has', async (_, program) => {
  const { handler } = await start()
  const client = createClient({ url: 'http://kontiki.invalid', fetch: handler, intMode: 'string' })
  expect(await observe(client, program)).toEqual(await observe(fileClient(), program))
})

test('kontiki sql --listen serves on loopback, with a generated or a given token', async () => {
  const address = `127.0.0.1:${await freePorts(1)}`
  const place = { id: 'a', servers: { a: address }, dataDir: newFolder(), bootstrap: true }
  const db = await openDatabase({ ...place, timeoutMs: 60_000 })
  onTestFinished(() => db.close())
  await db.ready()
  const listen = (env: Record<string, string>): Program => {
    const args = [join(root, 'bin/kontiki.js'), 'sql', '--servers', address, '--listen', '0']
    const program = new Program([process.execPath, ...args], { env })
    onTestFinished(() => void program.signal('SIGKILL'))
    return program
  }
  const ownToken = '5d0b7e39c1a84f62b9e07c3d48a1f6e2'
  const [generated, given] = [listen({}), listen({ KONTIKI_AUTH_TOKEN: `${ownToken}\n` })]
  const [, url, authToken] = await generated.shows(
    /url: (http:..127.0.0.1:\d+)\nauthToken: (\w+)\n/,
  )
  const program = programs['a rebuild in migrate'] as (client: Untyped) => Promise<unknown>
  const client = createClient({ url, authToken, intMode: 'string' })
  expect(await observe(client, program)).toEqual(await observe(fileClient(), program))
  const refused = createClient({ url }).execute('SELECT 1')
  await expect(refused).rejects.toMatchObject({ code: 'UNAUTHORIZED' })
  const overSocket = createClient({ url: url?.replace('http', 'ws'), authToken })
  await expect(overSocket.execute('SELECT 1')).rejects.toThrow('Kontiki has no WebSockets')

  const [, otherUrl] = await given.shows(/url: (\S+)\n/)
  await createClient({ url: otherUrl, authToken: ownToken }).execute('SELECT * FROM parents')
  given.signal('SIGTERM')
  expect(await given.end(60_000)).toMatchObject({ status: 0, stdout: `url: ${otherUrl}\n` })
})

test("the guide's Node program runs", async () => {
  const client = join(root, 'packages/sqlite/test/orms/node_modules/@libsql')
  const blocks = blocksOf(readText('docs/guide/libsql.md'))
  const first = blocks.find(({ code }) => code.includes('openStore'))
  const args = [process.execPath, '--input-type=module', '--eval', first?.code ?? '']
  const program = new Program(args, { cwd: linkedProject({ '@libsql': client }) })
  expect(await program.end(120_000)).toMatchObject({ status: 0, stdout: 'Ada\n' })
})
