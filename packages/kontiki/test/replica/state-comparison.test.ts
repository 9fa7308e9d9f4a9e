/** Servers whose states differ are found also if their results agree, and no others. */
import { describe, expect, test } from 'vitest'
import { utf8Encode } from '../../src/base/bytes.ts'
import { crc32 } from '../../src/base/crc32.ts'
import { ActiveFeatures } from '../../src/consensus/state-machine/index.ts'
import type { NoteMachine } from './note-machine.ts'
import { ReplicaWorld, type TestServer, type WorldSetup } from './replicas.ts'

type Three = [TestServer, TestServer, TestServer]

function write(world: ReplicaWorld, leader: TestServer, count: number, text = 'note'): void {
  for (let i = 0; i < count; i++) {
    const asked = world.request(leader, text)
    world.runUntil(() => asked.response !== null, 'a command is answered')
  }
  world.run(100)
}

function started(setup: WorldSetup = {}): [ReplicaWorld, ...Three] {
  const world = new ReplicaWorld({ digestEveryEntries: 10, ...setup })
  const servers = world.electAmong() as Three
  write(world, servers[0], 3)
  return [world, ...servers]
}

/** Changes the state, but no result. */
function corrupt({ id, machine }: TestServer): void {
  machine.notes[0] = id
}

const warningsOf = ({ events }: TestServer) => events.filter((one) => one.includes(' differ '))
const restoreWarningsOf = ({ events }: TestServer) =>
  events.filter((one) => one.includes('restore() loses'))
const errorsIn = (world: ReplicaWorld) => world.all.flatMap(({ errors }) => errors)
const alarmsIn = (world: ReplicaWorld) => [...world.all.flatMap(warningsOf), ...errorsIn(world)]
const stoppedAfter = (index: number) => ({
  code: 'DIVERGED',
  message: expect.stringContaining(`after entry ${index} `),
})
const snapshots = { snapshots: { logEntriesMax: 7 }, raft: { trailingEntriesMax: 0 } }

describe('machines with a digest', () => {
  const digested = (machine: NoteMachine, basis = 1, bytes = 0) => ({
    digestState: () => ({ digest: crc32(utf8Encode(machine.notes.join()), 0), basis, bytes }),
  })
  const methods = (_id: string, machine: NoteMachine) => digested(machine)

  test('a server that differs from the majority stops', () => {
    const [world, leader, odd, other] = started({ methods })
    corrupt(odd)
    write(world, leader, 30)
    expect(odd.errors).toMatchObject([stoppedAfter(10)])
    expect([leader.errors, other.errors]).toEqual([[], []])
    expect(warningsOf(other)).toEqual([expect.stringContaining(`${odd.id} differ after entry 10`)])
  })

  test('without a majority, each server warns once of each other', () => {
    const [world, leader] = started({ methods })
    world.all.forEach(corrupt)
    write(world, leader, 30)
    expect(world.all.map((server) => warningsOf(server).length)).toEqual([2, 2, 2])
    expect(errorsIn(world)).toEqual([])
  })

  test('a state that was sent to another server does not outvote the correct one', () => {
    const [world, leader, sent, other] = started({ methods, ...snapshots, digestEveryEntries: 30 })
    corrupt(leader)
    world.cutOff.add(sent.id)
    write(world, leader, 15)
    world.cutOff.delete(sent.id)
    world.runUntil(() => sent.machine.notes[0] === leader.id, 'the snapshot has arrived')
    write(world, leader, 50)
    expect(warningsOf(other)).toHaveLength(2)
    expect(errorsIn(world)).toEqual([])
  })

  test('servers with different programs are not compared', () => {
    const [world, leader] = started({ methods: (id, one) => digested(one, id === 'c' ? 2 : 1) })
    corrupt(world.get('c'))
    write(world, leader, 30)
    expect(alarmsIn(world)).toEqual([])
  })

  test('a large state is compared less often', () => {
    const [world, leader, odd] = started({ methods: (_id, one) => digested(one, 1, 500_000) })
    write(world, leader, 10)
    corrupt(odd)
    write(world, leader, 30)
    expect(odd.errors).toMatchObject([stoppedAfter(40)])
  })
})

describe('machines that have only snapshots', () => {
  test('servers that differ warn, and continue', () => {
    const [world, leader, odd] = started()
    corrupt(odd)
    write(world, leader, 30)
    expect(warningsOf(leader)).toEqual([expect.stringContaining(`${odd.id} differ after entry 10`)])
    expect(warningsOf(odd)).toHaveLength(2)
    expect(errorsIn(world)).toEqual([])
  })

  test('a restored server is compared once it has agreed', () => {
    const [world, leader, old] = started({ snapshots: { logEntriesMax: 13 } })
    write(world, leader, 12)
    const reborn = world.restart(old)
    expect(reborn.events).toContainEqual(expect.stringContaining('restored'))
    write(world, leader, 20)
    expect(alarmsIn(world)).toEqual([])
    corrupt(reborn)
    write(world, leader, 20)
    expect(warningsOf(reborn)).toHaveLength(2)
  })

  const forgetful = (_id: string, machine: NoteMachine) => {
    const restore = machine.restore.bind(machine)
    return { restore: (chunks: Iterable<Uint8Array>) => restore([...chunks].fill(utf8Encode(''))) }
  }

  test('a restore that loses data is reported, at a start and from the leader', () => {
    const [world, leader, old, sent] = started({ methods: forgetful, ...snapshots })
    world.cutOff.add(sent.id)
    write(world, leader, 15)
    world.cutOff.delete(sent.id)
    world.runUntil(() => restoreWarningsOf(sent).length > 0, 'the receiver warns')
    const reborn = world.restart(old)
    write(world, leader, 3)
    expect([leader, reborn].map((one) => restoreWarningsOf(one).length)).toEqual([0, 1])
    expect(errorsIn(world)).toEqual([])
  })

  test.each([
    [1, 1],
    [2, 0],
  ])('after a snapshot of version 1, version %i warns %i times', (next, warnings) => {
    let version = 1
    const methods = (id: string, machine: NoteMachine) => {
      const features = new ActiveFeatures({ version, names: [] })
      features.restore({ version: 1, names: [] })
      return { ...forgetful(id, machine), features }
    }
    const [world, leader, old] = started({ methods, snapshots: { logEntriesMax: 13 } })
    write(world, leader, 12)
    version = next
    const reborn = world.restart(old)
    write(world, leader, 3)
    expect(restoreWarningsOf(reborn)).toHaveLength(warnings)
  })

  /** A snapshot with a further chunk that does not belong to the state. */
  function withHeader(header: (id: string, machine: NoteMachine, restores: number) => unknown) {
    return (id: string, machine: NoteMachine) => {
      const [snapshot, restore] = [machine.snapshot.bind(machine), machine.restore.bind(machine)]
      let restores = 0
      return {
        snapshot: () => [utf8Encode(`${header(id, machine, restores)}`), ...snapshot()],
        restore: (chunks: Iterable<Uint8Array>) => {
          restores += 1
          restore([...chunks].slice(1))
        },
      }
    }
  }

  let calls = 0
  let time = (_id: string): number => 0

  test.each([
    ['nothing else', withHeader(() => ''), 0],
    ["the server's name", withHeader((id) => id), 0],
    ['chance', withHeader((_id, { notes }) => notes.length > 0 && calls++), 0],
    ['the clock', withHeader((id) => time(id)), 0],
    ['earlier restores', withHeader((_id, _machine, restores) => restores), 1],
  ])('snapshots that depend on %s cause no alarm between servers', (_what, methods, warnings) => {
    time = () => 0
    const world = new ReplicaWorld({ digestEveryEntries: 10, methods, ...snapshots })
    time = (id) => world.now + id.charCodeAt(0)
    const [leader, old] = world.electAmong() as Three
    write(world, leader, 25)
    const reborn = world.restart(old)
    world.run(100)
    write(world, leader, 25)
    expect(restoreWarningsOf(reborn)).toHaveLength(warnings)
    expect(alarmsIn(world)).toEqual([])
  })

  test('a large snapshot is read once, and never again', () => {
    let reads = 0
    const methods = (id: string, { notes }: NoteMachine) => ({
      snapshot: () => {
        if (id === 'a' && notes.length > 0) reads += 1
        return [new Uint8Array(notes.length > 0 ? 1024 * 1024 + 1 : 0)]
      },
    })
    const [world, leader] = started({ methods })
    write(world, leader, 30)
    expect(reads).toBe(1)
  })

  test('no snapshot is taken while another one is read', () => {
    let overlaps = 0
    let isLarge = false
    const methods = () => {
      let isOpen = false
      return {
        *snapshot() {
          if (isOpen) overlaps += 1
          isOpen = true
          yield new Uint8Array(isLarge ? 20 * 1024 * 1024 : 1)
          isOpen = false
        },
      }
    }
    const [world, leader] = started({ methods, digestEveryEntries: 1, snapshots: {} })
    isLarge = true
    leader.replica.takeSnapshot()
    isLarge = false
    write(world, leader, 3)
    expect(overlaps).toBe(0)
  })
})
