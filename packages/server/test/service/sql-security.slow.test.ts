/** TLS and tokens at the ports of `kontiki serve --sql-listen` and `kontiki sql --listen`. */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { Agent, request } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import type { TLSSocket } from 'node:tls'
import { freePorts, waitFor } from '@kontiki/testing/internal/process/index.js'
import { beforeAll, expect, test } from 'vitest'
import { execute, token, urlOf } from '../../../../test/harness/sql-requests.ts'
import { provideDriver } from '../../../../test/rigs/sqlite/driver.ts'
import type { Store } from '../store.ts'
import { get, makeStore, startWithSql, withToken } from './sql-servers.ts'

beforeAll(async () => void (await provideDriver()), 900_000)

const tlsFlags = ['--sql-cert-file', 'certs/a/tls.crt', '--sql-key-file', 'certs/a/tls.key']

/** Creates or renews the certificate. Returns a function that sends a request on a new socket. */
async function certify(store: Store) {
  expect(await store.run(['certs', 'certs', '--servers', store.list])).toMatchObject({ status: 0 })
  const ca = readFileSync(join(store.workplace.folder, 'certs/a/ca.crt'))
  return async (url: string, given = token) => {
    const agent = new Agent({ ca, keepAlive: true, maxVersion: 'TLSv1.2' })
    const headers = { authorization: `Bearer ${given}` }
    const sent = request(`${url}/v3/pipeline`, { agent, headers, method: 'POST' })
    sent.end(JSON.stringify({ requests: [{ type: 'execute', stmt: { sql: 'SELECT 6 * 7' } }] }))
    const [response] = await once(sent, 'response')
    const { serialNumber } = (response.socket as TLSSocket).getPeerCertificate()
    return { serialNumber, body: await text(response) }
  }
}

test('the port uses a renewed certificate, and keeps the last usable one', async () => {
  const store = await makeStore('a')
  const query = await certify(store)
  const { url, program } = await startWithSql(store, 'a', ...tlsFlags)
  const first = await query(url)
  expect(first.body).toContain('"42"')
  await expect(execute(url.replace('https', 'http'), 'SELECT 1')).rejects.toThrow()
  await program.says(/this port needs TLS/)

  await certify(store)
  const renewed = await waitFor('the certificate has changed', async () => {
    const { serialNumber } = await query(url)
    return serialNumber !== first.serialNumber && serialNumber
  })
  writeFileSync(join(store.workplace.folder, 'certs/a/tls.crt'), 'half written')
  await waitFor('the server has read the file', async () => {
    expect((await query(url)).serialNumber).toBe(renewed)
    return program.stderr.includes('the files from before stay in use')
  })
})

test('a server does not start with half of the flags, or with the wrong key', async () => {
  const store = await makeStore('a')
  await certify(store)
  const errorOf = async (...flags: string[]) => {
    const args = store.serveArguments('a', '--sql-listen', '0', ...flags)
    return (await store.run(args, '', withToken)).stderr
  }
  expect(await errorOf(...tlsFlags.slice(0, 2))).toContain('need each other')
  expect(await errorOf(...tlsFlags.slice(0, 3), 'certs/a/ca.crt')).toContain('a private key')
  expect(await errorOf(...tlsFlags.slice(0, 3), '')).toContain('is empty')
})

test('a port for a user starts only if access control restricts it', async () => {
  const store = await makeStore('a')
  const { url } = await startWithSql(store, 'a')
  await execute(url, 'CREATE TABLE orders AS SELECT 1 AS id')
  const env = { ...withToken, KONTIKI_NEW_PASSWORD: token, KONTIKI_PASSWORD: token }
  const servers = ['--servers', store.list]
  const run = (line: string) => store.workplace.run([...line.split(' '), ...servers], '', env)
  for (const step of [
    'add-role reader',
    'grant reader read machines/db',
    'add-user reports',
    'grant-role reports reader',
    'add-user root',
    'grant-role root root',
  ]) {
    expect(await run(`access ${step}`)).toMatchObject({ status: 0 })
  }
  const listen = 'sql --listen=0 --machine=db --user=reports'
  expect((await run(listen)).stderr).toContain('run kontiki access enable')
  await run('access enable')
  const port = store.workplace.start([...listen.split(' '), ...servers], env)
  const [, restricted = ''] = await port.shows(/url: (\S+)\n/)
  await expect(execute(restricted, 'DELETE FROM orders')).rejects.toThrow()
  expect(await execute(restricted, 'SELECT id FROM orders')).toHaveLength(1)
})

test('with TLS too, only connections with the token count towards --clients-max', async () => {
  const store = await makeStore('a')
  const query = await certify(store)
  const { url } = await startWithSql(store, 'a', ...tlsFlags, '--clients-max', '4')
  for (let i = 0; i < 5; i++) await query(url, 'wrong')
  await query(url)
  await expect(Promise.all([1, 2, 3, 4].map(() => query(url)))).rejects.toThrow()
})

test('both commands accept the same tokens, and report wrong ones without their text', async () => {
  const store = await makeStore('a')
  const query = await certify(store)
  const env = { KONTIKI_AUTH_TOKEN: `"${token}"`, KONTIKI_SECOND_AUTH_TOKEN: 'too-short' }
  const flags = ['--sql-listen', '0', '--insecure', ...tlsFlags]
  const metrics = `127.0.0.1:${await freePorts(1)}`
  const server = await store.startIn(env, 'a', ...flags, '--metrics-listen', metrics)
  const url = await urlOf(server)
  await query(url)
  const files = ['--insecure', ...tlsFlags.map((flag) => flag.replace('--sql-', '--'))]
  const shell = store.workplace.start(['sql', '--servers', store.list, '--listen=0', ...files], env)
  const [, urlOfShell = ''] = await shell.shows(/url: (\S+)\n/)
  for (const [program, at] of [[server, url] as const, [shell, urlOfShell] as const]) {
    for (const given of [token, `"${token}"`, 'too-short']) {
      expect((await query(at, given)).body).toContain('"42"')
    }
    for (let i = 0; i < 3; i++) expect((await query(at, 'a-guess')).body).toContain('UNAUTHORIZED')
    await program.says(/refused a request from 127.0.0.1/)
    expect(program.stderr.match(/refused a request/g)).toHaveLength(1)
    expect(program.stderr).not.toMatch(new RegExp(`a-guess|too-short|${token}`))
  }
  expect(await get(`http://${metrics}/metrics`)).toContain('\nkontiki_sql_unauthorized_total 3\n')
})
