/** Calls that have begun while a member was current, and continue after a change. */
import { memberOf, type RunningStore } from 'kontiki/internal/store/open-store/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { bytesOf, EtcdClient } from '../etcd/client.ts'
import { Cluster, key } from './cluster.ts'
import { askConsole, openPorts, tokenOf } from './ways-in.ts'

async function start(hasUsers: boolean) {
  const cluster = await Cluster.make(hasUsers)
  onTestFinished(() => cluster.remove())
  await cluster.start()
  await cluster.enableAccessControl()
  await cluster.settle()
  const attempt = {
    ...(await openPorts(cluster)),
    user: 'eve',
    signal: AbortSignal.timeout(60_000),
  }
  const client = new EtcdClient(attempt.etcdPort ?? 0)
  onTestFinished(() => client.close())
  return { cluster, attempt, client }
}

async function removeC(cluster: Cluster): Promise<void> {
  await cluster.admin((admin) => admin.removeServer('c'))
  await waitFor('c is removed', () => cluster.member('c').server.status().part === 'removed')
}

test.each([true, false])('after a removal, with users %s, a stream adds a watch', async (users) => {
  const { cluster, attempt, client } = await start(users)
  const headers = users ? { token: await tokenOf(attempt) } : {}
  const stream = client.stream('Watch/Watch', ['WatchRequest', 'WatchResponse'], headers)
  stream.send({ create_request: { key: bytesOf('other') } })
  expect(await stream.next()).toMatchObject({ created: true, canceled: false })
  await removeC(cluster)
  await cluster.deleteEve()
  stream.send({ create_request: { key: bytesOf(key), start_revision: 1 } })
  // Go's client reconnects after this error, but not after `no leader`.
  const unavailable = { code: 14, message: expect.stringContaining('request timed out') }
  if (users) await expect(stream.next()).rejects.toMatchObject(unavailable)
  else expect(await stream.next()).toMatchObject({ created: true, canceled: false })
})

test("gRPC's health watch reports a removal", async () => {
  const { cluster, client } = await start(false)
  const types = ['HealthCheckRequest', 'HealthCheckResponse'] as const
  const stream = client.stream('/grpc.health.v1.Health/Watch', types)
  stream.send({})
  stream.end()
  expect(await stream.next()).toMatchObject({ status: 1 })
  // Reading the release of a peer calls these too, but changes nothing for the watch.
  const { catchUpListeners } = memberOf(cluster.member('c')) as RunningStore
  for (const listener of catchUpListeners) listener()
  await removeC(cluster)
  expect(await stream.next()).toMatchObject({ status: 2 })
})

test('an open animation ends when the leader has deleted its viewer', async () => {
  const { cluster, attempt } = await start(true)
  const animation = await askConsole(attempt, 'events')
  expect(animation.status).toBe(200)
  await removeC(cluster)
  await cluster.deleteEve()
  const deletedAt = performance.now()
  await expect(animation.text()).rejects.toThrow('terminated')
  // Without the denial, it would end only after ten seconds without a confirmation.
  expect(performance.now() - deletedAt).toBeLessThan(8000)
})

test('ready resolves on a member that was removed while it was down', async () => {
  const { cluster } = await start(false)
  await cluster.close('c')
  await cluster.admin((admin) => admin.removeServer('c'))
  // The leader keeps sending its log to a removed server until the next change of the members.
  await cluster.admin((admin) => admin.removeServer('b'))
  const removed = await cluster.open('c')
  await removed.ready({ timeoutMs: 30_000 })
  expect(removed.health().ok).toBe(false)
})
