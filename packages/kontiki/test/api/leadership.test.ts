/** Transfers of leadership, and snapshots on request, in simulated time. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { freePorts } from '../../../../test/harness/waiting.ts'
import { openAdmin } from '../../src/index.ts'
import { failureOf } from './administration.ts'
import type { CounterServer } from './servers.ts'
import { Cluster } from './simulated.ts'

describe('takeSnapshot', () => {
  test('leaves everything in a durable snapshot on the requested server', async () => {
    const three = await Cluster.start(3)
    const client = three.client()
    for (let i = 0; i < 20; i++) await client.propose({ add: 1 })
    const leader = await three.leader()
    const asked = [...three.running.values()].find((server) => server !== leader) as CounterServer
    expect(asked.status().snapshotIndex).toBe(0)
    const admin = three.admin()
    await three.waitFor('it to have all', () => three.machines.get(asked.id)?.value === 20)
    const { lastApplied } = asked.status()
    const taken = await admin.takeSnapshot(asked.id)
    expect(taken).toMatchObject({ kind: 'snapshot', id: asked.id })
    expect(taken.snapshotIndex).toBeGreaterThanOrEqual(lastApplied)
    expect(asked.status().snapshotIndex).toBe(taken.snapshotIndex)
    // Only on that server. A second request returns the same snapshot if there is nothing new.
    expect(leader.status().snapshotIndex).toBe(0)
    expect(await admin.takeSnapshot(asked.address)).toEqual(taken)
    await three.close(asked.id)
    expect((await three.open(asked.id)).status().snapshotIndex).toBe(taken.snapshotIndex)
  })

  test('refuses a name that no member has', async () => {
    const admin = (await Cluster.start(1)).admin()
    const error = await failureOf(admin.takeSnapshot('x'))
    expect(error).toMatchObject({ code: 'REFUSED', outcome: 'notApplied' })
    expect(error.message).toContain('x is not a member: the members are')
  })

  test('reports the address if no server answers there', async () => {
    // The address is in the error of the real connection, so this test uses TCP.
    const nowhere = `127.0.0.1:${(await freePorts(1))[0]}`
    const admin = openAdmin({ servers: nowhere })
    onTestFinished(() => admin.close())
    const error = await failureOf(admin.takeSnapshot(nowhere, { timeoutMs: 400 }))
    expect(error.message).toContain(nowhere)
  })
})

describe('leadership', () => {
  test('passes to the requested server', async () => {
    const three = await Cluster.start(3)
    const admin = three.admin()
    const first = await three.leader()
    const other = ['a', 'b', 'c'].find((id) => id !== first.id) as string
    expect(await admin.transferLeadership(other)).toMatchObject({ leaderId: other })
    expect(await admin.transferLeadership(other)).toMatchObject({ leaderId: other })
    expect((await admin.transferLeadership(null)).leaderId).not.toBe(other)
  })

  test('to a server that is down fails with the reason, and delays no write', async () => {
    const three = await Cluster.start(3)
    const leader = await three.leader()
    const down = ['a', 'b', 'c'].find((id) => id !== leader.id) as string
    await three.close(down)
    let hasEnded = false
    const transfer = three.admin().transferLeadership(down, { stallTimeoutMs: 2000 })
    const failure = failureOf(transfer).finally(() => {
      hasEnded = true
    })
    while (!hasEnded) await leader.propose({ add: 1 }, { timeoutMs: 100 })
    expect((await failure).message).toContain(`${down} does not answer the leader`)
  })

  test('names the reason wherever its time ends: in an attempt or between two', async () => {
    const three = await Cluster.start(3)
    const leader = await three.leader()
    const down = ['a', 'b', 'c'].find((id) => id !== leader.id) as string
    await three.close(down)
    const admin = three.admin()
    for (let ms = 2000; ms < 2500; ms += 25) {
      for (const settings of [{ timeoutMs: ms }, { stallTimeoutMs: ms }]) {
        const { message } = await failureOf(admin.transferLeadership(down, settings))
        expect(message).toContain(`${down} does not answer the leader`)
      }
    }
  })

  test('passes on without an election timeout when the leader is closed', async () => {
    const three = await Cluster.start(3)
    const client = three.client()
    await client.propose({ add: 1 })
    const leader = await three.leader()
    const candidacies: string[] = []
    for (const server of three.running.values()) {
      server.on('role', ({ role, why }) => {
        if (role === 'candidate' || role === 'preCandidate') candidacies.push(why)
      })
    }
    await three.close(leader.id)
    expect(candidacies).toEqual([`${leader.id} hands over`])
    expect(await client.propose({ add: 1 })).toBe(2)
  })

  test('does not prevent a leader without followers from closing', async () => {
    const three = await Cluster.start(3)
    const leader = await three.leader()
    for (const id of ['a', 'b', 'c']) if (id !== leader.id) await three.close(id)
    await three.close(leader.id)
    expect(three.running.size).toBe(0)
  })

  test('an operation is aborted by its signal', async () => {
    const three = await Cluster.start(4, {}, 3)
    const controller = new AbortController()
    const settings = { signal: controller.signal, onProgress: () => controller.abort('enough') }
    const error = await failureOf(
      three.admin().addServer('d', three.addresses.d as string, settings),
    )
    expect(error).toMatchObject({ code: 'ABORTED', cause: 'enough' })
  })
})
