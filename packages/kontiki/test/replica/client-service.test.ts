/**
 * The answers of three replicas to clients: those of Figure 6.1 in normal operation, and those to
 * requests that reach the wrong server or exceed a limit.
 */
import { describe, expect, test } from 'vitest'
import { utf8Encode } from '../../src/base/bytes.ts'
import { readBarrier } from '../../src/consensus/replica/index.ts'
import { clientQueryRequest, requestOf } from '../../src/consensus/wire/index.ts'
import { ReplicaWorld, resultOf } from './replicas.ts'

describe('a leader', () => {
  test('registers a client through the log: the session has the index of its entry', () => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    const { response } = world.askNow(leader, requestOf('register', 77, {}))
    expect(response).toEqual({
      kind: 'registerClientResponse',
      requestId: 77,
      status: 'ok',
      message: '',
      clientId: 2,
      leaderHint: null,
    })
    expect(leader.replica.state.log.entryAt(2).kind).toBe('session')
  })

  test("answers a command with the state machine's response and its index", () => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    const clientId = world.register(leader)
    const asked = world.request(leader, 'x', clientId, 1)
    expect(asked.response).toBeNull()
    world.settle()
    expect(asked.response).toMatchObject({ status: 'ok', index: 3 })
    expect(resultOf(asked)).toBe('ok x is number 1')
  })

  test('accepts commands without a session', () => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    const [one, other] = [world.request(leader, 'x'), world.request(leader, 'x')]
    world.settle()
    expect([resultOf(one), resultOf(other)]).toEqual(['ok x is number 1', 'ok x is number 2'])
    expect(leader.replica.state.log.entryAt(2)).toMatchObject({
      kind: 'command',
      command: utf8Encode('x'),
    })
  })

  test('executes a repeated request once, and repeats the answer', () => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    const clientId = world.register(leader)
    const first = world.request(leader, 'x', clientId, 1)
    world.settle()
    const later = world.request(leader, 'x', clientId, 1)
    world.settle()
    expect([resultOf(first), resultOf(later)]).toEqual(['ok x is number 1', 'ok x is number 1'])
    expect(later.response).toMatchObject({ index: 3 })
    // A repeated request goes through the log as well, which proves that this server still leads.
    expect(leader.replica.state.log.lastIndex).toBe(4)
    world.run(200)
    for (const { machine } of world.all) expect(machine.notes).toEqual(['x'])
  })

  test('lets a repeated request wait for the first: there is one entry for both', () => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    const clientId = world.register(leader)
    const [one, other] = [
      world.request(leader, 'x', clientId, 1),
      world.request(leader, 'x', clientId, 1),
    ]
    const another = world.request(leader, 'y', clientId, 2)
    world.settle()
    expect([resultOf(one), resultOf(other), resultOf(another)]).toEqual([
      'ok x is number 1',
      'ok x is number 1',
      'ok y is number 2',
    ])
    expect(one.response?.requestId).not.toBe(other.response?.requestId)
    expect(leader.replica.state.log.lastIndex).toBe(4)
  })

  test('refuses requests of unknown sessions without executing them', () => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    const request = world.request(leader, 'x', 99, 1)
    const keep = world.askNow(
      leader,
      requestOf('keepAlive', world.nextRequestId(), { clientId: 99 }),
    )
    expect(resultOf(request)).toBe('sessionExpired (there is no such session)')
    expect(resultOf(keep)).toBe('sessionExpired (there is no such session)')
    expect(leader.machine.notes).toEqual([])
  })

  test('keeps and closes sessions, and executes nothing for a closed one', () => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    const clientId = world.register(leader)
    const keep = world.askNow(leader, requestOf('keepAlive', world.nextRequestId(), { clientId }))
    const close = world.askNow(
      leader,
      requestOf('closeSession', world.nextRequestId(), { clientId }),
    )
    expect([resultOf(keep), resultOf(close)]).toEqual(['ok', 'ok'])
    const late = world.request(leader, 'x', clientId, 1)
    world.settle()
    expect(resultOf(late)).toBe('sessionExpired (there is no such session)')
    expect(leader.machine.notes).toEqual([])
  })

  test('does not repeat an answer that the client has confirmed', () => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    const clientId = world.register(leader)
    world.request(leader, 'x', clientId, 1)
    world.request(leader, 'y', clientId, 2, 2)
    world.settle()
    const late = world.request(leader, 'x', clientId, 1)
    world.settle()
    expect(resultOf(late)).toMatch(/^sessionExpired/)
    expect(leader.machine.notes).toEqual(['x', 'y'])
  })

  test('returns the refusal of the state machine, and continues', () => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    const clientId = world.register(leader)
    const refused = world.request(leader, 'refuse', clientId, 1)
    const next = world.request(leader, 'x', clientId, 2)
    world.settle()
    expect(resultOf(refused)).toBe('badRequest (not this one)')
    expect(resultOf(next)).toBe('ok x is number 1')
  })

  test('answers a query after a round of heartbeats, and not through the log', () => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    world.request(leader, 'x')
    world.settle()
    const { lastIndex } = leader.replica.state.log
    const asked = world.query(leader)
    expect(asked.response).toBeNull()
    world.settle()
    expect(resultOf(asked)).toBe('ok x')
    expect(asked.response).toMatchObject({ index: lastIndex })
    expect(leader.replica.state.log.lastIndex).toBe(lastIndex)
  })

  test('answers a query that throws with the reason, and continues', () => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    const bad = world.query(leader, 'throw')
    const good = world.query(leader)
    world.settle()
    expect([resultOf(bad), resultOf(good)]).toEqual(['badRequest (cannot answer that)', 'ok'])
    expect(leader.errors).toEqual([])
  })

  test.each([
    ['nothing', 'query returned no bytes'],
    ['text', 'query returned no bytes'],
    ['throw an object', 'an exception of type object'],
  ])('answers a query without a result in bytes with the reason: %s', (text, why) => {
    const world = new ReplicaWorld()
    const leader = world.elect()
    const bad = world.query(leader, text)
    world.settle()
    expect(resultOf(bad)).toBe(`badRequest (${why})`)
    expect(leader.errors).toEqual([])
  })

  test('reports a response that is too long, and that the command was executed', () => {
    const world = new ReplicaWorld({ service: { responseBytesMax: 4999 } })
    const leader = world.elect()
    const asked = [world.query(leader, 'long'), world.request(leader, 'long')]
    world.settle()
    const why = 'the response has 5000 bytes; the limit is 4999'
    expect(asked.map(resultOf)).toEqual([`tooLarge (${why})`, `unknown (executed; ${why})`])
  })
})

describe('a follower', () => {
  test('refers clients to the leader at once, with its name and address', () => {
    const world = new ReplicaWorld()
    const [leader, follower] = world.electAmong()
    if (follower === undefined) throw new Error('there are others')
    const asked = [
      world.request(follower, 'x', 5, 1),
      world.request(follower, 'x'),
      world.ask(follower, requestOf('register', world.nextRequestId(), {})),
      world.ask(follower, requestOf('keepAlive', world.nextRequestId(), { clientId: 5 })),
      world.ask(follower, requestOf('closeSession', world.nextRequestId(), { clientId: 5 })),
    ]
    const expected = `notLeader -> ${leader.id} ${leader.id}.example:4001`
    expect(asked.map(resultOf)).toEqual(asked.map(() => expected))
  })

  test('names no leader while it knows none', () => {
    const world = new ReplicaWorld()
    const asked = [world.request(world.get('a'), 'x'), world.query(world.get('a'))]
    world.settle()
    expect(asked.map(resultOf)).toEqual(['notLeader', 'notLeader'])
  })

  test('answers stale queries from what it has applied', () => {
    const world = new ReplicaWorld()
    const [leader, follower] = world.electAmong()
    if (follower === undefined) throw new Error('there are others')
    world.request(leader, 'x')
    world.settle()
    world.run(200)
    world.cutOff.add(follower.id)
    world.request(leader, 'y')
    world.settle()
    const [there, here] = [world.query(leader, '', 'stale'), world.query(follower, '', 'stale')]
    expect([resultOf(there), resultOf(here)]).toEqual(['ok x y', 'ok x'])
    expect(here.response).toMatchObject({ index: 2 })
  })

  test('refers clients to the leader for queries if the options say so', () => {
    const world = new ReplicaWorld({ service: { followerReads: false } })
    const [leader, follower] = world.electAmong()
    if (follower === undefined) throw new Error('there are others')
    expect(resultOf(world.query(follower))).toBe(
      `notLeader -> ${leader.id} ${leader.id}.example:4001`,
    )
    expect(resultOf(world.query(follower, '', 'stale'))).toBe('ok')
  })

  test('passes a barrier only when it has applied all that was committed before', () => {
    const world = new ReplicaWorld({ service: { followerReads: false } })
    const [leader, follower] = world.electAmong()
    if (follower === undefined) throw new Error('there are others')
    world.cutOff.add(follower.id)
    world.request(leader, 'x')
    world.settle()
    const barrier = world.askNow(follower, clientQueryRequest(1, 'linearizable', readBarrier))
    expect(barrier.response).toBeNull()
    world.cutOff.clear()
    world.runUntil(() => barrier.response !== null, 'an answer')
    expect(barrier.response).toMatchObject({ status: 'ok', index: leader.replica.lastApplied })
  })
})

describe('any server', () => {
  test('reports only its cluster if it is asked for a brief status', () => {
    const world = new ReplicaWorld()
    const [leader] = world.electAmong()
    const { response } = world.ask(leader, requestOf('status', 5, { isBrief: true }))
    const json = JSON.stringify({ cluster: { clusterId: null, leaderId: leader.id } })
    expect(response).toMatchObject({ status: 'ok', json })
  })

  test('reports its status', () => {
    const world = new ReplicaWorld()
    const [leader, follower] = world.electAmong()
    if (follower === undefined) throw new Error('there are others')
    world.register(leader)
    world.run(200)
    const status = (at: typeof leader) => {
      const { response } = world.ask(at, requestOf('status', 5, {}))
      return response?.kind === 'statusResponse' ? JSON.parse(response.json) : null
    }
    expect(status(leader)).toMatchObject({
      id: leader.id,
      role: 'leader',
      leaderId: leader.id,
      leaderAddress: `${leader.id}.example:4001`,
      commitIndex: 2,
      lastApplied: 2,
      lastLogIndex: 2,
      sessions: 1,
      peers: [{ matchIndex: 2, lag: 0 }, { lag: 0 }],
      requestsWaiting: 0,
      voters: ['a', 'b', 'c'],
    })
    expect(status(follower)).toMatchObject({ role: 'follower', sessions: 1, peers: null })
    expect(status(follower).digest).toBe(status(leader).digest)
    expect(status(leader)).toEqual(leader.replica.status())
    world.cutOff.add(follower.id)
    world.request(leader, 'x')
    world.settle()
    const { peers } = leader.replica.status()
    expect(peers?.find(({ id }) => id === follower.id)?.lag).toBe(1)
  })
})
