/**
 * Servers whose state machines differ: the one that differs stops, whether it leads or not, and the
 * others continue.
 */
import { describe, expect, test } from 'vitest'
import { utf8Encode } from '../../src/base/bytes.ts'
import { decodeFromReplica, encodeDigestReport } from '../../src/consensus/wire/index.ts'
import { ReplicaWorld, resultOf, type TestServer } from './replicas.ts'

const every = { digestEveryEntries: 10 }

function write(world: ReplicaWorld, leader: TestServer, count: number): void {
  for (let i = 0; i < count; i++) {
    const asked = world.request(leader, `note${i}`)
    world.runUntil(() => asked.response !== null, 'a command is answered')
  }
}

/** From its next command on, its state machine gives other results. */
function corrupt({ machine }: TestServer): void {
  machine.apply = () => utf8Encode('something else')
}

describe('a server whose machine differs', () => {
  test('stops and names the entry, and the others continue', () => {
    const world = new ReplicaWorld(every)
    const [leader, odd, other] = world.electAmong() as [TestServer, TestServer, TestServer]
    write(world, leader, 12)
    corrupt(odd)
    write(world, leader, 12)
    world.run(100)
    expect(odd.replica.isStopped).toBe(true)
    expect(odd.errors).toMatchObject([{ code: 'DIVERGED', index: 20 }])
    expect(odd.errors[0]?.message).toContain('after entry 20')
    expect([leader.errors, other.errors]).toEqual([[], []])
    const asked = world.request(leader, 'after')
    world.runUntil(() => asked.response !== null, 'the others answer')
    expect(resultOf(asked)).toMatch(/^ok/)
  })

  test('stops also if it leads', () => {
    const world = new ReplicaWorld(every)
    const [leader, ...others] = world.electAmong()
    corrupt(leader)
    for (let i = 0; i < 12; i++) world.request(leader, `note${i}`)
    world.runUntil(() => leader.replica.isStopped, 'the leader stops')
    expect(leader.errors).toMatchObject([{ code: 'DIVERGED', index: 10 }])
    const next = world.elect()
    expect(others).toContain(next)
    write(world, next, 12)
    for (const other of others) expect(other.errors).toEqual([])
  })

  test('stops by a leader that had received only some of the reports when it was elected', () => {
    const world = new ReplicaWorld({ ...every, ids: ['a', 'b', 'c', 'd', 'e'] })
    const [leader, odd] = world.electAmong() as [TestServer, TestServer]
    world.cutOff.add(odd.id)
    write(world, leader, 12)
    corrupt(odd)
    world.cutOff.delete(odd.id)
    world.runUntil(() => odd.replica.isStopped, 'it has caught up, and stops')
    expect(odd.errors).toMatchObject([{ code: 'DIVERGED' }])
  })
})

describe('servers that agree', () => {
  test('continue, also after restarts and snapshots', () => {
    const snapshots = { logEntriesMax: 7 }
    const world = new ReplicaWorld({ ...every, snapshots, raft: { trailingEntriesMax: 0 } })
    write(world, world.elect(), 25)
    world.restart(world.all[1] as TestServer)
    write(world, world.elect(), 25)
    world.run(1000)
    for (const { errors } of world.all) expect(errors).toEqual([])
  })

  test('are not stopped by a server that does not lead', () => {
    const world = new ReplicaWorld(every)
    const [leader, one, other] = world.electAmong() as [TestServer, TestServer, TestServer]
    write(world, leader, 12)
    const lie = encodeDigestReport({ index: 10, digest: 1, isVerdict: true, origin: null })
    one.replica.receive(lie, other.id)
    leader.replica.receive(lie, other.id)
    world.run(100)
    for (const { errors } of world.all) expect(errors).toEqual([])
  })
})

describe('a state that was sent to another server', () => {
  const setup = {
    digestEveryEntries: 100,
    snapshots: { logEntriesMax: 20 },
    raft: { trailingEntriesMax: 0, preVote: true },
  }

  /**
   * The leader has sent its snapshot to another server, after its own state machine had diverged if
   * `isParted`.
   */
  function worldWithASent(
    hasDiverged: boolean,
    ids: readonly string[] = ['a', 'b', 'c'],
  ): [ReplicaWorld, TestServer, TestServer, TestServer[]] {
    const world = new ReplicaWorld({ ...setup, ids })
    const [leader, sent, ...rest] = world.electAmong() as [TestServer, TestServer]
    write(world, leader, 5)
    world.cutOff.add(sent.id)
    if (hasDiverged) diverge(leader)
    write(world, leader, 45)
    world.cutOff.delete(sent.id)
    const isLevel = (): boolean => sent.replica.lastApplied === leader.replica.lastApplied
    world.runUntil(isLevel, 'it has caught up')
    expect(sent.events.some((event) => event.startsWith('restored'))).toBe(true)
    expect(sent.replica.lastApplied).toBeLessThan(100)
    return [world, leader, sent, rest]
  }

  /** Its state machine gives another result, once. */
  function diverge({ machine }: TestServer): void {
    const apply = machine.apply.bind(machine)
    machine.apply = (command, context) => {
      apply(command, context)
      machine.apply = apply
      return utf8Encode('something else')
    }
  }

  function errorsIn(world: ReplicaWorld): (string | undefined)[] {
    return world.all.flatMap(({ errors }) => errors.map((error) => `${error}`))
  }

  test('does not outvote the correct one, also after restarts', () => {
    const [world, leader, sent] = worldWithASent(true)
    write(world, leader, 60)
    expect(leader.replica.lastApplied).toBeGreaterThan(100)
    // This server has taken its own snapshot of the received state, and starts from that.
    const reborn = world.restart(sent)
    world.runUntil(() => reborn.replica.lastApplied === leader.replica.lastApplied, 'it is level')
    write(world, leader, 100)
    world.run(1000)
    expect(leader.replica.lastApplied).toBeGreaterThan(200)
    expect(errorsIn(world)).toEqual([])
    // The digests do differ.
    expect(new Set(world.all.map(({ replica }) => replica.digest)).size).toBe(2)
  })

  test('is stopped by a correct majority, and so is the server that sent it', () => {
    const [world, leader, sent, rest] = worldWithASent(true, ['a', 'b', 'c', 'd', 'e'])
    for (let i = 0; i < 70; i++) world.request(leader, `more${i}`)
    world.runUntil(() => leader.replica.isStopped, 'the leader stops')
    const next = world.elect()
    expect(rest).toContain(next)
    write(world, next, 150)
    world.runUntil(() => sent.replica.isStopped, 'the other one stops')
    for (const { errors } of [leader, sent]) expect(errors).toMatchObject([{ code: 'DIVERGED' }])
    for (const { errors } of rest) expect(errors).toEqual([])
  })

  test('counts as independent after a majority has confirmed it', () => {
    const [world, leader, sent, rest] = worldWithASent(false)
    write(world, leader, 60)
    const [other] = rest as [TestServer]
    diverge(other)
    write(world, leader, 100)
    world.runUntil(() => other.replica.isStopped, 'the third one stops')
    expect(other.errors).toMatchObject([{ code: 'DIVERGED', index: 200 }])
    expect([leader.errors, sent.errors]).toEqual([[], []])
  })

  test('counts as independent also if all servers have it from one, and agree', () => {
    const [world, leader, sent, rest] = worldWithASent(true)
    const [other] = rest as [TestServer]
    world.cutOff.add(other.id)
    write(world, leader, 80)
    // The server that was away has missed the compared entry, and receives the same state.
    world.cutOff.delete(other.id)
    const restored = (): boolean => other.events.some((event) => event.startsWith('restored'))
    world.runUntil(restored, 'it has caught up')
    write(world, leader, 90)
    diverge(other)
    write(world, leader, 100)
    world.runUntil(() => other.replica.isStopped, 'the third one stops')
    expect(other.errors).toMatchObject([{ code: 'DIVERGED', index: 300 }])
    expect([leader.errors, sent.errors]).toEqual([[], []])
  })
})

test('a report is read as it was written', () => {
  const report = { index: 2 ** 40, digest: 0xffffffff, isVerdict: true, origin: null }
  for (const one of [report, { ...report, isVerdict: false, origin: 'c' }]) {
    const read = decodeFromReplica(encodeDigestReport(one), 'a', 'b')
    expect(read).toEqual({ kind: 'digest', report: one })
  }
})
