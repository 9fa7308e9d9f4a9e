/** Servers that join with a token, with another state machine, or again, in simulated time. */
import { createHash } from 'node:crypto'
import { expect, test } from 'vitest'
import { defineMachine } from '../../src/index.ts'
import { identityOf, warningsOf } from './identities.ts'
import type { CounterServer, Settings } from './servers.ts'
import { Cluster } from './simulated.ts'

function otherMachine(): Partial<Settings> {
  const machine = defineMachine({ version: 1, state: () => ({}), commands: { add: () => 0 } })
  return { stateMachine: machine.create() as never }
}

test.each([
  ['its token', true, (token: string) => token],
  ['another token', false, () => '0'.repeat(32)],
])('an invited server with %s gets the log: %s', async (_, isAdmitted, tokenFor) => {
  const cluster = await Cluster.start(2, {}, 0)
  const sha256 = (text: string) => createHash('sha256').update(text).digest('hex')
  cluster.adapt = (parts) => ({ ...parts, hash: sha256 })
  const a = await cluster.open('a', { servers: { a: cluster.addresses.a as string } })
  await a.propose({ add: 1 })
  const token = await cluster.admin().inviteServer('b', cluster.addresses.b as string)
  const joinToken = tokenFor(token)
  // The server's own check accepts its token, so that only the leader can refuse it.
  cluster.adapt = (parts) => ({ ...parts, hash: (text) => sha256(text.replace(joinToken, token)) })
  await cluster.open('b', { join: true, joinToken })
  await cluster.sleep(4000)
  expect(cluster.machines.get('b')?.value).toBe(isAdmitted ? 1 : 0)
})

test('a server that joins a cluster with another state machine stops', async () => {
  const cluster = await Cluster.start(2, {}, 1)
  const b = await cluster.open('b', { join: true, ...otherMachine() })
  const errors: Error[] = []
  b.on('error', (error) => errors.push(error))
  cluster
    .admin()
    .addServer('b', b.address)
    .catch(() => {})
  expect(await cluster.waitFor('the error', () => errors[0])).toMatchObject({
    code: 'OTHER_MACHINE',
    message: expect.stringMatching(/b runs a machine of defineMachine, but a runs a StateMachine/),
  })
})

test.each([false, true])('a member with another one warns once (join: %s)', async (join) => {
  const cluster = await Cluster.start(3, {}, 0)
  const { c: address, ...others } = cluster.addresses
  for (const id of ['a', 'b']) await cluster.open(id, join ? { servers: others } : {})
  if (join) {
    await cluster.open('c', { join })
    await cluster.admin().addServer('c', address as string)
    await cluster.close('c')
  }
  const c = await cluster.open('c', { join, ...otherMachine() })
  const warnings = warningsOf(c)
  if ((await cluster.leader()) === c) await cluster.admin().transferLeadership('a')
  await cluster.sleep(3500)
  expect(warnings.filter((line) => line.startsWith('OTHER_MACHINE'))).toHaveLength(1)
  expect(c.status().role).toBe('follower')
})

test('a server that joins again does not take the removal in its log for its own', async () => {
  const cluster = await Cluster.start(3, {
    raft: { inflightMessagesMax: 1, appendEntriesBytesMax: 1 },
  })
  const [admin, client] = [cluster.admin(), cluster.client()]
  await client.propose({ add: 1 })
  await admin.removeServer('c')
  await cluster.close('c')
  cluster.diskOf('c').wipe()
  const c: CounterServer = await cluster.open('c', { join: true })
  const events: string[] = []
  for (const name of ['added', 'removed'] as const) c.on(name, () => events.push(name))
  await admin.addServer('c', c.address)
  await cluster.sleep(200)
  expect(events).toEqual(['added'])
})

test('a server that was promoted while it was down is refused if it loses its data', async () => {
  const cluster = await Cluster.start(4, {}, 3)
  await cluster.client().propose({ add: 1 })
  const admin = cluster.admin()
  await cluster.open('d', { join: true })
  await admin.addServer('d', cluster.addresses.d as string, { votes: false })
  await cluster.sleep(1000)
  await cluster.close('d')
  await cluster.sleep(10)
  await admin.promoteServer('d')
  await cluster.open('d', { join: true })
  await cluster.sleep(3000)
  expect(cluster.machines.get('d')?.value).toBe(1)
  // After a restart, the members know the directory of d only from the log.
  for (const id of 'dabc') await cluster.close(id)
  cluster.diskOf('d').wipe()
  for (const id of 'abc') await cluster.open(id, { servers: cluster.addresses })
  await cluster.open('d', { join: true })
  const leader = await cluster.leader()
  const refusal = await cluster.waitFor('the refusal', () => identityOf(leader).refusals[0])
  expect(refusal).toMatch(/d .*lost/)
})
