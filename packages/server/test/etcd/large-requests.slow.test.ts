/** Requests of etcd's API at the highest limit that a cluster can have. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { openAdmin } from 'kontiki'
import { expect, onTestFinished, test } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { openMember } from './client.ts'
import { JsonClient } from './json.ts'

test('a value of nearly 15 MiB is put through each member, and survives a snapshot', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-large-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const [a, b] = await freePorts(2)
  const servers = { a: `127.0.0.1:${a}`, b: `127.0.0.1:${b}` }
  const requestBytesMax = 15 * 1024 * 1024
  // As in etcd, a request may take five seconds plus two election timeouts. A busy host needs that.
  const raft = { electionTimeoutMinMs: 15_000, electionTimeoutMaxMs: 20_000 }
  const open = async (id: string, bootstrap: boolean) => {
    const settings = { id, servers, dataDir: join(folder, id), bootstrap, raft, requestBytesMax }
    const { server, port } = await openMember(settings, { requestBytesMax })
    onTestFinished(() => server.close())
    return { server, client: new JsonClient(port) }
  }
  const [first, second] = [await open('a', true), await open('b', true)]
  await first.server.ready()
  const key = 'YQ=='
  const value = Buffer.alloc(requestBytesMax - 100, 'value').toString('base64')
  await first.client.call('kv/put', { key, value })
  const { prev_kv: previous } = await second.client.call('kv/put', { key, value, prev_kv: true })
  expect(previous.value === value).toBe(true)
  const admin = openAdmin({ servers })
  await admin.takeSnapshot(servers.b).finally(() => admin.close())
  await second.server.close()
  const { server, client } = await open('b', false)
  await server.ready()
  const [stored] = (await client.call('kv/range', { key })).kvs
  expect([stored.version, stored.value === value]).toEqual(['2', true])
})
