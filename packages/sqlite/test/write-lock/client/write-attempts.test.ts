/** The plain writes that a client sends without the write lock keep their order. */
import { expect, test } from 'vitest'
import { WriteAttempts } from '../../../src/write-lock/client/write-attempts.ts'
import type { Grant } from '../../../src/write-lock/protocol/answers.ts'
import { SimulatedClock } from '../../clock.ts'

test('a write is not sent for parking while an earlier one may still be rejected', () => {
  const attempts = new WriteAttempts(new SimulatedClock())
  const write = { bytes: 10, isPatient: true }
  expect(attempts.wayOf(write, false)).toBe('plain')
  const end = attempts.begin(new Promise(() => {}), write.bytes)
  attempts.usePassOf({ pass: 'first' } as Grant)
  expect(attempts.wayOf(write, true)).toBe('locked')
  end('applied')
  attempts.usePassOf({ pass: 'second' } as Grant)
  expect(attempts.wayOf(write, true)).toEqual({ pass: 'second', mayWait: true })
})
