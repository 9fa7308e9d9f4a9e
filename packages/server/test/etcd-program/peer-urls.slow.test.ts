/** Members with names and peer URLs that etcd allows, beyond the usual ones. */
import { expect, test } from 'vitest'
import { freePorts, waitFor } from '../../../../test/harness/waiting.ts'
import { listOf, machinesFor, membersAt, ready } from './machines.ts'

test('a member with a long name and two URLs joins, moves, and hands over', async () => {
  const [a, b] = await machinesFor('a', `etcd/0@${'x'.repeat(230)}`)
  const [second, moved] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`)
  a.cluster = listOf(a)
  const first = a.startKontiki()
  await ready(first)
  const { member } = await a.client.call('cluster/member/add', { peerURLs: [b.peerUrl, second] })
  await first.says(/a member has one peer URL/)
  const urls = `${second},${b.peerUrl}`
  b.cluster = `${listOf(a)},${b.name}=${second},${listOf(b)}`
  const flags = ['--initial-cluster-state=existing', `--initial-advertise-peer-urls=${urls}`]
  await ready(b.startKontiki(...flags, `--listen-peer-urls=${urls}`))
  await waitFor('the vote', async () => (await fetch(`${b.client.url}/readyz`)).ok)

  await b.client.call('cluster/member/update', { ID: member.ID, peerURLs: [moved] })
  await b.stop()
  await ready(b.startKontiki(...flags, `--listen-peer-urls=${moved}`))
  const { members } = await membersAt(b.client)
  expect(members[1]).toMatchObject({ name: b.name, peerURLs: [moved] })
  await waitFor('the leadership of the new member', async () => {
    await a.client.post('maintenance/transfer-leadership', { targetID: member.ID })
    return (await b.client.call('maintenance/status')).leader === member.ID
  })
  await b.client.call('maintenance/transfer-leadership', { targetID: members[0].ID })
})

test('a lone member gets a new URL with --force-new-cluster, and warns of a scheme', async () => {
  const [a] = await machinesFor('a')
  const [moved, other] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  await ready(a.startKontiki())
  await a.stop()
  a.cluster = `a=http://${moved}`
  const flags = ['listen-peer-urls', 'initial-advertise-peer-urls'].map((flag) => {
    return `--${flag}=http://${moved}`
  })
  const forced = a.startKontiki('--force-new-cluster', ...flags)
  await ready(forced)
  expect((await membersAt(a.client)).members).toMatchObject([{ peerURLs: [`http://${moved}`] }])
  await a.client.call('cluster/member/add', { peerURLs: [`https://${other}`], isLearner: true })
  await forced.says(/all peer URLs of this cluster have http:\/\/, also 127/)
})
