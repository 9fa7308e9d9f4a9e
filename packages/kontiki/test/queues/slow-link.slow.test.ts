/** `addAll` does not send more than a slow link carries within the timeout. */
import { expect, test } from 'vitest'
import { openMembers } from '../../../../test/harness/member-stores.ts'
import { numbers } from '../../../../test/harness/queues.ts'

const large = 'x'.repeat(60_000)

test.each([
  ['inputs', { input: large }],
  ['changes', { input: 1, do: [{ put: 'key', value: large }] }],
])('addAll with large %s works at 20 Mbit/s', async (_, job) => {
  const { cluster, queue, world } = await openMembers({ timeoutMs: 5000 })
  for (const host of [...cluster.serverIds, 'eve']) {
    world.connections.limit(host, { bytesPerMs: 2500, hasSharedQueues: false })
  }
  await queue.addAll(numbers(200).map(() => job))
  expect((await queue.counts()).waiting).toBe(200)
})

test('addAll with a long timeout does not hold up the other calls of its client', async () => {
  const { queue, world, eve } = await openMembers({ timeoutMs: 60_000 })
  world.connections.limit('eve', { bytesPerMs: 1000, hasSharedQueues: false })
  const adding = queue.addAll(numbers(120).map(() => ({ input: large })))
  const reading = eve.sleep(3000).then(() => eve.get('key', { timeoutMs: 1500 }))
  await expect(Promise.all([adding, reading])).resolves.toHaveLength(2)
})
