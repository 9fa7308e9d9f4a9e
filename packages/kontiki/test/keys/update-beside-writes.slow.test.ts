/** An update that times out beside other writes of its key names the cause and a remedy. */
import type { Store } from 'kontiki'
import { expect, test } from 'vitest'
import { openMembers } from '../../../../test/harness/member-stores.ts'
import { numbers } from '../../../../test/harness/queues.ts'

/** Resolves with the error of an update beside loops of `write`, or with null. */
async function updateBeside(write: (store: Store) => Promise<unknown>, outageAfterMs?: number) {
  const { cluster, eve } = await openMembers()
  await eve.increment('hits')
  let isWriting = true
  const writers = numbers(8).map((n) => cluster.connect(`writer${n}`))
  const loops = writers.map(async (store) => {
    while (isWriting) await write(store)
  })
  await eve.sleep(200)
  if (outageAfterMs) void eve.sleep(outageAfterMs).then(() => cluster.partition(['eve']))
  const update = eve.update('hits', () => 0, { timeoutMs: 1000 })
  const error = await update.then(
    () => null,
    (thrown: Error) => thrown,
  )
  isWriting = false
  await Promise.all(loops)
  return error
}

test.each(['put', 'increment'] as const)('the timeout beside %s advises update', async (method) => {
  expect(await updateBeside((store) => store[method]('hits', 1))).toMatchObject({
    code: 'TIMEOUT',
    message: expect.stringMatching(/came first \d+ times.*use update instead/),
  })
})

test('the update succeeds if the other writers follow that advice', async () => {
  expect(await updateBeside((store) => store.update('hits', (hits) => Number(hits) + 1))).toBeNull()
})

test('an outage after some conflicts is not blamed on them', async () => {
  expect(await updateBeside((store) => store.put('hits', 1), 100)).toMatchObject({
    code: 'TIMEOUT',
    message: expect.not.stringContaining('came first'),
  })
})
