/** Servers that keep only a few entries in memory, and read the others from their disks. */
import { describe, expect, test } from 'vitest'
import { Random } from '../../src/base/random.ts'
import type { RaftOptions } from '../../src/consensus/raft/index.ts'
import { openSegmentedLog, type StorageError } from '../../src/consensus/storage/index.ts'
import { FakeDisk } from '../storage/fake-disk.ts'
import { checksum } from '../storage/harness.ts'
import { ReplicaWorld, resultOf, type TestServer } from './replicas.ts'

/** The longest election timeout. */
const timeoutMs = 300

class World extends ReplicaWorld {
  /** Writes distinct notes of 100 bytes, and checks that each is committed. */
  write(leader: TestServer, count: number): void {
    for (let left = count; left > 0; left--) {
      const sent = this.request(leader, `${leader.machine.notes.length}`.padEnd(100, '.'))
      this.settle()
      expect(resultOf(sent)).toMatch(/^ok/)
    }
  }

  catchUp(server: TestServer, { machine }: TestServer): void {
    this.cutOff.delete(server.id)
    this.runUntil(() => server.machine.notes.length === machine.notes.length, 'it has caught up')
    expect(server.machine.notes).toEqual(machine.notes)
  }
}

function start(raft: Partial<RaftOptions> = {}, ids = ['a', 'b', 'c']) {
  const disks = new Map<string, FakeDisk>()
  const damage: StorageError[] = []
  const world = new World({
    ids,
    raft: { preVote: true, trailingEntriesMax: 0, inflightBytesMax: 2000, ...raft },
    snapshots: { logBytesMin: 1e9 },
    open: (serverId, soon) => {
      const disk = Object.assign(disks.get(serverId)?.afterKill() ?? new FakeDisk(), { soon })
      disks.set(serverId, disk)
      const identity = { serverId, servers: [] }
      const sizes = { segmentBytes: 4096, tailBytes: 1000 }
      const log = openSegmentedLog(disk, {
        identity,
        checksum,
        random: new Random(1),
        soon,
        ...sizes,
      })
      log.onDamage = (error) => damage.push(error)
      return log
    },
  })
  const [leader, lagging] = world.electAmong() as [TestServer, TestServer]
  const diskOf = ({ id }: TestServer) => disks.get(id) as FakeDisk
  return { world, leader, lagging, diskOf, damage }
}

const inMemory = ({ replica: { state } }: TestServer) =>
  state.log.lastIndex + 1 - state.log.tailIndex + (state.log.stored?.pages.flat().length ?? 0)

const restores = ({ events }: TestServer) => events.filter((one) => one.startsWith('restored'))

const thirdSegment = 'segment-0000000003.log'

test('a follower gets old entries from the disk of a leader that has few in memory', () => {
  const { world, leader, lagging } = start()
  world.cutOff.add(lagging.id)
  world.write(leader, 300)
  expect(inMemory(leader)).toBeLessThan(20)
  world.catchUp(lagging, leader)
  expect(restores(lagging)).toEqual([])
  expect(world.all.map(inMemory).every((entries) => entries <= 4)).toBe(true)
})

test.each(['committed', 'durable'])('entries stay in memory until they are %s', (condition) => {
  const { world, leader, diskOf } = start()
  if (condition === 'committed') world.cutOff.add(leader.id)
  else Object.assign(diskOf(leader), { soon: () => {} })
  for (let count = 0; count < 100; count++) {
    world.request(leader, 'x'.repeat(100))
    world.settle()
  }
  expect(leader.errors).toEqual([])
  expect(inMemory(leader)).toBeGreaterThanOrEqual(100)
})

test('a restart reads the log as it applies it, and takes writes whatever its size', () => {
  const { world, leader } = start({ uncommittedBytesMax: 1000 }, ['a'])
  world.write(leader, 300)
  const again = world.restart(leader)
  expect(inMemory(again)).toBeLessThan(5)
  world.catchUp(again, leader)
  world.write(again, 1)
})

test('a restart knows the terms of a log whose first segments are gone', () => {
  const { world, leader } = start({}, ['a'])
  world.write(leader, 50)
  leader.replica.takeSnapshot()
  world.write(leader, 50)
  world.catchUp(world.restart(leader), leader)
})

test('entries that a restart left on the disk can be replaced', () => {
  const { world, leader: first } = start()
  world.cutOff.add(first.id)
  for (let count = 0; count < 30; count++) {
    world.request(first, 'lost'.repeat(25))
    world.settle()
  }
  const deposed = world.restart(first)
  const leader = world.elect()
  world.write(leader, 50)
  world.catchUp(deposed, leader)
  // Its disk now has two entries with each of these indexes.
  world.catchUp(world.restart(deposed), leader)
})

test('a read that hangs counts as a stalled state machine, until the disk answers', () => {
  const { world, leader, lagging, diskOf } = start({ tolerateSlowDisks: true })
  world.write(leader, 100)
  world.run(timeoutMs)
  const again = world.restart(lagging)
  const { state } = again.replica
  const disk = diskOf(again)
  const { soon } = disk
  const hanging: (() => void)[] = []
  Object.assign(disk, { soon: (answer: () => void) => hanging.push(answer) })
  world.runUntil(() => state.machineIsStalled, 'the stall is noticed')
  expect(again.replica.status().savesPending).toBe(0)

  Object.assign(disk, { soon })
  for (const answer of hanging) soon(answer)
  world.catchUp(again, leader)
  world.runUntil(() => !state.machineIsStalled, 'the stall has ended')
})

describe('a snapshot does not trim the log', () => {
  function lag(raft: Partial<RaftOptions> = {}) {
    const started = start(raft)
    const { world, leader, lagging } = started
    world.write(leader, 5)
    world.cutOff.add(lagging.id)
    world.write(leader, 100)
    leader.replica.takeSnapshot()
    world.run(timeoutMs)
    const isTrimmed = () => leader.replica.state.log.baseIndex > 100
    return { ...started, isTrimmed }
  }

  test('while a follower lags behind', () => {
    const { world, leader, lagging, isTrimmed } = lag()
    expect(isTrimmed()).toBe(false)
    world.catchUp(lagging, leader)
    expect([restores(lagging), isTrimmed()]).toEqual([[], true])
  })

  test('until that follower seems to be down', () => {
    const { world, leader, lagging, isTrimmed } = lag()
    world.run(4 * timeoutMs)
    expect(isTrimmed()).toBe(true)
    world.catchUp(lagging, leader)
    expect(restores(lagging)).toHaveLength(1)
  })

  test('until the log is four times as large as the snapshot', () => {
    const { world, leader, isTrimmed } = lag({ heldBytesMax: 0 })
    world.write(leader, 150)
    expect(isTrimmed()).toBe(false)
    world.write(leader, 100)
    expect(isTrimmed()).toBe(true)
  })

  test('until the disk is full', () => {
    const { world, leader, isTrimmed } = lag()
    // Otherwise it would pass the leadership on, and trim its log as a follower.
    world.cutOff.add(leader.id)
    Object.assign(leader.replica.state, { diskIsFull: true })
    world.run(timeoutMs / 5)
    expect([leader.replica.state.role.kind, isTrimmed()]).toEqual(['leader', true])
  })
})

describe('damage in an old segment', () => {
  test.each([
    ['a changed byte', (disk: FakeDisk) => disk.overwrite(thirdSegment, Uint8Array.of(9), 1100)],
    ['a changed header', (disk: FakeDisk) => disk.overwrite(thirdSegment, Uint8Array.of(9), 0)],
    ['a missing file', (disk: FakeDisk) => disk.remove(thirdSegment)],
  ])('is reported, and the follower gets a snapshot from the same leader: %s', (_, harm) => {
    const { world, leader, lagging, diskOf, damage } = start()
    world.cutOff.add(lagging.id)
    world.write(leader, 100)
    harm(diskOf(leader))
    world.catchUp(lagging, leader)
    expect(damage[0]?.file).toBe(thirdSegment)
    expect([restores(lagging).length, leader.errors]).toEqual([1, []])
    world.write(leader, 1)
  })

  test('stops a server that has not applied the entries', () => {
    const { world, leader, diskOf } = start({}, ['a'])
    world.write(leader, 100)
    const again = world.restart(leader)
    diskOf(again).overwrite(thirdSegment, Uint8Array.of(9), 1100)
    world.run(timeoutMs)
    expect(again.errors).toMatchObject([{ code: 'CORRUPT', file: thirdSegment }])
  })
})
