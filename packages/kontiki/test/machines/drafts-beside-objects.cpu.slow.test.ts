/** Random commands do on a draft exactly what they do on plain objects. */
import { deepStrictEqual } from 'node:assert'
import { beforeAll, expect, test } from 'vitest'
import { initialState, randomCommand } from '../../../../test/harness/random-commands.ts'
import { wantsAllCases } from '../../../../test/harness/sample.ts'
import { shrunkLimits, smallLimits } from '../../src/base/limits.ts'
import { Random } from '../../src/base/random.ts'
import { observed } from '../api/any-values.ts'
import { memberWith } from './runner.ts'

const [seeds, commandsPerSeed] = [wantsAllCases ? 1000 : 40, 25]

// With short steps, commands run while a snapshot reads the state.
beforeAll(() => {
  shrunkLimits.find = (name) => smallLimits.get(name)
  return () => {
    shrunkLimits.find = null
  }
})

/** Returns the state that the commands with these seeds make of plain objects. */
function plainStateAfter(applied: readonly string[]): object {
  const state = initialState()
  for (const seed of applied) randomCommand(seed, false)(state)
  return state
}

function runSeed(seed: number): { kept: number; undone: number; restarts: number } {
  const random = new Random(seed)
  const applied: string[] = []
  const counts = { kept: 0, undone: 0, restarts: 0 }
  const other = memberWith(initialState)
  let member = memberWith(initialState)
  let reading: { chunks: Uint8Array[]; rest: Iterator<Uint8Array>; count: number } | null = null
  for (let step = 0; step < commandsPerSeed; step++) {
    const name = `${seed}/${step}`
    const command = randomCommand(name, true)
    const expected = randomCommand(name, false)(plainStateAfter(applied))
    expect(member.query(randomCommand(name, false)), name).toBe(expected)
    try {
      expect([member.command(command), other.command(command)], name).toEqual([expected, expected])
      applied.push(name)
      counts.kept += 1
    } catch (error) {
      if (!(error instanceof EvalError)) throw error
      counts.undone += 1
    }
    deepStrictEqual(observed(member.state), observed(plainStateAfter(applied)), name)
    expect(member.changes, name).toBe(other.changes)
    if (reading === null) {
      const rest = member.runner.snapshot()[Symbol.iterator]()
      reading = { chunks: [], rest, count: applied.length }
    } else if (random.chance(0.7))
      reading.chunks.push(reading.rest.next().value ?? new Uint8Array())
    else {
      const { chunks, rest } = reading
      const count: number = reading.count
      member = memberWith(initialState)
      member.runner.restore(
        [...chunks, ...{ [Symbol.iterator]: () => rest }].filter((one) => one.length),
      )
      deepStrictEqual(observed(member.state), observed(plainStateAfter(applied.slice(0, count))))
      for (const later of applied.slice(count)) {
        member.command(randomCommand(later, false))
      }
      reading = null
      counts.restarts += 1
    }
  }
  return counts
}

test('with throws, queries, snapshots in progress and restarts between them', () => {
  const runs = Array.from({ length: seeds }, (_, at) => runSeed(at + 1))
  for (const kind of ['kept', 'undone', 'restarts'] as const) {
    expect(runs.reduce((sum, counts) => sum + counts[kind], 0)).toBeGreaterThan(2 * seeds)
  }
}, 600_000)

test('commands that leave different values have different digests', () => {
  let differing = 0
  for (let seed = 0; seed < 5 * seeds; seed++) {
    const byDigest = new Map<number | undefined, number | undefined>()
    for (let which = 0; which < 4; which++) {
      const member = memberWith(initialState)
      member.command(randomCommand(`${seed}:${which}`, false))
      const hash = member.runner.digestState?.()?.digest
      expect(byDigest.get(member.changes) ?? hash, `${seed}:${which}`).toBe(hash)
      byDigest.set(member.changes, hash)
    }
    differing += byDigest.size - 1
  }
  expect(differing).toBeGreaterThan(5 * seeds)
}, 600_000)
