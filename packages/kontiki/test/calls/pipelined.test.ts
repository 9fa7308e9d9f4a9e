/** The parts of a transfer overlap on a fast link, and go one at a time on a slow one. */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { pipelined } from '../../src/api/calls/pipelined.ts'

/** Sends twelve parts over a link that carries one at a time, in `msOf(part)`. */
function transfer(msOf: (part: number) => number, failingPart = -1) {
  let now = 0
  let link: Promise<unknown> = Promise.resolve()
  const [inFlights, ended, results]: [number[], number[], number[]] = [[], [], []]
  const send = async (part: number, inFlight: number): Promise<number> => {
    inFlights.push(inFlight)
    link = link.then(() => nextTurn())
    await link
    now += msOf(part)
    ended.push(part)
    if (part === failingPart) throw new Error('lost')
    return part
  }
  const run = async (): Promise<void> => {
    for await (const part of pipelined(Array(12).keys(), send, { now: () => now })) {
      results.push(part)
    }
  }
  return { done: run(), inFlights, ended, results }
}

test.each([
  ['fast', () => 5, [1, 1, 2, 2, 3, 3, 4, 4, 4, 4, 4, 4]],
  ['slow', () => 2000, [1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1]],
  ['slowing', (part: number) => (part < 4 ? 5 : 2000), [1, 1, 2, 2, 3, 3, 4, 4, 1, 1, 1, 1]],
])('the parts in flight on a %s link', async (_, msOf, expected) => {
  const { done, inFlights, results } = transfer(msOf)
  await done
  expect(inFlights).toEqual(expected)
  expect(results).toEqual([...Array(12).keys()])
})

test('a failure is thrown after the parts in flight have ended', async () => {
  const { done, inFlights, ended, results } = transfer(() => 5, 5)
  await expect(done).rejects.toThrow('lost')
  expect(results).toEqual([0, 1, 2, 3, 4])
  expect([inFlights.length, ended.length]).toEqual([9, 9])
})
