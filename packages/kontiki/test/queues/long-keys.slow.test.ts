/** A queue whose name and ids have the greatest length. */
import { expect, test } from 'vitest'
import { all, numbers, open } from '../../../../test/harness/queues.ts'

test('the newest jobs are listed even if their keys exceed one answer', async () => {
  const { cluster, eve } = open()
  const queue = eve.queue('ü'.repeat(128))
  const priorities = ['high', 'normal', 'low'] as const
  const jobs = numbers(2100).map((n) => {
    return { input: n, id: `${n}`.padEnd(256), priority: priorities[n % 3], delay: n % 2 }
  })
  await queue.addAll(jobs)
  await cluster.run(2000)
  const oldest = await all(queue.jobs('due', { newestFirst: true, offset: 2097 }))
  expect(oldest.map(({ input }) => input)).toEqual([2, 1, 0])
})
