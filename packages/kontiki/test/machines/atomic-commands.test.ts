/** A command changes all that it has written, or nothing, and a query changes nothing. */
// biome-ignore-all lint/suspicious/noAssignInExpressions: most commands here are one assignment.
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { inspect } from 'node:util'
import { serialize } from 'node:v8'
import { describe, expect, test } from 'vitest'
import { CommandRefused, LocalFailure, original } from '../../src/index.ts'
import { nested, notData } from '../api/any-values.ts'
import { type Action, memberWith } from './runner.ts'

const shop = () => ({
  stock: new Map([['tea', { count: 5, tags: ['green'] }]]),
  orders: [] as unknown[],
  at: new Date(1234),
})

/** Runs a command that first changes the state. Expects it to fail, and to leave no trace. */
function failureOf(action: Action): Error {
  const member = memberWith(shop)
  let failure: unknown
  try {
    member.command((state) => {
      state.stock.get('tea').count -= 1
      state.at.setTime(0)
      return action(state)
    })
  } catch (error) {
    failure = error
  }
  expect([member.state, member.changes]).toEqual([shop(), 0])
  return (failure as Error | undefined) ?? expect.fail('the command has succeeded')
}

const fail = (error: unknown): never => {
  throw error
}

describe('nothing changes', () => {
  const recurse = (): number => 1 + recurse()

  test.each<[string, Action, string]>([
    ['is refused', () => fail(new CommandRefused('sold out')), 'sold out'],
    ['is refused with a reason', () => fail(new CommandRefused('no', { reason: 1 })), 'no'],
    ['throws', (state) => state.stock.get('jam').count, 'undefined'],
    ['exhausts the stack', recurse, 'call stack'],
    ['gets an error of the system', () => readFileSync('/no/such/file'), 'ENOENT'],
    ['returns a function', () => ({ run() {} }), 'result.run is a function'],
    ['serializes a Map natively', (state) => serialize(state.stock), 'could not be cloned'],
    ['returns a generator', function* () {}, 'result is an instance of Generator'],
    [
      'bypasses the methods of a Map',
      (state) => void Map.prototype.set.call(state.stock, 'jam', {}),
      'state.stock cannot be changed with Map.prototype.set.call',
    ],
    ['returns a promise', () => Promise.resolve(), 'returned a promise'],
  ])('if a command %s', (_, action, problem) => {
    expect(failureOf(action).message).toContain(problem)
  })

  test.each(notData)('if a command stores %s, and the error has the path', (make) => {
    const { message } = failureOf((state) => void state.orders.push({ items: new Set([make()]) }))
    expect(message).toContain('state.orders[0].items.values()[0] ')
  })

  let runs = 0

  test.each<[string, Action, string]>([
    ['a value', (state) => void state.orders.push({ id: randomUUID() }), 'at state.orders[0].id;'],
    ['a key', (state) => void state.stock.set(randomUUID(), {}), 'differ at state.stock.get("'],
    ['a nested value', (state) => void (state.stock.get('tea').tags[0] = runs++), '.tags[0];'],
    ['a date', (state) => void state.at.setTime(runs++), 'differ at state.at;'],
    ['the result', () => randomUUID(), 'two runs gave different results'],
    [
      'an exception',
      () => runs++ % 2 && fail(new Error('odd')),
      'only one of two runs threw (odd)',
    ],
  ])('if two runs differ in %s', (_, action, problem) => {
    const { message } = failureOf(action)
    expect(message).toMatch(/^it is not deterministic: /)
    expect(message).toContain(problem)
  })
})

test('a LocalFailure still stops the member', () => {
  const { runner } = memberWith(shop, { commands: { run: () => fail(new LocalFailure('mine')) } })
  const apply = () => runner.apply([0, 'AAAA', 'run'], { index: 2, term: 1, timeMs: 0 })
  expect(apply).toThrow(LocalFailure)
})

test('each run has its own input, seed and random numbers', () => {
  const member = memberWith(() => ({}))
  const result = member.command(
    (state, input, { seed, random }) => {
      state.items = input.items
      seed[0] += 1
      return [input.items.push(random()), seed[0]]
    },
    { items: [1] },
  )
  expect([result, member.state.items]).toEqual([
    [2, 1],
    [1, expect.any(Number)],
  ])
})

test('the seed, other bytes and the context can be stored, and survive a snapshot', () => {
  const [member, restored] = [memberWith(() => ({})), memberWith(() => ({}))]
  member.command((state, _, context) => {
    Object.assign(state, { token: context.seed, bits: new Uint8Array(2), context })
  })
  member.command((state) => void (state.bits[1] = 7))
  restored.runner.restore(member.runner.snapshot())
  expect(restored.state).toStrictEqual({
    token: Buffer.from(Array.from({ length: 16 }, (_, at) => at)),
    bits: Uint8Array.of(0, 7),
    context: { index: 2, term: 1, timeMs: 0, version: 1 },
  })
})

test('long chains and distant indexes take no recursion and no time', () => {
  const member = memberWith(() => ({ byId: [] }))
  member.command((state) => void (state.chain = nested(50_000)))
  member.command((state) => {
    let link = state.chain
    while (Array.isArray(link[0])) link = link[0]
    link[0] = 'end'
    state.byId[4e9] = { id: 4e9 }
  })
  member.command((state) => void (state.byId[0] = state.byId[4e9]))
  expect(Object.keys(member.state.byId)).toEqual(['0', '4000000000'])
})

test('a client can use any key, as with plain objects', () => {
  const command: Action = (state, name) => void (state[name] = { name })
  for (const name of ['__proto__', 'constructor', 'length', '']) {
    const [member, plain] = [memberWith(() => ({})), {}]
    member.command(command, name)
    command(plain, name)
    const seen: Action = (state) => [Object.keys(state), state.name ?? null, state[name].name]
    expect(member.query(seen)).toEqual(seen(plain))
  }
})

describe('what outlives its run cannot change the state', () => {
  test.each(['command', 'query'] as const)('a view from a %s', (kind) => {
    const member = memberWith(shop)
    let kept = shop()
    member[kind]((state) => void (kept = state))
    expect(() => kept.orders.push(1)).toThrow('only while a command runs')
    expect(() => kept.stock.clear()).toThrow('only while a command runs')
    expect(() => Object.assign(kept, { orders: null })).toThrow('only while a command runs')
    kept.at.setTime(0)
    expect(() => member.command((state) => void (state.stock = kept.stock))).toThrow(
      'state.stock is part of the state in an earlier run',
    )
    expect([member.state, kept.stock.get('tea')?.count]).toEqual([shop(), 5])
  })

  test('an object that a command has stored', () => {
    const [member, defaults] = [memberWith(shop), { limits: [1] }]
    member.command((state) => void state.orders.push(defaults, defaults))
    defaults.limits.push(2)
    member.command((state) => void state.orders[0].limits.push(3))
    expect(member.state.orders).toEqual([{ limits: [1, 3] }, { limits: [1, 3] }])
    expect(defaults.limits).toEqual([1, 2])
  })
})

test('a query sees its own changes, which are then discarded', () => {
  const scores = () => ({ list: [{ points: 1 }, { points: 2 }] })
  const member = memberWith(scores)
  const ranked = member.query(({ list }) => {
    list.sort((one: { points: number }, other: typeof one) => other.points - one.points)
    list[0].isBest = true
    return Object.freeze(list)
  })
  expect([ranked, member.state]).toEqual([[{ points: 2, isBest: true }, { points: 1 }], scores()])
})

test('original returns the plain object from before the command', () => {
  const member = memberWith(shop)
  const { stock } = member.state
  const seen = member.command((state) => {
    state.stock.clear()
    return [original(state.stock) === stock, original(state.stock).size, original(7)]
  })
  expect(seen).toEqual([true, 1, 7])
})

test('console.log shows a view with its changes', () => {
  const command: Action = (state) => {
    state.orders.push(1)
    state.stock.set('jam', 2)
    return [inspect(state, { depth: 5 }), inspect(state.stock), inspect(state.orders)]
  }
  expect(memberWith(shop).command(command)).toEqual(command(shop()))
})

describe('a state machine with its own snapshot', () => {
  const counter = () =>
    memberWith(() => ({ count: 0 }), { snapshot: () => [], restore: () => ({ count: 0 }) })

  test('runs once, and its refusal does not claim that nothing has changed', () => {
    const member = counter()
    const refuse: Action = (state) => ++state.count && fail(new CommandRefused('no'))
    expect(() => member.command(refuse)).toThrow(expect.objectContaining({ mayHaveChanged: true }))
    expect(member.state.count).toBe(1)
  })

  test('equals no other copy after an exhausted stack, which may have ended anywhere', () => {
    const recurse: Action = (state) => ++state.count + (recurse(state) as number)
    const digests = [counter(), counter()].map((member) => {
      expect(() => member.command(recurse)).toThrow(RangeError)
      return member.runner.runningDigest()?.results
    })
    expect(digests[0]).not.toBe(digests[1])
  })
})
