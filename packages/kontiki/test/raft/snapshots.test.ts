/**
 * Snapshots in the core (§5.1): which entries are dropped, how a snapshot is sent in chunks, and
 * what the answers prove.
 */
import { describe, expect, test } from 'vitest'
import type { InstallSnapshotRequest, Snapshot } from '../../src/consensus/raft/index.ts'
import { Bench, type BenchSetup, entriesOf } from './harness.ts'
import { accepted, acceptedBy, appendEntries, refused } from './messages.ts'
import { answer, read, taken } from './snapshot-messages.ts'

/** Keeps no trailing entries, unless a test asks for them. */
const noWindow = { trailingEntriesMax: 0 }

/** A leader of term 2 with entries 1 to 6, all committed. */
function leader(options: BenchSetup['options'] = noWindow): Bench {
  const bench = new Bench({ log: [1, 1, 1, 1, 1], options }).lead(2)
  bench.receive(...bench.takeSent('appendEntriesRequest').map(accepted))
  expect(bench.state.commitIndex).toBe(6)
  bench.elapse(bench.state.options.heartbeatIntervalMs)
  bench.receive(...bench.takeSent('appendEntriesRequest').map(accepted))
  return bench
}

function take(bench: Bench, of: Snapshot): Bench {
  return bench.step({ kind: 'snapshotTaken', snapshot: of })
}

describe('taking a snapshot', () => {
  test('drops the entries that it covers, and reports to the disk how far', () => {
    const bench = leader()
    bench.raft.step({ kind: 'snapshotTaken', snapshot: taken(4, 1) }, bench.now)
    const { discardPrefix } = bench.raft.takeEffects()
    expect(discardPrefix).toBe(4)
    const { log } = bench.state
    expect([log.baseIndex, log.baseTerm, log.lastIndex]).toEqual([4, 1, 6])
  })

  test('keeps a number of trailing entries', () => {
    const bench = take(leader({ trailingEntriesMax: 3 }), taken(5, 1))
    expect(bench.state.log.baseIndex).toBe(2)
  })

  test('and of trailing bytes, whichever is less', () => {
    const options = { trailingEntriesMax: 3, trailingBytesMax: 5, sizeOfEntry: () => 2 }
    expect(take(leader(options), taken(5, 1)).state.log.baseIndex).toBe(3)
  })

  test('an older one changes nothing', () => {
    const bench = take(take(leader(), taken(5, 1)), taken(3, 1))
    expect(bench.state.snapshot?.lastIndex).toBe(5)
    expect(bench.state.log.baseIndex).toBe(5)
  })

  test('that covers an entry that is not applied fails an assertion', () => {
    const bench = leader().propose('x')
    expect(() => take(bench, taken(7, 2))).toThrow('a snapshot covers only applied entries')
  })

  test('keeps entries that are not durable on this server until they are', () => {
    const bench = new Bench({ log: [1], savesAtOnce: false, options: noWindow })
    bench.receive(appendEntries('s2', { term: 1, prev: [1, 1], entries: [1, 1], leaderCommit: 3 }))
    take(bench, taken(3, 1))
    expect(bench.state.log.baseIndex).toBe(1)
    bench.save()
    expect(bench.state.log.baseIndex).toBe(3)
  })

  test('and restarting from it: everything through its last entry is committed and applied', () => {
    const disk = { currentTerm: 3, votedFor: null, entries: [], snapshot: taken(9, 2) }
    const { state } = new Bench({ disk })
    expect([state.commitIndex, state.lastApplied, state.durableIndex]).toEqual([9, 9, 9])
    expect([state.log.lastIndex, state.log.lastTerm]).toEqual([9, 2])
    expect(state.configuration.voters).toEqual(['s1', 's2', 's3'])
  })
})

describe('sending a snapshot', () => {
  /** A leader whose log begins after 5, and s2, which has answered that its log is empty. */
  function behind(options: BenchSetup['options'] = {}): Bench {
    const disk = { currentTerm: 2, votedFor: 's1', entries: entriesOf([2], 6) }
    const whole = { ...disk, snapshot: taken(5, 1) }
    const second = new Bench({ disk: whole, options: { ...noWindow, ...options } }).lead(3)
    const probes = second.takeSent('appendEntriesRequest')
    second.receive(...probes.filter(({ to }) => to === 's2').map((probe) => refused(probe, [0, 0])))
    return second
  }

  test('a follower that needs dropped entries receives it chunk by chunk', () => {
    const bench = behind({ snapshotChunkBytesMax: 4 })
    const offsets: number[] = []
    for (const stored of [4, 8]) {
      read(bench)
      const request = bench.takeOnly('installSnapshotRequest')
      expect(request.to).toBe('s2')
      offsets.push(request.offset)
      bench.receive(answer(request, stored))
    }
    read(bench)
    const last = bench.takeOnly('installSnapshotRequest')
    expect([...offsets, last.offset, last.data.length]).toEqual([0, 4, 8, 2])
    bench.receive(answer(last, 10, 5))
    // Then the log continues from there.
    expect(bench.takeOnly('appendEntriesRequest')).toMatchObject({ to: 's2', prevLogIndex: 5 })
  })

  test('after the first answer several chunks are sent at a time, within the window', () => {
    const bench = behind({ snapshotChunkBytesMax: 2, inflightMessagesMax: 3 })
    const sent = (): InstallSnapshotRequest[] => {
      const requests: InstallSnapshotRequest[] = []
      while (bench.chunks.length > 0) {
        read(bench)
        requests.push(...bench.takeSent('installSnapshotRequest'))
      }
      return requests
    }
    const [first] = sent() as [InstallSnapshotRequest]
    bench.receive(answer(first, 2))
    const [second, third, fourth] = sent() as [
      InstallSnapshotRequest,
      InstallSnapshotRequest,
      InstallSnapshotRequest,
    ]
    expect([second, third, fourth].map(({ offset }) => offset)).toEqual([2, 4, 6])
    bench.receive(answer(second, 4))
    expect(sent().map(({ offset }) => offset)).toEqual([8])
    // The third was lost, so the fourth does not continue what is stored.
    bench.receive(answer(fourth, 4))
    expect(sent().map(({ offset }) => offset)).toEqual([4])
  })

  test('the window limits its bytes in flight, too', () => {
    const bench = behind({ snapshotChunkBytesMax: 2, inflightBytesMax: 4 })
    read(bench)
    bench.receive(answer(bench.takeOnly('installSnapshotRequest'), 2))
    for (let i = 0; i < 5; i++) read(bench)
    expect(bench.takeSent('installSnapshotRequest')).toHaveLength(2)
  })

  test('the first chunk is sent alone, however many messages are due', () => {
    const bench = behind({ snapshotChunkBytesMax: 4 })
    bench.propose('x', 'y')
    expect(bench.chunks.filter(({ kind }) => kind === 'readChunk')).toHaveLength(1)
    read(bench)
    bench.propose('z')
    expect(bench.chunks).toEqual([])
  })

  test('chunks that the follower has already are not sent again', () => {
    const bench = behind({ snapshotChunkBytesMax: 4 })
    read(bench)
    bench.receive(answer(bench.takeOnly('installSnapshotRequest'), 8))
    read(bench)
    expect(bench.takeOnly('installSnapshotRequest').offset).toBe(8)
  })

  test('a follower that lost its chunks receives it from the beginning', () => {
    const bench = behind({ snapshotChunkBytesMax: 4 })
    read(bench)
    bench.receive(answer(bench.takeOnly('installSnapshotRequest'), 4))
    read(bench)
    bench.receive(answer(bench.takeOnly('installSnapshotRequest'), 0))
    // The next chunk was being read, and is not needed now.
    read(bench)
    expect(bench.sent).toEqual([])
    read(bench)
    expect(bench.takeOnly('installSnapshotRequest').offset).toBe(0)
  })

  test('heartbeats continue meanwhile, about the first index that the leader has', () => {
    const bench = behind()
    read(bench)
    bench.takeSent('installSnapshotRequest')
    bench.elapse(bench.state.options.heartbeatIntervalMs)
    const [heartbeat] = bench.takeSent('appendEntriesRequest').filter(({ to }) => to === 's2')
    expect(heartbeat).toMatchObject({ prevLogIndex: 5, prevLogTerm: 1, entries: [] })
  })

  test('a successful heartbeat ends it: the follower has caught up by itself', () => {
    const bench = behind()
    bench.elapse(bench.state.options.heartbeatIntervalMs)
    const [heartbeat] = bench.takeSent('appendEntriesRequest').filter(({ to }) => to === 's2')
    bench.receive(accepted(heartbeat as never))
    expect(bench.takeSent('appendEntriesRequest')).toMatchObject([{ to: 's2', prevLogIndex: 5 }])
    read(bench)
    expect(bench.sent).toEqual([])
  })

  test('a late acknowledgement of dropped entries does not start it again', () => {
    const bench = behind({ snapshotChunkBytesMax: 4 })
    read(bench)
    bench.receive(answer(bench.takeOnly('installSnapshotRequest'), 4))
    const early = appendEntries('s1', { term: 3, prev: [2, 1] })
    bench.receive(accepted({ ...early, to: 's2', requestId: 1 }))
    read(bench)
    expect(bench.takeSent('installSnapshotRequest')).toMatchObject([{ offset: 4 }])
  })

  test('an unanswered chunk is sent again', () => {
    const bench = behind()
    read(bench)
    const [first] = bench.takeSent('installSnapshotRequest')
    let again: InstallSnapshotRequest | undefined
    for (let beats = 0; again === undefined && beats < 10; beats++) {
      bench.elapse(bench.state.options.heartbeatIntervalMs)
      // A majority answers, so that it stays leader.
      bench.receive(
        ...bench.sent
          .filter((sent) => sent.kind === 'appendEntriesRequest' && sent.to === 's3')
          .map((sent) => accepted(sent as never)),
      )
      read(bench)
      again = bench.takeSent('installSnapshotRequest')[0]
    }
    expect(again).toMatchObject({ offset: 0 })
    expect(again?.requestId).toBeGreaterThan(first?.requestId as number)
  })

  test.each([
    [4, false],
    [5, true],
    [9, true],
  ])('after %i of 10 bytes, a long silence may be the restore: %s', (bytes, isLastChunk) => {
    const bench = behind({ snapshotChunkBytesMax: bytes })
    read(bench)
    bench.receive(answer(bench.takeOnly('installSnapshotRequest'), bytes))
    const { role, options } = bench.state
    const peer = role.kind === 'leader' ? role.peers.get('s2') : undefined
    const install = peer?.install
    const isKeptAfter = (timeouts: number): boolean => {
      for (const end = bench.now + timeouts * options.electionTimeoutMaxMs; bench.now < end; ) {
        read(bench)
        bench.receive(...acceptedBy('s3', bench.takeSent('appendEntriesRequest'))).wake()
      }
      return peer?.install === install
    }
    expect([isKeptAfter(19), isKeptAfter(2)]).toEqual([true, isLastChunk])
  })

  test('if a later snapshot has replaced it, that is sent from the beginning', () => {
    const bench = behind({ snapshotChunkBytesMax: 4 })
    read(bench)
    bench.receive(answer(bench.takeOnly('installSnapshotRequest'), 4))
    const [effect] = bench.chunks.splice(0)
    if (effect?.kind !== 'readChunk') throw new Error('a chunk is to be read')
    const { peer, offset } = effect
    const gone = { peer, offset, snapshot: effect.snapshot, data: null, checksum: 0 }
    const request = appendEntries('s1', { to: 's3', term: 3, prev: [7, 3], requestId: 1 })
    take(bench.receive(accepted(request)), taken(7, 3))
    bench.step({ kind: 'chunkRead', ...gone })
    expect(bench.chunks).toMatchObject([{ offset: 0, snapshot: { lastIndex: 7 } }])
  })

  test('if it cannot be read at the moment, the leader tries again later', () => {
    const bench = behind()
    const [effect] = bench.chunks.splice(0)
    if (effect?.kind !== 'readChunk') throw new Error('a chunk is to be read')
    const { peer, offset, snapshot } = effect
    bench.step({ kind: 'chunkRead', peer, offset, snapshot, data: null, checksum: 0 })
    expect(bench.chunks).toEqual([])
    for (let beats = 0; beats < 3; beats++) {
      bench.elapse(bench.state.options.heartbeatIntervalMs)
      const requests = bench.takeSent('appendEntriesRequest').filter(({ to }) => to === 's3')
      bench.receive(...requests.map(accepted))
    }
    expect(bench.chunks).toMatchObject([{ kind: 'readChunk', offset: 0 }])
  })

  test('while it is on its way, the log behind it is kept for the follower', () => {
    const bench = behind()
    read(bench)
    const request = bench.takeOnly('installSnapshotRequest')
    bench.receive(
      accepted({ ...appendEntries('s1', { to: 's3', term: 3, prev: [7, 3], requestId: 1 }) }),
    )
    expect(bench.state.commitIndex).toBe(7)
    take(bench, taken(7, 3))
    expect(bench.state.log.baseIndex).toBe(5)
    // The entries after it are kept, too, until the follower has them as well.
    bench.receive(answer(request, 10, 5))
    expect(bench.state.log.baseIndex).toBe(5)
    const [entries] = bench.takeSent('appendEntriesRequest')
    bench.receive(accepted(entries as never))
    expect(bench.state.log.baseIndex).toBe(7)
  })

  test('the log that is kept for the follower is limited in bytes', () => {
    // The limit has room for exactly two entries: 3 bytes of commands, and 32 bytes for each.
    const bench = behind({ heldBytesMax: 67 })
    read(bench)
    const commit = (index: number): void => {
      const request = appendEntries('s1', { to: 's3', term: 3, prev: [index, 3], requestId: 1 })
      bench.receive(accepted({ ...request }))
      take(bench, taken(index, 3))
    }
    commit(7)
    expect(bench.state.log.baseIndex).toBe(5)
    bench.propose('x')
    commit(8)
    expect(bench.state.log.baseIndex).toBe(8)
  })

  test('an answer that no server could give is a contradiction', () => {
    const bench = behind()
    read(bench)
    const request = bench.takeOnly('installSnapshotRequest')
    bench.receive({ ...answer(request, 10, 5), requestId: 99 })
    bench.receive(answer(request, 10, 70))
    bench.receive(answer(request, 11))
    expect(bench.notices.filter(({ kind }) => kind === 'contradiction')).toHaveLength(3)
  })

  test('so is an answer that has stored all of it without the entries that it covers', () => {
    const bench = behind()
    read(bench)
    bench.receive(answer(bench.takeOnly('installSnapshotRequest'), 10, 0))
    expect(bench.notices.at(-1)).toMatchObject({ kind: 'contradiction', from: 's2' })
    // There is nothing to read after its end.
    expect(bench.chunks).toEqual([])
  })
})
