/** The calls and settings of `openReplica`, with real timers. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { until } from '../../../../test/harness/waiting.ts'
import {
  bytesCodecs,
  CommandRefused,
  memoryNetwork,
  memoryStorage,
  openReplica,
} from '../../src/replica.ts'
import { Cluster, List, type Settings } from './cluster.ts'

const alone = { voters: ['a'] }

describe('calls', () => {
  test('work on every member, and the state survives a restart of all', async () => {
    const cluster = new Cluster()
    const members = await cluster.start(() => ({ snapshots: { logEntriesMax: 5 } }))
    for (const member of members) await member.propose(member.id)
    for (const member of members) expect(await member.query(null)).toEqual(['a', 'b', 'c'])
    await until('a has a snapshot', () => members[0].status().snapshotIndex > 0)
    for (const member of members) await member.close()
    await expect(members[0].propose('x')).rejects.toMatchObject({ code: 'CLOSED' })
    const [a] = await cluster.start()
    expect(await a.propose('d')).toBe(4)
  })

  test('fail with the codes and outcomes of openServer', async () => {
    const stateMachine = new List()
    stateMachine.apply = () => {
      throw new CommandRefused('no')
    }
    const a = await new Cluster().open('a', { ...alone, stateMachine, messageBytesMax: 4096 })
    const outcome = 'notApplied'
    await expect(a.propose('x')).rejects.toMatchObject({ code: 'REFUSED', outcome, reason: 'no' })
    await expect(a.propose('x'.repeat(3000))).rejects.toMatchObject({ code: 'TOO_LARGE', outcome })
    const signal = AbortSignal.abort()
    await expect(a.query(null, { signal })).rejects.toMatchObject({ code: 'ABORTED', outcome })
    await expect(a.transferLeadership('z')).rejects.toMatchObject({ code: 'REFUSED', outcome })
  })

  test('let the caller and the state machine keep and change their bytes', async () => {
    const [network, storage] = [memoryNetwork(), memoryStorage()]
    const open = async (id: string, settings: object) => {
      let sum: Uint8Array | undefined
      const stateMachine = {
        apply: (command: Uint8Array) => {
          sum = sum?.fill((sum[0] ?? 0) + (command[0] ?? 0)) ?? command
          return sum
        },
        query: () => sum ?? new Uint8Array(),
        snapshot: () => (sum ? [sum.slice()] : []),
        restore: (chunks: Uint8Array[]) => {
          sum = chunks[0]
        },
      }
      const parts = { id, stateMachine, storage: memoryStorage(), transport: network.transport(id) }
      const member = await openReplica({ ...parts, codecs: bytesCodecs, ...settings })
      onTestFinished(() => member.close())
      return member
    }
    const settings = { timeoutMs: 60_000 }
    const sumOn = async (id: string) => {
      const learner = await open(id, { join: true })
      await a.addServer(id, { votes: false })
      const [sum] = await learner.query(new Uint8Array(), settings)
      await learner.close()
      return sum
    }
    let a = await open('a', { ...alone, storage })
    const buffer = new Uint8Array(1)
    const calls = [1, 2, 3].map((amount) => a.propose(buffer.fill(amount), settings))
    expect((await Promise.all(calls)).map(([sum]) => sum)).toEqual([1, 3, 6])
    expect(await sumOn('b'), 'from the log').toBe(6)
    await a.close()
    a = await open('a', { ...alone, storage, snapshots: { logEntriesMax: 1 } })
    await until('a has a snapshot', () => a.status().snapshotIndex > 5)
    await a.close()
    a = await open('a', { ...alone, storage })
    await a.propose(Uint8Array.of(4), settings)
    expect(await sumOn('c'), 'from the snapshot').toBe(10)
  })

  test('in a loop let timers run', async () => {
    const a = await new Cluster().open('a', alone)
    await a.ready()
    const calls = [
      () => a.propose('x'),
      () => a.query(null),
      () => a.query(null, { consistency: 'stale' }),
      () => a.removeServer('z'),
    ]
    for (const call of calls) {
      let hasRun = false
      setImmediate(() => {
        hasRun = true
      })
      for (let count = 0; count < 3; count++) await call()
      expect(hasRun).toBe(true)
    }
  })

  test('add a member by a large snapshot in small messages, let it lead, remove it', async () => {
    const cluster = new Cluster()
    const small = { messageBytesMax: 8192, snapshots: { logEntriesMax: 50 } }
    const [a, b] = await cluster.start(() => ({ ...small, raft: { trailingEntriesMax: 0 } }))
    await Promise.all(Array.from({ length: 120 }, () => b.propose('x'.repeat(6000))))
    await until('the snapshot has several parts', () => a.status().snapshotBytes > 256 * 1024)
    const d = await cluster.open('d', { ...small, join: true })
    await b.addServer('d')
    expect(await a.transferLeadership('d')).toMatchObject({ leaderId: 'd' })
    const { members } = await d.removeServer('d')
    expect(members.map(({ id }) => id)).toEqual(['a', 'b', 'c'])
    await d.close()
    const stateMachine = new List()
    await cluster.open('d', { join: true, stateMachine })
    expect(stateMachine.items.length).toBeGreaterThan(40)
    expect(cluster.hasWarned(/SEND_FAILED/)).toBe(false)
  })
})

test.each<[Settings | object, RegExp]>([
  [{ voters: undefined }, /^voters must be an array/],
  [{ voters: ['b'] }, /^id must be one of the voters \(b\)/],
  [{ voters: ['a', 'a'] }, /^voters must not repeat/],
  [{ voters: ['a', 'b c'] }, /^each of voters must be a name/],
  [{ voters: ['a'], join: true }, /^join must not be set together/],
  [{ storage: Promise.resolve(memoryStorage()) }, /^storage is a promise; await it/],
  [{ storage: {} }, /^storage must have a method get/],
  [{ stateMachine: Object.assign(new List(), { async apply() {} }) }, /method apply is async/],
  [{ transport: { send() {} } }, /^transport must have a method listen/],
  [{ stateMachine: {} }, /^stateMachine must have a method apply/],
  [{ dataDir: 'data' }, /^dataDir is no option of openReplica/],
  [{ messageBytesMax: 100 }, /^messageBytesMax must be a number from 4096/],
  [{ raft: { commandBytesMax: 2e6 } }, /^commandBytesMax must be 997952 at most/],
  [{ raft: { leaseClockDriftMax: 0.01 } }, /^leaseClockDriftMax must be left out/],
])('the settings %j are rejected', async (settings, message) => {
  await expect(new Cluster().open('a', settings)).rejects.toThrow(message)
})

test('a member does not start with a command in its log that it could not send', async () => {
  const cluster = new Cluster()
  const a = await cluster.open('a', alone)
  await a.propose('x'.repeat(5000))
  await a.close()
  const lowered = cluster.open('a', { ...alone, messageBytesMax: 4096 })
  await expect(lowered).rejects.toThrow(/^messageBytesMax is too low for entry/)
  expect(await (await cluster.open('a', alone)).propose('y')).toBe(2)
})

test('closing ends a change that has not begun, without a contradictory remark', async () => {
  const a = await new Cluster().open('a', alone)
  await a.ready()
  const failure = a.removeServer('z').catch((error) => error)
  await a.close()
  const expected = { code: 'CLOSED', outcome: 'notApplied', message: 'member a was closed' }
  expect(await failure).toMatchObject(expected)
})

describe('a new cluster', () => {
  test('waits for all its voters, and reports different lists', async () => {
    const cluster = new Cluster()
    const a = await cluster.open('a')
    await cluster.open('b')
    await cluster.open('c', { voters: ['a', 'c'] })
    await until('a warns', () => cluster.hasWarned(/^a OTHER_CLUSTER the setting voters must/))
    await until('a waits only for c', () => /reached c$/.test(a.status().cluster?.waiting ?? ''))
    const failure = { code: 'TIMEOUT', outcome: 'notApplied' }
    await expect(a.propose('x', { timeoutMs: 20 })).rejects.toMatchObject(failure)
  })
})
