/**
 * The default port of `kontiki serve` for the clients of etcd. No other tests may use port 2379.
 * These are skipped if a program of the machine has it.
 */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer, type Server } from 'node:net'
import { join } from 'node:path'
import { credentials } from '@grpc/grpc-js'
import { openStoreMember } from 'kontiki/internal/store/open-store/index.js'
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest'
import type { Program } from '../../../../test/harness/running.ts'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { serveEtcd } from '../../src/etcd/index.ts'
import { EtcdClient } from '../etcd/client.ts'
import { Store } from '../store.ts'

const port = 2379
const address = `127.0.0.1:${port}`
const byDefault = { KONTIKI_ETCD_LISTEN: undefined }
const serves = /info {2}serving the clients of etcd at https?:\/\/127\.0\.0\.1:2379$/m
const warns = /warn {2}the clients of etcd are not served: .*; set --etcd-listen to .* off$/m

let store: Store

/** Returns null if the port is in use. */
async function takePort(host = '127.0.0.1'): Promise<Server | null> {
  const server = createServer((socket) => socket.destroy()).listen(port, host)
  return once(server, 'listening').then(
    () => server,
    () => null,
  )
}

async function isFree(): Promise<boolean> {
  const server = await takePort()
  if (server !== null) await once(server.close(), 'close')
  return server !== null
}

function clientAt(...args: ConstructorParameters<typeof EtcdClient>): EtcdClient {
  const client = new EtcdClient(...args)
  onTestFinished(() => client.close())
  return client
}

async function urlsAt(at: number): Promise<Record<string, readonly string[]>> {
  const types = ['MemberListRequest', 'MemberListResponse'] as const
  const { members } = await clientAt(at).call('Cluster/MemberList', types, {})
  return Object.fromEntries(members.map(({ name, clientURLs }) => [name, clientURLs]))
}

async function expectToWork(): Promise<void> {
  await store.runUntil(['kv', 'put', 'color', 'green'], ({ status }) => status === 0)
}

function linesAboutEtcd({ errors }: Program): string[] {
  return errors.filter((line) => line.includes('etcd'))
}

beforeEach(async ({ skip }) => {
  store = await Store.make(['a'])
  skip(!(await isFree()), `port ${port} is in use`)
})

afterEach(async () => {
  for (const name of [...store.running.keys()]) await store.kill(name)
  store.remove()
})

test('a server serves the clients of etcd at port 2379, and counts their calls', async () => {
  const [metrics] = await freePorts(1)
  const run = await store.startIn(byDefault, 'a', '--metrics-listen', `127.0.0.1:${metrics}`)
  await run.says(serves)
  await clientAt(port).put('color', 'blue')
  expect((await store.run(['kv', 'get', 'color'])).stdout).toBe('blue\n')
  const text = await (await fetch(`http://127.0.0.1:${metrics}/metrics`)).text()
  expect(text).toMatch(/^grpc_server_started_total\{grpc_method="Put".* 1$/m)
  // On Linux, a server at all addresses would answer here.
  const elsewhere = fetch(`http://127.0.0.2:${port}/livez`, { signal: AbortSignal.timeout(5000) })
  await expect(elsewhere).rejects.toThrow()
})

test('of three servers on one machine, one has the port and two warn once', async () => {
  store.remove()
  store = await Store.make()
  const runs = await Promise.all(['a', 'b', 'c'].map((name) => store.startIn(byDefault, name)))
  await Promise.all(runs.map((run) => run.says(/clients of etcd/)))
  await expectToWork()
  expect(runs.filter(({ stderr }) => serves.test(stderr))).toHaveLength(1)
  expect(runs.filter(({ stderr }) => warns.test(stderr))).toHaveLength(2)
  expect(runs.flatMap(linesAboutEtcd)).toHaveLength(3)
})

test('a port in use is a warning by default, and an error with --etcd-listen', async () => {
  const other = (await takePort('0.0.0.0')) as Server
  onTestFinished(async () => void (await once(other.close(), 'close')))
  const ended = await store.run(store.serveArguments('a', '--etcd-listen', address))
  expect([ended.status, ended.stderr]).toEqual([1, expect.stringMatching(/ error .*EADDRINUSE/)])
  // Not every system refuses to bind the address, so the server must try to connect first.
  let connections = 0
  other.on('connection', () => connections++)
  await (await store.startIn(byDefault, 'a')).says(warns)
  await waitFor('a connection', () => connections === 1)
  await expectToWork()
})

test('a member stays open if another program binds the port at the last moment', async () => {
  const other = (await takePort()) as Server
  onTestFinished(async () => void (await once(other.close(), 'close')))
  const servers = { a: '127.0.0.1:0' }
  const member = await openStoreMember({ id: 'a', servers, storage: 'memory' })
  onTestFinished(() => member.close())
  const settings = { clients: [{ host: '127.0.0.1', port }], isDefault: true, onError: () => {} }
  const failure = { code: 'EADDRINUSE', syscall: 'listen' }
  await expect(serveEtcd(member, settings)).rejects.toMatchObject(failure)
  expect(member.server.status().role).not.toBe('stopped')
})

test.each(['off', 'false'])('the port stays free with --etcd-listen %s', async (value) => {
  const run = await store.startIn(byDefault, 'a', '--etcd-listen', value)
  await expectToWork()
  expect([await isFree(), linesAboutEtcd(run)]).toEqual([true, []])
})

test('the error for an invalid --etcd-listen names the value off', async () => {
  const ended = await store.run(store.serveArguments('a', '--etcd-listen', 'none'))
  expect([ended.status, ended.stderr]).toEqual([2, expect.stringContaining('host:port, or off')])
})

test('the port stays free for a listed server', async () => {
  const run = await store.startIn(byDefault, 'a', '--servers', `${store.list},b=${address}`)
  await run.says(warns)
  expect(await isFree()).toBe(true)
})

test('with TLS, the port needs a certificate', async () => {
  await store.run(['certs', 'certs', '--servers', store.list, '--clients', 'admin'])
  await (await store.startIn(byDefault, 'a', '--tls', 'certs/a')).says(serves)
  const file = (name: string) => readFileSync(join(store.workplace.folder, 'certs/admin', name))
  const put = (security: ReturnType<typeof credentials.createSsl>) =>
    clientAt(`localhost:${port}`, security).put('color', 'green')
  await put(credentials.createSsl(file('ca.crt'), file('tls.key'), file('tls.crt')))
  await expect(put(credentials.createSsl(file('ca.crt')))).rejects.toThrow('UNAVAILABLE')
  await expect(put(credentials.createInsecure())).rejects.toThrow('UNAVAILABLE')
})

test('only the server itself lists the default address', async () => {
  store.remove()
  store = await Store.make(['a', 'b'])
  const [other = 0] = await freePorts(1)
  await (await store.startIn(byDefault, 'a')).says(serves)
  await (await store.start('b', '--etcd-listen', `127.0.0.1:${other}`)).says(/ready to serve/)
  await clientAt(port).put('color', 'green')
  await clientAt(other).put('color', 'blue')
  expect((await urlsAt(port)).a).toEqual([`http://${address}`])
  expect((await urlsAt(other)).a).toEqual([])
})
