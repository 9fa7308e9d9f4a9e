/** Servers that move to other addresses: all of them at once, or one. */

import { noPaint } from '@kontiki/server/internal/cli/output.js'
import { describe, expect, test } from 'vitest'
import { value } from '../../../../test/harness/machines.ts'
import { memberLines } from '../../../server/src/commands/members.ts'
import type { CounterServer } from './servers.ts'
import { Cluster } from './simulated.ts'

function servers(of: Cluster): CounterServer[] {
  return [...of.running.values()]
}

describe('the addresses change', () => {
  function moved(cluster: Cluster, ids: readonly string[]): Record<string, string> {
    return {
      ...cluster.addresses,
      ...Object.fromEntries(ids.map((id) => [id, cluster.newAddress()])),
    }
  }

  test('of all servers at once, by a restart with the new ones', async () => {
    const cluster = await Cluster.start(3)
    await (servers(cluster)[0] as CounterServer).propose({ add: 1 })
    const ids = Object.keys(cluster.addresses)
    for (const id of ids) await cluster.close(id)
    const list = moved(cluster, ids)
    await Promise.all(ids.map((id) => cluster.open(id, { servers: list })))
    for (const server of servers(cluster)) expect(await server.query(value)).toBe(1)
    const leader = await cluster.leader()
    const follower = servers(cluster).find((server) => server !== leader) as CounterServer
    await cluster.waitFor('the new address to be told', () => {
      return follower.status().leaderAddress === list[leader.id]
    })
  })

  test('of one server, while the others continue', async () => {
    const cluster = await Cluster.start(3)
    const [a] = servers(cluster) as [CounterServer]
    await a.propose({ add: 1 })
    await cluster.close('c')
    const list = moved(cluster, ['c'])
    const c = await cluster.open('c', { servers: list })
    // It receives messages, so it is reached at its new address.
    expect(await a.propose({ add: 1 })).toBe(2)
    await cluster.waitFor('it to have all', () => cluster.machines.get('c')?.value === 2)
    await cluster.close('b')
    expect(await c.propose({ add: 1 })).toBe(3)
  })

  test('of one server, and the others restart with the old one: they name the remedy', async () => {
    const cluster = await Cluster.start(3)
    await (servers(cluster)[0] as CounterServer).propose({ add: 1 })
    await cluster.waitFor('all to be members', () => cluster.machines.get('c')?.value === 1)
    for (const id of ['a', 'b', 'c']) await cluster.close(id)
    const list = moved(cluster, ['c'])
    const [old, place] = [cluster.addresses.c, list.c] as [string, string]
    const warnings = new Map<string, string>()
    for (const id of ['a', 'b']) {
      const server = await cluster.open(id)
      server.on('warning', ({ code, text }) => {
        if (code === 'MEMBER_MOVED') warnings.set(id, text)
      })
    }
    const c = await cluster.open('c', { servers: list })
    await cluster.waitFor('both to warn', () => warnings.size === 2)
    expect(warnings.get('a')).toBe(
      `c does not answer at ${old}, and reports the address ${place}; ` +
        `if it has moved, run: kontiki member update c ${place}`,
    )
    const admin = cluster.admin(list)
    await admin.updateServer('c', place, { timeoutMs: 60_000 })
    expect(await c.propose({ add: 1 })).toBe(2)
    await cluster.waitFor('it to have all', () => cluster.machines.get('c')?.value === 2)
  })

  test('to wrong ones by an operator, and the servers still find each other', async () => {
    const cluster = await Cluster.start(3)
    const [a] = servers(cluster) as [CounterServer]
    await a.propose({ add: 1 })
    const { a: first, b: second, c: third } = cluster.addresses as Record<string, string>
    const admin = cluster.admin()
    const core = cluster.core()
    const { index, term } = await admin.members()
    const question = {
      kind: 'change',
      basedOn: index,
      voters: ['a', 'b', 'c'],
      learners: [],
      addresses: { a: second, b: third, c: first },
      force: false,
    }
    await new Promise<void>((resolve) => {
      core.call('admin', { json: JSON.stringify(question) }, {}, () => resolve())
    })
    await cluster.waitFor('a leader that all can hear', async () => {
      const answer = await admin.members()
      return answer.term > term || answer.index > index
    })
    expect(await a.propose({ add: 1 }, { timeoutMs: 10_000 })).toBe(2)
  })

  test('of one server, which is shown at its real address, recorded or not', async () => {
    const cluster = await Cluster.start(3)
    await (servers(cluster)[0] as CounterServer).propose({ add: 1 })
    await cluster.close('c')
    const list = moved(cluster, ['c'])
    const [old, place] = [cluster.addresses.c, list.c] as [string, string]
    const c = await cluster.open('c', { servers: list })
    for (const server of servers(cluster)) {
      await cluster.waitFor('its new address', () => server.status().addresses.c === place)
    }
    const admin = cluster.admin()
    const before = await admin.members()
    expect(before.members[2]).toMatchObject({ id: 'c', address: old, movedTo: place })
    expect(memberLines(before, noPaint).at(-1)).toBe(
      `c has moved, but the configuration still has ${old}; run kontiki member update c ${place}`,
    )
    const after = await admin.updateServer('c', place)
    expect(after.members.map(({ part }) => part)).toEqual(['voter', 'voter', 'voter'])
    expect(after.members[2]).toMatchObject({ id: 'c', address: place, movedTo: null })
    // The others were started with the old address, and are started with it again.
    for (const id of ['a', 'b']) {
      await cluster.close(id)
      await cluster.open(id)
    }
    await cluster.close('b')
    expect(await c.propose({ add: 1 })).toBe(2)
  })
})
