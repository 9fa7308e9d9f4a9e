/** Data directories in etcd's format, with the ends of logs that are hard to get from etcd. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ByteWriter } from 'kontiki/internal/base/byte-writer.js'
import { SessionMachine } from 'kontiki/internal/consensus/state-machine/index.js'
import { everyKey, StoreMachine } from 'kontiki/internal/store/machine/index.js'
import { expect, onTestFinished, test } from 'vitest'
import { decode } from '../../src/etcd/protocol/messages.ts'
import { sendSnapshot } from '../../src/etcd/services/snapshots.ts'
import { type EtcdDirectory, openEtcdDirectory } from '../../src/etcd-data/index.ts'
import { crc32c } from '../../src/etcd-data/wal.ts'

type Value = number | string | Uint8Array

/** Encodes protobuf fields by their numbers. */
function message(fields: Readonly<Record<number, Value | readonly Value[]>>): Uint8Array {
  const writer = new ByteWriter()
  for (const [field, values] of Object.entries(fields)) {
    for (const value of [values].flat()) {
      if (typeof value === 'number') writer.number(8 * Number(field)).number(value)
      else writer.number(8 * Number(field) + 2).bytes(Buffer.from(value))
    }
  }
  return writer.finish()
}

type WalRecord = readonly [type: number, data: Uint8Array]

function request(index: number, field: number, fields: Record<number, Value>, term = 1): WalRecord {
  return [2, message({ 2: term, 3: index, 4: message({ [field]: message(fields) }) })]
}

function put(index: number, key: string, term = 1): WalRecord {
  return request(index, 4, { 1: key, 2: 'x'.repeat(1100) }, term)
}

function change(index: number, type: number, id: number, addresses?: string): WalRecord {
  const peerURLs = addresses?.split(',').map((address) => `https://${address}`)
  const member = JSON.stringify({ peerURLs })
  return [2, message({ 1: 1, 2: 1, 3: index, 4: message({ 2: type, 3: id, 4: member }) })]
}

function walOf(...records: readonly WalRecord[]): Buffer {
  let checksum = 0
  const frames = [[1, message({ 1: 1, 2: 99 })] as const, ...records].flatMap(([type, data]) => {
    checksum = crc32c(data, checksum)
    const record = message({ 1: type, 2: checksum, 3: data })
    const padding = -record.length & 7
    const frame = Buffer.alloc(8)
    frame.writeUInt32LE(record.length)
    frame[7] = padding && 0x80 | padding
    return [frame, record, Buffer.alloc(padding)]
  })
  return Buffer.concat([...frames, Buffer.alloc(4096)])
}

/** The database has applied 10 entries. Its member 3 belongs to an earlier cluster. */
async function open(wal: Buffer, tree = '', firstLearner = 4n): Promise<EtcdDirectory> {
  const folder = mkdtempSync(join(tmpdir(), 'etcd-data-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const snap = join(folder, 'member', 'snap')
  mkdirSync(snap, { recursive: true })
  const blobs: Uint8Array[] = []
  const write = (bytes: Uint8Array) => blobs.push(decode('SnapshotResponse', bytes).blob) > 0
  const members = [1n, 2n, 3n].map((id) => {
    return { id, name: '', address: `h:${id}`, isLearner: id >= firstLearner }
  })
  await sendSnapshot(new StoreMachine(), 10, { write, drained: async () => {} }, members)
  writeFileSync(join(snap, 'db'), Buffer.concat(blobs.slice(0, -1)))
  const snapshot = message({ 1: tree, 2: message({ 1: message({ 1: [1, 2] }), 2: 5 }) })
  const name = '0000000000000000-0000000000000000'
  writeFileSync(join(snap, `${name}.snap`), message({ 1: crc32c(snapshot, 0), 2: snapshot }))
  writeFileSync(join(folder, `${name}.wal`), wal)
  const directory = openEtcdDirectory(folder, folder, { quotaBytes: 5e9 })
  onTestFinished(() => directory.close())
  return directory
}

async function storeAfter(wal: Buffer) {
  const store = new StoreMachine()
  new SessionMachine(store).restore((await open(wal)).content())
  const stats = store.describe()
  const keys = store.page(everyKey, stats.revision, 100).map(({ key }) => `${Buffer.from(key)}`)
  return { ...stats, keys }
}

test('the checksum has the check value of CRC-32C', () => {
  expect(crc32c(Buffer.from('6789'), crc32c(Buffer.from('12345'), 0))).toBe(0xe3069283)
})

test('entries after the database are applied, unless a later leader replaced them', async () => {
  const wal = walOf(put(10, 'applied'), put(11, 'a'), put(12, 'b'), put(13, 'c'), put(12, 'd', 2))
  expect(await storeAfter(wal)).toMatchObject({ keys: ['a', 'd'], revision: 3 })
  expect(await open(wal)).toMatchObject({ last: { term: 2, index: 12 }, clusterId: 99n })
})

test('deletions, leases and compactions are applied, and logins are skipped', async () => {
  const wal = walOf(
    request(11, 8, { 1: 60, 2: 7 }),
    request(12, 4, { 1: 'leased', 3: 7 }),
    request(13, 1012, { 1: 'root' }),
    put(14, 'deleted'),
    request(15, 5, { 1: 'deleted' }),
    request(16, 9, { 1: 7 }),
    request(17, 8, { 1: 60, 2: 8 }),
    request(18, 7, { 1: 3 }),
  )
  const expected = { keys: [], revision: 5, compactRevision: 3, leases: 1 }
  expect(await storeAfter(wal)).toMatchObject(expected)
})

test('the store has the quota of the flags, with or without later entries', async () => {
  for (const index of [10, 11]) {
    expect(await storeAfter(walOf(put(index, 'a')))).toMatchObject({ quotaBytes: 5e9 })
  }
})

test('during the alarm NOSPACE, only requests that need no space are applied', async () => {
  const alarm = (index: number, action: number, member: number) => {
    return request(index, 10, { 1: action, 2: member, 3: 1 })
  }
  const wal = walOf(
    put(11, 'deleted'),
    alarm(12, 1, 1),
    alarm(13, 1, 2),
    put(14, 'refused'),
    request(15, 8, { 1: 60, 2: 7 }),
    request(16, 6, {
      3: message({ 2: message({ 1: 'refused too' }) }),
      2: message({ 3: message({ 1: 'deleted' }) }),
    }),
    request(17, 6, { 2: message({ 3: message({ 1: 'deleted' }) }) }),
    alarm(18, 2, 1),
    put(19, 'still refused'),
    alarm(20, 2, 2),
    put(21, 'kept'),
  )
  expect(await storeAfter(wal)).toMatchObject({ keys: ['kept'], revision: 4, leases: 0 })
})

test.each([
  ['a change of users or roles', request(11, 1100, { 1: 'new' })],
  ['the alarm CORRUPT', request(11, 10, { 1: 1, 3: 2 })],
  ['an unknown request (12)', request(11, 12, {})],
  ['a snapshot or a gap', put(12, 'late')],
  ['a snapshot or a gap', [5, message({ 1: 20, 2: 1 })] as const],
])('a log with %s after the database is refused, with the remedy', async (problem, record) => {
  const remedy = 'which its database lacks; nothing was imported: start etcd again'
  await expect(storeAfter(walOf(record))).rejects.toThrow(`has ${problem}, ${remedy}`)
})

test('a partly written last record is left out, and other damage is refused', async () => {
  const wal = () => walOf(put(11, 'a'), put(12, 'b'))
  expect((await storeAfter(wal().fill(0, 1536, 2048))).keys).toEqual(['a'])
  expect((await storeAfter(wal().subarray(0, 2000))).keys).toEqual(['a'])
  for (const damaged of [wal().fill(1, 600, 601), wal().fill(0, 0, 8), wal().fill(9, 5, 6)]) {
    await expect(open(damaged)).rejects.toThrow(/\.wal is damaged at byte/)
  }
})

test('the members are those of Raft, after the changes that etcd accepts', async () => {
  const { members } = await open(
    walOf(
      change(8, 0, 4, 'rejected:1'),
      change(11, 0, 5, 'h:1'),
      change(12, 3, 6, 'h:6'),
      change(13, 0, 6),
      change(14, 1, 2),
      change(15, 2, 1, 'moved:1'),
      change(16, 3, 7, 'h:2'),
    ),
  )
  expect(members).toMatchObject([
    { id: 1n, address: 'moved:1', isLearner: false },
    { id: 6n, address: 'h:6', isLearner: false },
    { id: 7n, address: 'h:2', isLearner: true },
  ])
})

/** Returns the tree of a snapshot in which the members 1 and 2 have these peer URLs. */
function treeOf(...urls: readonly string[][]): string {
  const nodes = urls.map((peerURLs, at) => {
    return [at + 1, { Children: { raftAttributes: { Value: JSON.stringify({ peerURLs }) } } }]
  })
  const members = { Children: Object.fromEntries(nodes) }
  return JSON.stringify({ Root: { Children: { 0: { Children: { members } } } } })
}

test.each([
  [
    'of a member that is removed later',
    [change(6, 0, 4, 'h:4'), change(7, 2, 2, 'h:4'), change(8, 1, 4)],
  ],
  ['that is the second one of a member', [change(7, 2, 2, 'second:1')]],
  ['beside a free one', [change(11, 2, 2, 'free:1,h:1')]],
])('an update to a URL %s stays rejected', async (_, changes) => {
  const tree = treeOf(['http://h:1', 'http://second:1'], ['http://h:2'])
  const { members } = await open(walOf(...changes), tree)
  expect(members.map(({ address }) => address)).toEqual(['h:1', 'h:2'])
})

test('without the earlier URLs of the members, the database decides on an update', async () => {
  const { members } = await open(walOf(change(7, 2, 2, 'removed:1')))
  expect(members.map(({ address }) => address)).toEqual(['h:1', 'h:2'])
})

test('a learner beyond --max-learners stays rejected', async () => {
  const { members } = await open(walOf(change(11, 3, 6, 'h:6'), change(12, 3, 7, 'h:7')))
  expect(members.map(({ id }) => id)).toEqual([1n, 2n, 6n])
})

test('promotions and new addresses count, which the database of etcd 3.5 lacks', async () => {
  const folder = (Children: object) => ({ Children })
  const raftAttributes = { Value: '{"peerURLs":["https://moved:2"]}' }
  const members = folder({ 2: folder({ raftAttributes }) })
  const tree = JSON.stringify({ Root: folder({ 0: folder({ members }), 1: folder({}) }) })
  const wal = walOf(change(6, 3, 3, 'h:3'), change(7, 0, 3), change(8, 2, 1, 'moved:1'))
  expect(await open(wal, tree, 2n)).toMatchObject({
    members: [1n, 2n, 3n].map((id) => {
      return { id, address: id === 3n ? 'h:3' : `moved:${id}`, isLearner: false }
    }),
    hasV2Keys: false,
  })
})

test.each([
  ['PUT', 6, true],
  ['QGET', 6, false],
  // The snapshot of entry 5 has no keys, so this one has been deleted.
  ['PUT', 5, false],
])('a request %s of API version 2 in entry %i counts as a key: %s', async (method, index, has) => {
  const wal = walOf([2, message({ 2: 1, 3: index, 4: message({ 2: method, 3: '/1/color' }) })])
  expect((await open(wal)).hasV2Keys).toBe(has)
})
