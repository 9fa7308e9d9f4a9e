/** The hash of a state is the same on correct servers, and differs if a value differs. */
import fc from 'fast-check'
import { expect, test, vi } from 'vitest'
import { defineMachine } from '../../src/api/machines/define-machine.ts'
import { decodeGraph, encodeGraph } from '../../src/api/machines/state-graph.ts'
import { hashedBytesMax, StateHasher } from '../../src/api/machines/state-hash.ts'
import { finish } from '../../src/base/steps.ts'
import { anyData, nested } from './any-values.ts'

const features = { version: 1, names: ['commands.take'] }
const hashOf = (state: unknown, initial: unknown = {}) =>
  new StateHasher(features, initial).hash(state, true)?.digest

test('a restored state has the hash of the saved one', () => {
  const property = fc.property(anyData, (state) => {
    expect(hashOf(finish(decodeGraph(finish(encodeGraph(state)))))).toBe(hashOf(state) ?? 'a hash')
  })
  fc.assert(property, { seed: 16, numRuns: 100 })
})

test('different values have different hashes', () => {
  const values = [
    ...[null, undefined, 0, 1, 1n, '1', '', true, Number.NaN, new Date(1), new Date(2)],
    ...[[], [1, 2], [2, 1], [[1], 2], new Array(1), [undefined], new Set(), new Set([1, 2])],
    ...[new Set([2, 1]), new Map([[1, 2]]), {}, { a: 1, b: 2 }, { a: 2, b: 1 }],
    ...[nested(10_000, 1), nested(10_000, 2)],
  ]
  expect(new Set(values.map((value) => hashOf({ list: [value] }))).size).toBe(values.length)
})

test('what a restart can change on correct servers has no effect', () => {
  const none = Object.freeze([])
  const seats = Object.assign(Object.create(null), { b: -0, a: 1, c: undefined })
  expect(hashOf({ lists: [none, none], seats })).toBe(
    hashOf({ lists: [[], []], seats: { a: 1, b: 0 } }),
  )
})

test('a member that a newer program has added counts with its initial value', () => {
  const initial = { taken: 0, limit: 10 }
  expect(hashOf({ taken: 3 }, initial)).toBe(hashOf({ taken: 3, limit: 10 }, initial))
  expect(hashOf({ taken: 3 }, initial)).not.toBe(hashOf({ taken: 3, limit: 9 }, initial))
})

test('the basis depends on the program, and not on initial values, which may be random', () => {
  const basisOf = (initial: unknown, version = 1) =>
    new StateHasher({ ...features, version }, initial).hash(0)?.basis
  expect(basisOf({ id: 1 })).toBe(basisOf({ id: 2 }))
  expect(basisOf({ id: 1 })).not.toBe(basisOf({ id: 1, limit: 10 }))
  expect(basisOf({ id: 1 })).not.toBe(basisOf({ id: 1 }, 2))
})

test('a state with code has no hash', () => {
  expect(
    hashOf({
      get now() {
        return Date.now()
      },
    }),
  ).toBeUndefined()
})

const machineWith = (state: unknown) =>
  defineMachine({ version: 1, state: () => state, commands: {}, queries: {} }).create()
const numbers = (length: number) => Array.from({ length }, (_, at) => at)

/** Counts the properties that `action` reads. */
function readsOf(action: () => void): number {
  const read = vi.spyOn(Object, 'getOwnPropertyDescriptor')
  action()
  const { length } = read.mock.calls
  read.mockRestore()
  return length
}

test.each([
  ['an array', () => numbers(20_000)],
  ['a Map', () => new Map(numbers(10_000).entries())],
  ['a Set', () => new Set(numbers(20_000))],
  ['an object', () => ({ ...numbers(20_000) })],
  ['many small objects', () => numbers(100).map(() => numbers(400))],
  ['a text', () => 'x'.repeat(hashedBytesMax)],
  ['a key', () => ({ ['x'.repeat(hashedBytesMax)]: 1 })],
])('a state that is too large because of %s is not read to its end', (_what, large) => {
  const state: { member: unknown } = { member: numbers(1000) }
  const machine = machineWith(state)
  expect(machine.digestState?.()).toMatchObject({ digest: expect.any(Number) })
  state.member = large()
  const digest = (): void => expect(machine.digestState?.()).toBeNull()
  expect(readsOf(digest)).toBeLessThan(hashedBytesMax / 16)
  expect(readsOf(digest)).toBe(0)
  expect(readsOf(() => machineWith(state))).toBeLessThan(hashedBytesMax / 16)
})

test('a state from a large snapshot is not read at all', () => {
  const machine = machineWith({})
  machine.restore(machineWith({ text: 'x'.repeat(4 * hashedBytesMax) }).snapshot())
  expect(readsOf(() => expect(machine.digestState?.()).toBeNull())).toBe(0)
  expect(machine.digestState?.(true)).toMatchObject({ digest: expect.any(Number) })
})
