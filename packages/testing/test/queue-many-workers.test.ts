/** A queue with more workers than one page of the store has keys. */
import { expect, test } from 'vitest'
import { numbers, open } from './queues.ts'

test('a worker whose key follows those of 10,000 others runs jobs', async () => {
  const { ada, queue } = open()
  await Promise.all(numbers(10_000).map((n) => ada.put(`_kontiki/queues/q/v1/workers/!${n}`, '')))
  const errors: unknown[] = []
  void ada.queue('q').work(() => {}, { onError: (error) => errors.push(error) })
  await queue.add(null, { id: 'a' })
  expect(await queue.get('a', { wait: 3 })).toMatchObject({ state: 'done' })
  expect(errors).toEqual([])
})
