/** A store's `ready` gives the database of a restarted member time to catch up. */
import { Deadline } from 'kontiki/internal/api/calls/index.js'
import { readySteps } from 'kontiki/internal/api/runtime/index.js'
import { expect, test } from 'vitest'
import { Database } from '../../src/client/database.ts'
import type { Route } from '../../src/client/route.ts'
import { hashOfMigration } from '../../src/engine/commands.ts'
import { encode } from '../../src/engine/values.ts'
import { SimulatedClock } from '../clock.ts'

const migration = 'CREATE TABLE t (x)'

test.each([
  { behindMs: 3000, timeoutMs: Infinity, readyMs: 3000 },
  { behindMs: 60_000, timeoutMs: Infinity, readyMs: 10_000 },
  { behindMs: 60_000, timeoutMs: 4000, readyMs: 2000 },
])('a copy that is $behindMs ms behind is awaited for $readyMs ms', async (times) => {
  const runtime = new SimulatedClock()
  const reaching = () => runtime.sleep(times.behindMs)
  const copy = { migrated: [hashOfMigration(migration)], reaching }
  const route = { runtime, copy, timeoutMs: 5000, query: async () => encode(900) }
  const db = new Database(route as unknown as Route, [migration])
  await readySteps.get(db)?.finish(Deadline.start({ timeoutMs: times.timeoutMs }, runtime))
  expect(runtime.now()).toBe(times.readyMs)
  // A program can call `ready` before each request, also while a long write holds up the copy.
  await readySteps.get(db)?.finish(Deadline.start({ timeoutMs: times.timeoutMs }, runtime))
  expect(runtime.now()).toBe(times.readyMs)
})
