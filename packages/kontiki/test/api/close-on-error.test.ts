/** The cleanup after a failed start. */
import { expect, test } from 'vitest'
import { closeOnError } from '../../src/api/runtime/close-on-error.ts'

test('a failing close does not hide the error of the start', async () => {
  const opened = { close: () => Promise.reject(new Error('close')) }
  const started = closeOnError(opened, () => Promise.reject(new Error('start')))
  await expect(started).rejects.toThrow('start')
})
