/** `kontiki serve --sql-listen` on three servers: rolling restarts, lost members and heavy SQL. */
import { freePorts, waitFor } from '@kontiki/testing/internal/process/index.js'
import { beforeAll, expect, test } from 'vitest'
import { startNameServer } from '../../../../test/harness/name-server.ts'
import { execute, send } from '../../../../test/harness/sql-requests.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import {
  get,
  makeStore,
  type SqlServer,
  startThree,
  startWithSql,
  withToken,
} from './sql-servers.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

function ready({ etcd }: SqlServer): Promise<boolean> {
  return waitFor('the server is ready', async () => (await get(`${etcd}/readyz`)) === 'ok\n')
}

test.each([
  ['the log', []],
  ['a snapshot', ['--snapshot-log-bytes', '4KiB']],
])('a rolling restart adds the database, and no server skips it in %s', async (_, flags) => {
  const store = await makeStore('a', 'b', 'c')
  await store.startAll()
  await store.runUntil(['kv', 'put', 'color', 'green'], ({ status }) => status === 0)
  const restart = async (name: string): Promise<string> => {
    await store.kill(name)
    const server = await startWithSql(store, name, ...flags)
    await ready(server)
    return server.url
  }
  const a = await restart('a')
  await restart('b')
  const create = 'CREATE TABLE t (v)'
  await expect(execute(a, create)).rejects.toThrow(/all servers .* with --sql-listen/)
  await expect(execute(a, create, 'wrong')).rejects.toMatchObject({ code: 'UNAUTHORIZED' })
  // Until the last server has the flag, the others can drop it again.
  await store.kill('b')
  await store.start('b')
  const c = await restart('c')
  await restart('b')
  await waitFor('the database is active', () => execute(a, 'SELECT 1'))
  await execute(a, create)
  const insert = `INSERT INTO t VALUES ('${'x'.repeat(20_000)}')`
  await execute(c, insert)

  await store.kill('c')
  await execute(a, insert)
  const { status, stderr } = await store.run(store.serveArguments('c'))
  expect([status, stderr]).toEqual([1, expect.stringContaining('with --sql-listen')])
  expect(await execute(await restart('c'), 'SELECT count(*) FROM t')).toEqual(['2'])
  expect(await store.run(['sql', '.compare'])).toMatchObject({ status: 0 })
  expect(await store.run(['kv', 'get', 'color'])).toMatchObject({ stdout: 'green\n' })
})

test('both kinds of port return 12 MB while a member is down', async () => {
  const store = await makeStore('a', 'b', 'c')
  const [a, b] = await startThree(store)
  await execute(a.url, 'CREATE TABLE t AS SELECT hex(zeroblob(3e6)) FROM (VALUES (1), (2))')
  await store.kill('a')
  const shell = store.workplace.start(['sql', '--servers', store.list, '--listen', '0'], withToken)
  const [, ofShell = ''] = await shell.shows(/url: (\S+)\n/)
  for (const url of [b.url, ofShell]) {
    expect((await execute(url, 'SELECT * FROM t')).join('').length).toBe(12_000_000)
  }
  await store.kill('c')
  const probe = `${b.etcd}/readyz/database`
  await waitFor('the probe fails', async () => (await get(probe)).includes('database failed'))
})

test('kontiki sql --listen follows --discover to a new address', async () => {
  const store = await makeStore('a')
  const names = await startNameServer()
  const publish = (port: unknown) => names.records.set('app.test', [`host.test:${port}`])
  names.records.set('host.test', ['127.0.0.1'])
  publish(store.list.split(':')[1])
  await execute((await startWithSql(store, 'a')).url, 'CREATE TABLE t AS SELECT 7')
  const args = ['sql', '--discover', `dns://${names.address}/app.test`, '--listen', '0']
  const [, url = ''] = await store.workplace.start(args, withToken).shows(/url: (\S+)\n/)
  await store.kill('a')
  const [port] = await freePorts(1)
  await startWithSql(store, 'a', '--listen', `127.0.0.1:${port}`)
  publish(port)
  expect(await execute(url, 'SELECT * FROM t')).toEqual(['7'])
})

const numbers = 'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5e6)'
const insert = (i: number) => `INSERT INTO t VALUES (${i}, 'the name of guest no. ${i}');`
const script = `BEGIN; ${Array.from({ length: 50_000 }, (_, i) => insert(i)).join('')} COMMIT`

test.for([
  ['a slow query', `${numbers} SELECT sum(i) FROM n`],
  ['a script of 50,000 statements', script],
])("etcd's API answers, and the leader stays, during %s", async ([, sql]) => {
  const store = await makeStore('a', 'b', 'c')
  const servers = await startThree(store, '--election-timeout', '1s')
  await execute(servers[0].url, 'CREATE TABLE t (id, name)')
  const { url, etcd } = servers['abc'.indexOf(await store.leader())] as SqlServer
  const put = async (): Promise<string> => {
    const response = await fetch(`${etcd}/v3/kv/put`, { method: 'POST', body: '{"key":"aw=="}' })
    const text = await response.text()
    expect(response.status, text).toBe(200)
    return JSON.parse(text).header.raft_term
  }
  const terms = [await put()]
  let isRunning = true
  const keepPutting = async (): Promise<void> => {
    while (isRunning) terms.push(await put())
  }
  const heavy = send(url, { type: 'sequence', sql }).finally(() => (isRunning = false))
  await Promise.all([heavy, keepPutting()])
  expect(new Set(terms).size).toBe(1)
  expect(terms.length).toBeGreaterThan(10)
})

test('the SQL port of a server is ready only while that server can serve', async () => {
  const store = await makeStore('a', 'b', 'c')
  const [a, b, c] = await startThree(store)
  const probe = ({ url }: SqlServer, answer: string) =>
    waitFor(`the answer is ${answer}`, async () => {
      const response = await fetch(`${url}/readyz`)
      return `${response.status} ${await response.text()}`.startsWith(answer)
    })
  await Promise.all([a, b, c].map((server) => probe(server, '200 ok')))
  await store.runUntil(['member', 'remove', 'c'], ({ status }) => status === 0)
  await probe(c, '503 server c is not a member')
  await probe(a, '200 ok')
  await store.kill('b')
  await probe(a, '503 server a has no leader')
})
