/** The parts of `kontiki/sim` that only version 0.1 had still work. */
import { keyValueMachine } from 'kontiki'
import { clientOptions } from 'kontiki/internal/client'
import { expect, test } from 'vitest'
import { Marks, runSeed, Summary, TestCluster } from '../../src/deprecated/sim.ts'

test('marks are counted by their former names too', () => {
  const result = runSeed(1, { servers: 3, foreign: 0, safetyMs: 500, faults: [], members: false })
  result.marks.hit('configuration taken back')
  const count = result.marks.count('configuration rolled back')
  const summary = new Summary()
  summary.add(result)
  expect(count).toBeGreaterThan(0)
  expect(summary.marks.count('configuration taken back')).toBe(count)
  expect(new Marks().count('configuration taken back')).toBe(0)
})

const settings = { raft: { preVote: true }, service: {}, snapshots: { logEntriesMax: 50 } }

function createCluster() {
  return new TestCluster({
    ...settings,
    seed: 1,
    servers: 3,
    client: clientOptions({}),
    snapshotEveryEntries: 100,
    isLossy: false,
    makeMachine: keyValueMachine,
    anotherMachine: keyValueMachine,
    trace: null,
  })
}

test('a test cluster can be run through its queue', () => {
  const { queue } = createCluster()
  const { size } = queue
  const seen: unknown[] = []
  queue.push(500, { happen: (what, payload) => seen.push(what, payload, queue.time) }, 7, 'mine')
  expect(queue.size).toBe(size + 1)
  while (queue.nextTime <= 1000 && queue.next()) queue.target?.happen(queue.what, queue.payload)
  expect(seen).toEqual([7, 'mine', 500])
  // Only heartbeats fill the time after the last event of the test.
  expect(queue.time).toBeGreaterThan(500)
})

test('a test cluster has its settings, and its client asks for a status and as an operator', () => {
  const cluster = createCluster()
  const { raft, service, snapshots, client } = cluster
  expect({ raft, service, snapshots }).toEqual(settings)
  const answers: Record<string, unknown> = {}
  client.status('s2:1', {}, (result) => {
    answers.status = result.error ?? JSON.parse(result.json)
  })
  client.admin('no question', { address: 's1:1' }, (result) => {
    answers.admin = result.error
  })
  cluster.runUntil(1000)
  expect(answers).toMatchObject({ status: { id: 's2' }, admin: { code: 'REFUSED' } })
})
