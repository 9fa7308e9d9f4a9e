/** Sending snapshots when the store has a problem, and storing chunks that do not fit together. */
import { describe, expect, test, vi } from 'vitest'
import { crc32 } from '../../src/base/crc32.ts'
import type { SnapshotReader, SnapshotStore } from '../../src/consensus/ports/index.ts'
import { type Input, type Snapshot, snapshot } from '../../src/consensus/raft/index.ts'
import { SnapshotChunks } from '../../src/consensus/replica/snapshot-chunks.ts'
import { MemoryStorage, StorageError } from '../../src/consensus/storage/index.ts'

const content = Uint8Array.of(1, 2, 3, 4, 5, 6)
const latest = snapshot(3, 1, new Uint8Array(0), content.length, crc32(content, 0))

function chunksOf(store: object) {
  const [inputs, failures] = [[] as Input[], [] as Error[]]
  const step = (input: Input) => inputs.push(input)
  const chunks = new SnapshotChunks(store as SnapshotStore, step, (error) => failures.push(error))
  return { chunks, inputs, failures }
}

test.each([
  ['open', 'FULL', false, 'later'],
  ['open', 'CORRUPT', true, 'later'],
  ['open', 'CORRUPT', false, 'throws'],
  ['read', 'CORRUPT', true, 'later'],
  ['read', 'CORRUPT', false, 'stops'],
] as const)('if %s fails with %s (repaired: %s): %s', (call, code, isRepaired, outcome) => {
  const [error, close] = [new StorageError(code, 'as the test wants it'), vi.fn()]
  const read: SnapshotReader['read'] = (_offset, _bytesMax, done) => done(error, null)
  const open = () => {
    if (call === 'open') throw error
    return { snapshot: latest, read, close }
  }
  const { chunks, inputs, failures } = chunksOf({ latest, open, unreadable: () => isRepaired })
  const send = () => {
    chunks.perform({ kind: 'readChunk', peer: 'b', snapshot: latest, offset: 0, bytesMax: 10 })
  }
  if (outcome === 'throws') expect(send).toThrow(error)
  else send()
  expect(inputs).toMatchObject(outcome === 'later' ? [{ peer: 'b', data: null }] : [])
  expect(failures).toEqual(outcome === 'stops' ? [error] : [])
  expect(close).toHaveBeenCalledTimes(call === 'read' && isRepaired ? 1 : 0)
})

test('a snapshot that could not be opened is opened for the next request', () => {
  const read: SnapshotReader['read'] = (_offset, _bytesMax, done) => done(null, chunk)
  const chunk = { data: content, checksum: latest.checksum }
  const open = vi.fn(() => ({ snapshot: latest, read, close() {} }))
  open.mockImplementationOnce(() => {
    throw new StorageError('FULL', 'too many open files')
  })
  const { chunks, inputs } = chunksOf({ latest, open })
  for (const _ of [1, 2]) {
    chunks.perform({ kind: 'readChunk', peer: 'b', snapshot: latest, offset: 0, bytesMax: 10 })
  }
  expect(inputs).toMatchObject([{ data: null }, { data: content }])
})

describe('a received chunk', () => {
  const chunk = (offset: number, end: number, of: Snapshot = latest) => {
    const [data, checksum] = [content.slice(offset, end), crc32(content.slice(0, end), 0)]
    return { kind: 'storeChunk', snapshot: of, offset, data, checksum } as const
  }
  const [first, second, third] = [chunk(0, 2), chunk(2, 4), chunk(4, 6)]
  const other = { ...latest, checksum: 7 }

  test.each([
    ['in order', [first, second, third], '2 4 all'],
    ['before the first', [second, first], '0 2'],
    ['after a gap', [first, third, second], '2 2 4'],
    ['twice', [first, second, second, third], '2 4 4 all'],
    ['from the beginning again', [first, second, first, second], '2 4 2 4'],
    ['with a wrong checksum', [first, { ...second, checksum: 7 }, second], '2 2 4'],
    ['of another snapshot', [first, chunk(2, 4, other), second], '2 0 4'],
    ['that ends with a wrong checksum', [chunk(0, 6, other), chunk(6, 6, other)], '0 0'],
    ['after the others were discarded', [first, { kind: 'discardChunks' }, second], '2 0'],
  ] as const)('%s', (_, effects, stored) => {
    const { chunks, inputs } = chunksOf(new MemoryStorage((callback) => callback()).snapshots)
    for (const effect of effects) chunks.perform(effect)
    const reports = inputs.map(
      (one) => one.kind === 'chunkStored' && (one.isWhole ? 'all' : one.bytesStored),
    )
    expect(reports.join(' ')).toBe(stored)
    if (stored.endsWith('all'))
      expect([...Buffer.concat([...chunks.takeReceived()])]).toEqual([...content])
  })
})
