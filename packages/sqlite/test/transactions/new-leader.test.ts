/**
 * The write lock outlasts its leader. These tests use simulated time, because a new leader waits
 * only briefly for the holder, and on a busy host the holder can need longer to reach it.
 */
import assert from 'node:assert/strict'
import { beforeEach, expect, test } from 'vitest'
import { Cluster } from '../../../testing/src/cluster.ts'
import { openMembers, requireDriver } from './simulated.ts'

beforeEach(requireDriver)

const migrations = ['CREATE TABLE t (id INTEGER PRIMARY KEY, text)']
const insert = 'INSERT INTO t (text) VALUES (?) RETURNING id'

/** The public type of a simulated cluster has no call for this. */
function transferLeadership(cluster: unknown): void {
  assert(cluster instanceof Cluster)
  const leader = cluster.extend(({ servers }) => servers.find(({ id }) => id === cluster.leader))
  assert(leader?.replica)
  leader.replica.driver.transfer(0, null)
}

const seeds = [1, 2, 3]
const cases = ['crash', 'transfer'].flatMap((cause) => seeds.map((seed) => [cause, seed] as const))

test.each(cases)('a transaction keeps the write lock after a %s, seed %i', async (cause, seed) => {
  const { cluster, follower, client } = await openMembers({ migrations }, seed)
  await using _ = cluster
  const patient = { timeoutMs: 60_000 }
  const tx = await client.begin({ exclusive: true })
  await tx.get(insert, ['first'])
  const waiting = Promise.all([
    follower.run(insert, ['write'], patient),
    follower.transaction((one) => one.get(insert, ['next']), patient),
  ])
  await cluster.run(100)
  const deposed = cluster.leader as string
  if (cause === 'crash') cluster.crash(deposed)
  else transferLeadership(cluster)
  await cluster.until(() => cluster.leader !== null && cluster.leader !== deposed)
  await expect(follower.run(insert, ['hasty'], { timeoutMs: 2500 })).rejects.toMatchObject({
    code: 'TIMEOUT',
    outcome: 'notApplied',
    message: expect.stringContaining('an exclusive transaction'),
  })
  await tx.commit()
  await waiting
  const { rows } = await client.table('SELECT text FROM t ORDER BY id')
  expect(rows.flat()).toEqual(['first', 'write', 'next'])
})
