/** When a server takes a snapshot that contains the files of its on-disk state machines. */
import { expect, test } from 'vitest'
import { DiskMachines } from '../../src/replica/disk-machines.ts'

type Parts = ConstructorParameters<typeof DiskMachines>[0]

test.each([
  [150, 12_000],
  [5000, 20_000],
])('with an election timeout of %i ms, a failed copy is repeated after %i ms', (ms, pauseMs) => {
  const state = { now: 0, options: { electionTimeoutMinMs: ms } }
  // No snapshot ever reaches this store.
  const parts = { runners: new Map(), store: { latest: null }, state: () => state }
  const disks = new DiskMachines(parts as unknown as Parts)
  const copiesFilesAt = (now: number): boolean => {
    state.now = now
    disks.ensureFullSnapshot(null)
    disks.beginSnapshot(1)
    disks.endSnapshot()
    return disks.wantsFiles
  }
  expect([0, pauseMs - 1, pauseMs].map(copiesFilesAt)).toEqual([true, false, true])
})

test.each([
  ['b', true],
  [null, false],
])('a copy that %s waits for is confirmed for a member: %s', (peer, isForMember) => {
  const state = { now: 1, role: { kind: 'follower' }, options: { electionTimeoutMinMs: 150 } }
  const parts = { runners: new Map(), store: { latest: null }, state: () => state }
  const disks = new DiskMachines(parts as unknown as Parts)
  disks.ensureFullSnapshot(peer)
  expect(disks.isCopyForMember).toBe(isForMember)
  state.now += 60_000
  expect(disks.isCopyForMember).toBe(false)
})
