/** The judges of the benchmark `subscribers`: its record of messages, and its bounds. */
import { describe, expect, test } from 'vitest'
import { Deliveries } from '../../bench/subscribers/deliveries.ts'
import {
  growthProblems,
  type KillFigures,
  killProblems,
  type LoadFigures,
  levelProblems,
  meanWithNoise,
} from '../../bench/subscribers/subscriber-figures.ts'

describe('the record of messages', () => {
  test.each([
    { what: 'all in order', numbers: [1, 2, 3], missed: 0, unexpected: 0 },
    { what: 'a gap', numbers: [1, 3], missed: 1, unexpected: 0 },
    { what: 'silence after the first', numbers: [1], missed: 2, unexpected: 0 },
    { what: 'a duplicate', numbers: [1, 2, 2, 3], missed: 0, unexpected: 1 },
    { what: 'a wrong order', numbers: [2, 1, 3], missed: 1, unexpected: 1 },
  ])('judges $what', ({ numbers, missed, unexpected }) => {
    const deliveries = new Deliveries()
    for (const number of [1, 2, 3]) deliveries.expect(7, number)
    for (const number of numbers) deliveries.receive({ channel: 7, number })
    expect([deliveries.missed, deliveries.unexpected]).toEqual([missed, unexpected])
    expect(deliveries.isAwaited(7)).toBe(!numbers.includes(3))
  })

  test.each([[[2]], [[1, 2]]])('accepts %j if the first publish has failed', (numbers) => {
    const deliveries = new Deliveries()
    for (const number of [1, 2]) deliveries.expect(7, number)
    deliveries.excuse(7, 1)
    for (const number of numbers) deliveries.receive({ channel: 7, number })
    expect([deliveries.missed, deliveries.unexpected]).toEqual([0, 0])
  })

  test('does not accept a message on another channel', () => {
    const deliveries = new Deliveries()
    deliveries.expect(7, 1)
    deliveries.receive({ channel: 8, number: 1 })
    expect([deliveries.missed, deliveries.unexpected]).toEqual([1, 1])
  })
})

test('the noise is half of the confidence interval', () => {
  const { mean, noise } = meanWithNoise([1, 2, 3, 4, 5])
  expect(mean).toBe(3)
  expect(noise).toBeCloseTo(1.963)
})

test.each([
  [{ serverBytes: 1200, clientBytes: 1200, messageUs: 120 }, []],
  [{ serverBytes: 1201 }, [/servers, bytes: grows from 1000 to 1201/]],
  [{ clientBytes: 1201 }, [/client, bytes: grows/]],
  [{ messageUs: 121 }, [/more than the noise/]],
])('judges the growth to %j', (changes, problems) => {
  const few = { serverBytes: 1000, clientBytes: 1000, messageUs: 100, messageNoiseUs: 10 }
  const found = growthProblems(few as LoadFigures, { ...few, ...changes } as LoadFigures)
  expect([...found]).toEqual(problems.map((problem) => expect.stringMatching(problem)))
})

test.each([
  [{}, false, []],
  [{ terms: 1 }, true, []],
  [{ terms: 1 }, false, ['1 elections, instead of 0']],
  [{ terms: 2 }, true, ['2 elections, instead of 1']],
  [{ watches: 0 }, false, ['the killed member served no subscriber']],
  [{ lockWaitMs: 5001, jobWaitMs: 6000 }, false, ['a lock took 5001 ms', 'a job took 6000 ms']],
])('judges a kill with %j; of the leader: %s', (changes, wasLeader, problems) => {
  const figures = { watches: 10, terms: 0, lockWaitMs: 100, jobWaitMs: 100, ...changes }
  expect([...killProblems(figures as KillFigures, wasLeader)]).toEqual(problems)
})

test('finds what ended subscriptions leave behind', () => {
  const before = { ended: 0, watches: 0, serverMiB: 50, clientMiB: 30 }
  expect([...levelProblems(before, { ...before, serverMiB: 54 })]).toEqual([])
  expect([...levelProblems(before, { ...before, watches: 2, clientMiB: 36 })]).toEqual([
    '2 watches remain',
    'memory of the clients, MiB: grows by 6.0',
  ])
})
