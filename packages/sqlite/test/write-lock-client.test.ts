/** A transaction gets the write lock on a member whose copy of the database is behind. */
import { expect, test } from 'vitest'
import { type Route, startDeadline } from '../src/client/route.ts'
import { WriteLockClient } from '../src/client/write-lock-client.ts'
import { decodeRequest } from '../src/engine/requests.ts'
import { encode } from '../src/engine/values.ts'
import { SimulatedClock } from './clock.ts'

test.each([
  ['keeps the lock if its member is only slow', null, ['take', 'caught up']],
  [
    'waits without the lock if its member is unhealthy',
    'the disk is full',
    ['take', 'leave', 'caught up', 'take'],
  ],
])('a transaction %s', async (_, problem, expected) => {
  const clock = new SimulatedClock()
  const steps: string[] = []
  const caughtUp = clock.sleep(3000).then(() => void steps.push('caught up'))
  const query = async (bytes: Uint8Array) => {
    const { kind } = decodeRequest(bytes)
    if (kind !== 'keep') steps.push(kind)
    return encode([kind === 'take' ? [7, clock.wallClock(), true] : null])
  }
  const copy = { reaching: () => (steps.includes('caught up') ? null : caughtUp) }
  const route = {
    timeoutMs: 60_000,
    runtime: clock,
    query,
    copy,
    problem: () => problem,
  } as unknown as Route
  await new WriteLockClient(route).take(startDeadline(route, {}), { claim: '', holdMs: 1000 })
  expect(steps).toEqual(expected)
})
