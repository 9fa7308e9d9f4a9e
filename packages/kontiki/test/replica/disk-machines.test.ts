/** On-disk state machines: when a snapshot contains their files, and which results are in doubt. */
import { expect, test } from 'vitest'
import { entry } from '../../src/consensus/raft/index.ts'
import { DiskMachines } from '../../src/consensus/replica/disk-machines.ts'
import { encodeSessionCommand } from '../../src/consensus/state-machine/index.ts'

type Parts = ConstructorParameters<typeof DiskMachines>[0]

/** The options of a server whose election timeout has grown from `configuredMs` to `ms`. */
function timeouts(ms: number, configuredMs = ms) {
  return {
    options: { electionTimeoutMinMs: ms, electionTimeoutMaxMs: 2 * ms },
    configured: { electionTimeoutMinMs: configuredMs },
  }
}

test.each([
  [150, 12_000],
  [5000, 20_000],
])('with an election timeout of %i ms, a failed copy is repeated after %i ms', (ms, pauseMs) => {
  const state = { now: 0, ...timeouts(ms) }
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
  [200, 200, null, 4000],
  [5000, 5000, null, 10_000],
  [5000, 5000, {}, 100_000],
  [200, 5000, {}, 10_000],
])('timeout %i ms, now %i ms, install %j: a copy stays %i ms', (from, ms, install, keptMs) => {
  const role = { kind: 'leader', peers: new Map([['b', { install }]]) }
  const state = { now: 0, role, ...timeouts(ms, from) }
  const store: { latest: object | null } = { latest: null }
  const parts = { runners: new Map(), store, state: () => state }
  const disks = new DiskMachines(parts as unknown as Parts)
  disks.ensureFullSnapshot(null)
  disks.beginSnapshot(1)
  store.latest = { lastIndex: 1, size: 1 }
  disks.endSnapshot()
  const isKeptAt = (now: number): boolean => {
    state.now = now
    return disks.postponesSnapshot
  }
  expect([0, keptMs - 1, keptMs].map(isKeptAt)).toEqual([true, true, false])
})

test.each([
  ['its backup has opened it', { isOpened: true }, false],
  ['its backup has not opened it yet', {}, true],
  ['it is recent enough for the request', { isOpened: true, to: 1 }, true],
  ['a member waits for it', { isOpened: true, isMemberWaiting: true }, true],
  ['a member is receiving it', { isOpened: true, install: {} }, true],
])('the next backup waits for a copy if %s: %j, %s', (_, given, isKept) => {
  const usual = { isOpened: false, to: 2, isMemberWaiting: false, install: null }
  const { isOpened, to, isMemberWaiting, install } = { ...usual, ...given }
  const role = { kind: 'leader', peers: new Map([['b', { install }]]) }
  const state = { now: 0, role, ...timeouts(200) }
  const store: { latest: object | null } = { latest: null }
  const parts = { runners: new Map(), store, state: () => state }
  const disks = new DiskMachines(parts as unknown as Parts)
  disks.ensureFullSnapshot(null)
  disks.beginSnapshot(1)
  store.latest = { lastIndex: 1, size: 1 }
  disks.endSnapshot()
  if (isOpened) disks.ensureFullSnapshot(null)
  if (isMemberWaiting) disks.noteWaitingMember()
  expect(disks.postponesSnapshot).toBe(true)
  disks.noteSnapshotRequest(to)
  expect(disks.postponesSnapshot).toBe(isKept)
})

test.each([
  ['has succeeded', { lastIndex: 2, size: 1 }, true],
  ['has failed', null, false],
])('if the replacement of a copy %s, the next is due at once: %j, %s', (_, small, isDue) => {
  const state = { now: 0, role: { kind: 'follower' }, ...timeouts(200) }
  const store: { latest: object | null } = { latest: null }
  const parts = { runners: new Map(), store, state: () => state }
  const disks = new DiskMachines(parts as unknown as Parts)
  disks.ensureFullSnapshot(null)
  disks.beginSnapshot(1)
  store.latest = { lastIndex: 1, size: 1 }
  disks.endSnapshot()
  state.now = 4000
  expect(disks.claimDueSnapshot()).toBe(true)
  disks.beginSnapshot(2)
  store.latest = small ?? store.latest
  disks.endSnapshot()
  disks.ensureFullSnapshot(null)
  expect(disks.claimDueSnapshot()).toBe(isDue)
})

test.each([
  ['b', true],
  [null, false],
])('a copy that %s waits for is confirmed for a member: %s', (peer, isForMember) => {
  const state = { now: 1, role: { kind: 'follower' }, ...timeouts(150) }
  const parts = { runners: new Map(), store: { latest: null }, state: () => state }
  const disks = new DiskMachines(parts as unknown as Parts)
  disks.ensureFullSnapshot(peer)
  expect(disks.isCopyForMember).toBe(isForMember)
  state.now += 60_000
  expect(disks.isCopyForMember).toBe(false)
})

test.each(['command', 'session'] as const)(
  'only unconfirmed files put a %s entry in doubt',
  (kind) => {
    const runners = [5, Infinity].map((last) => ({ mayBeWrongAt: (index: number) => index > last }))
    const [unconfirmed, confirmed, inMemory] = [0, 1, 2]
    const diskCallOf = ([at = 0]: Uint8Array) => (at === inMemory ? null : { runner: runners[at] })
    const parts = { runners: new Map(runners.entries()), machine: { diskCallOf } }
    const disks = new DiskMachines(parts as unknown as Parts)
    const doubtedAt = (index: number) =>
      [unconfirmed, confirmed, inMemory].filter((machine) => {
        const command = Uint8Array.of(machine)
        const request = { timeMs: 0, clientId: 1, sequenceNum: 1, lowestUnanswered: 1, command }
        const bytes =
          kind === 'command' ? command : encodeSessionCommand({ kind: 'request', ...request })
        return disks.mayBeWrong(entry(index, 1, kind, bytes), {
          kind: 'applied',
          response: command,
          index,
        })
      })
    expect([5, 6].map(doubtedAt)).toEqual([[], [unconfirmed]])
  },
)
