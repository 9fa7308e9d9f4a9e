/** The traces of the explorer, and its verdicts on named scopes. */
import { describe, expect, test } from 'vitest'
import { verdictOn } from '../../src/commands/explore-report.ts'
import { type NamedScope, replay, search, stepsInTrace } from '../../src/sim/explore/index.ts'
import { namedScopes } from '../../src/sim/explore/scopes/index.ts'
import type { FoundBreach } from '../../src/sim/explore/trace.ts'

const limit = namedScopes.find(({ name }) => name === 'course-repeated-answers') as NamedScope
const safe = { ...limit, repeatsCourseAnswers: false }
const options = { statesMax: 10_000 }

describe('a trace', () => {
  const found = () => search(limit, options).breach as FoundBreach

  test('replays to the same violation from its printed form', () => {
    const { invariant, detail, trace } = found()
    const replayed = replay(limit, stepsInTrace(trace.join(' \r\n')))
    expect(replayed).toEqual({ trace, breach: { invariant, detail }, impossibleStep: null })
  })

  test('needs each of its steps', () => {
    const { way } = found()
    expect(way).toHaveLength(5)
    for (const at of way.keys()) expect(replay(limit, way.toSpliced(at, 1)).breach).toBeNull()
  })

  test('passes once the cause is removed', () => {
    expect(replay(safe, found().way)).toMatchObject({ breach: null, impossibleStep: null })
  })

  test('stops at a message that was never sent', () => {
    const [, ...rest] = found().way
    expect(replay(limit, rest).impossibleStep).toBe(rest[0])
  })
})

describe('a named scope', () => {
  const { breaks: _, ...ordinary } = limit

  test('fails on a violation, unless it demonstrates exactly that limit', () => {
    const result = search(limit, options)
    expect(verdictOn(result, limit).status).toBe(0)
    expect(verdictOn(result, ordinary).status).toBe(1)
    expect(verdictOn(result, { ...limit, breaks: 'Log Matching' }).status).toBe(1)
  })

  test('does not pass if it misses its subject', () => {
    const result = search(safe, options)
    expect(verdictOn(result, { ...ordinary, reaches: ['commit'] }).status).toBe(0)
    expect(verdictOn(result, { ...ordinary, reaches: ['election'] }).status).toBe(3)
    expect(verdictOn(result, limit).status).toBe(3)
  })

  test('is the only one that its name selects', () => {
    for (const { name } of namedScopes) {
      const selected = namedScopes.filter((one) =>
        [one.name, one.name.split('-')[0]].includes(name),
      )
      expect(selected.map((one) => one.name)).toEqual([name])
    }
  })
})
