/** The group of etcd's API and of the operator's commands, beside etcd and etcdctl. */
import { equal, match } from 'node:assert/strict'
import { type EtcdCluster, startEtcdCluster, startOwnCluster } from './etcd-clusters.ts'
import { requireProgram } from './programs.ts'
import { keyOf, listOf, repeat, textOf, until } from './repetition.ts'
import { callGateway, type GatewayMember } from './served-cluster.ts'
import type { SweepGroup } from './sweep-group.ts'
import type { Trial } from './trial.ts'

export const etcdGroup: SweepGroup = {
  name: 'etcd',
  size: 100_000,
  peer: { name: 'etcd', checkInstalled: () => requireProgram('etcd', 'etcd-server') },
  checkInstalled: () => requireProgram('etcdctl', 'etcd-client'),
  measure,
}

async function keysAt(member: GatewayMember): Promise<number> {
  const range = { key: btoa('k/'), range_end: btoa('k0'), count_only: true }
  return Number((await callGateway(member, 'kv/range', range)).count ?? 0)
}

function untilHas(member: GatewayMember, count: number): Promise<void> {
  return until(`${member.name} has ${count} keys`, async () => (await keysAt(member)) === count)
}

async function measure(trial: Trial, n: number): Promise<void> {
  let cluster: EtcdCluster | undefined
  await trial.time('first start', async () => {
    cluster = await (trial.isKontiki ? startOwnCluster : startEtcdCluster)(trial)
    await untilHas(await cluster.ready(), 0)
  })
  if (cluster === undefined) return
  await measureRequests(trial, n, cluster)
  await measureMaintenance(trial, n, cluster)
}

async function measureRequests(trial: Trial, n: number, cluster: EtcdCluster): Promise<void> {
  const { etcdctl, offline, online } = cluster
  const member = await cluster.ready()
  const putOf = (at: number) => ({
    request_put: { key: btoa(keyOf(at)), value: btoa(textOf(at, 200)) },
  })
  await trial.time('fill by the JSON gateway', () =>
    repeat(n / 100, 4, (call) =>
      callGateway(member, 'kv/txn', { success: listOf(100, (at) => putOf(call * 100 + at)) }),
    ),
  )
  await trial.time('20 counts', () => repeat(20, 1, async () => equal(await keysAt(member), n)))
  const getAll = ['get', '--prefix', 'k/']
  const checkAll = (printed: string): void => equal(printed.match(/k\/\d{8}/g)?.length, n)
  await trial.time('etcdctl get --prefix', async () => checkAll(await etcdctl(...getAll)))
  await trial.time('kv list', async () => {
    checkAll(await online(['kv', 'list', 'k/', '--limit', String(n)], getAll))
  })
  await trial.time('kv put', () => online(['kv', 'put', 'a', 'b'], ['put', 'a', 'b']))
  await trial.time('kv get', async () => match(await online(['kv', 'get', 'a'], ['get', 'a']), /b/))
  await trial.time('status', () => online(['status'], ['endpoint', 'status']))
  await trial.time('member list', () => online(['member', 'list'], ['member', 'list']))
  await trial.time('--help', () => offline(['--help'], ['--help']))
}

async function measureMaintenance(trial: Trial, n: number, cluster: EtcdCluster): Promise<void> {
  const { members, etcdctl, offline, online } = cluster
  await Promise.all(members.map((member) => member.stop('SIGKILL')))
  await trial.time('inspect', () =>
    offline(['inspect', 'm0'], ['snapshot', 'status', 'm0/member/snap/db']),
  )
  await trial.time('restart after SIGKILL', async () => {
    for (const member of members) member.startAgain()
    await untilHas(await cluster.ready(), n)
  })
  await trial.time('etcdctl snapshot save', () => etcdctl('snapshot', 'save', 'etcd.db'))
  await trial.time('backup', () =>
    online(['backup', 'all.backup'], ['snapshot', 'save', 'all.backup']),
  )
  const restore = ['restore', 'all.backup', '--data-dir', 'restored']
  await trial.time('restore', () => offline([...restore, '--id', 'a'], ['snapshot', ...restore]))
  await trial.time('add a member', async () => untilHas(await cluster.addMember(), n))
  await trial.time('etcdctl del --prefix', async () => {
    equal(Number(await etcdctl('del', '--prefix', 'k/')), n)
  })
}
