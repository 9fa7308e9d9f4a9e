/** `kontiki-etcd` starts with unchanged flags on directories that were restored or recovered. */
import { mkdirSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { allKeys } from '../etcd/json.ts'
import { outputOf, requireEtcd } from '../etcd/real-etcd.ts'
import {
  kontiki,
  listOf,
  type Machine,
  machinesFor,
  membersAt,
  ready,
  stopAll,
} from './machines.ts'

const timeout = 180_000
const existing = '--initial-cluster-state=existing'

/** Starts a cluster with one key as kubeadm does: `a` alone, and then `b` as an added member. */
async function grow(): Promise<[Machine, Machine]> {
  const [a, b] = await machinesFor('a', 'b')
  a.cluster = listOf(a)
  await ready(a.startKontiki())
  await a.client.put('color', 'green')
  // The flags of b have another name for this address.
  await a.client.call('cluster/member/add', {
    peerURLs: [b.peerUrl.replace('127.0.0.1', 'localhost')],
  })
  await ready(b.startKontiki(existing))
  await waitFor('the vote of b', async () => (await fetch(`${b.client.url}/readyz`)).ok)
  return [a, b]
}

async function keysAt({ client }: Machine): Promise<unknown> {
  return (await waitFor('a read', () => client.call('kv/range', allKeys))).kvs
}

test('restored members bootstrap one cluster, although the first lists only itself', {
  timeout,
}, async () => {
  const [a, b] = await machinesFor('a', 'b')
  await ready(a.startKontiki(), b.startKontiki())
  await a.client.put('color', 'green')
  const keys = await keysAt(a)
  const file = join(a.folder, 'backup')
  await outputOf(...kontiki, 'backup', file, '--servers', new URL(a.peerUrl).host)
  await stopAll([a, b], 'SIGKILL')
  for (const { name, dataDir } of [a, b]) {
    rmSync(dataDir, { recursive: true })
    mkdirSync(join(dataDir, 'lost+found'), { recursive: true })
    await outputOf(...kontiki, 'restore', file, '--id', name, '--data-dir', dataDir)
    expect(readdirSync(dataDir)).toContain('lost+found')
  }
  a.cluster = listOf(a)
  const first = a.startKontiki()
  expect(await first.says(/bootstrapping a new cluster:/)).toContain('a, b; waiting for b')
  await ready(first, b.startKontiki(existing))
  expect(await keysAt(b)).toEqual(keys)
})

test('an added member starts after kontiki recover, also under another name', {
  timeout,
}, async () => {
  const [a, b] = await grow()
  const [keys, { members }] = [await keysAt(b), await membersAt(b.client)]
  await stopAll([a, b], 'SIGKILL')
  const into = join(b.folder, 'recovered')
  const recover = [
    ...kontiki,
    'recover',
    b.dataDir,
    '--into',
    into,
    '--address',
    new URL(b.peerUrl).host,
  ]
  const [, confirmation = ''] = /--confirm (\S+)/.exec(await outputOf(...recover)) ?? []
  await outputOf(...recover, '--confirm', confirmation)
  await ready(b.startKontiki(existing, '--data-dir', into))
  expect(await keysAt(b)).toEqual(keys)
  await b.stop()
  const renamed = b.startKontiki('--data-dir', into, '--name=c', `--initial-cluster=c=${b.peerUrl}`)
  await ready(renamed)
  expect(renamed.errors.join()).toContain('keeps the name b of its data, despite --name c')
  expect((await membersAt(b.client)).members).toMatchObject([{ ID: members[1].ID, name: 'b' }])
})

test('--force-new-cluster keeps data and ids, and the former member stays out', {
  timeout,
}, async () => {
  const [a, b] = await grow()
  const { header, kvs } = await b.client.call('kv/range', allKeys)
  const { clusterId, members } = await membersAt(b.client)
  await stopAll([a, b], 'SIGKILL')
  await ready(b.startKontiki(existing, '--force-new-cluster'))
  const same = { header: { revision: header.revision }, kvs }
  expect(await b.client.call('kv/range', allKeys)).toMatchObject(same)
  expect(await membersAt(b.client)).toEqual({ clusterId, members: [members[1]] })
  await a.startKontiki().says(/belongs to cluster/)
  await a.stop('SIGKILL')

  await b.stop()
  await ready(b.startKontiki(existing))
  rmSync(a.dataDir, { recursive: true })
  await waitFor('the addition', () =>
    b.client.call('cluster/member/add', { peerURLs: [a.peerUrl] }),
  )
  await ready(a.startKontiki(existing, '--initial-cluster', listOf(a, b)))
  expect(await keysAt(a)).toEqual(kvs)
})

test('a new member refuses to start beside a member of etcd', { timeout }, async (context) => {
  requireEtcd(context)
  const [a, b] = await machinesFor('a', 'b')
  b.startEtcd()
  await waitFor('etcd', () => fetch(`${b.peerUrl}/version`))
  for (const state of ['new', 'existing']) {
    const stderr = expect.stringContaining(`etcd itself runs at ${new URL(b.peerUrl).host}, and`)
    expect(await a.startKontiki('--initial-cluster-state', state).ended).toMatchObject({
      status: 1,
      stderr,
    })
  }
  expect(readdirSync(a.folder)).toEqual([])
})
