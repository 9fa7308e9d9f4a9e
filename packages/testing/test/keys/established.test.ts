/** A leader activates the features that the last release has too, before it appends a command. */
import { expect, onTestFinished, test } from 'vitest'
import { openCluster } from '../../src/index.ts'

test.each([1, 2, 3])('the first write precedes no established feature, seed %i', async (seed) => {
  const cluster = openCluster(3, { store: true, seed })
  onTestFinished(() => cluster.close())
  const ada = cluster.connect('ada')
  await cluster.until(() => cluster.leader !== null)
  // The leader still waits for the status of this member when the write arrives.
  cluster.pause(cluster.serverIds.find((id) => id !== cluster.leader) as string)
  await ada.put('key', 1)
  expect(cluster.status(cluster.leader as string)?.features?.active?.names).toEqual([
    'access',
    'etcdRules',
    'expiringKeys',
    'refunds',
    'transactionBatches',
  ])
})
