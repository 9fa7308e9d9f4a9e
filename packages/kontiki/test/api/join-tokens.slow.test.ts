/** Servers that need a token to join, over TCP. */
import { expect, onTestFinished, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { TcpListener } from '../../src/cluster/transport/index.ts'
import { noBoot, type ServerIdentity } from '../../src/consensus/ports/index.ts'
import { adminOf, parts } from './administration.ts'
import { empty, identityOf } from './identities.ts'
import { Cluster, type CounterServer } from './servers.ts'

const wrongToken = '0'.repeat(32)

async function invite(members: number) {
  // A single server keeps the leadership, however slow its disk is.
  const cluster = await Cluster.start(4, { raft: { diskStallTimeoutMs: 60_000 } }, members)
  onTestFinished(() => cluster.end())
  await cluster.client().propose({ add: 1 })
  const admin = adminOf(cluster)
  const address = cluster.addresses.d as string
  return { cluster, admin, address, token: await admin.inviteServer('d', address) }
}

async function restart(cluster: Cluster, joinToken?: string): Promise<CounterServer> {
  await cluster.close('d')
  const servers = { d: cluster.addresses.d as string }
  return cluster.open('d', { servers, join: true, joinToken })
}

function reports(server: CounterServer, text: string): Promise<unknown> {
  return waitFor(text, () => identityOf(server).refusals.some((line) => line.includes(text)))
}

test('a server joins only with its token, and the token works once', async () => {
  const { cluster, admin, address, token } = await invite(3)
  await expect(admin.inviteServer('d', address)).rejects.toThrow('remove it first')
  await expect(restart(cluster, 'short')).rejects.toThrow('32 hexadecimal digits')
  await admin.transferLeadership(null)
  const without = await restart(cluster)
  for (const server of cluster.running.values()) await reports(server, 'd has no join token')
  expect(without.status()).toMatchObject({ lastLogIndex: 0, cluster: { clusterId: null } })
  const invited = await restart(cluster, token)
  await waitFor('it to catch up', () => {
    const { part, commitIndex, lastLogIndex } = invited.status()
    return part === 'learner' && commitIndex === lastLogIndex
  })
  await cluster.close('d')
  empty(cluster, 'd')
  const second = await restart(cluster, token)
  await reports(second, 'has lost its original data directory')
  expect(second.status().lastLogIndex).toBe(0)
})

test('a member that knows only the invitation follows the new server', async () => {
  const { cluster, admin, address, token } = await invite(3)
  await waitFor('the invitation', () => cluster.running.get('a')?.status().learners.includes('d'))
  await cluster.close('a')
  await restart(cluster, token)
  expect(parts(await admin.replaceServer('b', 'd', address))).toContain('d voter')
  const isSettled = () => cluster.running.get('d')?.status().votersOld === null
  await waitFor('the last configuration', isSettled)
  await Promise.all([cluster.close('b'), cluster.close('c')])
  await restart(cluster)
  expect(await (await cluster.open('a')).propose({ add: 1 })).toBe(2)
})

test.each<[string, Partial<ServerIdentity>]>([
  ['no token', {}],
  ['a wrong token', { joinToken: wrongToken }],
  ['a later configuration', { isCurrentMember: true, committedConfigurationIndex: 1000 }],
])('a program that answers with %s receives no message', async (_, claims) => {
  const { cluster, admin, address } = await invite(1)
  const clusterId = identityOf(await cluster.leader()).clusterId as string
  const welcome: ServerIdentity = {
    ...{ clusterId, serverId: 'd', incarnation: 7, standing: 'member', boot: noBoot },
    ...{ committedConfigurationIndex: 0, isCurrentMember: false, ...claims },
  }
  let [frames, ends] = [0, 0]
  const handlers = { frame: () => void frames++, closed: () => void ends++ }
  const listener = new TcpListener()
  onTestFinished(() => listener.stop())
  await listener.start('127.0.0.1', Number(address.split(':')[1]), {
    client: () => ({ frame: () => {}, closed: () => {} }),
    server: () => ({ welcome, handlers }),
  })
  await waitFor('three connections', () => ends >= 3 || frames > 0)
  await admin.removeServer('d')
  expect(frames).toBe(0)
})
