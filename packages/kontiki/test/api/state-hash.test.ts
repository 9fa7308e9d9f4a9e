/** The hash of a state is the same on correct servers, and differs if a value differs. */
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { decodeGraph, encodeGraph } from '../../src/api/machines/state-graph.ts'
import { hashState } from '../../src/api/machines/state-hash.ts'
import { StateImage } from '../../src/api/machines/state-image.ts'
import { finish } from '../../src/base/steps.ts'
import { memberWith } from '../machines/runner.ts'
import { anyData, nested } from './any-values.ts'

const hashOf = (state: unknown) => finish(hashState(new StateImage(state)))?.digest

test('a restored state has the hash of the saved one', () => {
  const property = fc.property(anyData, (state) => {
    expect(hashOf(finish(decodeGraph(encodeGraph(new StateImage(state)))))).toBe(
      hashOf(state) ?? 'a hash',
    )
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

test('a state with code has no hash', () => {
  expect(
    hashOf({
      get now() {
        return Date.now()
      },
    }),
  ).toBeUndefined()
})

test('stored replay records keep their meaning', () => {
  const cycle: Record<string, unknown> = { z: new Map([[1, new Date(2)]]), a: [Number.NaN, 'é'] }
  cycle.inner = { cycle, other: cycle.a }
  const states = ['text', [1, 2n], { list: Array(4100).fill(1), set: new Set([{}]) }, cycle]
  const hashes = states.map((state) => finish(hashState(new StateImage(state))))
  // Release 0.11.0 has computed these.
  expect(hashes.map((one) => [one?.digest, one?.basis])).toEqual([
    [738231175, 0],
    [1620047748, 0],
    [2483724554, 0],
    [2321475419, 3010902060],
  ])
})

test('a large state is hashed in steps, as it was at the beginning', () => {
  const newState = () => new Map(Array.from({ length: 5000 }, (_, id) => [id, { id }]))
  const member = memberWith(newState)
  let steps = 0
  const hashing = member.runner.checksum()
  let step = hashing.next()
  for (; step.done !== true; step = hashing.next()) {
    steps += 1
    member.command((state) => Object.assign(state.get(4000 + steps), { id: state.delete(steps) }))
  }
  expect([steps > 5, step.value?.digest]).toEqual([true, hashOf(newState())])
})
