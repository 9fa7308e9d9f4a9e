/** What `ready()` waits for with `missingVoterMs`, in simulated time. */
import { expect, test } from 'vitest'
import { type Pod, Pods } from './pods.ts'

const missingVoterMs = 10_000

/** Returns three pods of a cluster that has stopped. */
function stoppedCluster(limitMs: number | undefined) {
  const pods = new Pods({ count: 3, missingVoterMs: limitMs })
  const [a, b, c] = pods.all as [Pod, Pod, Pod]
  pods.stop(a, b, c)
  return { pods, a, b, c }
}

test.each([3, 5])('a restarted majority of %i voters is ready after the time', (size) => {
  const pods = new Pods({ count: size, size, missingVoterMs })
  const majority = pods.all.slice((size - 1) / 2)
  pods.stop(...pods.all)
  pods.start(...majority)
  pods.run(missingVoterMs)
  expect(pods.ready.size).toBe(0)
  pods.run(7000)
  expect(pods.ready.size).toBe(majority.length)
  expect(pods.world.told.join('\n')).toContain('stops waiting for a missing voter after 10 s')
})

test('without the setting, a majority waits for the third voter', () => {
  const { pods, a, b } = stoppedCluster(undefined)
  pods.start(a, b)
  pods.run(90_000)
  expect(pods.ready.size).toBe(0)
})

test('a voter that returns ends the wait early', () => {
  const { pods, a, b, c } = stoppedCluster(60_000)
  pods.start(a, b)
  pods.run(5000)
  pods.start(c)
  expect(pods.runUntil(() => pods.ready.size === 3, 7000)).toBe(true)
  expect(pods.world.told.join('\n')).not.toContain('stops waiting')
})

test('the time without a majority does not count', () => {
  const { pods, a, b } = stoppedCluster(missingVoterMs)
  pods.start(a)
  pods.run(2 * missingVoterMs)
  pods.start(b)
  pods.run(missingVoterMs)
  expect(pods.ready.size).toBe(0)
  expect(pods.runUntil(() => pods.ready.size === 2)).toBe(true)
})

test.each(['leader', 'follower'])('no pod is ready if the %s fails during the wait', (role) => {
  const { pods, a, b } = stoppedCluster(missingVoterMs)
  pods.start(a, b)
  pods.run(missingVoterMs - 2000)
  pods.fail(a.state?.role.kind === role ? a : b)
  expect(pods.runUntil(() => pods.ready.size > 0)).toBe(false)
})

test('a voter with a full disk counts as down, and is not ready itself', () => {
  const pods = new Pods({ count: 3, missingVoterMs })
  const [a, b, c] = pods.all as [Pod, Pod, Pod]
  pods.world.faults.addOutage(c.name, 'fullDisks')
  c.disk.fill(0, false)
  // Each call writes entries, which use up the reserve of the disk.
  const lag = () => (a.state?.log.lastIndex ?? 0) - (c.state?.log.lastIndex ?? 0)
  for (let call = 0; call < 500 && lag() < 10; call++) {
    pods.callReady(a)
    pods.run(100)
  }
  expect(c.state?.diskIsFull).toBe(true)
  expect(lag()).toBeGreaterThanOrEqual(10)
  // The member would otherwise make space by deleting its own files.
  c.disk.capacity = 0
  pods.stop(a, b)
  pods.start(a, b)
  pods.callReady(c)
  pods.run(2 * missingVoterMs)
  expect(c.state?.diskIsFull).toBe(true)
  expect([a, b, c].map((pod) => pods.ready.has(pod))).toEqual([true, true, false])
})
