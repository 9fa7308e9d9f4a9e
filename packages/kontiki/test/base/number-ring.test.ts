/** A ring behaves like a map for any numbers, and a queue like a queue. */
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { AssertionError } from '../../src/base/assert.ts'
import { Fifo } from '../../src/base/fifo.ts'
import { NumberRing } from '../../src/base/number-ring.ts'

describe('a ring of numbers', () => {
  test('behaves like a map: for ascending numbers, of which some stay long, and for others', () => {
    const ascending = fc.array(fc.nat(3), { maxLength: 300 }).map((steps) => {
      let number = 0
      return steps.map((step) => {
        number += step + 1
        return number
      })
    })
    const any = fc.uniqueArray(fc.oneof(fc.nat(100), fc.maxSafeNat()), { maxLength: 100 })
    const stays = fc.infiniteStream(fc.integer({ min: 0, max: 9 }))
    fc.assert(
      fc.property(fc.oneof(ascending, any), stays, (numbers, chances) => {
        const ring = new NumberRing<string>()
        const reference = new Map<number, string>()
        for (const number of numbers) {
          ring.set(number, `${number}`)
          reference.set(number, `${number}`)
          for (const other of [...reference.keys()]) {
            if ((chances.next().value as number) > 2) continue
            expect(ring.delete(other)).toBe(reference.delete(other))
            expect(ring.delete(other)).toBe(false)
          }
          expect(ring.size).toBe(reference.size)
          expect(ring.entries().sort(([a], [b]) => a - b)).toEqual(
            [...reference].sort(([a], [b]) => a - b),
          )
          for (const other of numbers) expect(ring.get(other)).toBe(reference.get(other) ?? null)
        }
      }),
      { numRuns: 60 },
    )
  })

  test('keeps a number that stays while many others come and go', () => {
    const ring = new NumberRing<number>()
    const lost: number[] = []
    ring.set(5, 5)
    for (let number = 6; number < 100_000; number++) {
      ring.set(number, number)
      if (ring.get(number) !== number || !ring.delete(number)) lost.push(number)
    }
    expect(lost).toEqual([])
    expect([ring.get(5), ring.get(5 + 4096), ring.size]).toEqual([5, null, 1])
  })

  test('shrinks again when few numbers are left', () => {
    const ring = new NumberRing<number>()
    for (let number = 1; number <= 2000; number++) ring.set(number, number)
    expect(ring.places).toBe(2048)
    for (let number = 1; number < 2000; number++) ring.delete(number)
    expect(ring.places).toBe(8)
    expect([ring.get(2000), ring.size]).toEqual([2000, 1])
  })

  test('refuses a number that it has already', () => {
    const ring = new NumberRing<number>()
    ring.set(1, 1)
    expect(() => ring.set(1, 2)).toThrow(AssertionError)
  })
})

test('a queue returns what was added, in order', () => {
  const queue = new Fifo<number>()
  let [next, first] = [0, 0]
  for (let round = 0; round < 300; round++) {
    for (let i = 0; i < (round * 7) % 50; i++) queue.push(next++)
    for (let i = 0; i < (round * 11) % 50; i++) {
      expect(queue.first).toBe(first < next ? first : undefined)
      expect(queue.shift()).toBe(first < next ? first++ : undefined)
    }
    expect(queue.length).toBe(next - first)
  }
  const rest = Array.from({ length: next - first }, (_, at) => first + at)
  expect(rest.length).toBeGreaterThan(0)
  expect(queue.takeAll()).toEqual(rest)
  expect([queue.length, queue.first, queue.shift()]).toEqual([0, undefined, undefined])
})
