/** A leader activates the features of a new store before it appends a command. */

import { openCluster } from '@kontiki/testing'
import { expect, onTestFinished, test } from 'vitest'

test.each([1, 2, 3])('a new store has all features at its first write, seed %i', async (seed) => {
  const cluster = openCluster(3, { store: true, seed })
  onTestFinished(() => cluster.close())
  const ada = cluster.connect('ada')
  await cluster.until(() => cluster.leader !== null)
  // The leader still waits for the status of this member when the write arrives.
  cluster.pause(cluster.serverIds.find((id) => id !== cluster.leader) as string)
  await ada.put('key', 1)
  const { known, active } = cluster.status(cluster.leader as string)?.features ?? expect.fail()
  expect(known.names.filter((name) => !active?.names.includes(name))).toEqual(['leaseCheckpoints'])
})
