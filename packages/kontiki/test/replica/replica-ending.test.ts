/**
 * How a replica stops, pauses and resumes: a waiting request gets a true answer or none, and a
 * server whose state machine fails alone stops before it answers.
 */
import { expect, test } from 'vitest'
import { ApplyError } from '../../src/consensus/state-machine/index.ts'
import { requestOf } from '../../src/consensus/wire/index.ts'
import { ReplicaWorld, resultOf } from './replicas.ts'

test('a state machine that throws fails the command on every server, and all continue', () => {
  const world = new ReplicaWorld({ digestEveryEntries: 1 })
  const leader = world.elect()
  const asked = ['x', 'throw', 'y'].map((text) => world.request(leader, text))
  world.settle()
  world.run(1000)
  expect(asked.map(resultOf)).toEqual([
    'ok x is number 1',
    'commandFailed (cannot finish it)',
    'ok y is number 3',
  ])
  for (const { replica, machine, errors } of world.all) {
    expect(machine.notes).toEqual(['x', 'throw', 'y'])
    expect(replica.digest).toBe(leader.replica.digest)
    expect(errors).toEqual([])
  }
})

test('a server whose state machine throws alone has diverged, and stops', () => {
  const world = new ReplicaWorld({ digestEveryEntries: 1 })
  const leader = world.elect()
  const odd = world.all.find((server) => server !== leader) as typeof leader
  const apply = odd.machine.apply.bind(odd.machine)
  odd.machine.apply = (command, context) => {
    apply(command, context)
    throw new Error('only here')
  }
  const asked = world.request(leader, 'x')
  world.settle()
  world.run(1000)
  expect(resultOf(asked)).toBe('ok x is number 1')
  expect(odd.errors).toMatchObject([{ code: 'DIVERGED' }])
  expect(leader.errors).toEqual([])
})

test('an internal failure of the state machine stops the server before it answers', () => {
  const world = new ReplicaWorld({ ids: ['a'] })
  const leader = world.elect()
  const asked = ['x', 'break', 'y'].map((text) => world.request(leader, text))
  world.settle()
  expect(asked.map(resultOf)).toEqual(['ok x is number 1', null, null])
  expect(leader.replica.isStopped).toBe(true)
  expect(leader.errors).toHaveLength(1)
  expect(leader.errors[0]).toBeInstanceOf(ApplyError)
  expect(leader.errors[0]?.message).toBe(
    'the state machine failed at entry 3 of term 1: its own file is damaged',
  )
  expect(leader.machine.notes).toEqual(['x'])
  expect(leader.events.slice(-2)).toEqual(['stopped of 1', 'leader null of 1'])
  expect(leader.replica.status()).toMatchObject({ role: 'stopped', leaderId: null, peers: null })
  expect(resultOf(world.request(leader, 'z'))).toBe('unavailable (the server is closed)')
  expect(resultOf(world.query(leader, '', 'stale'))).toBe('unavailable (the server is closed)')
})

test('a closed replica answers waiting and later requests with the reason', () => {
  const world = new ReplicaWorld()
  const leader = world.elect()
  world.cutOff.add(leader.id)
  const logged = world.request(leader, 'x')
  const query = world.query(leader)
  world.settle()
  const unheard = [world.request(leader, 'y'), world.query(leader)]
  leader.replica.close()
  expect([logged, query, ...unheard].map(resultOf)).toEqual([
    'unknown (the server was closed)',
    'unavailable (the server was closed)',
    'unavailable (the server was closed)',
    'unavailable (the server was closed)',
  ])
  expect(resultOf(world.ask(leader, requestOf('status', 1, {})))).toBe(
    'unavailable (the server is closed)',
  )
  expect(leader.replica.status()).toMatchObject({ role: 'stopped', leaderAddress: null })
  leader.replica.close()
  world.run(1000)
  expect(leader.replica.state.log.lastIndex).toBe(2)
  expect(leader.events.filter((event) => event.startsWith('stopped'))).toEqual(['stopped of 1'])
})

test('a suspended replica answers no request, neither then nor after it resumes', () => {
  const world = new ReplicaWorld()
  const leader = world.elect()
  world.cutOff.add(leader.id)
  const before = [world.request(leader, 'x'), world.query(leader)]
  world.settle()
  const inThatTurn = [world.request(leader, 'y'), world.query(leader)]
  leader.replica.suspend()
  const meanwhile = [world.request(leader, 'z'), world.query(leader, '', 'stale')]
  world.run(1000)
  expect(leader.replica.isSuspended).toBe(true)
  leader.replica.resume()
  world.cutOff.clear()
  world.run(2000)
  expect([...before, ...inThatTurn, ...meanwhile].map(resultOf)).toEqual(Array(6).fill(null))
  const asked = world.request(world.elect(), 'later')
  world.settle()
  expect(resultOf(asked)).toMatch(/^ok later/)
  const { requestsWaiting, queriesWaiting } = leader.replica.status()
  expect([requestsWaiting, queriesWaiting]).toEqual([0, 0])
})

test('events are reported when they happen', () => {
  const world = new ReplicaWorld({ ids: ['a'] })
  const server = world.elect()
  world.register(server)
  expect(server.events).toEqual([
    'candidate of 1',
    'leader of 1',
    'leader a of 1',
    'applied 1 nothing',
    'applied 2 registered',
  ])
})

test('a message that cannot be decoded is counted, and changes nothing', () => {
  const world = new ReplicaWorld()
  const { replica } = world.get('a')
  replica.receive(Uint8Array.of(0xff), 'b')
  expect(replica.counters).toEqual({ invalidMessages: 1, termLeaps: 0 })
})
