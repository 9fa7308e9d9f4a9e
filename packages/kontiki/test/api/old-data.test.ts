/** A cluster that is made from old data first skips its log indexes, in simulated time. */
import { describe, expect, test } from 'vitest'
import { value } from '../../../../test/harness/machines.ts'
import { DiskSession } from '../../../testing/src/sim/disk/session.ts'
import { crc32 } from '../../src/base/crc32.ts'
import { Random } from '../../src/base/random.ts'
import { backupMark } from '../../src/cluster/member/index.ts'
import {
  emptyConfiguration,
  encodeConfiguration,
  entry,
  makeConfiguration,
  snapshot,
} from '../../src/consensus/raft/index.ts'
import {
  incarnationOfLog,
  openSegmentedLog,
  type SegmentedLog,
  writeClusterRecord,
} from '../../src/consensus/storage/index.ts'
import type { CounterServer } from './servers.ts'
import { Cluster } from './simulated.ts'
import { Ledgers } from './simulated-ledgers.ts'

function call(operation: (done: (error: Error | null) => void) => void): Promise<void> {
  return new Promise((resolve, reject) => operation((error) => (error ? reject(error) : resolve())))
}

/** Opens the log of a stopped server, as the commands of an operator do. */
function openLog(cluster: Cluster, serverId: string, incarnation?: number) {
  const disk = new DiskSession(cluster.diskOf(serverId), (_, callback) => queueMicrotask(callback))
  const log: SegmentedLog = openSegmentedLog(disk, {
    ...{ identity: { serverId, servers: [] }, incarnation, checksum: crc32, soon: queueMicrotask },
    ...{ random: new Random(serverId), segmentBytes: 64 * 1024, reserveBytes: 0 },
    boundsTerms: disk.list().includes('terms.json'),
  })
  return { disk, log, recovered: log.recover() }
}

/** Stops all servers, and makes a the only member, like `kontiki recover`. Returns the index. */
async function recover(cluster: Cluster): Promise<number> {
  for (const id of [...cluster.running.keys()]) await cluster.close(id)
  const { log, recovered } = openLog(cluster, 'a')
  const addresses = new Map([['a', cluster.addresses.a as string]])
  const incarnations = new Map([['a', incarnationOfLog(log.logId)]])
  const alone = encodeConfiguration(makeConfiguration(['a'], null, [], addresses, incarnations))
  const index = (recovered.entries.at(-1)?.index ?? recovered.snapshot?.lastIndex ?? 0) + 1
  const currentTerm = recovered.currentTerm + 1
  const entries = [entry(index, currentTerm, 'configuration', alone)]
  await call((done) =>
    log.save([{ currentTerm, votedFor: 'a', truncateFrom: null, entries }], done),
  )
  await call((done) => log.close(done))
  return index
}

describe('a recovered server', () => {
  async function recovered(hasSnapshot = true) {
    const cluster = await Cluster.start(1)
    const a = cluster.running.get('a') as CounterServer
    await a.propose({ add: 1 })
    if (hasSnapshot) await cluster.admin().takeSnapshot(a.address)
    await a.propose({ add: 10 })
    return { cluster, lastIndex: await recover(cluster) }
  }

  test.each([false, true])('applies its log, and skips once (snapshot: %s)', async (has) => {
    const { cluster, lastIndex } = await recovered(has)
    const a = await cluster.open('a')
    expect(await a.propose({ add: 100 })).toBe(111)
    const { snapshotIndex } = a.status()
    expect(snapshotIndex).toBeGreaterThan(lastIndex + 1000)
    await cluster.close('a')
    const again = await cluster.open('a')
    expect([await again.query(value), again.status().snapshotIndex]).toEqual([111, snapshotIndex])
  })

  test('loses nothing if it is killed at any moment of the skip', async () => {
    const { cluster, lastIndex } = await recovered()
    const image = cluster.diskOf('a').copy()
    const wasSkipped = new Set<boolean>()
    for (let ms = 0; ms < 24; ms += 1.5) {
      cluster.diskOf('a').putBack(image)
      const killed = await cluster.open('a')
      await cluster.sleep(ms)
      wasSkipped.add(killed.status().lastLogIndex > lastIndex)
      cluster.kill('a')
      const a = await cluster.open('a')
      expect(await a.query(value), `after ${ms} ms`).toBe(11)
      expect(a.status().lastLogIndex).toBeGreaterThan(lastIndex + 1000)
      cluster.kill('a')
    }
    expect(wasSkipped).toEqual(new Set([false, true]))
  })

  test('stops if a write fails, and skips at its next start', async () => {
    const { cluster, lastIndex } = await recovered()
    const failing = await cluster.open('a')
    cluster.diskOf('a').failuresToCome = 1
    const error = await new Promise<Error>((resolve) => failing.on('error', resolve))
    expect(error.message).toMatch(/^cannot skip the log indexes of the old cluster: .*EIO/)
    await cluster.sleep(100)
    const a = await cluster.open('a')
    expect(await a.query(value)).toBe(11)
    expect(a.status().lastLogIndex).toBeGreaterThan(lastIndex + 1000)
  })

  test('applies the entries that the files of its on-disk state machine lack', async () => {
    const ledgers = await Ledgers.start()
    await ledgers.add(2)
    const lastIndex = await recover(ledgers.cluster)
    const { lines } = ledgers.filesOf('a')
    const all = [...lines]
    lines.length = 3
    await ledgers.open('a')
    const { snapshotIndex } = (await ledgers.cluster.leader()).status()
    expect(snapshotIndex).toBeGreaterThan(lastIndex + 1000)
    expect(ledgers.filesOf('a').lines).toEqual(all)
    await ledgers.add(1)
    await ledgers.reach(6)
  })
})

test('members that were restored at different times all skip to the highest index', async () => {
  const cluster = await Cluster.start(3, {}, 0)
  const source = await cluster.open('a', { servers: { a: cluster.addresses.a as string } })
  await source.propose({ add: 7 })
  await cluster.admin().takeSnapshot(source.address)
  await cluster.close('a')
  const original = openLog(cluster, 'a').log
  const content = [...original.snapshots.open().readAll()].map((piece) => piece.slice())
  await call((done) => original.close(done))
  cluster.diskOf('a').wipe()
  const configuration = encodeConfiguration(emptyConfiguration)
  for (const [id, lastIndex] of Object.entries({ a: 2000, b: 3000, c: 1000 })) {
    const { disk, log } = openLog(cluster, id, lastIndex)
    const writer = log.snapshots.begin('received', { lastIndex, lastTerm: 1, configuration })
    for (const piece of content) await call((done) => writer.append(piece, done))
    await call((done) => writer.finish(done))
    const saved = snapshot(lastIndex, 1, configuration, writer.size, writer.checksum)
    const batch = { currentTerm: 1, votedFor: null, truncateFrom: null, entries: [] }
    await call((done) => log.save([{ ...batch, snapshot: saved }], done))
    await call((done) => log.close(done))
    const record = { clusterId: '', founders: null, backup: backupMark('0abc', 0, lastIndex) }
    writeClusterRecord(disk, log.logId, record, crc32)
  }
  for (const id of ['a', 'b', 'c']) await cluster.open(id)
  for (const server of cluster.running.values()) {
    expect([await server.query(value), server.status().snapshotIndex]).toEqual([7, 3000])
  }
})
