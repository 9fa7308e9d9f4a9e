/**
 * InstallSnapshot on the receiver (§5.1): the order in which chunks are stored, what the complete
 * snapshot replaces, and what must not move back.
 */
import { describe, expect, test } from 'vitest'
import type { Snapshot } from '../../src/consensus/raft/index.ts'
import { Bench } from './harness.ts'
import { appendEntries } from './messages.ts'
import { chunk, store, taken } from './snapshot-messages.ts'

describe('receiving a snapshot', () => {
  function follower(log: readonly number[] = [1, 1]): Bench {
    return new Bench({ log, currentTerm: 2 })
  }

  function receiveAll(bench: Bench, of: Snapshot): void {
    bench.receive(chunk(of, 0, of.size, 1))
    store(bench)
  }

  test('chunks are stored in order, and the answer contains the number of stored bytes', () => {
    const bench = follower()
    const of = taken(5, 1)
    bench.receive(chunk(of, 0, 4, 1))
    expect(bench.sent).toEqual([])
    store(bench)
    expect(bench.takeOnly('installSnapshotResponse')).toMatchObject({
      bytesStored: 4,
      matchIndex: 0,
    })
    bench.receive(chunk(of, 6, 4, 2))
    expect(bench.takeOnly('installSnapshotResponse')).toMatchObject({
      bytesStored: 4,
      requestId: 2,
    })
    expect(bench.chunks).toEqual([])
  })

  test('chunks that arrive while one is stored wait for it, up to the window', () => {
    const bench = new Bench({ log: [1, 1], currentTerm: 2, options: { inflightMessagesMax: 2 } })
    const of = taken(5, 1)
    for (const [i, offset] of [0, 2, 4, 6].entries()) {
      bench.receive(chunk(of, offset, 2, i + 1))
    }
    const offsets: number[] = []
    while (bench.chunks.length > 0) {
      for (const effect of bench.chunks) {
        if (effect.kind === 'storeChunk') offsets.push(effect.offset)
      }
      store(bench)
    }
    expect(offsets).toEqual([0, 2, 4])
    const answers = bench.takeSent('installSnapshotResponse')
    expect(answers.map(({ bytesStored }) => bytesStored)).toEqual([2, 4, 6])
  })

  test('a chunk of an earlier term is not answered in a later one', () => {
    const bench = follower()
    const of = taken(5, 1)
    bench.receive(chunk(of, 0, 4, 1), chunk(of, 4, 4, 2))
    bench.receive(appendEntries('s3', { term: 3, prev: [9, 3] }))
    bench.sent = []
    // The new leader may have given the same id to a request of its own.
    store(bench)
    expect(bench.sent).toEqual([])
    expect(bench.chunks).toEqual([])
  })

  test('the last chunk makes it replace a log that ends before it', () => {
    const bench = follower()
    receiveAll(bench, taken(5, 1))
    expect(bench.restored).toMatchObject([{ lastIndex: 5 }])
    const { log, commitIndex, lastApplied, durableIndex } = bench.state
    expect([log.baseIndex, log.lastIndex, commitIndex, lastApplied]).toEqual([5, 5, 5, 5])
    expect(durableIndex).toBe(5)
    expect(bench.disk).toMatchObject({ entries: [], snapshot: { lastIndex: 5 } })
    expect(bench.takeOnly('installSnapshotResponse')).toMatchObject({ matchIndex: 5 })
  })

  test('it is acknowledged only when it is durable', () => {
    const bench = follower()
    bench.savesAtOnce = false
    receiveAll(bench, taken(5, 1))
    expect(bench.sent).toEqual([])
    bench.save()
    expect(bench.takeOnly('installSnapshotResponse')).toMatchObject({ matchIndex: 5 })
  })

  test('it replaces the whole log if that disagrees with its last entry', () => {
    const bench = follower([1, 1, 1, 1, 1, 1])
    receiveAll(bench, taken(4, 2))
    expect([bench.state.log.baseIndex, bench.state.log.lastIndex]).toEqual([4, 4])
  })

  test('a log that agrees with it stays, with the entries after it', () => {
    const bench = follower([1, 1, 1, 1, 1, 1])
    bench.receive(chunk(taken(4, 1), 0, 4, 1))
    expect(bench.chunks.filter(({ kind }) => kind === 'storeChunk')).toEqual([])
    expect(bench.restored).toEqual([])
    expect([bench.state.log.baseIndex, bench.state.log.lastIndex]).toEqual([0, 6])
    expect(bench.applied.map(({ index }) => index)).toEqual([1, 2, 3, 4])
    expect(bench.takeOnly('installSnapshotResponse')).toMatchObject({ matchIndex: 4 })
  })

  test('it is not needed if its entries arrive in the meantime', () => {
    const bench = follower([1])
    bench.receive(chunk(taken(3, 1), 0, 10, 1))
    bench.receive(appendEntries('s2', { term: 2, prev: [1, 1], entries: [1, 1, 2] }))
    bench.takeSent('appendEntriesResponse')
    store(bench)
    expect(bench.restored).toEqual([])
    expect(bench.state.log.lastIndex).toBe(4)
    expect(bench.takeOnly('installSnapshotResponse')).toMatchObject({ matchIndex: 3 })
  })

  test('an older one that arrives late moves nothing back', () => {
    const bench = follower()
    receiveAll(bench, taken(5, 1))
    bench.receive(appendEntries('s2', { term: 2, prev: [5, 1], entries: [2, 2], leaderCommit: 7 }))
    bench.sent = []
    bench.receive(chunk(taken(3, 1), 0, 10, 9), chunk(taken(5, 1), 0, 10, 10))
    expect(bench.restored).toHaveLength(1)
    expect([bench.state.commitIndex, bench.state.log.lastIndex]).toEqual([7, 7])
    const answers = bench.takeSent('installSnapshotResponse')
    expect(answers.map(({ matchIndex }) => matchIndex)).toEqual([3, 5])
  })

  test.each([
    ['another size', taken(5, 1, 11)],
    ['another content', taken(5, 1, 10, 2)],
    ['a later entry', taken(6, 1)],
  ])('a chunk of another snapshot, of %s, never continues it', (_, other) => {
    const bench = follower()
    bench.receive(chunk(taken(5, 1), 0, 4, 1))
    store(bench)
    bench.sent = []
    bench.receive(chunk(other, 4, 4, 2))
    expect(bench.chunks).toEqual([])
    expect(bench.takeOnly('installSnapshotResponse')).toMatchObject({ bytesStored: 0 })
  })

  test('a chunk that the driver refuses does not count', () => {
    const bench = follower()
    bench.receive(chunk(taken(5, 1), 0, 10, 1))
    store(bench, false)
    expect(bench.restored).toEqual([])
    expect(bench.takeOnly('installSnapshotResponse')).toMatchObject({ bytesStored: 0 })
  })

  test('chunks keep a follower from becoming candidate', () => {
    const bench = follower()
    const { electionTimeoutMinMs } = bench.state.options
    for (let i = 0; i < 10; i++) {
      bench.elapse(electionTimeoutMinMs - 1)
      bench.receive(chunk(taken(5, 1), 7, 1, i + 1))
    }
    expect(bench.state.role).toMatchObject({ kind: 'follower', leaderId: 's2' })
  })

  test('one of an old term is refused with the current term', () => {
    const bench = follower()
    bench.receive(chunk(taken(5, 1), 0, 10, 1, 1))
    expect(bench.chunks).toEqual([])
    // The refusal names the old term, whichever server leads when it arrives.
    const refusal = { term: 2, success: false, hintIndex: 0, hintTerm: 1 }
    expect(bench.takeOnly('appendEntriesResponse')).toMatchObject(refusal)
  })

  test('entries that it covers are skipped, later ones are appended', () => {
    const bench = follower()
    receiveAll(bench, taken(5, 1))
    bench.sent = []
    const entries = [1, 1, 1, 2]
    bench.receive(appendEntries('s2', { term: 2, prev: [2, 1], entries }))
    expect(bench.state.log.lastIndex).toBe(6)
    expect(bench.takeOnly('appendEntriesResponse')).toMatchObject({ success: true, matchIndex: 6 })
  })

  test('a save from before it does not make it durable', () => {
    const bench = follower([1])
    bench.savesAtOnce = false
    bench.receive(appendEntries('s2', { term: 2, prev: [1, 1], entries: [2, 2] }))
    receiveAll(bench, taken(3, 1))
    bench.save(1)
    expect(bench.state.durableIndex).toBeLessThan(3)
    bench.save()
    expect(bench.state.durableIndex).toBe(3)
  })
})
