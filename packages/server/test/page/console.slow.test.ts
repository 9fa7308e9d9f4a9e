/** The requests of the console, without a browser: limits, permissions, locks, and bad input. */

import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { request } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { KontikiError, openStore, StoreError, textCodec } from 'kontiki'
import { newSecret } from 'kontiki/internal/store/access/index.js'
import { type AccessChange, keysWithPrefix } from 'kontiki/internal/store/machine/index.js'
import { openStoreMember, Store } from 'kontiki/internal/store/open-store/index.js'
import { bytesOf, putOf } from 'kontiki/internal/store/protocol/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { runNode } from '../../../../test/harness/running.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { failureOf } from '../../src/console/outcomes.ts'
import { serveEtcd } from '../../src/etcd/index.ts'
import { JsonClient } from '../etcd/json.ts'
import { openConsole } from './console-client.ts'

const compiled = (path: string) => pathToFileURL(join(import.meta.dirname, '../../..', path))

const clients = [{ host: '127.0.0.1', port: 0 }]

async function open() {
  const place = { id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory', timeoutMs: 60_000 } as const
  const member = await openStoreMember(place)
  onTestFinished(() => member.close())
  const { url, audited, post, call } = await openConsole(member)
  /** The key has one character for each byte. */
  const put = async (key: string, value = '', leaseId = 0n): Promise<number> => {
    const request = putOf(new Uint8Array(Buffer.from(key, 'latin1')), bytesOf(value), leaseId)
    return (await member.writes.put(request)).revision
  }
  const grant = (leaseId: bigint, ttlSeconds: number) => {
    return member.propose({ kind: 'grantLease', leaseId, ttlSeconds })
  }
  const finds = (pattern: RegExp, user = '') => {
    return waitFor(`a finding matches ${pattern}`, async () => {
      const health = await call('health', { after: 0 }, user)
      return health.findings.some(({ text }) => pattern.test(text)) ? health : null
    })
  }
  return { member, url, audited, post, call, put, grant, finds }
}

test('lists keys like a directory, also those that are not text', async () => {
  const { call, put } = await open()
  for (const key of ['a', 'a/', 'a/b/c', 'a/b/d', 'a0', '\xff', '\xff/\xff']) await put(key)
  const list = async (prefix: string): Promise<string[]> => {
    const { rows } = await call('keys', { prefix: btoa(prefix), from: '' })
    return rows.map(({ key, value }) => atob(key) + (value === null ? '*' : ''))
  }
  expect(await list('')).toEqual(['a', 'a/*', 'a0', '\xff', '\xff/*'])
  expect(await list('a/')).toEqual(['a/', 'a/b/*'])
  expect(await list('\xff/')).toEqual(['\xff/\xff'])
})

test('a page of large values is small, and the history ends where it must', async () => {
  const { member, call, post, put } = await open()
  for (let i = 0; i < 8; i++) await put(`large${i}`, `x${'ü'.repeat(500_000)}`)
  const page = await (await post('keys', { prefix: '', from: '' })).text()
  expect(page.length).toBeLessThan(4000)
  expect(Buffer.from(JSON.parse(page).rows[0].value.start, 'base64').toString()).toMatch(/ü$/)
  const history = async () => {
    const found = await call('key', { key: btoa('k'), revision: 0 })
    return [found.history.length, found.historyEnd]
  }
  let revision = await put('k')
  expect(await history()).toEqual([1, 'created'])
  for (let i = 0; i < 20; i++) revision = await put('k')
  expect(await history()).toEqual([20, 'limit'])
  await member.propose({ kind: 'compact', revision: revision - 1 })
  expect(await history()).toEqual([2, 'compacted'])
})

test('a changed key keeps its lease, and only changes are audited', async () => {
  const { call, post, put, grant, audited } = await open()
  await grant(0xabn, 3600)
  const change = { key: btoa('k'), modRevision: await put('k', '', 0xabn), value: btoa('new') }
  expect((await post('put', change)).status).toBe(200)
  expect((await post('put', change)).status).toBe(409)
  expect((await post('delete', change)).status).toBe(409)
  const { entry } = await call('key', { key: change.key, revision: 0 })
  expect(entry).toMatchObject({ value: change.value, lease: 'ab', version: 2 })
  expect(audited).toMatchObject([{ action: 'put', key: 'k', outcome: 'ok' }])
})

test('a repeated request gets the outcome of the first one, and has no effect', async () => {
  const { post, put, audited } = await open()
  await put('other')
  const add = (actionId: string) => {
    return post('put', { key: btoa('k'), modRevision: 0, value: '', actionId })
  }
  const responses = [...(await Promise.all([add('1'), add('1')])), await add('1'), await add('2')]
  const outcomes = responses.map(({ status, headers }) => headers.get('kontiki-failure') ?? status)
  expect(outcomes).toEqual([200, 200, 200, 'refused'])
  expect(audited).toHaveLength(1)
})

test('only an action that may have been applied has an unknown outcome', () => {
  const timeout = (outcome: 'unknown' | 'notApplied') => new KontikiError('TIMEOUT', outcome, '')
  expect(failureOf(timeout('unknown'), true).kind).toBe('unknown')
  expect(failureOf(timeout('unknown'), false).kind).toBe('failed')
  expect(failureOf(timeout('notApplied'), true).kind).toBe('failed')
  expect(failureOf(new StoreError('noSpace'), true).kind).toBe('refused')
  const afterSomeJobs = Object.assign(new StoreError('noSpace'), { outcome: 'unknown' })
  expect(failureOf(afterSomeJobs, true).kind).toBe('unknown')
})

test('a lock is stuck behind a key without a lease, or a lease that is not renewed', async () => {
  const { post, put, grant, finds } = await open()
  await grant(1n, 3600)
  const createRevision = await put('jobs/config')
  await put('jobs/1', '', 1n)
  const { problems } = await finds(/"jobs" is stuck: 1 client waits, .* never expires/)
  expect(problems).toEqual([{ text: 'The lock "jobs" is stuck', isOutage: false }])
  const key = btoa('jobs/config')
  expect((await post('release', { key, createRevision: createRevision + 1 })).status).toBe(409)
  expect((await post('release', { key, createRevision })).status).toBe(200)
  await grant(2n, 10)
  await put('boss/2', 'web-2', 2n)
  await put('boss/1', 'web-1', 1n)
  await finds(/election "boss" is stuck: .* does not renew its lease/)
})

test('data below the name of a lock is not taken for its holder', async () => {
  const { member, call, put } = await open()
  for (let i = 0; i < 10; i++) await put(`orders/${i}`)
  const store = new Store(member, textCodec)
  await store.lock('orders', async ({ fencingToken }) => {
    const [lock] = await waitFor('the lock is listed', async () => {
      await call('health', { after: 0 })
      const { rows } = await call('locks', {})
      return rows.length > 0 && rows
    })
    const holder = { createRevision: fencingToken, instance: { pid: process.pid, member: 'a' } }
    expect(lock).toMatchObject({ kind: 'lock', holder, waiterCount: 0 })
  })
})

test('the plot of requests counts the reads of both APIs, but not its own', async () => {
  const { member, call, put } = await open()
  const etcd = new JsonClient(await serveEtcd(member, { clients, onError: () => {} }))
  await put('k')
  const before = member.server.status().reads ?? 0
  await etcd.call('kv/range', { key: btoa('k') })
  await etcd.call('kv/range', { key: btoa('k'), serializable: true })
  await member.ask({ kind: 'leases' })
  await call('keys', { prefix: '', from: '' })
  await call('health', { after: (await call('health', { after: 0 })).number })
  expect(member.server.status().reads).toBe(before + 3)
  await waitFor('a point with reads alone', async () => {
    await etcd.call('kv/range', { key: btoa('k') })
    const last = (await call('health', { after: 0 })).points.at(-1)
    return (
      last?.writesPerSecond === 0 && Number(last.requestsPerSecond) > 0 && last.latencyMs !== null
    )
  })
})

test('an alarm of etcd is an outage', async () => {
  const { member, finds } = await open()
  const etcd = new JsonClient(await serveEtcd(member, { clients, onError: () => {} }))
  await etcd.call('maintenance/alarm', { action: 'ACTIVATE', memberID: '1', alarm: 'CORRUPT' })
  const { problems } = await finds(/the alarm CORRUPT is raised/)
  expect(problems).toEqual([{ text: 'Alarm CORRUPT', isOutage: true }])
})

test('each request needs the token and its permission', async () => {
  const { member, url, call, post, put, grant, finds, audited } = await open()
  await grant(1n, 3600)
  const [secret, own] = [await put('secret/key'), await put('app/key')]
  await put('secret/1', '', 1n)
  const changes: AccessChange[] = [{ action: 'addRole', role: 'app' }]
  for (const user of ['root', 'app', 'guest']) {
    changes.push({ action: 'addUser', user, passwordHash: await member.guard.passwords.hash(user) })
    if (user !== 'guest') changes.push({ action: 'grantRole', user, role: user })
  }
  const keys = keysWithPrefix(bytesOf('app/'))
  changes.push({ action: 'grantPermission', role: 'app', type: 'readWrite', keys })
  for (const change of [...changes, { action: 'enable', secret: newSecret() } as const]) {
    await waitFor('the change', () => member.propose({ kind: 'access', change }))
  }
  const ofKey = { key: btoa('secret/key'), modRevision: secret, createRevision: secret, value: '' }
  const all = { ...ofKey, prefix: '', from: '', revision: 0, skip: 0, to: 'a', after: 0 }
  const refused = ['keys', 'key', 'leases', 'put', 'delete', 'release', 'transfer', 'backup']
  for (const name of [...refused, 'health', 'locks', 'tasks']) {
    const statuses = await Promise.all(['', 'guest', 'app'].map((user) => post(name, all, user)))
    const expected = [401, 401, refused.includes(name) ? 403 : 200]
    expect([name, ...statuses.map(({ status }) => status)]).toEqual([name, ...expected])
  }
  await finds(/"secret" is stuck/, 'root')
  expect(JSON.stringify(await call('health', { after: 0 }, 'app'))).not.toContain('secret')
  expect((await call('locks', {}, 'app')).rows).toEqual([])
  expect((await post('delete', { key: btoa('app/key'), modRevision: own }, 'app')).status).toBe(200)
  expect(audited).toMatchObject([{ action: 'delete', by: { name: 'app' } }])
  const asRoot = {
    method: 'POST',
    body: '{}',
    headers: { authorization: `Basic ${btoa('root:root')}` },
  }
  expect((await fetch(url.replace(/#.*/, 'console/locks'), asRoot)).status).toBe(401)
})

test('another web page changes nothing, even with the token', async () => {
  const { url, put } = await open()
  const body = JSON.stringify({ key: btoa('k'), modRevision: await put('k') })
  const statusWith = async (headers: Record<string, string>): Promise<number> => {
    const address = url.replace('#cluster', 'console/delete?token')
    const [response] = await once(
      request(address, { method: 'POST', headers }).end(body),
      'response',
    )
    return response.resume().statusCode
  }
  expect(await statusWith({ origin: 'http://other.example' })).toBe(403)
  expect(await statusWith({ 'sec-fetch-site': 'same-site' })).toBe(403)
  expect(await statusWith({ host: `other.example:${new URL(url).port}` })).toBe(403)
  expect(await statusWith({ origin: new URL(url).origin })).toBe(200)
})

test('bad requests get their reason', async () => {
  const { post, put } = await open()
  await put('a')
  const reason = async (name: string, body: unknown): Promise<string> => {
    const response = await post(name, body)
    return `${response.status} ${await response.text()}`
  }
  expect(await reason('constructor', {})).toBe('404 there is no such request')
  expect(await reason('keys', null)).toBe('400 prefix must be a string')
  expect(await reason('key', { key: '?', revision: 0 })).toBe('400 key must be base64')
  expect(await reason('key', { key: 'YQ==', revision: -1 })).toMatch(/^400 revision must/)
  expect(await reason('key', { key: 'YQ==', revision: 99 })).toMatch(/^400 .*does not exist yet/)
  expect(await reason('transfer', { to: 'x' })).toBe('409 x is not a voter, and cannot lead')
  expect(await reason('put', 'x'.repeat(5_000_000))).toBe('400 the request is longer than 4 MiB')
})

test.each([false, true])('a program serves the console, with thread: %s', async (thread) => {
  const program = `
    import { openStore } from '${compiled('kontiki/dist/index.js')}'
    import { serveConsole } from '${compiled('server/dist/page/embedded.js')}'
    const place = { id: 'a', servers: 'a=127.0.0.1:0', storage: 'memory', timeoutMs: 60000 }
    const store = await openStore({ ...place, thread: ${thread} })
    const onAudit = async (event) => {
      console.log(JSON.stringify([url, event, await store.get('k'), (await deleted).status]))
      await store.close()
    }
    const url = await serveConsole(store, { onAudit })
    const body = JSON.stringify({ key: btoa('k'), modRevision: (await store.put('k', 1)).revision })
    const address = url.replace('#cluster', 'console/delete?token')
    const deleted = fetch(address, { method: 'POST', body })`
  const { status, stdout, stderr } = await runNode(['--input-type=module', '--eval', program])
  expect([status, stderr]).toEqual([0, ''])
  expect(JSON.parse(stdout)).toEqual([
    expect.stringMatching(/^http:\/\/127\.0\.0\.1:\d+\/#cluster=\w{32}$/),
    { action: 'delete', by: 'anonymous', address: '127.0.0.1', key: 'k', outcome: 'ok' },
    null,
    200,
  ])
})

test('a worker that waits in serveConsole exits when its store is closed', async () => {
  const dataDir = mkdtempSync(join(tmpdir(), 'kontiki-console-'))
  onTestFinished(() => rmSync(dataDir, { recursive: true, force: true }))
  const holder = await openStore({ dataDir })
  onTestFinished(() => holder.close())
  const worker = `
    import { openStore } from '${compiled('kontiki/dist/index.js')}'
    import { serveConsole } from '${compiled('server/dist/page/embedded.js')}'
    const store = await openStore({ dataDir: ${JSON.stringify(dataDir)} })
    serveConsole(store)
    await store.close()`
  const ended = await runNode(['--input-type=module', '-e', worker])
  expect(ended).toMatchObject({ status: 0, stderr: expect.stringContaining('CONSOLE_WAITS') })
})
