/**
 * The driver with fake ports: the order of send, save, apply and answer, what waits for the disk,
 * and time. The stop and the suspension of a server are tested in server-lifecycle.test.ts.
 */
import { describe, expect, test } from 'vitest'
import { utf8Encode } from '../../src/base/bytes.ts'
import { defaultSnapshotOptions } from '../../src/consensus/replica/snapshots.ts'
import { MemorySnapshots } from '../../src/consensus/storage/memory.ts'
import { accepted, appendEntries, requestVote, vote } from '../raft/messages.ts'
import { leadingRig, Rig } from './fakes.ts'

describe('messages about unsaved state wait for the disk', () => {
  test('a vote', () => {
    const rig = new Rig().start().receive(requestVote('s2', { term: 1 }))
    rig.clock.turn()
    expect(rig.takeLog()).toEqual(['save 1'])
    rig.storage.finish()
    expect(rig.takeLog()).toEqual(['durable', 'send RequestVoteResponse to s2'])
  })

  test('an acknowledgement', () => {
    const rig = new Rig().start().receive(appendEntries('s2', { term: 1, entries: [1] }))
    rig.clock.turn()
    expect(rig.takeLog()).toEqual(['save 1'])
    rig.storage.finish()
    expect(rig.takeLog()).toEqual(['durable', 'send AppendEntriesResponse to s2'])
  })

  test("a candidate's requests", () => {
    const rig = new Rig().start().ring()
    expect(rig.takeLog()).toEqual(['save 1'])
    rig.storage.finish()
    expect(rig.takeLog()).toEqual([
      'durable',
      'send RequestVoteRequest to s2',
      'send RequestVoteRequest to s3',
    ])
  })

  test('an answer to a repeated request, after the save for the first', () => {
    const request = appendEntries('s2', { term: 1, entries: [1] })
    const rig = new Rig().start().receive(request)
    rig.clock.turn()
    rig.receive(request)
    rig.clock.turn()
    expect(rig.takeLog()).toEqual(['save 1'])
    rig.storage.finish()
    rig.storage.finish()
    const answer = 'send AppendEntriesResponse to s2'
    expect(rig.takeLog()).toEqual(['durable', answer, 'save 1', 'durable', answer])
  })

  test('several saves that waited complete together, in order', () => {
    const rig = new Rig().start()
    for (const [i, from] of ['s2', 's3', 's2'].entries()) {
      rig.receive(requestVote(from, { term: i + 1 }))
      rig.clock.turn()
    }
    rig.storage.finishAll()
    expect(rig.takeLog()).toEqual([
      'save 1',
      'durable',
      'send RequestVoteResponse to s2',
      'save 2',
      'durable',
      'send RequestVoteResponse to s3',
      'send RequestVoteResponse to s2',
    ])
  })
})

describe('a leader', () => {
  test('sends entries before its own disk has saved them', () => {
    const rig = leadingRig().propose('x')
    rig.clock.turn()
    expect(rig.takeLog()).toEqual([
      'send AppendEntriesRequest to s2',
      'send AppendEntriesRequest to s3',
      'save 1',
      'answer accepted',
    ])
  })

  test('handles what arrives in one turn as one batch', () => {
    const rig = leadingRig().propose('x', 'y', 'z')
    rig.clock.turn()
    const requests = rig.takeMessages('appendEntriesRequest')
    expect(requests.map(({ to, entries }) => [to, entries.length])).toEqual([
      ['s2', 3],
      ['s3', 3],
    ])
    expect(rig.storage.calls.at(-1)?.map(({ entries }) => entries.length)).toEqual([3])
    expect(rig.answers).toMatchObject([{ index: 2 }, { index: 3 }, { index: 4 }])
  })

  test('applies what a majority has stored, including its own disk', () => {
    const rig = leadingRig().propose('x')
    rig.clock.turn()
    const [first, second] = rig.takeMessages('appendEntriesRequest').map(accepted)
    if (first === undefined || second === undefined) throw new Error('two requests were sent')
    rig.receive(first)
    rig.clock.turn()
    expect(rig.applied.map(({ index }) => index)).toEqual([1])
    rig.storage.finish()
    expect(rig.applied.map(({ index }) => index)).toEqual([1, 2])
    rig.receive(second)
    rig.clock.turn()
    expect(rig.applied.map(({ index }) => index)).toEqual([1, 2])
  })
})

describe('the application', () => {
  test('of many entries continues in later turns, in order', () => {
    const entries = Array.from({ length: 10 }, () => 1)
    const rig = new Rig({ options: { applyEntriesMax: 3 } }).start()
    rig.receive(appendEntries('s2', { term: 1, entries, leaderCommit: 10 }))
    rig.clock.turn()
    expect(rig.applied.map(({ index }) => index)).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10])
  })

  // A batch of SQL ends no turn, but a long run of them still leaves time for heartbeats.
  test.each([undefined, 'settled'])('of slow entries (%s) takes several turns', (progress) => {
    const rig: Rig = new Rig({
      apply: () => {
        rig.clock.time += 1
        return progress
      },
    }).start()
    const entries = Array<number>(40).fill(1)
    rig.receive(appendEntries('s2', { term: 1, entries, leaderCommit: 40 }))
    const turns: number[] = []
    const soon = rig.clock.soon.bind(rig.clock)
    rig.clock.soon = (callback) => {
      turns.push(rig.applied.length)
      soon(callback)
    }
    rig.clock.turn()
    expect(turns).toEqual([15, 30])
    expect(rig.applied.map(({ index }) => index)).toEqual(entries.map((_, i) => i + 1))
    expect(rig.fatal).toEqual([])
  })

  test('ends with a batch of SQL if a snapshot waits for it, so that the snapshot begins', () => {
    const takenAt: number[] = []
    // Each batch has three entries, and the next one begins at once.
    const isInBatch = (count: number): boolean => count % 3 !== 0
    const source = {
      isApplying: () => isInBatch(rig.applied.length),
      take: () => {
        takenAt.push(rig.applied.length)
        return []
      },
      restore: () => {},
    }
    const store = new MemorySnapshots((callback) => rig.clock.soon(callback))
    const rig: Rig = new Rig({
      apply: ({ index }) => (isInBatch(index) ? undefined : 'settled'),
      snapshots: { source, store, options: defaultSnapshotOptions },
    }).start()
    const entries = Array<number>(8).fill(1)
    rig.receive(appendEntries('s2', { term: 1, entries, leaderCommit: 1 }))
    rig.clock.turn()
    rig.storage.finishAll()
    rig.server.takeSnapshot()
    expect(takenAt).toEqual([])
    rig.receive(appendEntries('s2', { term: 1, entries, leaderCommit: 8 }))
    rig.clock.turn()
    expect(takenAt).toEqual([3])
    expect(rig.applied).toHaveLength(8)
    expect(rig.fatal).toEqual([])
  })

  test('lets waiting messages be handled in between', () => {
    const rig = new Rig({ options: { applyEntriesMax: 1 } }).start()
    rig.receive(appendEntries('s2', { term: 1, entries: [1, 1, 1], leaderCommit: 3 }))
    rig.receive(requestVote('s3', { term: 2, last: [9, 1] }))
    rig.clock.turn()
    rig.storage.finishAll()
    expect(rig.applied).toHaveLength(3)
    expect(rig.takeMessages('requestVoteResponse')).toHaveLength(1)
  })
})

describe('time', () => {
  test('a server that was not started receives nothing', () => {
    const rig = new Rig().receive(requestVote('s2', { term: 1 })).propose('x')
    rig.clock.turn()
    expect(rig.takeLog()).toEqual([])
    expect(rig.clock.alarm).toBeNull()
  })

  test('the alarm is set for the next deadline, and again after each turn', () => {
    const rig = new Rig().start()
    expect(rig.clock.alarm?.deadline).toBe(rig.raft.nextDeadline)
    rig.clock.pass(100)
    rig.receive(appendEntries('s2', { term: 1 }))
    rig.clock.turn()
    expect(rig.clock.alarm?.deadline).toBe(rig.raft.nextDeadline)
    expect(rig.clock.alarm?.deadline).toBeGreaterThanOrEqual(rig.clock.time + 150)
  })

  test('after a pause, messages that have arrived are handled before the clock is read', () => {
    for (const order of ['turn first', 'alarm first'] as const) {
      const rig = new Rig({ currentTerm: 1 }).start()
      rig.receive(appendEntries('s2', { term: 1 }))
      rig.clock.pass(60_000, order)
      expect(rig.raft.state.role).toMatchObject({ kind: 'follower', leaderId: 's2' })
      expect(rig.raft.state.currentTerm).toBe(1)
      rig.clock.turn()
      expect(rig.fatal).toEqual([])
    }
  })

  test('a clock that seems to go back is regarded as standing still', () => {
    const rig = new Rig().start()
    rig.receive(appendEntries('s2', { term: 1 }))
    rig.clock.turn()
    rig.clock.time -= 50
    rig.receive(appendEntries('s2', { term: 1, requestId: 2 }))
    rig.clock.turn()
    rig.storage.finishAll()
    expect(rig.fatal).toEqual([])
    expect(rig.takeMessages('appendEntriesResponse')).toHaveLength(2)
  })

  test('an early alarm only sets the next alarm', () => {
    const rig = new Rig().start()
    const { alarm } = rig.clock
    rig.clock.time += 10
    alarm?.wake()
    expect(rig.takeLog()).toEqual([])
    expect(rig.clock.alarm?.deadline).toBe(rig.raft.nextDeadline)
  })
})

test('the transport sends the bytes of the encoder', () => {
  const encode = () => utf8Encode(JSON.stringify(vote('s9', { to: 's2', term: 7 })))
  const rig = new Rig({ encode }).start().receive(requestVote('s2', { term: 1 }))
  rig.clock.turn()
  rig.storage.finish()
  expect(rig.transport.messages).toEqual([vote('s9', { to: 's2', term: 7 })])
})
