/**
 * The limits for clients: a request beyond a limit is refused at once, and those accepted before
 * are not affected.
 */
import { describe, expect, test } from 'vitest'
import { OptionError } from '../../src/base/options.ts'
import { serviceOptions } from '../../src/consensus/replica/index.ts'
import { clientQueryRequest } from '../../src/consensus/wire/index.ts'
import { ReplicaWorld, resultOf } from './replicas.ts'

describe('beyond its limits a server refuses at once, without any effect,', () => {
  test('too many requests', () => {
    const world = new ReplicaWorld({ service: { requestsMax: 3 } })
    const leader = world.elect()
    const asked = ['1', '2', '3', '4'].map((text) => world.request(leader, text))
    expect(asked.map(({ response }) => response?.status ?? null)).toEqual([
      null,
      null,
      null,
      'overloaded',
    ])
    world.settle()
    expect(leader.machine.notes).toEqual(['1', '2', '3'])
    world.request(leader, '5')
    world.settle()
    expect(leader.machine.notes).toEqual(['1', '2', '3', '5'])
  })

  test('too many bytes of requests', () => {
    const world = new ReplicaWorld({ service: { requestsBytesMax: 10 } })
    const leader = world.elect()
    const asked = ['12345', '12345', '1'].map((text) => world.request(leader, text))
    expect(asked.map(({ response }) => response?.status ?? null)).toEqual([
      null,
      null,
      'overloaded',
    ])
    world.settle()
    const more = world.request(leader, '1234567890')
    world.settle()
    expect(resultOf(more)).toBe('ok 1234567890 is number 3')
  })

  test('too many repetitions of one request', () => {
    const world = new ReplicaWorld({ service: { repeatsMax: 2 } })
    const leader = world.elect()
    const clientId = world.register(leader)
    const asked = [1, 2, 3].map(() => world.request(leader, 'x', clientId, 1))
    world.settle()
    expect(asked.map(({ response }) => response?.status)).toEqual(['ok', 'ok', 'overloaded'])
  })

  test('too many queries', () => {
    const world = new ReplicaWorld({ service: { queriesMax: 1 } })
    const leader = world.elect()
    const asked = [world.query(leader), world.query(leader), world.query(leader, '', 'stale')]
    world.settle()
    expect(asked.map(({ response }) => response?.status)).toEqual(['ok', 'overloaded', 'ok'])
  })

  test('too many bytes of queries, until earlier ones are answered', () => {
    const world = new ReplicaWorld({ service: { queriesBytesMax: 10 } })
    const leader = world.elect()
    const asked = ['12345', '12345', '1'].map((text) => world.query(leader, text))
    world.settle()
    asked.push(world.query(leader, '1234567890'))
    world.settle()
    const statuses = asked.map(({ response }) => response?.status)
    expect(statuses).toEqual(['ok', 'ok', 'overloaded', 'ok'])
  })

  test('more than the limit of uncommitted commands', () => {
    const world = new ReplicaWorld({ raft: { uncommittedBytesMax: 10 } })
    const leader = world.elect()
    const asked = ['123456', '123456'].map((text) => world.request(leader, text))
    world.settle()
    expect(asked.map(({ response }) => response?.status)).toEqual(['ok', 'overloaded'])
  })

  test('commands and queries that are too long, but not those at the limit', () => {
    const world = new ReplicaWorld({
      raft: { commandBytesMax: 141 },
      service: { queryBytesMax: 9 },
    })
    const leader = world.elect()
    const clientId = world.register(leader)
    const asked = [
      world.request(leader, 'x'.repeat(101), clientId, 1),
      world.request(leader, 'x'.repeat(101)),
      world.ask(leader, clientQueryRequest(1, 'stale', new Uint8Array(10))),
      world.request(leader, 'x'.repeat(100), clientId, 1),
      world.ask(leader, clientQueryRequest(1, 'stale', new Uint8Array(9))),
    ]
    world.settle()
    expect(asked.map(({ response }) => response?.status)).toEqual([
      'tooLarge',
      'tooLarge',
      'tooLarge',
      'ok',
      'ok',
    ])
    expect(resultOf(asked[0] ?? { response: null })).toBe(
      'tooLarge (the command has 101 bytes; the limit is 100)',
    )
  })
})

test.each([
  [5000, false, 'ok'],
  [4999, false, 'unknown'],
  [4999, true, 'ok'],
])('with a limit of %i, a response of 5000 bytes (shared: %s) is %s', (max, isShared, status) => {
  const methods = () => ({ isSharedResponse: () => isShared }) as object
  const world = new ReplicaWorld({ service: { responseBytesMax: max }, methods })
  const sent = world.request(world.elect(), 'long')
  world.settle()
  expect(sent.response?.status).toBe(status)
})

test('invalid limits are named', () => {
  expect(() => serviceOptions({ requestsMax: 0 })).toThrow(OptionError)
  expect(() => serviceOptions({ responseBytesMax: 2 ** 21 })).toThrow(/^responseBytesMax must be/)
  expect(() => serviceOptions({ queriesMax: 1.5 })).toThrow(/^queriesMax must be/)
  expect(() => serviceOptions({ sessions: { sessionsMax: 0 } })).toThrow(/^sessionsMax must be/)
})
