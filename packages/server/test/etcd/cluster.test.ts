/** The checks of etcd's service `Cluster`, on one server whose new members never start. */
import { expect, onTestFinished, test } from 'vitest'
import type { EtcdOptions } from '../../src/etcd/index.ts'
import { EtcdClient, openMember } from './client.ts'

async function open(options: EtcdOptions = {}): Promise<EtcdClient> {
  const { server, port } = await openMember({}, options)
  const client = new EtcdClient(port)
  onTestFinished(async () => {
    client.close()
    await server.close()
  })
  return client
}

function refused(call: Promise<unknown>, code: number, text: string): Promise<void> {
  return expect(call).rejects.toMatchObject({ code, details: `etcdserver: ${text}` })
}

const tooFew = 're-configuration failed due to not enough started members'
const [first, second] = ['http://127.0.0.1:1', 'http://127.0.0.1:2']

test('a voter that has not started is listed, and does not stop the cluster', async () => {
  const client = await open()
  const ID = await client.addMember(first)
  await client.put('color', 'green')
  await refused(client.addMember(first), 9, 'Peer URLs already exists')
  await refused(client.addMember(second), 2, tooFew)
  await refused(client.addMember(second, true), 14, 'unhealthy cluster')
  await refused(client.changeMember('Promote', ID), 9, 'can only promote a learner member')
  await client.changeMember('Update', ID, [second])
  const [own, added] = await client.members()
  expect(added).toMatchObject({ ID, name: '', peerURLs: [second], isLearner: false })
  await refused(client.changeMember('Update', ID, own?.peerURLs), 9, 'Peer URLs already exists')
  await refused(client.changeMember('Remove', own?.ID ?? 0n), 2, tooFew)
  expect((await client.changeMember('Remove', ID)).members).toEqual([own])
  await refused(client.changeMember('Remove', ID), 5, 'member not found')
})

test('a member with several URLs keeps one, and none of them may be taken', async () => {
  const client = await open()
  const [own] = await client.members()
  const ID = await client.addMember(first)
  const { members } = await client.changeMember('Update', ID, [second, first])
  expect(members[1]?.peerURLs).toEqual([first])
  const taken = [second, ...(own?.peerURLs ?? [])]
  await refused(client.changeMember('Update', ID, taken), 9, 'Peer URLs already exists')
})

test('of two learners that are added at the same time, one is refused', async () => {
  const client = await open()
  const additions = [first, second].map((url) => client.addMember(url, true))
  await refused(Promise.all(additions), 9, 'too many learner members in cluster')
  const promotion = client.changeMember('Promote', await Promise.any(additions))
  await refused(promotion, 9, 'can only promote a learner member which is in sync with leader')
})

test('without the checks, several voters can wait for their start', async () => {
  const client = await open({ checksChanges: false })
  await Promise.all([first, second].map((url) => client.addMember(url)))
  expect(await client.members()).toHaveLength(3)
})

test('members are added and removed with JSON', async () => {
  const { server, port } = await openMember()
  onTestFinished(() => server.close())
  const post = async (path: string, request: unknown) => {
    const url = `http://127.0.0.1:${port}/v3/cluster/member/${path}`
    const response = await fetch(url, { method: 'POST', body: JSON.stringify(request) })
    return (await response.json()) as { member?: { ID: string } }
  }
  const { member } = await post('add', { peerURLs: [first] })
  expect(await post('remove', { ID: member?.ID })).toMatchObject({ members: [{ name: 'a' }] })
})

test('invalid URLs and downgrades are refused', async () => {
  const client = await open()
  for (const url of ['', 'a:1', 'http://a', 'http://a:0', 'http://a:1/b', 'http://a,b:1']) {
    await refused(client.addMember(url), 3, 'given member URLs are invalid')
  }
  const downgrade = (action: number, version: string) => {
    const types = ['DowngradeRequest', 'DowngradeResponse'] as const
    return client.call('Maintenance/Downgrade', types, { action, version })
  }
  await refused(downgrade(1, '3.5'), 3, 'invalid downgrade target version')
  await refused(downgrade(0, 'old'), 3, 'wrong downgrade target version format')
  await refused(downgrade(2, ''), 9, 'no inflight downgrade job')
})
