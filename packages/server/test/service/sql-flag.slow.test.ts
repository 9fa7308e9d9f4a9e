/** `kontiki serve --sql-listen` on one server: its settings and token, and the operator's tools. */
import { once } from 'node:events'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { Agent, request } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { freePorts, waitFor } from '@kontiki/testing/internal/process/index.js'
import { beforeAll, expect, test } from 'vitest'
import { execute, send, token, urlOf } from '../../../../test/harness/sql-requests.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import { get, makeStore, startWithSql, withToken } from './sql-servers.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

test.each([undefined, '', 'two words'])('a server refuses the token %j', async (given) => {
  const store = await makeStore('a')
  const args = store.serveArguments('a', '--sql-listen', '0')
  const { status, stderr } = await store.run(args, '', { KONTIKI_AUTH_TOKEN: given })
  expect([status, stderr]).toEqual([2, expect.stringContaining('KONTIKI_AUTH_TOKEN')])
  expect(stderr).not.toContain('two words')
  expect(existsSync(join(store.workplace.folder, 'data-a'))).toBe(false)
})

test('a variable or the configuration file opens the port, on loopback by default', async () => {
  const store = await makeStore('a')
  const [port] = await freePorts(1)
  const env = { KONTIKI_SQL_LISTEN: `${port}`, KONTIKI_AUTH_TOKEN: `"${token}"\r\n` }
  const url = await urlOf(await store.startIn(env, 'a'))
  expect(url).toBe(`http://127.0.0.1:${port}`)
  await expect(execute(url, 'SELECT 1', 'wrong')).rejects.toMatchObject({ code: 'UNAUTHORIZED' })
  await execute(url, 'CREATE TABLE t (v UNIQUE)')
  const twice = 'INSERT INTO t VALUES (1), (1)'
  await expect(execute(url, twice)).rejects.toMatchObject({ code: 'SQLITE_CONSTRAINT' })
  await store.kill('a')

  writeFileSync(join(store.workplace.folder, 'k.yaml'), 'sql-listen: 0\nsql-extended-codes: true')
  const next = await urlOf(await store.startIn(withToken, 'a', '--config', 'k.yaml'))
  await expect(execute(next, twice)).rejects.toMatchObject({ code: 'SQLITE_CONSTRAINT_UNIQUE' })
})

test('off opens no port, and errors name the setting that is needed', async () => {
  const store = await makeStore('a')
  writeFileSync(join(store.workplace.folder, 'k.yaml'), 'auth-token: x')
  const errorOf = async (...args: string[]) => (await store.run(args)).stderr
  expect(await errorOf('serve', '--config', 'k.yaml')).toContain('KONTIKI_AUTH_TOKEN')
  await store.startIn({ KONTIKI_SQL_LISTEN: 'off' }, 'a')
  expect(await errorOf('sql', 'SELECT 1')).toContain('kontiki serve needs --sql-listen')
  expect(await errorOf('backup', 'file', '--data-dir', 'data-a')).toContain('address as --servers')
})

test('only the flag needs a driver, and without it a server has no trace of SQL', async () => {
  const store = await makeStore('a')
  const { folder } = store.workplace
  const hideDrivers = `
    const { prototype } = require('node:module'), load = prototype.require
    prototype.require = function (name) {
      if (name === 'better-sqlite3') throw new Error('not installed')
      return name === 'node:sqlite' ? { DatabaseSync: class {} } : load.call(this, name)
    }`
  writeFileSync(join(folder, 'hide.cjs'), hideDrivers)
  const env = { ...withToken, NODE_OPTIONS: '--require ./hide.cjs' }
  const metrics = `127.0.0.1:${await freePorts(1)}`
  await store.startIn(env, 'a', '--metrics-listen', metrics)
  expect(await store.run(['kv', 'put', 'color', 'green'])).toMatchObject({ status: 0 })
  const texts = [
    (await store.run(['status', '--json'])).stdout,
    await get(`http://${metrics}/metrics`),
    await get(`http://${metrics}/readyz?verbose`),
  ]
  expect(texts.join()).not.toMatch(/machines\.db|sql|database/)
  expect(existsSync(join(folder, 'data-a/machines'))).toBe(false)
  await store.kill('a')

  const { status, stderr } = await store.run(
    store.serveArguments('a', '--sql-listen', '0'),
    '',
    env,
  )
  expect([status, stderr]).toEqual([1, expect.stringContaining('npm install better-sqlite3')])
  await store.startIn(env, 'a')
  expect(await store.run(['kv', 'get', 'color'])).toMatchObject({ stdout: 'green\n' })
})

test("the operator's tools cover the database, and never show the token", async () => {
  const store = await makeStore('a')
  const { folder } = store.workplace
  const { url, etcd, program } = await startWithSql(store, 'a', '--page')
  await execute(url, 'CREATE TABLE guests (name)')
  expect(await store.run(['sql', "INSERT INTO guests VALUES ('Ada')"])).toMatchObject({ status: 0 })
  expect(await execute(url, 'SELECT * FROM guests')).toEqual(['Ada'])
  await execute(url, 'BEGIN')

  expect((await store.run(['status'])).stdout).toMatch(/\bdb\b.*SQLite/)
  expect(await get(`${etcd}/readyz?verbose`)).toContain('[+]database ok')
  const metrics = await get(`${etcd}/metrics`)
  expect(metrics).toMatch(/^kontiki_sql_file_bytes [1-9]/m)
  expect(metrics).toContain('kontiki_sql_duration_seconds_count{operation="CREATE"} 1\n')
  expect(metrics).toMatch(/^kontiki_sql_write_lock_wait_seconds_count\S+ [1-9]/m)

  await program.says(/showing the cluster/)
  const page = readFileSync(join(folder, 'data-a/page-url'), 'utf8').trim()
  const answer = await fetch(new URL('console/sql', page), {
    method: 'POST',
    headers: { 'kontiki-token': page.replace(/.*=/, ''), origin: new URL(page).origin },
    body: JSON.stringify({ database: 'db', sql: 'SELECT * FROM guests' }),
  })
  expect(await answer.text()).toContain('"Ada"')

  const backup = join(folder, 'backup')
  expect(await store.run(['backup', backup])).toMatchObject({ status: 0 })
  const { stdout } = await store.run(['status', '--json'])
  const shown = [stdout, metrics, program.stdout, program.stderr, readFileSync(backup, 'latin1')]
  expect(shown.filter((text) => text.includes(token))).toEqual([])

  const next = await makeStore('x')
  const restored = await next.run(['restore', backup, '--id', 'x', '--data-dir', 'data-x'])
  expect(restored.stdout).toContain('data-x --sql-listen')
  expect((await next.run(next.serveArguments('x'))).stderr).toContain('with --sql-listen')
  expect(await execute((await startWithSql(next, 'x')).url, 'SELECT * FROM guests')).toEqual([
    'Ada',
  ])
})

test('users and roles restrict the shell, but not the token', async () => {
  const store = await makeStore('a')
  const { url } = await startWithSql(store, 'a')
  const passwords = { KONTIKI_NEW_PASSWORD: 'password', KONTIKI_PASSWORD: 'password' }
  const args = ['sql', '--servers', store.list, '--user', 'guest', '--listen', '0']
  await execute(url, 'SELECT 1')
  await store.workplace.start(args, passwords).says(/access control is off/)
  for (const line of ['add-user root', 'grant-role root root', 'add-user guest', 'enable']) {
    expect((await store.run(['access', ...line.split(' ')], '', passwords)).status).toBe(0)
  }
  await execute(url, 'CREATE TABLE t AS SELECT 7')
  const readAs = (user: string) =>
    store.run(['sql', '--machine', 'db', '--user', user, 'SELECT * FROM t'], '', passwords)
  expect((await readAs('guest')).stderr).toMatch(/permission/)

  for (const line of [
    'add-role reader',
    'grant reader read machines/db',
    'grant-role guest reader',
  ]) {
    await store.run(['access', ...line.split(' '), '--user', 'root'], '', passwords)
  }
  const port = store.workplace.start(args, { ...passwords, ...withToken })
  const [, readOnly = ''] = await port.shows(/url: (\S+)\n/)
  expect(await execute(readOnly, 'SELECT * FROM t')).toEqual(['7'])
  expect(port.stderr).toBe('')
  // The database has had no transaction, so this one does not find the flag of the write lock.
  await send(readOnly, { type: 'sequence', sql: 'BEGIN TRANSACTION READONLY; SELECT 1; COMMIT' })
  expect((await execute(readOnly, 'SELECT hex(zeroblob(1e6))')).join().length).toBe(2e6)
  await expect(execute(readOnly, 'DELETE FROM t')).rejects.toThrow(/permission/)
  const inTransaction = { type: 'sequence', sql: 'BEGIN; SELECT 1; DELETE FROM t; COMMIT' }
  await expect(send(readOnly, inTransaction)).rejects.toThrow(/permission/)

  const dumpAs = (user: string) => store.run(['sql', '--user', user, '.dump'], '', passwords)
  expect(await dumpAs('guest')).toMatchObject({ status: 1, stdout: '' })
  expect((await dumpAs('root')).stdout).toContain('VALUES(7)')

  await store.run(['access', 'disable', '--user', 'root'], '', passwords)
  await expect(execute(readOnly, 'DELETE FROM t')).rejects.toThrow('access control is off')
  await store.run(['access', 'enable'])
  expect(await execute(readOnly, 'SELECT * FROM t')).toEqual(['7'])
  await expect(execute(readOnly, 'DELETE FROM t')).rejects.toThrow(/permission/)
})

test('a stopping server answers its running requests', async () => {
  const store = await makeStore('a')
  const { url, program } = await startWithSql(store, 'a')
  await execute(url, 'SELECT 1')
  const headers = { authorization: `Bearer ${token}`, expect: '100-continue' }
  const running = request(`${url}/v3/pipeline`, { method: 'POST', headers })
  await once(running, 'continue')
  program.signal('SIGTERM')
  await program.says(/stopping/)
  running.end(JSON.stringify({ requests: [{ type: 'execute', stmt: { sql: 'SELECT 6 * 7' } }] }))
  const [response] = await once(running, 'response')
  expect(await text(response)).toContain('"42"')
  expect(await program.end()).toMatchObject({ status: 0 })
})

test('only connections with the token count towards --clients-max', async () => {
  const store = await makeStore('a')
  const { url } = await startWithSql(store, 'a', '--clients-max', '4')
  const connect = async (given = token): Promise<void> => {
    const headers = { authorization: `Bearer ${given}` }
    const agent = new Agent({ keepAlive: true })
    const [response] = await once(request(`${url}/v3`, { agent, headers }).end(), 'response')
    await text(response)
  }
  for (let i = 0; i < 5; i++) await connect('wrong')
  await connect()
  await expect(Promise.all(Array.from({ length: 4 }, () => connect()))).rejects.toMatchObject({
    code: 'ECONNRESET',
  })
})

test('each limit has a flag, a variable or a key, which its message names', async () => {
  const store = await makeStore('a')
  writeFileSync(join(store.workplace.folder, 'k.yaml'), 'sql-query-memory: 32MiB')
  const flags = ['--sql-listen', '0', '--config', 'k.yaml', '--sql-timeout', '4s']
  const env = { ...withToken, KONTIKI_SQL_TRIAL_TIMEOUT: '500ms' }
  const url = await urlOf(await store.startIn(env, 'a', ...flags))
  const endless = 'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)'
  await execute(url, `CREATE TABLE t AS ${endless} SELECT i FROM n LIMIT 2000`)
  const write = 'UPDATE t SET i = (SELECT count(*) FROM t a, t b, t c WHERE a.i + b.i > c.i + t.i)'
  const advice = /within 500 ms .* raise --sql-trial-timeout on all servers/
  await expect(execute(url, write)).rejects.toThrow(advice)
  expect((await store.run(['sql', write])).stderr).toMatch(advice)
  const query = `${endless} SELECT length(group_concat(hex(zeroblob(1000)))) FROM n`
  await expect(execute(url, query)).rejects.toThrow(/33554432 bytes .* raise --sql-query-memory$/)
  await store.kill('a')

  const next = await startWithSql(store, 'a', '--sql-timeout', '2s')
  await waitFor('the trial reaches the limit of its statement', () =>
    expect(execute(next.url, write))
      .rejects.toThrow(/raise --sql-timeout/)
      .then(() => true),
  )
})

test('--sql-skip-entry fails the write at its index', async () => {
  const store = await makeStore('a')
  const { url } = await startWithSql(store, 'a', '--sql-skip-entry', '30')
  await execute(url, 'CREATE TABLE t (v)')
  const errors: Error[] = []
  for (let i = 0; i < 30; i++) {
    await execute(url, 'INSERT INTO t VALUES (1)').catch((error) => errors.push(error))
  }
  const message = expect.stringContaining('--sql-skip-entry')
  expect(errors).toMatchObject([{ code: 'TOO_MUCH_WORK', message }])
})

test('recover prints a start command with the flag', async () => {
  const store = await makeStore('a', 'b')
  const [{ url }] = await Promise.all([startWithSql(store, 'a'), startWithSql(store, 'b')])
  await waitFor('the database is active', () => execute(url, 'CREATE TABLE IF NOT EXISTS t (v)'))
  await store.kill('b')
  await store.kill('a')
  const plan = await store.run(['recover', 'data-a', '--id', 'a'])
  const [, code = ''] = /--confirm (\S+)/.exec(plan.stdout) ?? []
  const flags = ['--id', 'a', '--into', 'new', '--address', '127.0.0.1:1', '--confirm', code]
  expect((await store.run(['recover', 'data-a', ...flags])).stdout).toContain('new --sql-listen')
})
