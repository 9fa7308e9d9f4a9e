/** A transaction gets the write lock on a member whose copy of the database is behind. */
import { expect, test } from 'vitest'
import { type Route, startDeadline } from '../src/client/route.ts'
import { WriteLockClient } from '../src/client/write-lock-client.ts'
import { decodeRequest } from '../src/engine/requests.ts'
import { encode } from '../src/engine/values.ts'
import { SimulatedClock } from './clock.ts'

/** Records the requests for the lock. After each grant, the copy lags by the next of `lagsMs`. */
async function stepsOf(claim: string, lagsMs: number[], problem: string | null = null) {
  const clock = new SimulatedClock()
  const steps: string[] = []
  const arrivals: (Promise<void> | null)[] = []
  const query = async (bytes: Uint8Array) => {
    const { kind } = decodeRequest(bytes)
    if (kind !== 'keep') steps.push(kind)
    if (kind !== 'take') return encode([null])
    const lagMs = lagsMs[arrivals.length]
    const arrive = () => void steps.push('caught up')
    const index = arrivals.push(lagMs === undefined ? null : clock.sleep(lagMs).then(arrive))
    return encode([[index, clock.wallClock(), true]])
  }
  const route = {
    timeoutMs: 60_000,
    runtime: clock,
    query,
    copy: { reaching: (index: number) => arrivals[index - 1] },
    problem: () => problem,
  } as unknown as Route
  await new WriteLockClient(route).take(startDeadline(route, {}), { claim, holdMs: 1000 })
  return steps
}

const waitsWithoutLock = ['take', 'leave', 'caught up', 'take']

test('a transaction keeps the lock if its member is only slow', async () => {
  expect(await stepsOf('', [3000])).toEqual(['take', 'caught up'])
})

test('a transaction waits without the lock if its member is unhealthy', async () => {
  expect(await stepsOf('', [3000], 'the disk is full')).toEqual(waitsWithoutLock)
})

test('a migration keeps the lock while its member is briefly behind', async () => {
  expect(await stepsOf('a migration', [1000])).toEqual(['take', 'caught up'])
})

test("a migration releases the lock, so that its member can get the leader's file", async () => {
  expect(await stepsOf('a migration', [30_000])).toEqual(waitsWithoutLock)
})

test('a migration on a member that is always behind keeps the lock in the end', async () => {
  const steps = await stepsOf('a migration', Array(10).fill(3000))
  expect(steps).toEqual([...waitsWithoutLock, 'caught up'])
})
