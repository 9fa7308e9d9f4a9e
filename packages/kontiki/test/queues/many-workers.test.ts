/** A queue with more workers than one page of the store has keys. */
import { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import { expect, test, vi } from 'vitest'
import { numbers, open } from '../../../../test/harness/queues.ts'

test('a worker behind 10,000 others sees a resume between its pages', async () => {
  const { ada, queue } = open()
  await Promise.all(
    numbers(10_000).map((n) =>
      ada.put(`_kontiki/queues/q/v1/workers/!${n}`, '', { internal: true }),
    ),
  )
  await queue.pause()
  const { ask } = StoreConnection.prototype
  const spy = vi.spyOn(StoreConnection.prototype, 'ask')
  spy.mockImplementation(async function (this: StoreConnection, query, settings) {
    const result = await ask.call(this, query, settings)
    if (result.kind === 'range' && result.more) await queue.resume()
    return result
  })
  const errors: unknown[] = []
  void ada.queue('q').work(() => {}, { onError: (error) => errors.push(error) })
  await queue.add(null, { id: 'a' })
  expect(await queue.get('a', { wait: 3 })).toMatchObject({ state: 'done' })
  expect(errors).toEqual([])
})
