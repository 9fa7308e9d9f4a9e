/** The members compare their hashes, and raise the alarm CORRUPT if they differ. */
import { KontikiError, StoreError } from 'kontiki'
import { expect, onTestFinished, test, vi } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import type { EtcdOptions } from '../../src/etcd/index.ts'
import { idOf } from '../../src/etcd/services/ids.ts'
import { bytesOf, EtcdClient, type EtcdServer, openMember } from './client.ts'

async function openCluster(ids: readonly string[], options: EtcdOptions) {
  const ports = await freePorts(ids.length)
  const servers = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${ports[at]}`]))
  const raft = { electionTimeoutMinMs: 1000, electionTimeoutMaxMs: 2000 }
  const logged: unknown[] = []
  const onError = (error: unknown) => logged.push(error)
  const members = await Promise.all(
    ids.map((id) => openMember({ id, servers, raft }, { ...options, onError })),
  )
  const client = new EtcdClient(members[0]?.port ?? 0)
  onTestFinished(async () => {
    client.close()
    await Promise.all(members.map(({ server }) => server.close()))
  })
  const types = ['AlarmRequest', 'AlarmResponse'] as const
  const alarms = async () => {
    const { alarms } = await client.call('Maintenance/Alarm', types, {})
    return alarms.map(({ memberID, alarm }) => [BigInt.asUintN(64, memberID), alarm])
  }
  await waitFor('a put', () => client.put('key', 'value'))
  return { members, client, alarms, logged }
}

test.each([
  [['a', 'b', 'c'], BigInt.asUintN(64, idOf('b'))],
  [['a', 'b'], 0n],
])('among %j, a changed bit in the memory of b raises the alarm of %s', async (ids, blamed) => {
  const { members, client, alarms, logged } = await openCluster(ids, { hashCheckMs: 20 })
  const { machine } = (members[1] as EtcdServer).store
  // Equal members raise no alarm, whatever happens during a round.
  const rounds = new Set<string | undefined>()
  await waitFor('ten rounds', async () => {
    const { header } = await client.put('other', `${rounds.size}`)
    if (rounds.size % 2 === 1) await client.compact(header?.revision ?? 0)
    return rounds.add(machine.clientUrls.get('hash of b')?.[0]).size > 10
  })
  expect([await alarms(), logged]).toEqual([[], []])
  const key = bytesOf('key')
  machine.page({ kind: 'key', key }, machine.describe().revision, 1)[0]?.value.set([0x77])
  await waitFor('the alarm', async () => (await alarms()).length > 0 && logged.length > 0)
  expect(await alarms()).toEqual([[blamed, 2]])
  expect(String(logged[0])).toMatch(/alarm CORRUPT: the hashes at revision \d+ differ: a has \d+/)
  const refused = 'etcdserver: corrupt cluster'
  await expect(client.put('key', 'new')).rejects.toThrow(refused)
  const lock = { name: key, lease: 1n }
  const locking = client.call('/v3lockpb.Lock/Lock', ['LockRequest', 'LockResponse'], lock)
  await expect(locking).rejects.toThrow(refused)
  expect((await client.range({ key })).count).toBe(1)
})

test('a comparison goes on after errors, and logs those that are not of the cluster', async () => {
  const { members, logged } = await openCluster(['a'], { hashCheckMs: 20 })
  const [bug, refusal] = [new TypeError('a bug'), new StoreError('compacted')]
  const errors = [new KontikiError('TIMEOUT', 'unknown', 'no majority'), bug, refusal]
  const timeSlice = vi.spyOn((members[0] as EtcdServer).store, 'timeSlice')
  for (const error of errors) timeSlice.mockRejectedValueOnce(error)
  await waitFor('a checksum after the errors', () => timeSlice.mock.calls.length > errors.length)
  expect(logged).toEqual([bug, refusal])
})

test('a comparison at the start is repeated if a compaction gets in its way', async () => {
  const { members, client, alarms } = await openCluster(['a', 'b'], { checksHashAtStart: true })
  const { machine } = (members[1] as EtcdServer).store
  await waitFor('the key on b', () => machine.describe().keys === 1)
  const { revision } = machine.describe()
  machine.page({ kind: 'key', key: bytesOf('key') }, revision, 1)[0]?.value.set([0x77])
  await waitFor('the round', () => machine.clientUrls.has('hash round'))
  // On a busy machine, the alarm can be first, and refuses this.
  await client.compact(revision).catch(() => {})
  await waitFor('the alarm', async () => (await alarms()).length > 0)
  expect(await alarms()).toEqual([[0n, 2]])
})

test('members compare their hashes at the start, and activate checkpoints', async () => {
  const options = { checksHashAtStart: true, hasCheckpoints: true }
  const { members, client } = await openCluster(['a', 'b'], options)
  const { machine } = (members[0] as EtcdServer).store
  await waitFor('the hash of b', () => machine.clientUrls.get('hash of b')?.[1])
  await waitFor('the feature', () => machine.features.has('leaseCheckpoints'))
  // The leader's clock runs fast, until the lease has a checkpoint.
  const types = ['LeaseGrantRequest', 'LeaseGrantResponse'] as const
  await client.call('Lease/LeaseGrant', types, { ID: 1n, TTL: 600 })
  let nowMs = performance.now()
  await waitFor('a checkpoint', async () => {
    for (let ticks = 0; ticks < 40; ticks++) {
      nowMs += 500
      for (const { store } of members) {
        for (const command of store.machine.tick(nowMs)) await store.propose(command)
      }
    }
    return machine.snapshotHeader().checkpoints?.seconds[0] !== 0
  })
  const renewals = client.stream('Lease/LeaseKeepAlive', [
    'LeaseKeepAliveRequest',
    'LeaseKeepAliveResponse',
  ])
  renewals.send({ ID: 1n })
  expect(await renewals.next()).toMatchObject({ TTL: 600 })
  renewals.cancel()
  await waitFor('its removal', () => machine.snapshotHeader().checkpoints?.seconds[0] === 0)
})
