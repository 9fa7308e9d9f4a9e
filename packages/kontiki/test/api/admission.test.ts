/**
 * Which servers may send messages to a member, over TCP: members of its cluster, and servers that
 * an operator has added. Others are rejected and leave nothing behind.
 */
import { once } from 'node:events'
import { createServer, type Socket } from 'node:net'
import { describe, expect, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import type { ClusterMember } from '../../src/cluster/member/index.ts'
import { controlBit } from '../../src/cluster/transport/framing.ts'
import { encodeHello } from '../../src/cluster/transport/handshake.ts'
import { type Hello, noBoot, type ServerIdentity } from '../../src/consensus/ports/index.ts'
import { entry } from '../../src/consensus/raft/index.ts'
import { MessageEncoder } from '../../src/consensus/wire/index.ts'
import { atEnd, framed, rawClient } from '../transport/tcp-ends.ts'
import { adminOf, failureOf, join, start } from './administration.ts'
import { identityOf, warningsOf } from './identities.ts'
import type { CounterServer } from './servers.ts'

function memberOf(server: CounterServer): ClusterMember {
  return (server as unknown as { readonly member: ClusterMember }).member
}

/** Accepts and records connections at the address that an unknown server claims. */
async function listener(): Promise<{ readonly address: string; readonly connections: Socket[] }> {
  const connections: Socket[] = []
  const server = createServer((socket) => connections.push(socket.on('error', () => undefined)))
  atEnd(() => {
    for (const socket of connections) socket.destroy()
    server.close()
  })
  server.listen({ host: '127.0.0.1', port: 0 })
  await once(server, 'listening')
  return { address: `127.0.0.1:${(server.address() as { port: number }).port}`, connections }
}

type Claims = Partial<ServerIdentity>

/** How far the term of the unknown server is ahead of the cluster's. */
const inventedTerms = 1000

/**
 * Sends a hello and an entry that no client proposed. Resolves when the server closes the
 * connection: by itself, or after the sender's `end`.
 */
async function intrude(
  to: CounterServer,
  claims: Claims,
  address: string,
  send: 'write' | 'end' = 'write',
): Promise<void> {
  const from: ServerIdentity = {
    ...{ clusterId: '', serverId: 'x', incarnation: 7, standing: 'member' },
    ...{ committedConfigurationIndex: 0, isCurrentMember: true, boot: noBoot },
    ...claims,
  }
  const hello: Hello = { kind: 'hello', lane: 'normal', from, address, to: to.id, toIncarnation: 0 }
  const { term: ownTerm, lastLogIndex } = to.status()
  const term = ownTerm + inventedTerms
  const invented = new MessageEncoder().encode({
    ...{ kind: 'appendEntriesRequest', from: from.serverId, to: to.id, term },
    ...{ requestId: 1, prevLogIndex: lastLogIndex, prevLogTerm: ownTerm, leaderCommit: 0 },
    entries: [entry(lastLogIndex + 1, term, 'command', Buffer.from('{"add":1000}'))],
  })
  const { socket } = await rawClient(Number(to.address.split(':')[1]))
  socket[send](Buffer.concat([framed(encodeHello(hello), controlBit), framed(invented)]))
  await once(socket, 'close')
}

describe('an unknown server', () => {
  test('is not obeyed, not contacted, and not remembered, whatever it claims', async () => {
    const three = await start(3, 3)
    await three.client().propose({ add: 1 })
    const [a, b] = [...three.running.values()] as [CounterServer, CounterServer]
    const { term } = a.status()
    const clusterId = identityOf(a).clusterId as string
    const warnings = warningsOf(a)
    const { address, connections } = await listener()
    const claims: Claims[] = [
      {},
      { standing: 'joining' },
      { standing: 'founding' },
      { clusterId },
      { clusterId, isCurrentMember: false },
      { clusterId: 'other' },
      { serverId: b.id },
      { serverId: b.id, clusterId, incarnation: 0 },
      { serverId: b.id, standing: 'joining', incarnation: 0 },
      { serverId: b.id, standing: 'joining', committedConfigurationIndex: Number.MAX_SAFE_INTEGER },
      { serverId: 'x'.repeat(255) },
      { serverId: '' },
    ]
    for (const claim of claims) await intrude(a, claim, address)
    for (let i = 0; i < 100; i++) await intrude(a, { serverId: `stranger-${i}` }, address)
    await intrude(a, {}, 'garbage')
    expect(warnings.length).toBeLessThan(20)
    expect(identityOf(a).refusals.length).toBeLessThan(5)
    const { transport } = memberOf(a)
    expect(transport.status.map(({ id }) => id)).toEqual(['b', 'c'])
    expect(connections).toHaveLength(0)
    // On a busy machine there may have been an election, but not that many.
    expect(a.status().term).toBeLessThan(term + inventedTerms)
    expect(await three.client().propose({ add: 1 })).toBe(2)
  })

  test('is not obeyed under the name of a learner that has not started yet', async () => {
    const one = await start(1, 2)
    const a = one.running.get('a') as CounterServer
    const address = one.addresses.b as string
    // This waits for the learner until the test ends.
    void failureOf(adminOf(one).addServer('b', address))
    await waitFor('the learner to be listed', () => a.status().learners.includes('b'))
    await intrude(a, { serverId: 'b', standing: 'joining' }, address, 'end')
    expect(await one.client().propose({ add: 1 })).toBe(1)
    expect(a.status().term).toBeLessThan(inventedTerms)
  })
})

describe('a member', () => {
  test('reports a member with another protocol, and sends it the reason', async () => {
    const two = await start(2, 2)
    await two.client().propose({ add: 1 })
    await two.close('b')
    const a = two.running.get('a') as CounterServer
    const warnings = warningsOf(a)
    const { socket } = await rawClient(Number(a.address.split(':')[1]))
    socket.write(framed(Uint8Array.of(3, 99, 0, 0, 1, 0x62, 7, 7), controlBit))
    const reason = expect.stringContaining('b uses version 99 of the protocol, and a (Kontiki ')
    expect(String(await once(socket, 'data'))).toEqual(reason)
    expect(warnings).toContainEqual(reason)
    expect(identityOf(a).refusals).toEqual([reason])
  })

  test('that was away while all others were replaced accepts the new ones', async () => {
    const five = await start(3, 5)
    await five.client().propose({ add: 1 })
    await five.close('a')
    const admin = adminOf(five)
    for (const [old, id] of [
      ['b', 'd'],
      ['c', 'e'],
    ] as const) {
      await join(five, id)
      await admin.replaceServer(old, id, five.addresses[id] as string)
      await five.close(old)
    }
    const { a = '', b = '', c = '' } = five.addresses
    const back = await five.open('a', { servers: { a, b, c } })
    const warnings = warningsOf(back)
    await waitFor('it to catch up', () => back.status().part === 'voter' && hasAll(back))
    expect(memberOf(back).transport.status.map(({ id }) => id)).toContain('d')
    expect(warnings).toEqual([])
    // It counts: after another server is closed, every decision needs it.
    await five.close('e')
    expect(await back.propose({ add: 1 })).toBe(2)

    function hasAll(server: CounterServer): boolean {
      const leader = [...five.running.values()].find((one) => one.status().role === 'leader')
      return leader !== undefined && server.status().commitIndex >= leader.status().commitIndex
    }
  })
})
