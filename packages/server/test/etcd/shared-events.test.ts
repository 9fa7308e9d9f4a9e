/** Watches with one subject share their messages, and each still reports its own changes. */
import fc from 'fast-check'
import { defaultWatch, StoreMachine } from 'kontiki/internal/store/machine/index.js'
import { expect, test } from 'vitest'
import { decode, encode } from '../../src/etcd/protocol/messages.ts'
import type { EtcdBackend } from '../../src/etcd/services/backend.ts'
import { SharedEvents } from '../../src/etcd/services/shared-events.ts'
import { bytesOf } from './client.ts'

const watched = { kind: 'key', key: bytesOf('watched') } as const

/** Each watch begins at the revision that is its id. */
function openWatches(ids: readonly number[]) {
  const machine = new StoreMachine()
  const header = (revision: number) => encode('ResponseHeader', { revision })
  const shared = new SharedEvents({ machine, header } as EtcdBackend)
  const readers = ids.map((id) => {
    const watch = machine.watches.open(
      { ...defaultWatch, keys: watched, fromRevision: id },
      () => {},
    )
    const one = { watch, subject: 'same', idField: encode('WatchResponse', { watch_id: id }) }
    const revisions: number[] = []
    const read = (bytesWanted: number) => {
      const message = shared.take(one, bytesWanted)
      if (message?.kind !== 'changes') return message
      const response = decode('WatchResponse', shared.responseOf(one, message) as Uint8Array)
      expect([response.watch_id, response.header?.revision]).toEqual([id, message.revision])
      if (bytesWanted === 0) expect(response.events).toHaveLength(1)
      else expect(watch.isUpToDate).toBe(true)
      revisions.push(...response.events.map(({ kv }) => kv?.mod_revision ?? 0))
      return message
    }
    return { id, read, revisions }
  })
  const put = (key: Uint8Array) => {
    machine.execute({ kind: 'put', key, value: key, leaseId: 0n, withPrevious: false }, 1)
    return machine.watches.revision
  }
  return { readers, put }
}

test('watches at the same position get one message, which is read once', () => {
  const { readers, put } = openWatches([1, 2])
  put(watched.key)
  for (const { read } of readers) read(0)
  put(watched.key)
  const [first, second] = readers.map(({ read }) => read(0))
  expect(first?.kind).toBe('changes')
  expect(second).toBe(first)
})

test('watches that read at different times and in different portions miss no change', () => {
  const read = fc.record({ reader: fc.nat(3), bytesWanted: fc.constantFrom(0, 16_384) })
  const step = fc.oneof(fc.constantFrom('watched', 'other'), read, read)
  fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
      const { readers, put } = openWatches([1, 2, 4, 9])
      const written: number[] = []
      for (const one of steps) {
        if (one === 'watched') written.push(put(watched.key))
        else if (one === 'other') put(bytesOf(one))
        else readers[one.reader]?.read(one.bytesWanted)
      }
      for (const { id, read, revisions } of readers) {
        for (const _ of steps) read(0)
        expect(revisions).toEqual(written.filter((revision) => revision >= id))
      }
    }),
    { numRuns: 300, seed: 1 },
  )
})
