/** Adding, removing and replacing servers, in simulated time. */
import { describe, expect, test } from 'vitest'
import { value } from '../../../../test/harness/machines.ts'
import type { ClusterAdmin } from '../../src/api/open-client/admin.ts'
import { nextMembershipStep } from '../../src/consensus/client/index.ts'
import type { Member, MembersAnswer } from '../../src/consensus/wire/index.ts'
import { failureOf, parts } from './administration.ts'
import type { CounterServer } from './servers.ts'
import { Cluster } from './simulated.ts'

function join(cluster: Cluster, id: string): Promise<CounterServer> {
  return cluster.open(id, { servers: { [id]: cluster.addresses[id] as string }, join: true })
}

describe('a server that joins', () => {
  test('waits, catches up, and gets a vote in the end', async () => {
    const three = await Cluster.start(4, {}, 3)
    const client = three.client()
    for (let i = 0; i < 30; i++) await client.propose({ add: 1 })
    const d = await join(three, 'd')
    expect(d.status()).toMatchObject({ part: 'joining', role: 'follower', term: 0 })
    const reported: string[] = []
    const onProgress = (line: string): number => reported.push(line)
    const admin = three.admin()
    const address = three.addresses.d as string
    const view = await admin.addServer('d', address, { onProgress })
    expect(parts(view)).toEqual(['a voter', 'b voter', 'c voter', 'd voter'])
    expect(view.members.find(({ id }) => id === 'd')?.address).toBe(address)
    const steps = reported.filter((line) => /^(adds|gives)/.test(line))
    expect(steps).toEqual(['adds d as a learner', 'gives d a vote'])
    expect(d.status()).toMatchObject({ part: 'voter', voters: expect.arrayContaining(['d']) })
    expect(await d.propose({ add: 1 })).toBe(31)
    expect(await d.query(value)).toBe(31)
    // The same request again has been fulfilled already.
    const again = await admin.addServer('d', address, { onProgress })
    expect(again.index).toBe(view.index)
  })

  test('is not reported as added while a member of its name has lost its data', async () => {
    const three = await Cluster.start(3)
    const [admin, address] = [three.admin(), three.addresses.c as string]
    await three.client().propose({ add: 1 })
    await three.close('c')
    expect(parts(await admin.addServer('c', address))).toContain('c voter')
    three.diskOf('c').wipe()
    const c = await join(three, 'c')
    const settings = { stallTimeoutMs: 1000 }
    const failure = { outcome: 'notApplied', message: expect.stringContaining('remove c first') }
    await expect(admin.addServer('c', address, settings)).rejects.toMatchObject(failure)
    await expect(admin.promoteServer('c', settings)).rejects.toMatchObject(failure)
    await admin.removeServer('c')
    await admin.addServer('c', address)
    expect(await c.query(value)).toBe(1)
  })

  test('stays a learner without a vote, until it is promoted', async () => {
    const three = await Cluster.start(4, {}, 3)
    const d = await join(three, 'd')
    const admin = three.admin()
    const address = three.addresses.d as string
    expect(parts(await admin.addServer('d', address, { votes: false }))).toContain('d learner')
    await three.client().propose({ add: 7 })
    await three.waitFor('the learner to have it', () => three.machines.get('d')?.value === 7)
    expect(d.status().part).toBe('learner')
    expect(parts(await admin.promoteServer('d'))).toContain('d voter')
  })

  test('has the same part after a restart', async () => {
    const three = await Cluster.start(4, {}, 3)
    await join(three, 'd')
    const admin = three.admin()
    await admin.addServer('d', three.addresses.d as string)
    await three.client().propose({ add: 5 })
    await three.close('d')
    const d = await join(three, 'd')
    expect(d.status()).toMatchObject({ part: 'voter' })
    expect(await d.query(value)).toBe(5)
  })

  test('is found by servers that started before it, after their restart', async () => {
    const three = await Cluster.start(4, {}, 3)
    await join(three, 'd')
    const admin = three.admin()
    await admin.addServer('d', three.addresses.d as string)
    await admin.removeServer('c')
    await three.client().propose({ add: 5 })
    for (const id of ['a', 'b', 'c', 'd']) await three.close(id)
    // The settings of these two name c and not d. Those of d name no other server.
    const { a = '', b = '', c = '' } = three.addresses
    for (const id of ['a', 'b']) await three.open(id, { servers: { a, b, c } })
    const d = await join(three, 'd')
    await three.client().propose({ add: 1 })
    await three.waitFor('d to follow', () => three.machines.get('d')?.value === 6)
    expect(await d.query(value)).toBe(6)
  })

  test('and does not answer is reported with its address', async () => {
    const three = await Cluster.start(4, {}, 3)
    const admin = three.admin()
    const address = three.addresses.d as string
    const settings = { stallTimeoutMs: 300 }
    const error = await failureOf(admin.addServer('d', address, settings))
    expect(error).toMatchObject({ code: 'TIMEOUT', outcome: 'unknown' })
    expect(error.message).toContain(`d has not answered yet at ${address}`)
    expect(parts(await admin.members())).toContain('d learner')
    // When it runs at last, the same request continues.
    await join(three, 'd')
    expect(parts(await admin.addServer('d', address))).toContain('d voter')
    expect(parts(await admin.removeServer('d'))).toEqual(['a voter', 'b voter', 'c voter'])
  })
})

describe('a catch-up', () => {
  /** Promotes a learner whose state in each answer of the leader is replaced by `changeAt`. */
  async function promote(changeAt: (look: number) => Partial<Member>): Promise<MembersAnswer> {
    const three = await Cluster.start(4, {}, 3)
    await join(three, 'd')
    const admin = three.admin() as ClusterAdmin
    await admin.addServer('d', three.addresses.d as string, { votes: false })
    let look = 0
    const next = (view: MembersAnswer) => {
      const change = changeAt(look++)
      const members = view.members.map((one) => (one.id === 'd' ? { ...one, ...change } : one))
      return nextMembershipStep({ kind: 'promote', id: 'd' }, { ...view, members }, false)
    }
    return admin.runSteps(next, { stallTimeoutMs: 1000, timeoutMs: 60_000 })
  }

  const sent = (sentBytes: number): Partial<Member> => {
    return { catchUp: { round: 1, isCaughtUp: false, snapshot: { sentBytes, totalBytes: 100 } } }
  }

  test('may take longer than the stall timeout while it advances', async () => {
    expect(parts(await promote((look) => (look < 100 ? sent(look) : {})))).toContain('d voter')
  })

  test('that begins again and again makes no progress, and names its failure', async () => {
    const copyFailure = { text: 'the disk of d has no space', lacksSpace: true }
    const error = await failureOf(
      promote((look) => ({ ...sent(look % 7), ...(look % 7 === 6 && { copyFailure }) })),
    )
    expect(error.message).toMatch(/^no progress for 1000 ms: the disk of d has no space; run this/)
  })
})

describe('a server that is removed', () => {
  test('is informed, and does not disturb the others', async () => {
    const three = await Cluster.start(3)
    const client = three.client()
    const leader = await three.leader()
    const gone = [...three.running.values()].find((server) => server !== leader) as CounterServer
    const reported: number[] = []
    gone.on('removed', ({ index }) => reported.push(index))
    const view = await three.admin().removeServer(gone.id)
    expect(view.members.map(({ id }) => id)).not.toContain(gone.id)
    await three.waitFor('it to be told', () => reported.length > 0)
    expect(reported).toEqual([view.index])
    expect(gone.status()).toMatchObject({ part: 'removed', role: 'follower' })
    // After a restart it knows it, too, and does not become candidate.
    await three.close(gone.id)
    const again = await three.open(gone.id)
    const roles: string[] = []
    again.on('role', ({ role }) => roles.push(role))
    expect(again.status().part).toBe('removed')
    const { term } = leader.status()
    await client.propose({ add: 1 })
    expect(leader.status()).toMatchObject({ term, role: 'leader' })
    expect(parts(await three.admin().removeServer(gone.id))).toEqual(parts(view))
    // A mistyped name should be detected.
    const error = await failureOf(three.admin().removeServer(gone.id, { known: true }))
    expect(error.message).toContain(`${gone.id} is not a member: the members are `)
    // It may ask for pre-votes, since it cannot know that its removal was committed (§4.2.2).
    expect(roles).not.toContain('candidate')
  })

  test('while it leads transfers its leadership first', async () => {
    const three = await Cluster.start(3)
    const leader = await three.leader()
    const reported: string[] = []
    const onProgress = (line: string): number => reported.push(line)
    const view = await three.admin().removeServer(leader.id, { onProgress })
    expect(view.leaderId).not.toBe(leader.id)
    const steps = reported.filter((line) => /^(has|removes)/.test(line))
    expect(steps[0]).toBe(`has ${leader.id} hand over the leadership`)
    expect(steps).toContain(`removes ${leader.id}`)
    expect(await three.client().propose({ add: 1 })).toBe(1)
  })

  test('stays if the remaining servers could not decide anything', async () => {
    const three = await Cluster.start(3)
    const leader = await three.leader()
    const [dead, alive] = ['a', 'b', 'c'].filter((id) => id !== leader.id) as [string, string]
    await three.client().propose({ add: 1 })
    await three.close(dead)
    const admin = three.admin()
    await three.waitFor('its silence to be long enough', async () => {
      const { members, electionTimeoutMaxMs } = await admin.members()
      return (members.find(({ id }) => id === dead)?.silentMs ?? 0) > electionTimeoutMaxMs
    })
    const error = await failureOf(admin.removeServer(alive))
    expect(error).toMatchObject({ code: 'REFUSED' })
    expect(error.message).toContain(`without an answer from ${dead}`)
    expect(parts(await admin.members())).toEqual(['a voter', 'b voter', 'c voter'])
    // The dead server can be removed, and after that the other one.
    await admin.removeServer(dead)
    expect(parts(await admin.removeServer(alive))).toEqual([`${leader.id} voter`])
    const last = await failureOf(admin.removeServer(leader.id))
    expect(last.message).toContain('the only voter')
  })
})

describe('replaceServer', () => {
  test('replaces all servers of a cluster, one after the other, while clients write', async () => {
    const six = await Cluster.start(6, {}, 3)
    const client = six.client()
    let isOver = false
    let sum = 0
    const writing = (async (): Promise<number> => {
      for (; !isOver; sum++) await client.propose({ add: 1 })
      return client.propose({ add: 0 })
    })()
    const admin = six.admin()
    for (const [old, id] of [
      ['a', 'd'],
      ['b', 'e'],
      ['c', 'f'],
    ] as const) {
      await join(six, id)
      await admin.replaceServer(old, id, six.addresses[id] as string)
      await six.close(old)
    }
    expect(parts(await admin.members())).toEqual(['d voter', 'e voter', 'f voter'])
    const before = sum
    await six.waitFor('writes at the new servers', () => sum > before + 10)
    isOver = true
    // Each write was answered, and was executed once.
    expect(await writing).toBe(sum)
    for (const server of six.running.values()) expect(await server.query(value)).toBe(sum)
  })

  test('replaces a dead server by a running one', async () => {
    const three = await Cluster.start(4, {}, 3)
    const client = three.client()
    await client.propose({ add: 3 })
    const leader = await three.leader()
    await three.close(leader.id)
    await join(three, 'd')
    const address = three.addresses.d as string
    const view = await three.admin().replaceServer(leader.id, 'd', address)
    const stay = ['a', 'b', 'c', 'd'].filter((id) => id !== leader.id)
    expect(parts(view)).toEqual(stay.map((id) => `${id} voter`))
    expect(await client.propose({ add: 1 })).toBe(4)
    // The request is fulfilled already: the server that is gone is not needed.
    expect(await three.admin().replaceServer(leader.id, 'd', address)).toMatchObject({
      index: view.index,
    })
  })

  test('refuses invalid requests, and changes nothing', async () => {
    const three = await Cluster.start(4, {}, 3)
    const admin = three.admin()
    const before = await admin.members()
    const free = three.addresses.d as string
    const taken = three.addresses.b as string
    for (const [wish, why] of [
      [() => admin.replaceServer('x', 'd', free), 'x is not a member: the members are'],
      [() => admin.replaceServer('a', 'a', free), 'a cannot replace itself'],
      [() => admin.addServer('d', taken), `b is at ${taken} already`],
      [() => admin.addServer('a', free), 'a is a member already, at'],
      [() => admin.promoteServer('d'), 'd is not a member'],
      [() => admin.transferLeadership('d'), 'd is not a voter'],
      [() => admin.updateServer('x', free), 'x is not a member'],
      [() => admin.updateServer('b', free), `no server answers at ${free}; start b there first`],
      [
        () => admin.addServer('d', 'nowhere'),
        'address must be an address; nowhere: an address has the form host:port',
      ],
    ] as const) {
      const error = await wish().then(() => null, String)
      expect(error).toContain(why)
    }
    expect((await admin.members()).index).toBe(before.index)
  })
})
