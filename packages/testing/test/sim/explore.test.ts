/** The exhaustive explorer, with scopes that are small enough for a test, and its counts. */
import { describe, expect, test } from 'vitest'
import { Fingerprint, Fingerprints } from '../../src/sim/explore/fingerprints.ts'
import { defaultScope, explore } from '../../src/sim/explore/index.ts'

const small = { ...defaultScope, terms: 1, commands: 1, crashes: 0 }

describe('a scope', () => {
  test('is explored completely, and every guarantee holds in it', () => {
    const result = explore(small)
    expect(result).toMatchObject({ isExhausted: true, breach: null })
    expect(result.states).toBeGreaterThan(200)
    expect(result.localStates).toBeGreaterThan(50)
  })

  test('gives the same numbers each time', () => {
    expect(explore(small)).toEqual(explore(small))
  })

  test('of one server is a chain of its own steps', () => {
    const { states, breach } = explore({ ...small, servers: 1, candidates: 1, crashes: 1 })
    expect(breach).toBeNull()
    expect(states).toBeGreaterThan(3)
    expect(states).toBeLessThan(20)
  })

  test('grows with crashes and with terms, and all guarantees still hold', () => {
    const base = explore(small).states
    const crashes = explore({ ...small, crashes: 1 })
    const terms = explore({ ...small, commands: 0, terms: 2 })
    expect([crashes.breach, terms.breach]).toEqual([null, null])
    expect(crashes.states).toBeGreaterThan(base)
    expect(terms.states).toBeGreaterThan(base)
  })

  test('with offers has more states, and all guarantees still hold', () => {
    const result = explore({ ...small, offers: 1, crashes: 1 })
    expect(result).toMatchObject({ isExhausted: true, breach: null })
    expect(result.states).toBeGreaterThan(explore({ ...small, crashes: 1 }).states)
  })

  test('that is too large is given up, and not reported as complete', () => {
    const result = explore({ ...defaultScope, statesMax: 5000 })
    expect(result.isExhausted).toBe(false)
    expect(result.breach).toBeNull()
    expect(result.states).toBeGreaterThanOrEqual(5000)
  })
})

test('fingerprints form a set, however many there are', () => {
  const prints = new Fingerprints()
  const add = (value: number): boolean => {
    const print = new Fingerprint()
    print.mix(value)
    print.mix(value >>> 7)
    print.end()
    return prints.add(print.high, print.low)
  }
  let added = 0
  for (let value = 0; value < 100_000; value++) if (add(value)) added += 1
  for (let value = 0; value < 100_000; value += 97) if (add(value)) added += 1
  expect(added).toBe(100_000)
  expect(prints.size).toBe(100_000)
  expect(prints.add(0, 0)).toBe(true)
  expect(prints.add(0, 0)).toBe(false)
})
