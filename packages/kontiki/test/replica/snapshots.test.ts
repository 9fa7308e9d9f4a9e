/**
 * Snapshots of whole replicas (§5.1): when they are taken, what they contain, what happens to the
 * log, and how a server receives what has been dropped from the log.
 */
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { defaultSnapshotOptions, snapshotOptions } from '../../src/consensus/replica/index.ts'
import { SnapshotFailures } from '../../src/consensus/replica/snapshot-failures.ts'
import { logBytesAfter, SnapshotTaker } from '../../src/consensus/replica/snapshot-taker.ts'
import { requestOf } from '../../src/consensus/wire/index.ts'
import { ReplicaWorld, resultOf, type TestServer, type WorldSetup } from './replicas.ts'

const often: WorldSetup = {
  snapshots: { logBytesMin: 500, logGrowth: 1 },
  // A server that was away must not make the leader step down when it returns.
  raft: { trailingEntriesMax: 2, snapshotChunkBytesMax: 40, preVote: true },
}

/** Writes `count` commands, one after the other. */
function write(world: ReplicaWorld, leader: TestServer, count: number, name = 'note'): void {
  for (let i = 1; i <= count; i++) {
    const asked = world.request(leader, `${name}${i}`)
    world.runUntil(() => asked.response !== null, 'a command is answered')
    expect(resultOf(asked)).toMatch(/^ok/)
  }
}

/** Writes three commands that are applied in one batch. */
function writeBatch(world: ReplicaWorld, leader: TestServer): void {
  const answers = ['one', 'two', 'three'].map((note) => world.request(leader, note))
  world.runUntil(() => answers.every(({ response }) => response !== null), 'all are answered')
}

/** Runs an action within the server's next event, which reports an applied entry. */
function afterNextEntry({ events }: TestServer, action: () => void): void {
  vi.spyOn(events, 'push').mockImplementationOnce((event) => {
    expect(event).toMatch(/^applied/)
    action()
    return events.length
  })
}

function covered({ storage }: TestServer): number {
  return storage.snapshots.latest?.lastIndex ?? 0
}

/** One server is away while the others write, so that their logs begin after its last entry. */
function worldWithOneBehind(setup: WorldSetup = often): [ReplicaWorld, TestServer, TestServer] {
  const world = new ReplicaWorld(setup)
  const [leader, behind] = world.electAmong() as [TestServer, TestServer]
  write(world, leader, 2, 'early')
  world.cutOff.add(behind.id)
  write(world, leader, 60)
  expect(leader.replica.state.log.baseIndex).toBeGreaterThan(behind.replica.state.log.lastIndex)
  return [world, leader, behind]
}

function isLevel(one: TestServer, other: TestServer): boolean {
  return one.replica.lastApplied === other.replica.lastApplied
}

type WriteStep = 'begin' | 'append' | 'finish' | 'publish'

/** Lets one step of the server's next snapshot fail. Returns the spy on `abandon` of its writer. */
function failOnce(world: ReplicaWorld, { storage: { snapshots } }: TestServer, step: WriteStep) {
  const [begin, abandon] = [snapshots.begin.bind(snapshots), vi.fn()]
  const error = new Error(`${step} has failed`)
  vi.spyOn(snapshots, 'begin').mockImplementationOnce((...given) => {
    if (step === 'begin') throw error
    const fail = (...all: unknown[]) => {
      world.soon(() => (all.at(-1) as (error: Error, result: null) => void)(error, null))
    }
    return Object.assign(begin(...given), { [step]: fail, abandon })
  })
  return abandon
}

describe('a failure of the disk is reported, and the next attempt succeeds', () => {
  test.each(['begin', 'append', 'finish', 'publish'] as const)('%s of its own', (step) => {
    const world = new ReplicaWorld({ ids: ['a'], snapshots: {} })
    const server = world.elect()
    const abandon = failOnce(world, server, step)
    const attempt = () => {
      server.replica.takeSnapshot()
      world.settle()
      return [covered(server), server.replica.status().snapshotFailure]
    }
    expect(attempt()).toEqual([0, `a cannot store a snapshot: ${step} has failed`])
    expect(abandon).toHaveBeenCalledTimes(step === 'begin' ? 0 : 1)
    expect(attempt()).toEqual([server.replica.lastApplied, undefined])
  })

  test.each(['begin', 'append', 'finish'] as const)('%s of a received one', (step) => {
    const [world, leader, behind] = worldWithOneBehind()
    const abandon = failOnce(world, behind, step)
    const notStored = vi.spyOn(SnapshotFailures.prototype, 'report')
    onTestFinished(() => notStored.mockRestore())
    world.cutOff.clear()
    world.runUntil(() => isLevel(behind, leader), 'it has caught up')
    expect(notStored.mock.results.map(({ value }) => value)).toEqual([
      `${behind.id} cannot store the leader's snapshot: ${step} has failed`,
    ])
    expect(abandon).toHaveBeenCalledTimes(step === 'begin' ? 0 : 1)
    expect(behind.machine.notes).toEqual(leader.machine.notes)
  })
})

describe('a snapshot is taken', () => {
  test('when the log has grown by enough bytes, and the log then begins after it', () => {
    const world = new ReplicaWorld(often)
    const leader = world.elect()
    write(world, leader, 5)
    expect(leader.storage.snapshots.latest).toBeNull()
    write(world, leader, 40)
    for (const server of world.all) {
      world.runUntil(() => isLevel(server, leader), 'all have applied all')
      expect(covered(server)).toBeGreaterThan(0)
      expect(server.replica.state.log.baseIndex).toBe(covered(server) - 2)
    }
  })

  test('after the batch, if a callback of that batch asks for it', () => {
    const world = new ReplicaWorld({ ids: ['a'], snapshots: {} })
    const server = world.elect()
    afterNextEntry(server, () => server.replica.takeSnapshot())
    writeBatch(world, server)
    expect(covered(server)).toBe(server.replica.lastApplied)
    expect(world.restart(server).machine.notes).toEqual(server.machine.notes)
  })

  test('before a shutdown that begins within a batch, and the shutdown waits for it', () => {
    const methods = () => ({ hasStableSnapshots: () => true }) as object
    const world = new ReplicaWorld({ ids: ['a'], snapshots: {}, methods })
    const server = world.elect()
    vi.spyOn(SnapshotTaker.prototype, 'wouldSpeedUpRestart', 'get').mockReturnValue(true)
    onTestFinished(() => void vi.restoreAllMocks())
    const waits: boolean[] = []
    let isTaking = () => false
    afterNextEntry(server, () => {
      isTaking = server.replica.snapshotForRestart()
      waits.push(isTaking())
    })
    writeBatch(world, server)
    expect([...waits, isTaking()]).toEqual([true, false])
    expect(covered(server)).toBe(server.replica.lastApplied)
    expect(world.restart(server).machine.notes).toEqual(server.machine.notes)
  })

  test('later, if the state machine throws at the first attempt, and the server continues', () => {
    const world = new ReplicaWorld({ snapshots: { logEntriesMax: 10 } })
    const leader = world.elect()
    write(world, leader, 3)
    write(world, leader, 1, 'unprintable')
    leader.machine.notes.push('unprintable')
    leader.replica.takeSnapshot()
    expect(leader.events).toContain('no snapshot: cannot write this down')
    expect(leader.storage.snapshots.latest).toBeNull()
    leader.machine.notes.pop()
    write(world, leader, 15)
    expect(covered(leader)).toBeGreaterThan(0)
    expect(leader.errors).toEqual([])
  })

  test('not at all if the server is closed, whatever the state machine throws then', () => {
    const world = new ReplicaWorld({ ids: ['a'], snapshots: {} })
    const leader = world.elect()
    leader.machine.snapshot = function* () {
      try {
        // More than is written in one turn.
        yield new Uint8Array(1_000_000)
      } finally {
        leader.events.push('ended')
        // biome-ignore lint/correctness/noUnsafeFinally: this is what is tested
        throw new Error('cannot even stop')
      }
    }
    leader.replica.takeSnapshot()
    world.soon(() => leader.replica.close())
    world.settle()
    expect(leader.events).toContain('ended')
    expect(leader.errors).toEqual([])
  })

  test('after a number of entries, however small they are', () => {
    const setup = { snapshots: { logEntriesMax: 10 }, raft: { trailingEntriesMax: 0 } }
    const world = new ReplicaWorld(setup)
    const leader = world.elect()
    write(world, leader, 8)
    expect(covered(leader)).toBe(0)
    write(world, leader, 12)
    expect(leader.replica.state.log.baseIndex).toBeGreaterThanOrEqual(10)
  })

  test('on a quiet cluster whose log grows only by keep-alives', () => {
    const world = new ReplicaWorld({ snapshots: { logBytesMin: 400 } })
    const leader = world.elect()
    const clientId = world.register(leader)
    for (let i = 0; i < 20; i++) {
      world.askNow(leader, requestOf('keepAlive', world.nextRequestId(), { clientId }))
      world.run(1000)
    }
    for (const server of world.all) expect(covered(server)).toBeGreaterThan(0)
  })

  test('when the log is as large as the state, however large that is', () => {
    const after = (size: number) => logBytesAfter(size * 2 ** 20, defaultSnapshotOptions) / 2 ** 20
    expect([1, 30, 200, 400, 2000].map(after)).toEqual([4, 30, 200, 400, 2000])
  })

  test('when the state has shrunk to half its size, however short the log is', () => {
    const world = new ReplicaWorld({ ids: ['a'], snapshots: { logBytesMin: 10_000 } })
    const leader = world.elect()
    const coveredAt = (bytes: number): number => {
      Object.assign(leader.machine, { nextSnapshotBytes: () => bytes })
      write(world, leader, 1)
      world.settle()
      return covered(leader)
    }
    expect([100_000, 51_000].map(coveredAt)).toEqual([0, 0])
    const index = coveredAt(49_000)
    expect(index).toBeGreaterThan(0)
    expect([49_000, 30_000].map(coveredAt)).toEqual([index, index])
  })

  test('in proportion to the state, and at the latest at the maximum length of the log', () => {
    const counts = [1, 1_000_000].map((logGrowth) => {
      const setup = { snapshots: { logBytesMin: 200, logBytesMax: 2000, logGrowth } }
      const world = new ReplicaWorld(setup)
      const leader = world.elect()
      let taken = 0
      for (let i = 0; i < 150; i++) {
        const before = covered(leader)
        write(world, leader, 1, 'a note that is longer than others ')
        if (covered(leader) > before) taken += 1
      }
      return taken
    })
    const [proportional, rare] = counts as [number, number]
    expect(rare).toBeGreaterThan(3)
    expect(proportional).toBeGreaterThan(rare)
  })

  test('on request, unless there is nothing new', () => {
    const world = new ReplicaWorld({ snapshots: {} })
    const leader = world.elect()
    write(world, leader, 3)
    leader.replica.takeSnapshot()
    world.settle()
    const { latest } = leader.storage.snapshots
    expect(latest?.lastIndex).toBe(leader.replica.lastApplied)
    leader.replica.takeSnapshot()
    world.settle()
    expect(leader.storage.snapshots.latest).toBe(latest)
  })

  test('again after the same growth of the log, however often it has failed', () => {
    const world = new ReplicaWorld(often)
    const leader = world.elect()
    const { snapshots } = leader.storage
    const begin = snapshots.begin.bind(snapshots)
    let attempts = 0
    snapshots.begin = () => {
      attempts += 1
      throw new Error('the disk is full')
    }
    write(world, leader, 200)
    expect(attempts).toBeGreaterThan(10)
    snapshots.begin = begin
    write(world, leader, 20)
    expect(covered(leader)).toBeGreaterThan(200)
  })

  test('never without a place to store it', () => {
    const world = new ReplicaWorld({})
    const leader = world.elect()
    leader.replica.takeSnapshot()
    write(world, leader, 50)
    expect(leader.replica.state.log.baseIndex).toBe(0)
  })
})

describe('a server that restarts', () => {
  test('has its state from the snapshot and the log after it', () => {
    const world = new ReplicaWorld(often)
    const leader = world.elect()
    write(world, leader, 45)
    const index = covered(leader)
    const reborn = world.restart(leader)
    expect(reborn.events).toContain(`restored ${index}`)
    const next = world.elect()
    world.runUntil(() => isLevel(reborn, next), 'it has applied all again')
    expect(reborn.machine.notes).toEqual(next.machine.notes)
    expect(reborn.replica.digest).toBe(next.replica.digest)
    expect(reborn.errors).toEqual([])
  })

  test('keeps the answers of its sessions, and the time', () => {
    const world = new ReplicaWorld({ ids: ['a'], snapshots: {} })
    const alone = world.elect()
    const clientId = world.register(alone)
    const first = world.request(alone, 'once', clientId, 1)
    world.run(5000)
    world.askNow(alone, requestOf('keepAlive', world.nextRequestId(), { clientId }))
    const { clusterTimeMs } = alone.replica.status()
    expect(clusterTimeMs).toBeGreaterThan(4000)
    alone.replica.takeSnapshot()
    world.settle()
    world.restart(alone)
    const reborn = world.elect()
    expect(reborn.replica.status().clusterTimeMs).toBe(clusterTimeMs)
    const again = world.request(reborn, 'once', clientId, 1)
    world.settle()
    expect(resultOf(again)).toBe(resultOf(first))
    expect(reborn.machine.notes.filter((note) => note === 'once')).toHaveLength(1)
  })
})

describe('a server that needs entries which the leader has dropped', () => {
  test('receives the snapshot in chunks, and then the entries after it', () => {
    const [world, leader, behind] = worldWithOneBehind()
    world.cutOff.delete(behind.id)
    world.runUntil(() => isLevel(behind, leader), 'it has caught up')
    expect(behind.events.filter((event) => event.startsWith('restored'))).toHaveLength(1)
    expect(behind.machine.notes).toEqual(leader.machine.notes)
    expect(behind.replica.digest).toBe(leader.replica.digest)
    expect(covered(behind)).toBeGreaterThan(0)
  })

  test('catches up while writes continue, and its reads are answered', () => {
    const [world, leader, behind] = worldWithOneBehind()
    world.cutOff.delete(behind.id)
    const query = world.query(behind)
    write(world, leader, 30, 'meanwhile')
    world.runUntil(() => isLevel(behind, leader), 'it has caught up')
    expect(behind.machine.notes).toEqual(leader.machine.notes)
    // It may have been refused while no leader was known. Then the query is repeated once.
    const answered = resultOf(query)?.startsWith('ok') ? query : world.query(behind)
    world.runUntil(() => answered.response !== null, 'the query is answered')
    expect(resultOf(answered)).toContain('note60')
  })

  test('continues with another leader if the first one fails in the middle', () => {
    const [world, leader, behind] = worldWithOneBehind()
    const { snapshots } = behind.storage
    const begin = snapshots.begin.bind(snapshots)
    let begun = 0
    snapshots.begin = (purpose, point) => {
      const writer = begin(purpose, point)
      if (purpose === 'received' && ++begun === 1) {
        const append = writer.append.bind(writer)
        writer.append = (bytes, done) => {
          if (writer.size > 80) world.cutOff.add(leader.id)
          append(bytes, done)
        }
      }
      return writer
    }
    world.cutOff.delete(behind.id)
    world.runUntil(() => world.cutOff.has(leader.id), 'some of it is there')
    expect(behind.replica.state.receiving).not.toBeNull()
    const next = world.elect()
    expect(next).not.toBe(leader)
    world.runUntil(() => isLevel(behind, next), 'it has caught up')
    expect(behind.machine.notes).toEqual(next.machine.notes)
  })

  test('stops if it cannot read the received snapshot back, and has promised nothing', () => {
    const [world, leader, behind] = worldWithOneBehind()
    const { snapshots } = behind.storage
    const begin = snapshots.begin.bind(snapshots)
    const damage = new Error('block 1 is damaged')
    snapshots.begin = (purpose, point) => {
      const writer = begin(purpose, point)
      const read = writer.read.bind(writer)
      writer.read = function* () {
        const [first] = read()
        yield first as Uint8Array
        throw damage
      }
      return writer
    }
    const { lastIndex } = behind.replica.state.log
    world.cutOff.delete(behind.id)
    world.runUntil(() => behind.replica.isStopped, 'it stops')
    world.run(1000)
    expect(behind.errors).toEqual([damage])
    expect(behind.events.some((event) => event.startsWith('restored'))).toBe(false)
    expect(behind.storage.snapshots.latest).toBeNull()
    const { role } = leader.replica.state
    if (role.kind !== 'leader') throw new Error('it leads on')
    expect(role.peers.get(behind.id)?.matchIndex).toBeLessThanOrEqual(lastIndex)
  })

  test('has the received state after a restart', () => {
    const [world, leader, behind] = worldWithOneBehind()
    world.cutOff.delete(behind.id)
    world.runUntil(() => isLevel(behind, leader), 'it has caught up')
    const index = covered(behind)
    const reborn = world.restart(behind)
    expect(reborn.events).toContain(`restored ${index}`)
    world.runUntil(() => isLevel(reborn, leader), 'it has applied all again')
    expect(reborn.machine.notes).toEqual(leader.machine.notes)
  })

  test('starts no election while the state machine restores, however long that takes', () => {
    const [world, leader, behind] = worldWithOneBehind()
    const { currentTerm } = leader.replica.state
    const restore = behind.machine.restore.bind(behind.machine)
    behind.machine.restore = (chunks) => {
      restore(chunks)
      behind.clock.set(60_000)
    }
    world.cutOff.delete(behind.id)
    world.runUntil(() => isLevel(behind, leader), 'it has caught up')
    world.run(1000)
    expect(leader.replica.state.currentTerm).toBe(currentTerm)
    expect(leader.replica.state.role.kind).toBe('leader')
  })
})

describe('options of snapshots', () => {
  test('have defaults, and are checked', () => {
    expect(snapshotOptions()).toEqual(defaultSnapshotOptions)
    const invalid = expect.objectContaining({ code: 'INVALID_OPTION' })
    expect(() => snapshotOptions({ logBytesMin: 0 })).toThrow(invalid)
    expect(() => snapshotOptions({ logBytesMin: 10, logBytesMax: 9 })).toThrow(invalid)
    expect(() => snapshotOptions({ logGrowth: Number.NaN })).toThrow(invalid)
    expect(() => snapshotOptions({ logEntriesMax: 0 })).toThrow(invalid)
  })
})

test('a failed snapshot is not repeated without a new entry, also if the state shrinks', () => {
  let stateBytes = 10_000
  const methods = () => ({ nextSnapshotBytes: () => stateBytes })
  const world = new ReplicaWorld({ snapshots: { logBytesMin: 500 }, methods })
  const leader = world.elect()
  write(world, leader, 1)
  failOnce(world, leader, 'finish')
  leader.replica.takeSnapshot()
  world.run(100)
  stateBytes = 10
  world.run(100)
  expect(covered(leader)).toBe(0)
  write(world, leader, 1)
  world.run(100)
  expect(covered(leader)).toBe(3)
})
