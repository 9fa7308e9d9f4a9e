/** A damaged member gets its data from a leader, which may have moved since it last answered. */
import { StorageError } from 'kontiki/internal/consensus/storage/index.js'
import { expect, test } from 'vitest'
import { pendingRepairOf } from '../../src/sim/hosts/damage-files.ts'
import { type Pod, Pods } from './pods.ts'

test('a member that finds damage in its log reaches a leader at a new address', () => {
  const pods = new Pods({ count: 3, missingVoterMs: undefined })
  const [damaged, ...others] = pods.all as [Pod, Pod, Pod]
  for (const pod of pods.all) pod.crash('kill')
  damaged.start()
  expect(pods.runUntil(() => damaged.state !== null)).toBe(true)

  damaged.recordDamage()
  const damage = new StorageError('CORRUPT', 'a frame is damaged', 'segment-0000000001.log')
  damaged.running?.host.member.replica?.fail(damage)
  expect(pods.runUntil(() => damaged.state === null)).toBe(true)

  for (const [i, pod] of others.entries()) {
    pod.address = `10.0.1.${i + 1}:1`
    pod.start()
  }
  expect(pods.runUntil(() => pendingRepairOf(damaged) === null)).toBe(true)
})
