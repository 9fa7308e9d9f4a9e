/** The requests of operators to a server, step by step, and its answers. */
import { describe, expect, test, vi } from 'vitest'
import { SnapshotFailures } from '../../src/consensus/replica/snapshot-failures.ts'
import {
  type AdminAnswer,
  type AdminQuestion,
  type ChangeQuestion,
  type MembersAnswer,
  requestOf,
  type SnapshotAnswer,
} from '../../src/consensus/wire/index.ts'
import { ReplicaWorld, type SentRequest, type TestServer } from './replicas.ts'

function ask(world: ReplicaWorld, server: TestServer, question: AdminQuestion): SentRequest {
  const asked = world.ask(server, requestOf('admin', 7, { json: JSON.stringify(question) }))
  world.settle()
  return asked
}

function elected(world: ReplicaWorld): [TestServer, TestServer, TestServer] {
  return world.electAmong() as [TestServer, TestServer, TestServer]
}

function answerOf({ response }: SentRequest): AdminAnswer {
  expect(response).toMatchObject({ kind: 'adminResponse', requestId: 7, status: 'ok' })
  return JSON.parse((response as { json: string }).json) as AdminAnswer
}

function membersOf(world: ReplicaWorld, server: TestServer): MembersAnswer {
  return answerOf(ask(world, server, { kind: 'members' })) as MembersAnswer
}

function change(
  view: MembersAnswer,
  voters: readonly string[],
  learners: readonly string[] = [],
): ChangeQuestion {
  const addresses = Object.fromEntries([...voters, ...learners].map((id) => [id, `${id}:1`]))
  return { kind: 'change', basedOn: view.index, voters, learners, addresses, force: false }
}

/** Two members, each listed many times: comparing all names with each other could take minutes. */
function repeating(view: MembersAnswer, times: number): ChangeQuestion {
  const [voters, learners] = ['a', 'b'].map((id) => Array<string>(times).fill(id))
  return { ...change(view, []), voters: voters ?? [], learners: learners ?? [] }
}

function manyNames(count: number): string[] {
  return Array.from({ length: count }, (_, i) => `s${i}`)
}

describe('the members', () => {
  test('are reported as the leader sees them', () => {
    const world = new ReplicaWorld()
    const [leader, quiet] = elected(world)
    world.run(200)
    world.cutOff.add(quiet.id)
    world.run(250)
    const view = membersOf(world, leader)
    expect(view).toMatchObject({ leaderId: leader.id, term: 1, index: 0, isSettled: true })
    expect(view.members).toHaveLength(3)
    const of = (id: string) => view.members.find((member) => member.id === id)
    expect(of(leader.id)).toMatchObject({ part: 'voter', silentMs: 0, matchIndex: 1 })
    expect(of(quiet.id)?.address).toBe(`${quiet.id}.example:4001`)
    expect(of(quiet.id)?.silentMs).toBeGreaterThanOrEqual(200)
  })

  test('are reported only by the leader: the other servers name it', () => {
    const world = new ReplicaWorld()
    const [leader, follower] = elected(world)
    for (const question of [
      { kind: 'members' },
      { kind: 'transfer', to: null },
      change(membersOf(world, leader), ['a']),
    ] as const) {
      expect(ask(world, follower, question).response).toMatchObject({
        status: 'notLeader',
        leaderHint: { id: leader.id, address: `${leader.id}.example:4001` },
      })
    }
  })
})

describe('a change', () => {
  test('is begun if the configuration is still the one that the request names', () => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    world.run(100)
    const [other, third] = ['a', 'b', 'c'].filter((id) => id !== leader.id) as [string, string]
    const before = membersOf(world, leader)
    const asked = change(before, [leader.id, other], [third])
    expect(answerOf(ask(world, leader, asked))).toMatchObject({ kind: 'changed', index: 2 })
    world.run(100)
    const after = membersOf(world, leader)
    expect(after).toMatchObject({ index: 3, isSettled: true })
    expect(after.members.at(-1)).toMatchObject({
      id: third,
      address: `${third}:1`,
      part: 'learner',
      catchUp: { isCaughtUp: true, snapshot: null },
    })
    // The same request again, which would still be possible.
    const again = change(before, ['a', 'b', 'c'])
    expect(answerOf(ask(world, leader, again))).toMatchObject({
      kind: 'refused',
      code: 'changed',
      isTransient: true,
    })
    expect(membersOf(world, leader).index).toBe(3)
  })

  test('that is under way is shown, with the servers that join and leave', () => {
    const world = new ReplicaWorld()
    const [leader, other, third] = elected(world)
    world.run(100)
    const before = membersOf(world, leader)
    for (const { id } of [other, third]) world.cutOff.add(id)
    ask(world, leader, change(before, [leader.id, other.id], [third.id]))
    const now = membersOf(world, leader)
    expect(now.isSettled).toBe(false)
    const part = (id: string) => now.members.find((member) => member.id === id)?.part
    expect([leader, other, third].map(({ id }) => part(id))).toEqual(['voter', 'voter', 'leaving'])
    const more = answerOf(ask(world, leader, change(now, [leader.id])))
    expect(more).toMatchObject({ kind: 'refused', code: 'changeUnderWay', isTransient: true })
  })

  test('can be repeated if the learner has fallen behind since the members were read', () => {
    const world = new ReplicaWorld()
    const [leader, other, learner] = elected(world)
    world.run(100)
    ask(world, leader, change(membersOf(world, leader), [leader.id, other.id], [learner.id]))
    world.run(100)
    const promotion = change(membersOf(world, leader), ['a', 'b', 'c'])
    world.cutOff.add(learner.id)
    world.run(2000)
    const early = answerOf(ask(world, leader, promotion))
    expect(early).toMatchObject({ code: 'notCaughtUp', isTransient: true })
    world.cutOff.clear()
    world.run(2000)
    expect(answerOf(ask(world, leader, promotion)).kind).toBe('changed')
  })

  test('is refused with its reason', () => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    world.run(100)
    const view = membersOf(world, leader)
    for (const [question, code, why] of [
      [change(view, ['a', 'b', 'c', 'd']), 'unknownServer', 'd must be a learner'],
      [change(view, []), 'noVoter', 'would have no voters'],
      [{ ...change(view, ['a', 'a']), addresses: {} }, 'invalid', 'listed twice'],
    ] as const) {
      const answer = answerOf(ask(world, leader, question))
      expect(answer).toMatchObject({ kind: 'refused', code, isTransient: false })
      expect((answer as { message: string }).message).toContain(why)
    }
    expect(membersOf(world, leader).index).toBe(0)
  })

  test('with an invalid name or address is refused, and reaches no log', () => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    world.run(100)
    const view = membersOf(world, leader)
    const adding = (id: string, address?: string): ChangeQuestion => {
      const asked = change(view, ['a', 'b', 'c'], [id])
      const { [id]: _, ...others } = asked.addresses
      return { ...asked, addresses: address === undefined ? others : { ...others, [id]: address } }
    }
    const name = /^'.*' cannot be the name of a server: a name has 1 to 255 bytes without spaces,/
    const address = /^'.*' cannot be the address of 'd': an address is host:port, with a port from/
    for (const [question, why] of [
      [adding('x'.repeat(300), 'd:1'), name],
      [adding('two words', 'd:1'), name],
      [adding('\u0007', 'd:1'), name],
      [adding('\ud800', 'd:1'), name],
      [adding('d', '127.0.0.1:0'), address],
      [adding('d', 'localhost'), address],
      [adding('d', ''), address],
      [adding('d', 'a\nb:1'), address],
      [adding('d', 'a\udfff:1'), address],
      [adding('d', `${'x'.repeat(300)}:1`), address],
      [adding('d'), /^the address of d is missing$/],
      [change(view, ['a', 'b', 'c'], manyNames(98)), /^a cluster has at most 100 servers$/],
      [repeating(view, 51), /^a cluster has at most 100 servers$/],
    ] as const) {
      const answer = answerOf(ask(world, leader, question))
      expect(answer).toMatchObject({ kind: 'refused', code: 'invalid', isTransient: false })
      expect((answer as { message: string }).message).toMatch(why)
      expect((answer as { message: string }).message).not.toContain('\n')
    }
    expect(membersOf(world, leader).index).toBe(0)
  })

  test('removes a wrong address, and may leave another in place', () => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    world.run(100)
    const voters = ['a', 'b', 'c']
    // As a server would create it that does not check the request.
    const addresses = new Map([
      ['x', 'nowhere'],
      ['y y', '127.0.0.1:0'],
    ])
    const learners = [...addresses.keys()]
    for (const id of learners) world.deaf.add(id)
    const wrong = { changeId: 99, voters, learners, addresses, force: false }
    leader.replica.driver.changeMembership(wrong)
    world.run(100)
    const before = membersOf(world, leader)
    expect(before.members).toHaveLength(5)
    const asked = change(before, voters, ['y y'])
    const kept = { ...asked, addresses: { ...asked.addresses, 'y y': '127.0.0.1:0' } }
    expect(answerOf(ask(world, leader, kept))).toMatchObject({ kind: 'changed' })
    world.run(100)
    const last = change(membersOf(world, leader), voters)
    expect(answerOf(ask(world, leader, last))).toMatchObject({ kind: 'changed' })
    world.run(100)
    expect(membersOf(world, leader).members.map(({ id }) => id)).toEqual(voters)
  })

  test('with endlessly nested JSON is refused like any other', () => {
    const world = new ReplicaWorld()
    const nested = `{"kind":${'['.repeat(500_000)}${']'.repeat(500_000)}}`
    const { response } = world.ask(world.elect(), requestOf('admin', 7, { json: nested }))
    expect(response).toMatchObject({ status: 'badRequest', message: '"kind" is a text' })
  })

  test.each([
    ['nonsense', 'the request is no JSON'],
    ['[]', 'the request is no object'],
    ['{"kind":"destroy"}', "there is no request of the kind 'destroy'"],
    ['{}', '"kind" is a text'],
    ['{"kind":"transfer"}', '"to" is a server or null'],
    ['{"kind":"change","basedOn":-1}', '"basedOn" is the index of a configuration'],
    ['{"kind":"change","basedOn":0,"voters":[1]}', '"voters" is an array of servers'],
    ['{"kind":"change","basedOn":0,"voters":[],"learners":{}}', '"learners" is an array of'],
    [
      '{"kind":"change","basedOn":0,"voters":[],"learners":[],"addresses":{"a":1}}',
      '"addresses" is an object of',
    ],
    ['{"kind":"change","basedOn":0,"voters":[],"learners":[],"addresses":{}}', '"force" is true'],
  ])('an invalid request is refused with the reason: %s', (json, why) => {
    const world = new ReplicaWorld()
    const { response } = world.ask(world.elect(), requestOf('admin', 7, { json }))
    expect(response).toMatchObject({ status: 'badRequest', message: expect.stringContaining(why) })
  })
})

describe('a transfer', () => {
  test('is answered when another server leads', () => {
    const world = new ReplicaWorld()
    const [leader, other] = elected(world)
    world.run(100)
    const asked = ask(world, leader, { kind: 'transfer', to: other.id })
    const answer = { kind: 'transferred', leaderId: other.id, term: 2 }
    expect(answerOf(asked)).toEqual(answer)
  })

  test('that fails is refused, and may be requested again', () => {
    const world = new ReplicaWorld()
    const [leader, unreachable] = elected(world)
    world.run(100)
    world.cutOff.add(unreachable.id)
    const asked = ask(world, leader, { kind: 'transfer', to: unreachable.id })
    world.run(1000)
    expect(answerOf(asked)).toMatchObject({ code: 'timedOut', isTransient: true })
    const noVoter = ask(world, leader, { kind: 'transfer', to: 'x' })
    expect(answerOf(noVoter)).toMatchObject({ code: 'notVoter', isTransient: false })
  })

  test('to any voter may be requested again while too few voters are connected', () => {
    const world = new ReplicaWorld()
    const [leader] = elected(world)
    world.run(100)
    const { role, now } = leader.replica.state
    const peers = role.kind === 'leader' ? [...role.peers.values()] : []
    for (const { contact } of peers) contact.disconnectedAt = now
    expect(answerOf(ask(world, leader, { kind: 'transfer', to: null }))).toMatchObject({
      message: 'too few other voters are connected to the leader',
      isTransient: true,
    })
    world.run(100)
    const again = ask(world, leader, { kind: 'transfer', to: null })
    expect(answerOf(again)).toMatchObject({ kind: 'transferred' })
  })

  test('by the only voter is refused for good', () => {
    const world = new ReplicaWorld({ ids: ['a'] })
    const asked = ask(world, world.elect(), { kind: 'transfer', to: null })
    expect(answerOf(asked)).toMatchObject({ code: 'notVoter', isTransient: false })
  })

  test('to a server whose disk is full is refused for good, with its name', () => {
    const world = new ReplicaWorld()
    const [leader, full] = elected(world)
    world.run(100)
    const { role } = leader.replica.state
    const peer = role.kind === 'leader' ? role.peers.get(full.id) : undefined
    if (peer !== undefined) peer.health.diskIsFull = true
    const asked = ask(world, leader, { kind: 'transfer', to: full.id })
    expect(answerOf(asked)).toEqual({
      kind: 'refused',
      code: 'diskFull',
      message: `the disk of ${full.id} is full; free some space there first`,
      isTransient: false,
    })
  })

  test('is unknown if the server is closed in the meantime', () => {
    const world = new ReplicaWorld()
    const [leader, other] = elected(world)
    world.cutOff.add(other.id)
    const asked = ask(world, leader, { kind: 'transfer', to: other.id })
    leader.replica.close()
    expect(asked.response).toMatchObject({ status: 'unknown' })
  })
})

describe('transferring leadership before a stop', () => {
  test('ends when another server leads, and at once on a server that does not lead', () => {
    const world = new ReplicaWorld()
    const [leader, follower] = elected(world)
    const done: string[] = []
    follower.replica.handOver(() => done.push('follower'))
    expect(done).toEqual(['follower'])
    leader.replica.handOver(() => done.push('leader'))
    expect(done).toHaveLength(1)
    world.run(100)
    expect(done).toEqual(['follower', 'leader'])
    expect(leader.replica.state.role.kind).toBe('follower')
  })

  test('ends if no server takes over, and if the server is closed', () => {
    const world = new ReplicaWorld()
    const [leader, ...others] = world.electAmong()
    for (const { id } of others) world.cutOff.add(id)
    const done: string[] = []
    leader.replica.handOver(() => done.push('timed out'))
    world.run(1000)
    expect(done).toEqual(['timed out'])
    world.cutOff.clear()
    const next = world.elect()
    world.cutOff.add(next.id)
    next.replica.handOver(() => done.push('closed'))
    next.replica.close()
    expect(done).toEqual(['timed out', 'closed'])
  })
})

test('a snapshot that exists is not taken again for later entries', () => {
  const world = new ReplicaWorld({ ids: ['a'], snapshots: {} })
  const server = world.elect()
  const take = (to: number | null): SnapshotAnswer => {
    return answerOf(ask(world, server, { kind: 'snapshot', to })) as SnapshotAnswer
  }
  world.request(server, 'x')
  world.settle()
  const { lastApplied } = take(null)
  world.request(server, 'y')
  world.settle()
  take(lastApplied)
  expect(take(lastApplied).snapshotIndex).toBe(lastApplied)
  take(null)
  expect(take(null).snapshotIndex).toBe(lastApplied + 1)
})

test('a snapshot that fails is tried once per request, and the reason is returned', () => {
  const world = new ReplicaWorld({ ids: ['a'], snapshots: {} })
  const server = world.elect()
  world.request(server, 'unprintable')
  world.settle()
  for (const to of [null, 2, 2]) {
    expect(answerOf(ask(world, server, { kind: 'snapshot', to }))).toMatchObject({
      snapshotIndex: 0,
      failure: 'the state machine threw: cannot write this down',
    })
  }
  expect(server.events.filter((event) => event.startsWith('no snapshot'))).toHaveLength(1)
  world.request(server, 'printable')
  world.settle()
  ask(world, server, { kind: 'snapshot', to: null })
  expect(server.storage.snapshots.latest?.lastIndex).toBe(3)
})

test('a new backup is not refused for the failure of an earlier one', () => {
  const world = new ReplicaWorld({ ids: ['a'], snapshots: {} })
  const server = world.elect()
  const lookUp = vi.spyOn(SnapshotFailures.prototype, 'of')
  server.replica.status()
  const failures = lookUp.mock.contexts[0] as SnapshotFailures
  lookUp.mockRestore()
  failures.record('full', new Error('EIO'), 0)
  expect(server.replica.status().snapshotFailure).toContain('EIO')
  ask(world, server, { kind: 'snapshot', to: null })
  expect(server.replica.status().snapshotFailure).toBeUndefined()
})

test('only a leader without a change in progress records the incarnation of a member', () => {
  const world = new ReplicaWorld()
  const [leader, follower, other] = elected(world)
  follower.replica.admit(other.id, 7)
  leader.replica.admit(follower.id, 8)
  leader.replica.admit(other.id, 9)
  world.run(100)
  for (const { replica } of world.all) {
    const { voters, incarnations } = replica.state.configuration
    expect([voters, incarnations]).toEqual([['a', 'b', 'c'], new Map([[follower.id, 8]])])
  }
})

test('the members show why a follower cannot get the snapshot of the leader', () => {
  const raft = { trailingEntriesMax: 0, heldBytesMax: 0, preVote: true }
  const world = new ReplicaWorld({ snapshots: {}, raft })
  const [leader, behind] = elected(world)
  world.cutOff.add(behind.id)
  world.request(leader, 'x')
  world.run(3000)
  leader.replica.takeSnapshot()
  world.run(100)
  const failures = () => membersOf(world, leader).members.flatMap((one) => one.copyFailure ?? [])
  expect(failures()).toEqual([])
  vi.spyOn(behind.storage.snapshots, 'begin').mockImplementation(() => {
    throw new Error('ENOSPC')
  })
  Object.assign(behind.replica.state, { diskIsFull: true })
  world.cutOff.clear()
  world.run(500)
  expect(failures()).toEqual([{ text: expect.stringContaining(behind.id), lacksSpace: true }])
})

describe('parts of a snapshot', () => {
  function withSnapshot() {
    const world = new ReplicaWorld({ ids: ['a'], snapshots: {} })
    const server = world.elect()
    ask(world, server, { kind: 'snapshot', to: null })
    /** Sends the requests at once, and returns the status of each. */
    const read = (count: number) => {
      const request = requestOf('readSnapshot', 7, { lastIndex: 0, offset: 0 })
      const sent = Array.from({ length: count }, () => world.ask(server, request))
      world.settle()
      return sent.map(({ response }) => response?.status)
    }
    return { world, server, read, open: vi.spyOn(server.storage.snapshots, 'open') }
  }

  test('are read sixteen at a time, and further requests are refused meanwhile', () => {
    const { read } = withSnapshot()
    expect(read(18)).toEqual([...Array(16).fill('ok'), 'overloaded', 'overloaded'])
    expect(read(4)).toEqual(['ok', 'ok', 'ok', 'ok'])
  })

  test('are refused with the reason if the disk fails, and empty if there is no snapshot', () => {
    const { world, server, read, open } = withSnapshot()
    const request = requestOf('readSnapshot', 7, { lastIndex: 99, offset: 0 })
    expect(world.askNow(server, request).response).toMatchObject({ status: 'ok', size: 0 })
    const reader = server.storage.snapshots.open()
    open.mockReturnValue({ ...reader, read: (_at, _max, done) => done(new Error('EIO'), null) })
    expect(read(1)).toEqual(['badRequest'])
  })

  test('are read from one open file', () => {
    const { read, open } = withSnapshot()
    read(3)
    expect(open).toHaveBeenCalledOnce()
  })

  test('are read from at most four files, which are closed a minute after their use', () => {
    const { world, server, read, open } = withSnapshot()
    const closes = Array.from({ length: 4 }, () => {
      world.request(server, 'x')
      world.settle()
      ask(world, server, { kind: 'snapshot', to: null })
      read(1)
      return vi.spyOn(open.mock.results.at(-1)?.value, 'close')
    })
    const counts = () => closes.map(({ mock }) => mock.calls.length)
    expect(counts()).toEqual([0, 0, 0, 0])
    world.request(server, 'x')
    world.settle()
    ask(world, server, { kind: 'snapshot', to: null })
    read(1)
    expect(counts()).toEqual([1, 0, 0, 0])
    world.run(61_000)
    expect(counts()).toEqual([1, 1, 1, 1])
  })
})
