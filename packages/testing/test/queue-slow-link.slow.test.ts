/** `addAll` does not send more than a slow link carries within the timeout. */
import { expect, test } from 'vitest'
import { openMembers } from './member-stores.ts'
import { numbers } from './queues.ts'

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
