/** The default snapshot of `defineMachine` restores the same state, or names what it cannot. */
import { deepStrictEqual } from 'node:assert'
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import {
  ActiveFeatures,
  type ByteMachine,
  jsonCodec,
  withCodecs,
} from '../../src/consensus/state-machine/index.ts'
import { defineMachine, original, ProgramOutdated } from '../../src/index.ts'
import { anyData, nested, notData, observed } from './any-values.ts'

function machineWith(state: unknown, queried: unknown[] = []) {
  const queries = { all: (all: unknown) => void queried.push(original(all)) }
  const machine = defineMachine({ version: 1, state: () => state, commands: {}, queries }).create()
  machine.features?.activate({ version: 1, names: ['queries.all'] })
  return machine
}

const snapshotOf = (state: unknown): Uint8Array[] => [...machineWith(state).snapshot()]
const textsOf = (state: unknown) => snapshotOf(state).map((chunk) => `${Buffer.from(chunk)}`)
const active = '{"version":1,"names":["queries.all"]}'

function restored(chunks: readonly (Uint8Array | string)[]): unknown {
  const queried: unknown[] = []
  const machine = machineWith('not restored', queried)
  machine.restore(chunks.map((chunk) => Buffer.from(chunk)))
  machine.query(['all'])
  return queried[0]
}

function expectRestored(state: unknown): void {
  deepStrictEqual(observed(restored(snapshotOf(state))), observed(state))
}

describe('a restored state', () => {
  test('cannot be told from the saved one, for random data', () => {
    fc.assert(fc.property(anyData, expectRestored), { seed: 28, numRuns: 300 })
  })

  test('has one object where the saved one had one', () => {
    const account = { balance: 0 }
    const state = { byId: new Map([[1, account]]), byMail: new Map([['ada', account]]) }
    const { byId, byMail } = restored(snapshotOf(state)) as typeof state
    expect(byId.get(1)).toBe(byMail.get('ada'))
  })

  test.each<[string, () => unknown]>([
    ['undefined in a Map', () => new Map([['12A', undefined]])],
    ['an object without a prototype', () => ({ seats: Object.create(null) })],
    ['an input that became a prototype', () => Object.assign({}, JSON.parse('{"__proto__":[1]}'))],
    ['a huge sparse array', () => Object.assign([], { 4000000000: 1 })],
    ['a chain of 20,000 objects', () => nested(20_000)],
    ['2^100 paths', () => Array.from({ length: 100 }).reduce((inner) => [inner, inner], [])],
  ])('keeps %s', (_what, make) => expectRestored(make()))

  test('does not contain changes that were made after the call', () => {
    const state = [undefined]
    const chunks = machineWith(state).snapshot()
    state.push(undefined)
    expect(restored([...chunks])).toHaveLength(1)
  })
})

describe('a value that cannot be restored', () => {
  test.each(notData)('is refused with its path: %s', (make) => {
    const state = { users: new Map([['ada', [{ 'a b': new Set([0, make()]) }]]]) }
    expect(() => snapshotOf(state)).toThrow('state.users.get("ada")[0]["a b"].values()[1] ')
  })

  test('is described, in a message of limited length', () => {
    expect(() => snapshotOf(new Map([[new URL('a:b'), 1]]))).toThrow(
      'state.keys()[0] is an instance of URL',
    )
    expect(() => snapshotOf(nested(5000, () => 1))).toThrow(/^state.{401} is a function/)
  })
})

describe('the formats', () => {
  const tree = { a: new Map([[1, new Set(['é'])]]), b: { $: [null] } }
  const treeText = '{"a":{"$map":[[1,{"$set":["é"]}]]},"b":{"$object":[["$",[null]]]}}'

  test('a tree is written and read as in the first release', () => {
    expect(textsOf(tree)).toEqual([active, treeText])
    expect(restored([active, treeText])).toEqual(tree)
    expect(restored([active, ''])).toBeUndefined()
  })

  test('format 1 is read to the depth that was written, and written to that which was read', () => {
    deepStrictEqual(
      observed(restored([active, JSON.stringify(nested(1000))])),
      observed(nested(1000)),
    )
    expect(textsOf(new Map([[1, nested(197)]]))[0]).toBe(active)
    expect(textsOf(new Map([[1, nested(198)]]))[0]).not.toBe(active)
  })

  test('format 2 stays as it is', () => {
    const list: unknown[] = [-0]
    const state = new Map<unknown, unknown>([[1n, list]]).set(undefined, list)
    const texts = [
      '{"version":1,"names":["snapshot format 2"]}',
      active,
      '[["Map"],0,4,["bigint","1"],["Array"],["undefined"],["same",1],0,true,' +
        '0,0,2,"0",["number","-0"],7,"length",1,1,true]',
    ]
    expect(textsOf(state)).toEqual(texts)
    expect(observed(restored(texts))).toEqual(observed(state))
  })

  test('a release without format 2 refuses it as a feature that it lacks', () => {
    const [first = ''] = textsOf([undefined])
    const features = new ActiveFeatures({ version: 1, names: ['queries.all'] })
    expect(() => features.restore(JSON.parse(first))).toThrow(ProgramOutdated)
  })
})

describe('a large state', () => {
  const count = 5000
  const numbers = () => Array.from({ length: count }, (_, at) => at)
  const tree = () => ({
    list: numbers(),
    set: new Set(numbers()),
    map: new Map(numbers().map((at) => [`"\\${at}\\`, { $: at, é: [at] }])),
  })

  test.each<[string, () => unknown]>([
    ['a tree', tree],
    ['a graph', () => ({ ...tree(), other: undefined })],
    ['an array with a property', () => Object.assign(numbers(), { other: 1 })],
    ['an array with a hidden one', () => Object.defineProperty(numbers(), 'other', { value: 1 })],
    [
      'an array with a fixed element',
      () => Object.defineProperty(numbers(), 9, { writable: false }),
    ],
    ['an array with a hole', () => Object.assign(numbers(), { [count + 1]: 1 })],
  ])('is restored: %s', (_what, make) => expectRestored(make()))

  test('is the JSON that the first release reads', () => {
    const [first, ...rest] = textsOf(tree()).filter((text) => text !== '')
    expect(first).toBe(active)
    expect(rest.length).toBeGreaterThan(5)
    expect(JSON.parse(rest.join(''))).toEqual({
      list: numbers(),
      set: { $set: numbers() },
      map: { $map: [...tree().map].map(([key, one]) => [key, { $object: Object.entries(one) }]) },
    })
  })

  function growing(state: unknown[]) {
    const commands = { add: (all: unknown[]) => all.unshift('new') }
    const queries = { all: (all: unknown[]) => all.length }
    const machine = defineMachine({ version: 1, state: () => state, commands, queries }).create()
    machine.features?.activate(machine.features.known)
    const json = jsonCodec()
    return withCodecs(machine, { command: json, query: json, result: json, answer: json })
  }
  const [add, all] = [Buffer.from('["add"]'), Buffer.from('["all"]')]
  const context = { index: 1, term: 1, timeMs: 0 }
  const lengthIn = (machine: ByteMachine): number => {
    return JSON.parse(`${Buffer.from(machine.query(all))}`).value
  }

  describe.each([0, undefined])('with the element %s', (element) => {
    const state = () => [...numbers().map((at) => ({ at })), element]

    test.each(['apply', 'applyInSteps'])('is that of the call, although %s follows', (method) => {
      const machine = growing(state())
      const chunks = machine.snapshot()
      const result = Reflect.get(machine, method)(add, context)
      if (method === 'applyInSteps') expect([...result].length).toBeGreaterThan(2)
      const other = growing([])
      other.restore(chunks)
      expect([lengthIn(other), lengthIn(machine)]).toEqual([count + 1, count + 2])
    })

    test('replaces the old state in the last step of its restore', () => {
      const machine = growing([1])
      const { restoreInSteps } = machine as unknown as { restoreInSteps(chunks: unknown): [] }
      const lengths = Array.from(restoreInSteps(growing(state()).snapshot()), () => {
        return lengthIn(machine)
      })
      expect(lengths.length).toBeGreaterThan(2)
      expect([new Set(lengths), lengthIn(machine)]).toEqual([new Set([1]), count + 1])
    })
  })

  test('with a value that cannot be restored fails its snapshot, and not the command', () => {
    const machine = growing([...Array(3).fill(0).flatMap(numbers), () => {}])
    const chunks = machine.snapshot()
    machine.apply(add, context)
    expect(() => [...chunks]).toThrow(`state[${3 * count}] is a function`)
  })
})
