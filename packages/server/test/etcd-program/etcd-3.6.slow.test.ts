/**
 * The import of a stopped cluster of etcd 3.6.14: three voters and a learner, after a removal, a
 * compaction and some snapshots. `expected.json` in the archive has etcd's last answers.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Program } from '@kontiki/testing/internal/process/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { allKeys, JsonClient, type Parsed } from '../etcd/json.ts'
import { outputOf } from '../etcd/real-etcd.ts'
import { membersAt, ready } from './machines.ts'

const pathOf = (relative: string): string => fileURLToPath(new URL(relative, import.meta.url))

async function eventsOf(client: JsonClient, request: object, count: number): Promise<Parsed[]> {
  const next = await client.stream('watch', { create_request: { ...allKeys, ...request } })
  const events = []
  while (events.length < count) events.push(...((await next()).result.events ?? []))
  return events
}

async function expectKeys(root: JsonClient, expected: Parsed): Promise<void> {
  const { compactRevision, history, eventsOfCompaction } = expected
  const range = (revision = 0) => root.call('kv/range', { ...allKeys, revision })
  const { header, kvs } = await waitFor('a read', () => range())
  expect([header.revision, kvs]).toEqual([expected.revision, expected.kvs])
  expect((await range(compactRevision)).kvs).toEqual(expected.atCompaction)
  await expect(range(compactRevision - 1)).rejects.toThrow('has been compacted')
  const later = { start_revision: Number(compactRevision) + 1, prev_kv: true }
  expect(await eventsOf(root, later, history.length)).toEqual(history)
  const { length } = eventsOfCompaction
  const first = await eventsOf(root, { start_revision: compactRevision }, length)
  expect(first.slice(0, length)).toEqual(eventsOfCompaction)
  const { leases } = await root.call('lease/leases')
  expect(leases).toHaveLength(expected.leases.length)
  for (const lease of expected.leases) {
    expect(await root.call('lease/timetolive', { ID: lease.ID, keys: true })).toMatchObject(lease)
  }
}

async function expectAccess(root: JsonClient, expected: Parsed): Promise<void> {
  expect(await root.call('auth/status')).toMatchObject(expected.auth)
  expect((await root.call('auth/user/list')).users).toEqual(Object.keys(expected.users))
  for (const [name, { roles, logsIn }] of Object.entries<Parsed>(expected.users)) {
    expect((await root.call('auth/user/get', { name })).roles).toEqual(roles)
    const login = { name, password: expected.passwords[name] ?? 'none' }
    expect('token' in (await root.post('auth/authenticate', login)), name).toBe(logsIn)
  }
  expect((await root.call('auth/role/list')).roles).toEqual(Object.keys(expected.roles))
  for (const [role, permissions] of Object.entries(expected.roles)) {
    expect((await root.call('auth/role/get', { role })).perm).toEqual(permissions)
  }
  expect((await root.call('maintenance/alarm')).alarms ?? []).toEqual(expected.alarms)
}

test('a cluster of etcd 3.6 keeps all its contents', { timeout: 400_000 }, async () => {
  const cwd = mkdtempSync(join(tmpdir(), 'etcd-3.6-'))
  onTestFinished(() => rmSync(cwd, { recursive: true }))
  await outputOf('tar', '-xJf', pathOf('etcd-3.6-cluster.tar.xz'), '-C', cwd)
  const expected = JSON.parse(readFileSync(join(cwd, 'expected.json'), 'utf8'))
  // The peer ports are in the data: test/harness/whole-run.ts reserves them.
  const ports = await freePorts(4)
  const start = (name: string, at: number): Program => {
    const flags = [...expected.flags[name], `--listen-client-urls=http://127.0.0.1:${ports[at]}`]
    const command = [process.execPath, pathOf('../../../../bin/etcd.js'), ...flags]
    const run = new Program(command, { cwd })
    onTestFinished(async () => void (await run.kill()))
    return run
  }
  const first = start('a', 0)
  const statusAt = async (path: string) => {
    return (await fetch(`http://127.0.0.1:${ports[0]}${path}`)).status
  }
  expect(await waitFor('an answer during the import', () => statusAt('/livez'))).toBe(200)
  const others = ['/health?serializable=true', '/health', '/readyz']
  expect(await Promise.all(others.map(statusAt))).toEqual([200, 503, 503])
  await ready(first, start('b', 1), start('c', 2), start('l', 3))

  const login = { name: 'root', password: expected.passwords.root }
  const { token } = await waitFor('a login', () => {
    return new JsonClient(ports[0] as number).call('auth/authenticate', login)
  })
  const voters = ports.slice(0, 3).map((port) => new JsonClient(port, { authorization: token }))
  const [root] = voters as [JsonClient]
  for (const voter of voters) await expectKeys(voter, expected)
  await expectAccess(root, expected)
  expect((await root.call('maintenance/status')).header.member_id).toBe(expected.memberId)
  const members = expected.members.sort((a: Parsed, b: Parsed) => a.name.localeCompare(b.name))
  const cluster = { clusterId: expected.clusterId, members }
  await expect.poll(() => membersAt(root), { timeout: 60_000 }).toEqual(cluster)
})
