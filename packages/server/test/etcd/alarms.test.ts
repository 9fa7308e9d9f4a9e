/** The alarms that clients of etcd's API raise. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import type { StoreMemberSettings } from '../../../kontiki/src/store/open-store/open-store.ts'
import { openMember } from './client.ts'
import { JsonClient } from './json.ts'

async function open(settings: Partial<StoreMemberSettings> = {}) {
  const { server, port } = await openMember(settings)
  onTestFinished(() => server.close())
  const client = new JsonClient(port)
  const alarm = async (request: object): Promise<unknown> => {
    return (await client.call('maintenance/alarm', request)).alarms ?? []
  }
  return { server, client, alarm }
}

const key = 'YQ=='
const requests = {
  range: ['kv/range', { key }],
  put: ['kv/put', { key }],
  nested: ['kv/txn', { failure: [{ request_txn: { success: [{ request_put: { key } }] } }] }],
  grant: ['lease/grant', { TTL: 60 }],
  deletion: ['kv/txn', { success: [{ request_delete_range: { key } }] }],
} as const

async function refusals(client: JsonClient): Promise<Record<string, string>> {
  const found: Record<string, string> = {}
  for (const [name, [path, body]] of Object.entries(requests)) {
    const { code, message } = await client.post(path, body)
    if (code !== undefined) found[name] = `${code} ${message}`
  }
  return found
}

const noSpace = '8 etcdserver: mvcc: database space exceeded'
const corrupt = '15 etcdserver: corrupt cluster'

test.each([
  ['NOSPACE', { put: noSpace, nested: noSpace, grant: noSpace }, 200],
  ['CORRUPT', { put: corrupt, nested: corrupt, grant: corrupt, deletion: corrupt }, 503],
])('%s refuses writes until each member is disarmed', async (kind, refused, readiness) => {
  const { client, alarm } = await open()
  const alarms = ['7', '18446744073709551615'].map((memberID) => ({ memberID, alarm: kind }))
  for (const one of alarms) expect(await alarm({ action: 'ACTIVATE', ...one })).toEqual([one])
  expect(await alarm({})).toEqual(alarms)
  expect((await client.call('maintenance/status')).errors).toContain(`memberID:7 alarm:${kind} `)
  const health = await (await fetch(`${client.url}/health`)).json()
  expect(health).toEqual({ health: 'false', reason: `ALARM ${kind}` })
  expect((await fetch(`${client.url}/readyz`)).status).toBe(readiness)
  for (const one of alarms) {
    expect(await refusals(client)).toEqual(refused)
    expect(await alarm({ action: 'DEACTIVATE', ...one })).toEqual([one])
  }
  expect([await alarm({}), await refusals(client)]).toEqual([[], {}])
})

test('a member with a smaller quota than the store refuses what exceeds it', async () => {
  const { server, port } = await openMember({}, { quotaBytes: 3000 })
  onTestFinished(() => server.close())
  const client = new JsonClient(port)
  const put = { key, value: Buffer.alloc(2000).toString('base64') }
  await client.call('kv/put', put)
  expect((await client.post('kv/put', put)).code).toBe(8)
  expect((await client.post('kv/txn', { success: [{ request_put: put }] })).code).toBe(8)
  expect(await refusals(client)).toEqual({})
})

test('an alarm survives a restart', async () => {
  const dataDir = mkdtempSync(join(tmpdir(), 'kontiki-alarms-'))
  onTestFinished(() => rmSync(dataDir, { recursive: true, force: true }))
  const settings = { dataDir, servers: { a: `127.0.0.1:${(await freePorts(1))[0]}` } }
  const first = await open({ ...settings, bootstrap: true })
  await first.alarm({ action: 'ACTIVATE', alarm: 'CORRUPT' })
  await first.server.close()
  const { client, alarm } = await open(settings)
  expect((await client.post('kv/put', { key })).code).toBe(15)
  expect(await alarm({})).toEqual([{ alarm: 'CORRUPT' }])
})
