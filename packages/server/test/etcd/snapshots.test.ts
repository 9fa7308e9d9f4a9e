/** Snapshots in the format of etcd, written and read without etcd. */
import { createHash } from 'node:crypto'
import { SessionMachine } from 'kontiki/internal/consensus/state-machine/index.js'
import {
  encodeStoreRequest,
  everyKey,
  expiryFeature,
  StoreMachine,
} from 'kontiki/internal/store/machine/index.js'
import { expect, test } from 'vitest'
import { type BoltNode, type Buckets, layOut, writeBolt } from '../../src/etcd/protocol/bbolt.ts'
import { decode, encode } from '../../src/etcd/protocol/messages.ts'
import { EtcdSnapshot, sendSnapshot } from '../../src/etcd/services/snapshots.ts'

function put(machine: StoreMachine, name: string, bytes: number, leaseId = 0n): void {
  const [key, value] = [Buffer.from(name), Buffer.alloc(bytes, name)]
  machine.execute({ kind: 'put', key, value, leaseId, withPrevious: false }, 1)
}

/** Returns a store with leases, deletions, a compaction, and then this many puts. */
function storeWith(puts: number): StoreMachine {
  const machine = new StoreMachine()
  for (const leaseId of [7n, -7n]) {
    machine.execute({ kind: 'grantLease', leaseId, ttlSeconds: 60 }, 1)
  }
  for (const name of ['a', 'a', 'b']) put(machine, name, 1, -7n)
  machine.execute({ kind: 'delete', keys: everyKey, withPrevious: false }, 1)
  machine.execute({ kind: 'compact', revision: 3 }, 1)
  for (let at = 0; at < puts; at++) put(machine, `key ${at % 100}`, 20 * at, 7n)
  return machine
}

async function save(machine: StoreMachine, drained = async () => {}): Promise<Buffer> {
  const blobs: Uint8Array[] = []
  const write = (bytes: Uint8Array) => blobs.push(decode('SnapshotResponse', bytes).blob) > 0
  await sendSnapshot(machine, 12, { write, drained })
  return Buffer.concat(blobs)
}

function open(bytes: Buffer): EtcdSnapshot {
  const read = (position: number, length: number) => bytes.subarray(position, position + length)
  return new EtcdSnapshot({ name: 'file', size: bytes.length, read })
}

function restore(bytes: Buffer): StoreMachine {
  const machine = new StoreMachine()
  new SessionMachine(machine).restore(open(bytes).content())
  return machine
}

function sha256(bytes: Buffer): Buffer {
  return createHash('sha256').update(bytes).digest()
}

const withHash = (bytes: Buffer): Buffer => Buffer.concat([bytes, sha256(bytes)])
const stateOf = (machine: StoreMachine): Buffer => sha256(Buffer.concat([...machine.snapshot()]))

test('an empty store is restored', async () => {
  expect(stateOf(restore(await save(new StoreMachine())))).toEqual(stateOf(new StoreMachine()))
})

test('keys that expire get leases with their remaining time', async () => {
  const machine = new StoreMachine()
  machine.features.activate({ version: 1, names: [expiryFeature] })
  machine.expiryClock.wallClock = Date.now
  const taken = 1n << 62n
  machine.execute({ kind: 'grantLease', leaseId: taken, ttlSeconds: 5 }, 1)
  const hours = { a: 2, b: 24 }
  for (const [name, count] of Object.entries(hours)) {
    const [key, ttlMs] = [Buffer.from(name), count * 3_600_000]
    const command = { kind: 'put', key, value: key, leaseId: 0n, withPrevious: false } as const
    const bytes = machine.stamped(encodeStoreRequest({ ...command, ttlMs }))
    machine.apply(bytes, { term: 1, index: 1 })
  }
  put(machine, 'stays', 1)
  const leases = [...restore(await save(machine)).leases()]
  expect(
    leases.map(({ keys, ttlSeconds }) => [[...(keys ?? [])], Math.round(ttlSeconds / 3600)]),
  ).toEqual([
    [[], 0],
    [['a'], 2],
    [['b'], 24],
  ])
})

test('a snapshot has the state of its start, while the store changes in other turns', async () => {
  const machine = storeWith(400)
  const before = stateOf(machine)
  let turns = 0
  const change = (): void => {
    put(machine, `key ${turns++ % 100}`, 30_000)
    machine.execute({ kind: 'compact', revision: machine.describe().revision }, 1)
    next = setImmediate(change)
  }
  let next = setImmediate(change)
  const bytes = await save(machine).finally(() => clearImmediate(next))
  expect(turns).toBeGreaterThan(bytes.length / 65_536)
  expect(stateOf(restore(bytes))).toEqual(before)
  expect(open(bytes).lastIndex).toBe(12)
})

test('a snapshot ends with its call', async () => {
  await expect(save(storeWith(0), () => Promise.reject(new Error('ended')))).rejects.toThrow(
    'ended',
  )
})

test('a revision that the tools of etcd have raised is restored', () => {
  const revision = Buffer.from('00000000000010005f0000000000000000', 'hex')
  const buckets: Buckets = {
    key: [{ key: revision, value: Buffer.alloc(0) }],
    meta: [{ key: Buffer.from('scheduledCompactRev'), value: revision }],
  }
  const pages = writeBolt(buckets, [...layOut(buckets)].at(-1) as BoltNode)
  const stats = restore(withHash(Buffer.concat([...pages]))).describe()
  expect(stats).toMatchObject({ revision: 4096, compactRevision: 4096, keys: 0 })
})

test('a database of etcd 3.6 has further fields, and keeps a compacted deletion', () => {
  const revision = Buffer.from('00000000000000095f0000000000000000', 'hex')
  const deletion = Buffer.concat([revision, Buffer.from('t')])
  const meta = {
    confState: '{"voters":[1]}',
    finishedCompactRev: revision,
    storageVersion: '3.6.0',
  }
  const buckets: Buckets = {
    key: [{ key: deletion, value: encode('KeyValue', { key: Buffer.from('a') }) }],
    // The id 7, 60 seconds, and a checkpoint of 20 seconds.
    lease: [{ key: Buffer.of(0, 0, 0, 0, 0, 0, 0, 7), value: Buffer.of(8, 7, 16, 60, 24, 20) }],
    meta: Object.entries(meta).map(([key, value]) => {
      return { key: Buffer.from(key), value: Buffer.from(value) }
    }),
  }
  const pages = writeBolt(buckets, [...layOut(buckets)].at(-1) as BoltNode)
  const stats = restore(Buffer.concat([...pages])).describe()
  expect(stats).toMatchObject({ revision: 9, compactRevision: 9, keys: 0, leases: 1 })
})

test('no node below a root has a single item', () => {
  const item = { key: Buffer.alloc(1300), value: Buffer.alloc(0) }
  for (let count = 2; count < 40; count++) {
    const nodes = [...layOut({ key: Array(count).fill(item) })].slice(0, -1)
    expect(nodes.filter(({ items }) => items.length < 2)).toEqual([])
  }
})

test('a database without a checksum has the same store as its snapshot', async () => {
  const bytes = await save(storeWith(3))
  expect(restore(bytes.subarray(0, -32)).describe()).toEqual(restore(bytes).describe())
})

test('files that are incomplete or changed are refused', async () => {
  const bytes = await save(storeWith(0))
  expect(() => restore(bytes.subarray(0, -31))).toThrow('file is damaged: it is incomplete')
  expect(() => restore(bytes.subarray(0, -32 - 4096))).toThrow('a page is missing')
  expect(() => restore(withHash(bytes.subarray(0, 16_384)))).toThrow('a page is missing')
  expect(() => restore(bytes.fill(1, 9000, 9001))).toThrow('file is damaged: its checksum is wrong')
})

test('a database that was damaged before its snapshot causes no other error', async () => {
  const good = (await save(storeWith(20))).subarray(0, -32)
  const problems = new Set<string>()
  for (let at = 0; at < good.length; at++) {
    // The headers of pages, and a part of the content.
    if (good[at] === 0 || (at % 4096 > 64 && at % 23 !== 0)) continue
    try {
      restore(withHash(Buffer.from(good).fill(0xff, at, at + 1)))
    } catch (error) {
      problems.add((error as Error).message)
    }
  }
  for (const problem of ['outside its page', 'wrong place', 'first pages', 'cannot be decoded']) {
    expect([...problems].join()).toContain(problem)
  }
  expect([...problems].filter((one) => !one.startsWith('file is damaged: '))).toEqual([])
})
