/** The status of a server where it depends on several conditions. */
import { expect, test } from 'vitest'
import { ReplicaWorld } from './replicas.ts'

test('a full disk on which saves wait is reported as full, not as silent', () => {
  const world = new ReplicaWorld()
  const { replica } = world.elect()
  const { state } = replica
  expect(replica.status().disk).toBe('well')
  state.outbox.lastSaveId += 1
  state.outbox.diskHeardAt = Number.NEGATIVE_INFINITY
  expect(replica.status().disk).toBe('silent')
  state.diskIsFull = true
  expect(replica.status().disk).toBe('full')
})

test('the reads are the answered queries and the direct reads together', () => {
  const world = new ReplicaWorld()
  const leader = world.elect()
  for (const consistency of ['linearizable', 'stale'] as const) world.query(leader, '', consistency)
  leader.replica.countRead()
  world.settle()
  expect(leader.replica.status().reads).toBe(3)
})
