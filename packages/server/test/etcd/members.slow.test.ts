/** etcd's API on three servers: clients can use any of them, also while the leader changes. */
import { openAdmin } from 'kontiki'
import { openStoreMember } from 'kontiki/internal/store/open-store/index.js'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { EtcdBackend } from '../../src/etcd/services/backend.ts'
import { idOf } from '../../src/etcd/services/ids.ts'
import { bytesOf, EtcdClient, type EtcdServer, openMember, textOf } from './client.ts'

interface Member {
  readonly etcd: EtcdServer
  readonly client: EtcdClient
}

async function startMembers(onReady: () => void = () => {}): Promise<Member[]> {
  const started: Member[] = []
  const names = ['a', 'b', 'c']
  const ports = await freePorts(names.length)
  const servers = Object.fromEntries(names.map((id, at) => [id, `127.0.0.1:${ports[at]}`]))
  for (const id of names) {
    // No other leader is elected while the machine is busy.
    const raft = { electionTimeoutMinMs: 1000, electionTimeoutMaxMs: 2000 }
    const etcd = await openMember({ id, servers, raft }, { onReady })
    started.push({ etcd, client: new EtcdClient(etcd.port) })
  }
  return started
}

async function close(all: readonly Member[]): Promise<void> {
  for (const { client } of all) client.close()
  await Promise.all(all.map(({ etcd }) => etcd.server.close()))
}

let members: Member[] = []

beforeAll(async () => {
  members = await startMembers()
})

afterAll(() => close(members))

const leads = ({ etcd }: Member): boolean => etcd.server.status().role === 'leader'

test('each server reads what was written through another one just before', async () => {
  for (let round = 0; round < 10; round++) {
    for (const { client } of members) {
      const value = `${round} ${members.findIndex((one) => one.client === client)}`
      const { header } = await client.put('shared', value)
      for (const other of members) {
        const read = await other.client.range({ key: bytesOf('shared') })
        expect([textOf(read.kvs[0]?.value), read.header?.revision]).toEqual([
          value,
          header?.revision,
        ])
      }
    }
  }
  const hashes = await Promise.all(members.map(({ client }) => client.hash(0)))
  expect(new Set(hashes).size).toBe(1)
})

test.each([false, true])(
  'when all servers are ready, each lists their URLs (linearizable: %s)',
  async (linearizable) => {
    let ready = 0
    const started = await startMembers(() => ready++)
    onTestFinished(() => close(started))
    await waitFor('the start of all servers', () => ready === started.length)
    const listed = started.map(({ etcd }) => ({ clientURLs: [`http://127.0.0.1:${etcd.port}`] }))
    const types = ['MemberListRequest', 'MemberListResponse'] as const
    const lists = started.map(({ client }) => {
      return client.call('Cluster/MemberList', types, { linearizable })
    })
    for (const list of await Promise.all(lists)) expect(list.members).toMatchObject(listed)
  },
)

test('a removed server does not become ready', async () => {
  const [first, second] = await freePorts(2)
  const servers = { a: `127.0.0.1:${first}`, b: `127.0.0.1:${second}` }
  const open = async (id: string) => {
    const member = await openStoreMember({ id, servers, storage: 'memory' })
    onTestFinished(() => member.server.close())
    return member
  }
  const [, b] = [await open('a'), await open('b')]
  const admin = openAdmin({ servers: servers.a })
  onTestFinished(() => admin.close())
  await waitFor('the removal', async () => {
    await admin.removeServer('b')
    return b.server.status().part === 'removed'
  })
  expect(await new EtcdBackend(b).publish(['http://127.0.0.1:1'])).toBe(false)
})

test('each server returns what is too large for a message of the leader', async () => {
  for (const { client } of members) {
    for (const name of ['a', 'b', 'c']) await client.put(`large/${name}`, 'x'.repeat(900_000))
    const range = { key: bytesOf('large/'), range_end: bytesOf('large0') }
    const { prev_kvs: previous } = await client.delete({ ...range, prev_kv: true })
    expect(previous.map(({ value }) => value.length)).toEqual([900_000, 900_000, 900_000])
  }
})

test('a watch does not report a change that its client has made before', async () => {
  for (const { client } of members) {
    await client.put('own', 'before')
    const watch = client.stream('Watch/Watch', ['WatchRequest', 'WatchResponse'])
    watch.send({ create_request: { key: bytesOf('own') } })
    expect(await watch.next()).toMatchObject({ created: true })
    await client.put('own', 'after')
    expect(textOf((await watch.next())?.events[0]?.kv?.value)).toBe('after')
    watch.cancel()
  }
})

test('a lease is renewed through every server, until it is revoked', async () => {
  const [{ client }] = members as [Member]
  const types = ['LeaseGrantRequest', 'LeaseGrantResponse'] as const
  const { ID } = await client.call('Lease/LeaseGrant', types, { TTL: 600 })
  const renewThrough = async (member: Member) => {
    const renewal = ['LeaseKeepAliveRequest', 'LeaseKeepAliveResponse'] as const
    const renewals = member.client.stream('Lease/LeaseKeepAlive', renewal)
    renewals.send({ ID })
    const answer = await renewals.next()
    renewals.end()
    return answer?.TTL
  }
  expect(await Promise.all(members.map(renewThrough))).toEqual([600, 600, 600])
  await client.call('Lease/LeaseRevoke', ['LeaseRevokeRequest', 'LeaseRevokeResponse'], { ID })
  expect(await Promise.all(members.map(renewThrough))).toEqual([0, 0, 0])
})

test('the leadership moves to the server that a client names', async () => {
  await waitFor('a leader', () => members.some(leads))
  const leader = members.find(leads) as Member
  const other = members.find((one) => !leads(one)) as Member
  const status = ['StatusRequest', 'StatusResponse'] as const
  const { header } = await other.client.call('Maintenance/Status', status, {})
  const types = ['MoveLeaderRequest', 'MoveLeaderResponse'] as const
  const move = ({ client }: Member, targetID = header?.member_id ?? 0n) => {
    return client.call('Maintenance/MoveLeader', types, { targetID })
  }
  const details = 'etcdserver: not leader'
  await expect(move(other)).rejects.toMatchObject({ code: 9, details })
  const unknown = { code: 9, details: 'etcdserver: bad leader transferee' }
  await expect(move(leader, 1n)).rejects.toMatchObject(unknown)
  await move(leader)
  expect(leads(other)).toBe(true)
})

test('a move of the leadership to a server that is down fails with the reason', async () => {
  const started = await startMembers()
  onTestFinished(() => close(started))
  await waitFor('a leader', () => started.some(leads))
  const { client } = started.find(leads) as Member
  const { server } = (started.find((one) => !leads(one)) as Member).etcd
  await server.close()
  const types = ['MoveLeaderRequest', 'MoveLeaderResponse'] as const
  const request = { targetID: idOf(server.id) }
  const moved = client.call('Maintenance/MoveLeader', types, request, { 'grpc-timeout': '8S' })
  const details = expect.stringMatching(/transfer took too long: .* does not answer the leader/)
  await expect(moved).rejects.toMatchObject({ code: 2, details })
})

test('a server lists its new URL before it has moved there', async () => {
  const { client, etcd } = members.find((one) => !leads(one)) as Member
  const own = async () => (await client.members()).find(({ name }) => name === etcd.server.id)
  const { ID = 0n, peerURLs } = (await own()) ?? {}
  for (const urls of [['http://127.0.0.1:1'], peerURLs]) {
    await waitFor('the update', () => client.changeMember('Update', ID, urls))
    await waitFor('the URL', async () => (await own())?.peerURLs[0] === urls?.[0])
  }
  await waitFor('its return', () => client.range({ key: bytesOf('a') }))
})

test('streams that need a leader end without one', async () => {
  await waitFor('a leader', () => members.some(leads))
  const last = members.find((one) => !leads(one)) as Member
  const types = ['WatchRequest', 'WatchResponse'] as const
  const headers = { hasleader: 'true' }
  const watch = last.client.stream('Watch/Watch', types, headers)
  watch.send({ create_request: { key: bytesOf('a') } })
  await watch.next()
  await waitFor('a candidate', () => last.client.put('election/1', 'first'))
  const path = '/v3electionpb.Election/Observe'
  const observer = last.client.stream(path, ['LeaderRequest', 'LeaderResponse'], headers)
  observer.send({ name: bytesOf('election') })
  observer.end()
  await observer.next()
  const others = members.filter((one) => one !== last)
  await Promise.all(others.map(({ etcd }) => etcd.server.close()))
  const error = { code: 14, details: 'etcdserver: no leader' }
  await expect(watch.next()).rejects.toMatchObject(error)
  await expect(observer.next()).rejects.toMatchObject(error)
})

test('a change counts as a failed proposal if no majority answers it', async () => {
  const [last, ...others] = (await startMembers()) as [Member, ...Member[]]
  onTestFinished(() => close([last, ...others]))
  await last.etcd.server.ready()
  await expect(last.client.put('a', '1', { lease: 1n })).rejects.toThrow('lease not found')
  await close(others)
  await expect(last.client.put('a', '1')).rejects.toThrow('request timed out')
  const metrics = await fetch(`http://127.0.0.1:${last.etcd.port}/metrics`)
  expect(await metrics.text()).toContain('\netcd_server_proposals_failed_total 1\n')
})

test('with discovery, a learner serves writes and linearizable reads', async () => {
  const discover = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  const open = async (count: number) => {
    const place = { id: undefined, servers: undefined, listen: discover[count - 1] }
    const member = await openMember({ ...place, discover: discover.slice(0, count), size: 1 })
    onTestFinished(() => member.server.close())
    return member
  }
  await (await open(1)).server.ready()
  const { server, port } = await open(2)
  await waitFor('a learner', () => server.status().part === 'learner')
  const client = new EtcdClient(port)
  onTestFinished(() => client.close())
  await client.put('key', 'value')
  expect((await client.range({ key: bytesOf('key') })).count).toBe(1)
})
