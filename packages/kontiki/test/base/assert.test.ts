/** Assertions throw an error with a code and the violated condition. */
import { expect, test } from 'vitest'
import { AssertionError, assert, unreachable } from '../../src/base/assert.ts'

test('a condition that holds does not throw', () => {
  expect(() => assert(true, 'two is two')).not.toThrow()
})

test('a condition that does not hold throws with its description', () => {
  try {
    assert(false, 'terms do not go back')
    expect.unreachable()
  } catch (error) {
    expect(error).toBeInstanceOf(AssertionError)
    expect(error).toMatchObject({
      name: 'AssertionError',
      code: 'ASSERTION_FAILED',
      message: 'assertion failed: terms do not go back',
    })
  }
})

test('a value without a case throws, too', () => {
  expect(() => unreachable('new kind' as never)).toThrow('unreachable value new kind')
  expect(() => unreachable({ kind: 'tock' } as never)).toThrow('unreachable value tock')
})
