/** The check of a replay after kills, under load, and with weak evidence, in simulated time. */
import { expect, test, vi } from 'vitest'
import {
  decodeRecords,
  encodeRecords,
  recordedStatesMax,
} from '../../src/consensus/replica/replay-records.ts'
import { runnerOf } from '../../src/consensus/state-machine/index.ts'
import { defineMachine } from '../../src/index.ts'
import type { Cluster } from '../api/simulated.ts'
import { account, type Program, start } from './replay-cluster.ts'

test('a close at once after a command covers that command', async () => {
  const { add, restart } = await start({ isExact: true })
  await add(3)
  const note = (_: string, total: number) => (total === 30 ? 'changed' : null)
  expect(await restart({ isExact: true, note })).toBe('REPLAY_CHANGED')
})

test('a closing follower waits until its slow disk has the last command', async () => {
  const { cluster, add, restart } = await start({ isExact: true })
  const id = (await cluster.leader()).id === 'a' ? 'b' : 'a'
  await add(2)
  cluster.diskOf(id).isHung = true
  await add(1)
  cluster.later(100, () => cluster.diskOf(id).unhang())
  const note = (_: string, total: number) => (total === 30 ? 'changed' : null)
  expect(await restart({ isExact: true, note }, id)).toBe('REPLAY_CHANGED')
})

test.each(['idle', 'under load'])('members that are killed %s keep their past', async (when) => {
  const { cluster, add, open, restart, total } = await start()
  if (when === 'idle') await add(3).then(() => cluster.sleep(1100))
  else await Promise.all([add(200), add(200), add(200)])
  for (const id of 'abc') cluster.kill(id)
  // A snapshot before the check would store the changed state.
  const changed = { fee: 1, snapshots: { logEntriesMax: 1 } }
  expect(await open(changed)).toBe('REPLAY_CHANGED')
  expect(await restart(changed)).toBe('REPLAY_CHANGED')
  expect(await restart({})).toBe('serves')
  expect(await total()).toBe(when === 'idle' ? 30 : 6000)
  expect(await restart(changed)).toBe('REPLAY_CHANGED')
})

test('a long replay is neither stored nor judged by the leader before its check', async () => {
  const { cluster, add, restart } = await start()
  await Promise.all(Array.from({ length: 500 }, () => add(6)))
  // The replay takes many turns of the event loop.
  const slow = () => ({
    ...account('c', { fee: 1 }),
    *stepsBeforeApply() {
      yield
    },
  })
  const snapshots = { logEntriesMax: 100 }
  expect(await restart(Object.assign(slow, { snapshots }), 'c')).toBe('REPLAY_CHANGED')
  expect(await restart({}, 'c')).toBe('serves')
  expect(await cluster.running.get('c')?.query(null as never, { consistency: 'stale' })).toBe(
    30_000,
  )
})

test('two members agree while the third is down, and the third when it has caught up', async () => {
  const { add, open, close, restart } = await start()
  await close('c')
  await add(3)
  expect(await restart({ fee: 1 }, 'b')).toBe('REPLAY_CHANGED')
  await restart({}, 'b')
  await open({}, 'c')
  expect(await restart({ fee: 1 }, 'c')).toBe('REPLAY_CHANGED')
})

/** Adds an on-disk state machine that receives no commands. */
const withFiles: Cluster['adapt'] = (parts) => {
  const files = { storedIndex: 0, resultBytes: 0, comparedIndex: 0, isSettled: true, logAccess: {} }
  const calls = {
    checkApplied() {},
    endSnapshot() {},
    mayBeWrongAt: () => false,
    describeFiles: () => ({}),
  }
  const diskRunners = () => new Map([['files', { ...files, ...calls }]])
  const machine = Object.assign(runnerOf(parts.plan.machine), { diskRunners })
  return { ...parts, plan: { ...parts.plan, machine } }
}

test.each(['without', 'with'])(
  'one voter %s files takes no snapshot before the check',
  async (has) => {
    const { cluster, add, restart, total } = await start({}, 'a')
    await add(300)
    if (has === 'with') cluster.adapt = withFiles
    const slow = () => ({
      ...account('a', { fee: 1 }),
      *stepsBeforeApply() {
        yield* Array(50)
      },
    })
    const snapshots = { logEntriesMax: 10, acceptChangedReplay: false }
    expect(await restart(Object.assign(slow, { snapshots }))).toBe('REPLAY_CHANGED')
    expect(await restart({})).toBe('serves')
    expect(await total()).toBe(3000)
  },
)

test.each([0, 1])('a follower that replays %i commands takes snapshots again', async (count) => {
  const { cluster, add, restart } = await start()
  const id = (await cluster.leader()).id === 'a' ? 'b' : 'a'
  const snapshot = async () => {
    await add(1).then(() => cluster.sleep(1500))
    await cluster.admin().takeSnapshot(cluster.addresses[id] as string)
    const status = cluster.running.get(id)?.status()
    expect(status).toMatchObject({ snapshotIndex: status?.lastApplied })
  }
  await snapshot()
  await add(count)
  expect(await restart({}, id)).toBe('serves')
  await snapshot()
})

test('a new member with a changed rule leaves the agreement of the others', async () => {
  const { cluster, add, restart } = await start()
  await add(3)
  const servers = { d: cluster.newAddress() }
  await cluster.open('d', { servers, join: true, stateMachine: account('d', { fee: 1 }) } as never)
  await cluster.admin().addServer('d', servers.d)
  await add(3, 1100)
  expect(await restart({ fee: 1 }, 'a')).toBe('REPLAY_CHANGED')
})

test('after an accepted change, the leader still judges the results of the replay', async () => {
  const { add, restart } = await start({ bytes: large })
  await Promise.all(Array.from({ length: 400 }, () => add(3)))
  const snapshots = { acceptChangedReplay: true }
  expect(await restart({ bytes: large, fee: 1, snapshots }, 'c')).toBe('warns,DIVERGED')
})

const large = 2 * 1024 * 1024

test.each<[string, Program, Program, string]>([
  ['a snapshot with a new format', {}, { bytes: 100 }, 'abc'],
  ["a sole voter's snapshot with a new format", {}, { bytes: 100 }, 'a'],
])('%s causes one warning, or a stop on request', async (_, before, after, ids) => {
  const { add, restart } = await start(before, ids)
  await add(3)
  expect(await restart({ ...after, snapshots: { acceptChangedReplay: false } })).toBe(
    'REPLAY_CHANGED',
  )
  expect(await restart(after)).toBe('warns')
  expect(await restart(after)).toBe('serves')
})

test.each<[string, Program, string]>([
  ['one voter', {}, 'a'],
  ['one voter with a large state', { bytes: large }, 'a'],
  ['three voters with a large state', { bytes: large }, 'abc'],
])('a changed rule stops %s, until the change is accepted', async (_, program, ids) => {
  const { add, restart, total } = await start(program, ids)
  await add(3)
  const changed = { ...program, fee: 1 }
  expect(await restart(changed)).toBe('REPLAY_CHANGED')
  expect(await restart(program)).toBe('serves')
  expect(await total()).toBe(30)
  expect(await restart({ ...changed, snapshots: { acceptChangedReplay: true } })).toBe('warns')
  expect(await restart(changed)).toBe('serves')
  expect(await total()).toBe(27)
})

test('a state that has outgrown its digest is checked where it was small', async () => {
  const note = (_: string, total: number) => 'x'.repeat(total > 30 ? large : 0)
  const { add, restart } = await start({ note })
  await add(5, 1500)
  expect(await restart({ note })).toBe('serves')
  expect(await restart({ note, fee: 1 })).toBe('REPLAY_CHANGED')
})

test('an accepted change becomes the past that later programs must keep', async () => {
  const { add, restart, total } = await start()
  await add(3)
  expect(await restart({ fee: 1, snapshots: { acceptChangedReplay: true } })).toBe('warns')
  expect(await total()).toBe(27)
  expect(await restart({})).toBe('REPLAY_CHANGED')
})

test.each([
  [2, 3, 'warns'],
  [3, 3, 'warns'],
  [2, 20, 'REPLAY_CHANGED'],
  [20, 20, 'REPLAY_CHANGED'],
])(
  'if all states differed after command %i of %i, a change gives: %s',
  async (at, count, expected) => {
    const note = (id: string, total: number) =>
      total === 10 * at ? 'x'.repeat('abc'.indexOf(id)) : null
    // A difference of snapshots does not stop the members.
    const { add, restart } = await start({ note })
    await add(count, 1100)
    expect(await restart({ fee: 1 }, 'a')).toMatch(expected)
  },
)

test.each([0, 3])(
  'one changed member leaves the agreement of the others, %i commands later',
  async (count) => {
    const { cluster, add, restart } = await start({ isExact: true })
    await add(3)
    const changed = { isExact: true, note: () => 'changed' }
    expect(await restart({ ...changed, snapshots: { acceptChangedReplay: true } }, 'c')).toBe(
      'warns',
    )
    // After a snapshot, only a new agreement can stop the member.
    if (count > 0) await cluster.admin().takeSnapshot(cluster.addresses.a as string)
    await add(count, 1100)
    expect(await restart(changed, 'a')).toBe('REPLAY_CHANGED')
  },
)

test.each<[string, Program, string, number]>([
  ['the previous program', {}, 'serves', 0],
  ['an accepted change', { fee: 1, snapshots: { acceptChangedReplay: true } }, 'serves', 2],
])(
  'a stopped member that needs a snapshot stops again, until it gets %s',
  async (_, next, reaction, fees) => {
    const { cluster, client, add, restart, total } = await start()
    await add(3)
    expect(await restart({ fee: 1 }, 'a')).toBe('REPLAY_CHANGED')
    const statusOf = (id: string) => cluster.running.get(id)?.status() ?? expect.fail(id)
    const { lastLogIndex } = statusOf('a')
    await cluster.waitFor('the trimmed logs', async () => {
      await client.propose({ add: 10, padding: 'x'.repeat(900_000) } as never)
      await cluster.sleep(3000)
      for (const id of 'bc') await cluster.admin().takeSnapshot(cluster.addresses[id] as string)
      return [...'bc'].every((id) => statusOf(id).firstLogIndex > lastLogIndex + 1)
    })
    await add(2)
    const strict = { acceptChangedReplay: false }
    for (const snapshots of [{}, strict, {}]) {
      expect(await restart({ fee: 1, snapshots }, 'a')).toBe('REPLAY_CHANGED')
    }
    expect(await restart(next, 'a')).toBe(reaction)
    const local = await cluster.running.get('a')?.query(null as never, { consistency: 'stale' })
    expect(local).toBe((await total()) - fees)
  },
)

test('an idle member writes nothing', async () => {
  const { cluster, add } = await start()
  await add(3)
  await cluster.sleep(5000)
  const writes = [...'abc'].map((id) => vi.spyOn(cluster.diskOf(id), 'takeFailure'))
  await cluster.sleep(10_000)
  for (const write of writes) expect(write).not.toHaveBeenCalled()
  await add(2)
  expect(writes[0]).toHaveBeenCalled()
})

type Tally = { total: number; calls: number }

test.each<[string, (state: Tally, version: number) => unknown, string]>([
  ['checks the version', (state, version) => version > 1 && state.total++, 'serves'],
  ['counts in a field that does not exist yet', (state) => state.calls++, 'serves'],
  ['forgets to check the version', (state) => state.total++, 'REPLAY_CHANGED'],
])('a new version whose command %s', async (_, more, expected) => {
  const program = (version: number) => () =>
    defineMachine({
      version,
      state: () => (version > 1 ? { total: 0, calls: 0 } : { total: 0 }) as Tally,
      commands: {
        add(state, _, context) {
          state.total += 10
          if (version > 1) more(state, context.version)
        },
      },
    }).create()
  const { client, restart } = await start(program(1))
  expect(await client.propose(['add'] as never)).toEqual({})
  expect(await restart(program(2))).toBe(expected)
})

test('one voter stops before it activates a version that forgets to check it', async () => {
  type State = { total: number; history?: number[] }
  const program = (version: number, historyFrom: number) => () =>
    defineMachine({
      version,
      state: (): State => (version > 1 ? { total: 0, history: [] } : { total: 0 }),
      commands: {
        add(state, _, context) {
          if (context.version >= historyFrom) (state.history as number[]).push(10)
          state.total += 10
          return state.total
        },
      },
    }).create()
  const { client, restart } = await start(program(1, 2), 'a')
  await client.propose(['add'] as never)
  expect(await restart(program(2, 1))).toBe('REPLAY_CHANGED')
  expect(await restart(program(1, 2))).toBe('serves')
  expect(await restart(program(2, 2))).toBe('serves')
  expect(await client.propose(['add'] as never)).toEqual({ value: 20 })
})

test('a state that was large for a while is checked again', async () => {
  const program = (factor: number) => () => {
    const commands = {
      resize: (state: number[], length: number) =>
        void state.splice(0, Infinity, ...Array(length).fill(factor)),
    }
    return defineMachine({ version: 1, state: (): number[] => [], commands }).create()
  }
  const { cluster, client, restart } = await start(program(1))
  for (const length of [20_000, 1]) {
    await client.propose(['resize', length] as never)
    await cluster.sleep(3000)
  }
  expect(await restart(program(2))).toBe('REPLAY_CHANGED')
})

test('two large records fit into the file committed, and a later format is ignored', () => {
  const [big, digest] = [Number.MAX_SAFE_INTEGER, 2 ** 32 - 1]
  const states = new Map(
    Array.from({ length: recordedStatesMax }, (_, at) => [digest - at, digest]),
  )
  const record = {
    index: big,
    term: big,
    results: digest,
    states,
    isAgreed: true,
    isBinding: true,
    runtime: digest,
  }
  const bytes = encodeRecords([record, record])
  expect(bytes.length).toBeLessThanOrEqual(412)
  expect(decodeRecords(bytes)).toEqual([record, record])
  expect(decodeRecords(bytes.with(0, 2))).toEqual([])
  expect(decodeRecords(bytes.subarray(0, -1))).toEqual([])
})
