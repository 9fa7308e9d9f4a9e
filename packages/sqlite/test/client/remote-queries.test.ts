/** On how many members the slow query of a client runs, in simulated time. */
import { openCluster } from '@kontiki/testing'
import type { ServerStatus } from 'kontiki'
import { sleep } from 'kontiki/internal/api/calls/index.js'
import { beforeEach, expect, test, vi } from 'vitest'
import { DatabaseFile } from '../../src/member/database-file.ts'
import { requireDriver, untilTestEnds } from '../transactions/simulated.ts'

beforeEach(requireDriver)

const consistencies = ['linearizable', 'stale'] as const

async function openWithSlowQueries() {
  const cluster = openCluster(3, { database: {}, seed: 1 })
  await cluster.run(3000)
  const read = untilTestEnds(vi.spyOn(DatabaseFile.prototype, 'read'))
  read.mockImplementation(async function (this: DatabaseFile) {
    await sleep(this.runtime, 3000)
    return [['n'], [[1]], 0, 0]
  })
  return { cluster, read }
}

test.each(consistencies)('a slow %s query runs on one member', async (consistency) => {
  const { cluster, read } = await openWithSlowQueries()
  for (const count of [1, 2]) {
    expect(await cluster.db.get('SELECT 1', [], { consistency })).toEqual({ n: 1 })
    expect(read).toHaveBeenCalledTimes(count)
  }
})

test.each([1, 200, 1000])('a query leaves a member that freezes after %i ms', async (afterMs) => {
  const { cluster, read } = await openWithSlowQueries()
  // A stale query needs no election, if the frozen member is the leader.
  const row = cluster.db.get('SELECT 1', [], { consistency: 'stale', timeoutMs: 10_000 })
  await cluster.until(() => read.mock.calls.length === 1)
  await cluster.run(afterMs)
  const { id } = (read.mock.contexts[0] as DatabaseFile).requests.status() as ServerStatus
  cluster.pause(id)
  await cluster.until(() => read.mock.calls.length === 2, 750)
  expect(await row).toEqual({ n: 1 })
  cluster.resume(id)
})
