/** Calls that can wait without end emit a warning. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { collectSimulatedWarnings, hang, jobsOf } from '../../../../test/harness/queues.ts'
import { openCluster } from '../../src/index.ts'

function open() {
  const cluster = openCluster(1, { store: true, quotaBytes: 100_000, historyMs: 1000 })
  const warnings = collectSimulatedWarnings()
  onTestFinished(() => cluster.close())
  return { cluster, store: cluster.connect('ada'), warnings }
}

test('a hung handler is reported, but no busy worker, and none with a time limit', async () => {
  const { cluster, store, warnings } = open()
  for (const name of ['hung', 'limited']) await store.queue(name).add(1, { id: 'a' })
  await store.queue('busy').addAll(jobsOf(5))
  void store.queue('hung').work(hang, { ttl: '5m' })
  void store.queue('limited').work(hang, { ttl: '5m', timeLimit: '1h' })
  void store.queue('busy').work(() => store.sleep(240_000), { ttl: '5m' })
  await cluster.run(610_000)
  expect([...warnings]).toEqual([expect.stringMatching(/^KONTIKI_JOB_OVERRUN .*'a' .*'hung'/)])
})

test('election.run reports a full store, and continues when there is space', async () => {
  const { cluster, store, warnings } = open()
  let count = 0
  for (const length of [10_000, 500, 1]) {
    while (await store.put(`k/${count++}`, 'x'.repeat(length)).catch(() => false));
  }
  const action = vi.fn()
  const running = store.election('scheduler').run(action)
  await cluster.run(3000)
  expect(action).not.toHaveBeenCalled()
  expect([...warnings]).toEqual([expect.stringMatching(/^KONTIKI_ELECTION_BLOCKED .*'scheduler'/)])
  await store.delete({ prefix: 'k/' })
  await running
  expect(action).toHaveBeenCalledOnce()
})
