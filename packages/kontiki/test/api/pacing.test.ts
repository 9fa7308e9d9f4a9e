/** Calls that wait for the next turn. */
import { setImmediate } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import { realClock } from '../../src/api/runtime/clock.ts'
import { createPacer } from '../../src/api/runtime/pacing.ts'

test('a call of a later turn does not overtake one that began in a long turn', async () => {
  let turn: Promise<void> | null = Promise.resolve()
  const [clock, paced] = [{ ...realClock, pace: () => turn }, createPacer()]
  const answers: (() => void)[] = []
  const order: string[] = []
  const call = async (name: string): Promise<void> => {
    await paced(clock, new Promise<void>((resolve) => answers.push(resolve)))
    order.push(name)
  }
  const first = call('first')
  turn = null
  const second = call('second')
  for (const answer of answers) answer()
  await Promise.all([first, second])
  expect(order).toEqual(['first', 'second'])
  const third = Promise.resolve()
  expect(paced(clock, third)).toBe(third)
})

test('a rejection waits for the next turn too', async () => {
  let hasTurned = false
  const turn = setImmediate().then(() => {
    hasTurned = true
  })
  const call = createPacer()({ ...realClock, pace: () => turn }, Promise.reject('closed'))
  expect(await call.catch((error) => [error, hasTurned])).toEqual(['closed', true])
})

test('a long turn ends, also under fake timers', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  let turn: Promise<void> | null | undefined
  for (const start = process.cpuUsage(); !turn && process.cpuUsage(start).user < 2e6; ) {
    turn = realClock.pace?.()
  }
  expect(turn).toBeInstanceOf(Promise)
  await turn
  expect(realClock.pace?.()).toBe(null)
})
