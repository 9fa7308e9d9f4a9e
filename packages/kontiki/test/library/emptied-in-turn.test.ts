/** Servers with `bootstrap` whose directories are emptied one after another. */
import { onTestFinished, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { brisk, empty, identityOf, servers } from './identities.ts'
import { Cluster } from './servers.ts'

test('servers that have met their cluster create no second one, also after a restart', async () => {
  const cluster = await Cluster.start(3, brisk)
  onTestFinished(() => cluster.end())
  await (await cluster.leader()).propose({ add: 1 })
  await waitFor('all to join', () => servers(cluster).every((one) => identityOf(one).clusterId))
  const reopen = async (id: string, isEmptied: boolean): Promise<void> => {
    await cluster.close(id)
    if (isEmptied) empty(cluster, id)
    const server = await cluster.open(id, brisk)
    await waitFor(`${id} to wait`, () => identityOf(server).waiting?.includes('no second one'))
  }
  for (const id of 'cba') await reopen(id, true)
  for (const id of 'ab') await cluster.close(id)
  await reopen('c', false)
})
