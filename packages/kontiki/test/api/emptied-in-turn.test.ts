/** Servers with `bootstrap` whose directories are emptied one after another. */
import { test } from 'vitest'
import { identityOf } from './identities.ts'
import { Cluster } from './simulated.ts'

test('servers that have met their cluster create no second one, also after a restart', async () => {
  const cluster = await Cluster.start(3)
  await (await cluster.leader()).propose({ add: 1 })
  await cluster.waitFor('all to join', () =>
    [...cluster.running.values()].every((one) => identityOf(one).clusterId),
  )
  const reopen = async (id: string, isEmptied: boolean): Promise<void> => {
    await cluster.close(id)
    if (isEmptied) cluster.diskOf(id).wipe()
    const server = await cluster.open(id)
    await cluster.waitFor(`${id} to wait`, () =>
      identityOf(server).waiting?.includes('no second one'),
    )
  }
  for (const id of 'cba') await reopen(id, true)
  for (const id of 'ab') await cluster.close(id)
  await reopen('c', false)
})
