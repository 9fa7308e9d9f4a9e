/** A member that closes takes a snapshot for its next start, in simulated time. */
import { expect, test, vi } from 'vitest'
import { Counter } from '../../../../test/harness/machines.ts'
import { snapshotPause } from '../../src/consensus/state-machine/index.ts'
import { SmallFiles } from '../../src/consensus/storage/small-files.ts'
import type { CounterServer } from './servers.ts'
import { Cluster } from './simulated.ts'

/** No snapshot is due by these settings. */
const snapshots = { logBytesMin: 500, logGrowth: 1000 }

function settingsOf(stateBytes: number = 100, isStable: boolean = true) {
  const methods = { nextSnapshotBytes: () => stateBytes, hasStableSnapshots: () => isStable }
  // Without a digest of its own, the comparison of the states would call `snapshot` too.
  const stateMachine = Object.assign(new Counter(), methods, { digestState: () => null })
  return { snapshots, stateMachine }
}

async function filled(size: number, commands: number = 20, settings = () => settingsOf()) {
  const cluster = await Cluster.start(size, {}, 0)
  for (const id of Object.keys(cluster.addresses)) await cluster.open(id, settings())
  const leader = await cluster.leader()
  for (let done = 0; done < commands; done++) await leader.propose({ add: 1 })
  const disk = cluster.diskOf(leader.id)
  const hasSnapshot = (id: string = leader.id) => {
    return [...cluster.diskOf(id).files.keys()].some((name) => name.endsWith('.snap'))
  }
  return { cluster, leader, disk, hasSnapshot }
}

test('a leader hands over, then takes a snapshot, and starts from it', async () => {
  const cluster = await Cluster.start(3, {}, 0)
  const roles: string[] = []
  for (const id of Object.keys(cluster.addresses)) {
    const settings = settingsOf()
    const server = await cluster.open(id, settings)
    const snapshot = settings.stateMachine.snapshot.bind(settings.stateMachine)
    settings.stateMachine.snapshot = () => {
      roles.push(server.status().role)
      return snapshot()
    }
  }
  const leader = await cluster.leader()
  for (let done = 0; done < 20; done++) await leader.propose({ add: 1 })
  const { lastApplied } = leader.status()
  await cluster.close(leader.id)
  expect(roles).toEqual(['follower'])
  const restarted = await cluster.open(leader.id, settingsOf())
  expect(restarted.status().snapshotIndex).toBeGreaterThanOrEqual(lastApplied)
  expect(await restarted.propose({ add: 1 })).toBe(21)
})

test('a member that is elected during its snapshot hands over too', async () => {
  const all = [settingsOf(), settingsOf(), settingsOf()]
  const unused = [...all]
  const { cluster, leader } = await filled(3, 20, () => unused.shift() ?? settingsOf())
  const [id, at] = leader.id === 'a' ? (['b', 1] as const) : (['a', 0] as const)
  const follower = cluster.running.get(id) as CounterServer
  const elected: string[] = []
  for (const server of cluster.running.values()) {
    server.on('role', ({ role }) => role === 'leader' && elected.push(server.id))
  }
  const snapshot = vi.fn(function* () {
    while (follower.status().role !== 'leader') yield snapshotPause
  })
  Object.assign(all[at]?.stateMachine as Counter, { snapshot })
  await cluster.sleep(100)
  const closed = cluster.close(id)
  await cluster.waitFor('the snapshot', () => snapshot.mock.calls.length > 0)
  // The transfer does not last, so its result does not matter.
  cluster
    .admin()
    .transferLeadership(id)
    .catch(() => {})
  await closed
  expect(elected.slice(0, 2).map((one) => one === id)).toEqual([true, false])
})

test.each([
  ['a short log', 1, () => settingsOf()],
  ['a log that is short beside the state', 20, () => settingsOf(100_000)],
  ['a state machine of the program', 20, () => settingsOf(100, false)],
])('with %s, a member takes none', async (_, commands, settings) => {
  const { cluster, hasSnapshot } = await filled(1, commands, settings)
  await cluster.close('a')
  expect(hasSnapshot()).toBe(false)
})

test.each([
  [64, 1],
  [65, 0],
])('with a state of %i MiB, a member takes %i', async (sizeMiB, count) => {
  const cluster = await Cluster.start(1, {}, 0)
  const settings = settingsOf(sizeMiB * 2 ** 20)
  const server = await cluster.open('a', settings)
  const command = { add: 1, padding: 'x'.repeat(900_000) }
  for (let done = 0; done < 20; done++) await server.propose(command)
  const snapshot = vi.spyOn(settings.stateMachine, 'snapshot')
  await cluster.close('a')
  expect(snapshot).toHaveBeenCalledTimes(count)
})

test('with a full disk, a member takes none', async () => {
  const all: ReturnType<typeof settingsOf>[] = []
  const { cluster, leader } = await filled(3, 1, () => {
    all.push(settingsOf())
    return all.at(-1) as ReturnType<typeof settingsOf>
  })
  const [id, settings] = leader.id === 'a' ? (['b', all[1]] as const) : (['a', all[0]] as const)
  const follower = cluster.running.get(id) as CounterServer
  const command = { add: 1, padding: 'x'.repeat(1000) }
  cluster.diskOf(id).fill(30_000, false)
  while (follower.status().disk !== 'full') await leader.propose(command)
  // The member takes a snapshot at once to free space, and its last segment still has room.
  await cluster.sleep(100)
  await leader.propose(command)
  await cluster.sleep(100)
  const snapshot = vi.spyOn(settings?.stateMachine as Counter, 'snapshot')
  expect(follower.status()).toMatchObject({
    disk: 'full',
    lastApplied: leader.status().lastApplied,
  })
  await cluster.close(id)
  expect(snapshot).not.toHaveBeenCalled()
})

test('a follower takes one, but no member does while another one is down', async () => {
  const { cluster, leader, hasSnapshot } = await filled(3)
  const follower = leader.id === 'a' ? 'b' : 'a'
  await cluster.close(follower)
  await leader.propose({ add: 1 })
  await cluster.sleep(100)
  await cluster.close(leader.id)
  expect([hasSnapshot(follower), hasSnapshot(leader.id)]).toEqual([true, false])
})

test('a slow disk delays the closing by two seconds at most', async () => {
  const { cluster, leader, disk, hasSnapshot } = await filled(1)
  const begun = () => [...disk.files.keys()].some((name) => name.startsWith('snapshot'))
  const closed = cluster.close('a')
  while (!begun()) await cluster.sleep(0.1)
  disk.isHung = true
  await cluster.sleep(2050)
  expect([leader.status().role, hasSnapshot()]).toEqual(['stopped', false])
  disk.unhang()
  await closed
})

test('a member that is killed at any moment of its closing loses nothing', async () => {
  const outcomes = new Set<boolean>()
  for (let ms = 0; ms < 20; ms += 1) {
    const { cluster, hasSnapshot } = await filled(1)
    void cluster.close('a')
    await cluster.sleep(ms)
    cluster.kill('a')
    await cluster.sleep(1)
    outcomes.add(hasSnapshot())
    const restarted = await cluster.open('a', settingsOf())
    expect(await restarted.propose({ add: 1 }), `after ${ms} ms`).toBe(21)
    cluster.kill('a')
  }
  expect(outcomes).toEqual(new Set([false, true]))
})

test('a snapshot that is in progress at the close is finished', async () => {
  const settings = { ...settingsOf(), snapshots: { logBytesMin: 500, logGrowth: 1 } }
  const { cluster, leader, disk, hasSnapshot } = await filled(1, 0, () => settings)
  const snapshot = settings.stateMachine.snapshot.bind(settings.stateMachine)
  settings.stateMachine.snapshot = function* () {
    for (let part = 0; part < 4; part++) yield new Uint8Array(300_000)
    yield* snapshot()
  }
  while (!disk.files.has('snapshot-own.tmp')) await leader.propose({ add: 1 })
  expect(hasSnapshot()).toBe(false)
  disk.isHung = true
  const closed = cluster.close('a')
  await cluster.sleep(500)
  disk.unhang()
  await closed
  expect(hasSnapshot()).toBe(true)
})

test.each([
  [99, false],
  [1000, true],
])('with %i free bytes for a state of 100, a snapshot is taken: %s', async (bytes, isTaken) => {
  const { cluster, hasSnapshot } = await filled(1)
  using _free = vi.spyOn(SmallFiles.prototype, 'freeBytes').mockReturnValue(bytes)
  await cluster.close('a')
  expect(hasSnapshot()).toBe(isTaken)
})
