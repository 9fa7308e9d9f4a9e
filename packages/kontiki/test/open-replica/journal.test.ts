/** The journal opens after a crash at any call of its storage, and reads its first format. */
import { expect, test } from 'vitest'
import { turn } from '../../../../test/harness/waiting.ts'
import { Journal } from '../../src/api/open-replica/journal.ts'
import { JournalPorts } from '../../src/api/open-replica/journal-ports.ts'
import { crc32 } from '../../src/base/crc32.ts'
import { type Entry, entry, snapshot } from '../../src/consensus/raft/index.ts'
import { memoryStorage, type ReplicaStorage } from '../../src/replica.ts'
import { Cluster } from './cluster.ts'
import firstFormat from './storage-format-1.json' with { type: 'json' }

const identity = { id: 'a', clusterId: '', incarnation: 7 }
const none = new Uint8Array()

function batch(term: number, first: number, count: number, truncates = false) {
  const entries: Entry[] = Array.from({ length: count }, (_, at) => {
    return entry(first + at, term, 'command', Uint8Array.of(at))
  })
  return { currentTerm: term, votedFor: 'b', truncateFrom: truncates ? first : null, entries }
}

function snapshotOf(lastIndex: number, lastTerm: number, size: number) {
  const content = new Uint8Array(size).fill(lastIndex)
  return [snapshot(lastIndex, lastTerm, none, size, crc32(content, 0)), [content]] as const
}

const [received, pieces] = snapshotOf(20, 3, 10)

/** Each step, with the logs that a crash in it may leave. The last log is that after the step. */
const steps: [(journal: Journal) => Promise<void>, string[]][] = [
  [(journal) => journal.save([batch(1, 1, 3)], []), ['0:', '0:111']],
  [(journal) => journal.save([batch(1, 4, 1)], []), ['0:1111']],
  [(journal) => journal.save([batch(1, 5, 1)], []), ['0:11111']],
  [(journal) => journal.save([batch(2, 3, 2, true)], []), ['0:111', '0:1122']],
  [(journal) => journal.save([batch(2, 5, 1)], []), ['0:11222']],
  [(journal) => journal.save([batch(2, 5, 2, true)], []), ['0:1122', '0:112222']],
  [(journal) => journal.saveSnapshot(...snapshotOf(5, 2, 300_000), 'own', () => false), ['5:2']],
  [
    (journal) => journal.save([{ ...batch(3, 21, 1), snapshot: received }], pieces),
    ['20:', '20:3'],
  ],
]

/** From the write with this number on, all fail. A torn `deleteLog` deletes its first record. */
function crashing(storage: ReplicaStorage, writesLeft: number, isTorn: boolean): ReplicaStorage {
  const write = (action: () => unknown, tear = () => {}) => {
    if (writesLeft-- > 0) return void action()
    if (isTorn) tear()
    throw new Error('crash')
  }
  return {
    ...storage,
    set: (key, value) => write(() => storage.set(key, value)),
    delete: (key) => write(() => storage.delete(key)),
    appendLog: (index, bytes) => write(() => storage.appendLog(index, bytes)),
    deleteLog: (first, last) => {
      write(
        () => storage.deleteLog(first, last),
        () => storage.deleteLog(first, first),
      )
    },
  }
}

test.each([true, false])('a crash at any write leaves a valid log (torn: %s)', async (isTorn) => {
  for (let [writes, hasCrashed] = [1, true]; hasCrashed; writes++) {
    const storage = memoryStorage()
    const journal = new Journal(crashing(storage, writes, isTorn), identity)
    await journal.open()
    let allowed: string[] = []
    for (const [step, logs] of steps) {
      hasCrashed = await step(journal).then(
        () => false,
        () => true,
      )
      allowed = hasCrashed ? [...allowed, ...logs] : logs.slice(-1)
      if (hasCrashed) break
    }
    for (const start of ['first', 'second']) {
      const reopened = new Journal(storage, identity)
      const terms = (await reopened.open()).entries.map(({ term }) => term).join('')
      const log = `${reopened.state.snapshot?.lastIndex ?? 0}:${terms}`
      expect(allowed, `the ${start} start after ${writes} writes`).toContain(log)
      allowed = [log]
    }
    if (hasCrashed) continue
    expect(await storage.readLog(1)).toMatchObject([{ index: 21 }])
    expect(await storage.get('snapshot-1-0')).toBeUndefined()
  }
})

test('entries survive a restart after a truncation that deletes no record', async () => {
  const storage = memoryStorage()
  const journal = new Journal(storage, identity)
  await journal.open()
  await journal.save([batch(1, 1, 3)], [])
  await journal.save([batch(2, 3, 2, true)], [])
  const { entries } = await new Journal(storage, identity).open()
  expect(entries.map(({ term }) => term)).toEqual([1, 1, 2, 2])
})

test('a vote is stored, also in a term that is stored already', async () => {
  const storage = memoryStorage()
  const journal = new Journal(storage, identity)
  await journal.open()
  await journal.save([{ ...batch(1, 1, 0), votedFor: null }], [])
  await journal.save([batch(1, 1, 0)], [])
  const reopened = new Journal(storage, identity)
  await reopened.open()
  expect(reopened.state).toMatchObject({ currentTerm: 1, votedFor: 'b' })
})

test('an own snapshot waits until its entries are in the stored log', async () => {
  const journal = new Journal(memoryStorage(), identity)
  let durableIndex = 0
  const parts = { journal, soon: queueMicrotask, durableIndex: () => durableIndex, failed() {} }
  const ports = new JournalPorts(parts, await journal.open())
  const writer = ports.begin('own', { lastIndex: 2, lastTerm: 1, configuration: none })
  const published = new Promise((resolve) => writer.publish(resolve))
  await turn()
  expect(journal.state.snapshot).toBeNull()
  ports.save([batch(1, 1, 2)], () => {
    durableIndex = 2
  })
  await published
  expect(journal.state.snapshot).toMatchObject({ lastIndex: 2 })
})

test('a snapshot that is abandoned between its parts leaves the log', async () => {
  const storage = memoryStorage()
  const journal = new Journal(storage, identity)
  await journal.open()
  await journal.save([batch(1, 1, 3)], [])
  let checks = 0
  await journal.saveSnapshot(...snapshotOf(2, 1, 600_000), 'own', () => ++checks > 1)
  expect((await new Journal(storage, identity).open()).entries).toHaveLength(3)
})

test('a storage in the first format opens, with its snapshot and its log', async () => {
  const storage = memoryStorage()
  for (const [key, hex] of Object.entries(firstFormat.values)) {
    await storage.set(key, Buffer.from(hex, 'hex'))
  }
  for (const [index, hex] of Object.entries(firstFormat.log)) {
    await storage.appendLog(Number(index), Buffer.from(hex, 'hex'))
  }
  const a = await new Cluster().open('a', { voters: ['a'], storage })
  expect(a.status().snapshotIndex).toBeGreaterThan(0)
  expect(await a.query(null)).toEqual(['1', '2', '3', '4', '5'])
})
