/** `checkStorage` accepts correct storages, and names the rule that each wrong one breaks. */
import { expect, test } from 'vitest'
import {
  checkStorage,
  memoryStorage,
  type ReplicaStorage,
  type StorageRule,
} from '../../src/replica.ts'

type Change = (good: ReplicaStorage) => Partial<ReplicaStorage>

/** Returns an `open` for storages in memory, with some methods replaced. */
function opener(change: Change): (name: string) => ReplicaStorage {
  const storages = new Map<string, ReplicaStorage>()
  return (name) => {
    const good = storages.get(name) ?? memoryStorage()
    storages.set(name, good)
    return { ...good, ...change(good) }
  }
}

test.each<[string, Change]>([
  ['is in memory', () => ({})],
  ['returns pages', (good) => ({ readLog: async (at) => (await good.readLog(at)).slice(0, 2) })],
])('a storage that %s is accepted', async (_, change) => {
  await checkStorage(opener(change))
})

const asText = (bytes: Uint8Array) => Buffer.from(Buffer.from(bytes).toString())
const shared = memoryStorage()

const keepsFirstValue: Change = (good) => ({
  set: async (key, value) => good.set(key, (await good.get(key)) ?? value),
})

test.each<[string, StorageRule, Change]>([
  [
    'returns empty bytes for no value',
    'empty',
    (good) => ({ get: async (key) => (await good.get(key)) ?? new Uint8Array() }),
  ],
  ['ignores its name', 'empty', () => shared],
  ['keeps its first term and vote', 'set', keepsFirstValue],
  [
    'keeps term and vote only in memory',
    'reopen',
    (good) => ({ close: () => good.delete('state') }),
  ],
  [
    'loses its log when it is closed',
    'reopen',
    (good) => ({ close: () => good.deleteLog(1, Infinity) }),
  ],
  [
    'stores values as text',
    'bytes',
    (good) => ({ set: (key, value) => good.set(key, asText(value)) }),
  ],
  [
    'stores records as JSON',
    'bytes',
    (good) => ({
      appendLog: (index, bytes) => good.appendLog(index, JSON.parse(JSON.stringify(bytes))),
    }),
  ],
  [
    'cuts large snapshots',
    'bytes',
    (good) => ({ set: (key, value) => good.set(key, value.subarray(0, 65_535)) }),
  ],
  ['deletes no value', 'delete', () => ({ delete: () => {} })],
  [
    'has indexes of 32 bits',
    'append',
    (good) => ({ appendLog: (index, bytes) => good.appendLog(index | 0, bytes) }),
  ],
  ['reads after the index', 'append', (good) => ({ readLog: (first) => good.readLog(first + 1) })],
  [
    'sorts indexes as text',
    'order',
    (good) => ({
      readLog: async (first) =>
        (await good.readLog(first)).toSorted((a, b) => (`${a.index}` < `${b.index}` ? -1 : 1)),
    }),
  ],
  [
    'does not truncate',
    'truncate',
    (good) => ({
      deleteLog: async (first, last) =>
        (await good.readLog(1))[0]?.index === first ? good.deleteLog(first, last) : undefined,
    }),
  ],
  [
    'discards to the end',
    'discard',
    (good) => ({ deleteLog: (first) => good.deleteLog(first, Infinity) }),
  ],
])('a storage that %s breaks the rule %s', async (_, rule, change) => {
  await expect(checkStorage(opener(change))).rejects.toMatchObject({ code: 'STORAGE_CHECK', rule })
})

test('a storage must hold the longest command that messageBytesMax allows', async () => {
  const open = opener((good) => ({
    appendLog: (index, bytes) => good.appendLog(index, bytes.subarray(0, 400_000)),
  }))
  await expect(checkStorage(open)).rejects.toMatchObject({ rule: 'bytes' })
  await checkStorage(open, { messageBytesMax: 400_000, rounds: 1 })
})

test('a failure lists only the calls that show it', async () => {
  const { message } = await checkStorage(opener(keepsFirstValue)).catch((error) => error)
  expect(
    message
      .replace(/\d+ bytes/g, 'N bytes')
      .replace(/'(snapshot-.*?|state)'/g, 'KEY')
      .split('\n'),
  ).toEqual([
    expect.stringContaining("the storage breaks the rule 'set': get returns the value of the last"),
    '  open a new name',
    '  set(KEY, N bytes)',
    '  set(KEY, N bytes)',
    '  get(KEY) returns N bytes, not the expected N bytes',
  ])
})
