/**
 * §6.4, processing read-only queries without the log: each step of the protocol, and what goes
 * wrong without it. The core only answers how far a server must have applied; the driver reads.
 */
import { describe, expect, test } from 'vitest'
import { readIndexRequest, readIndexResponse } from '../../src/consensus/raft/index.ts'
import { Bench, type BenchSetup } from '../raft/harness.ts'
import { accepted, acceptedBy, appendEntries, bare, refused } from '../raft/messages.ts'

/** A leader whose no-op is committed on all servers, with no request under way. */
function leading(setup: BenchSetup = {}): Bench {
  const bench = new Bench(setup).lead()
  bench.receive(...bench.takeSent('appendEntriesRequest').map(accepted))
  bench.sent = []
  return bench
}

describe('a read', () => {
  test("waits until an entry of the leader's own term is committed", () => {
    const bench = new Bench({ log: [1, 1] }).lead().read(1)
    const requests = bench.takeSent('appendEntriesRequest')
    expect(bench.answers).toEqual([])
    bench.receive(...acceptedBy('s2', requests))
    expect(bench.state.commitIndex).toBe(3)
    expect(bench.answers).toEqual([])
    bench.receive(...acceptedBy('s2', bench.takeSent('appendEntriesRequest')))
    expect(bench.answers).toEqual([{ kind: 'readGranted', readId: 1, index: 3 }])
  })

  test('is served at the commit index from before the round of heartbeats', () => {
    const bench = leading().read(1)
    const requests = bench.takeSent('appendEntriesRequest')
    expect(requests.map(({ to, entries }) => [to, entries.length])).toEqual([
      ['s2', 0],
      ['s3', 0],
    ])
    expect(bench.answers).toEqual([])
    bench.receive(...acceptedBy('s3', requests))
    expect(bench.answers).toEqual([{ kind: 'readGranted', readId: 1, index: 1 }])
  })

  test('is not served by the answer to an earlier request', () => {
    const bench = leading().elapse(50)
    const before = acceptedBy('s2', bench.takeSent('appendEntriesRequest'))
    bench.read(1).receive(...before, ...before)
    expect(bench.answers).toEqual([])
    bench.receive(...acceptedBy('s2', bench.takeSent('appendEntriesRequest')))
    expect(bench.answers).toHaveLength(1)
  })

  test('is refused when the leader steps down', () => {
    const bench = leading().read(1, 2)
    bench.elapse(300)
    expect(bench.state.role.kind).toBe('follower')
    expect(bench.answers).toEqual([
      { kind: 'readRefused', readId: 1, refusal: 'leaderLost', leaderId: null },
      { kind: 'readRefused', readId: 2, refusal: 'leaderLost', leaderId: null },
    ])
  })
})

test('a cluster of one serves reads as soon as its no-op is committed', () => {
  const bench = new Bench({ voters: 1, savesAtOnce: false }).timeOut().save(1).read(1)
  expect(bench.answers).toEqual([])
  bench.save()
  expect(bench.answers).toEqual([{ kind: 'readGranted', readId: 1, index: 1 }])
})

describe('many reads', () => {
  test('that arrive together share a round', () => {
    const bench = leading()
    bench.batch(() => bench.read(1, 2, 3))
    const requests = bench.takeSent('appendEntriesRequest')
    expect(requests).toHaveLength(2)
    bench.receive(...acceptedBy('s2', requests))
    expect(bench.answers).toMatchObject([{ readId: 1 }, { readId: 2 }, { readId: 3 }])
  })

  test('that arrive with proposals use the requests of these', () => {
    const bench = leading()
    bench.batch(() => bench.propose('x').read(1))
    expect(bench.takeSent('appendEntriesRequest').map(({ entries }) => entries.length)).toEqual([
      1, 1,
    ])
  })

  test('wait for the next round if two are under way', () => {
    const bench = leading().read(1).read(2)
    const first = bench.takeSent('appendEntriesRequest')
    expect(first).toHaveLength(4)
    bench.read(3)
    expect(bench.sent).toEqual([])
    bench.receive(...acceptedBy('s2', first.slice(0, 2)))
    expect(bench.answers).toMatchObject([{ readId: 1 }])
    const second = bench.takeSent('appendEntriesRequest')
    expect(second).toHaveLength(2)
    bench.receive(...acceptedBy('s3', second))
    expect(bench.answers).toMatchObject([{ readId: 1 }, { readId: 2 }, { readId: 3 }])
  })

  test('are limited in number', () => {
    const bench = leading({ options: { readsMax: 2 } }).read(1, 2, 3)
    expect(bench.answers).toMatchObject([{ readId: 3, refusal: 'overloaded', leaderId: 's1' }])
    bench.receive(...acceptedBy('s2', bench.takeSent('appendEntriesRequest'))).read(4)
    expect(bench.answers).toHaveLength(3)
  })

  test('are served after the next heartbeat if the round was lost', () => {
    const bench = leading().read(1)
    bench.sent = []
    bench.elapse(50)
    bench.receive(...acceptedBy('s2', bench.takeSent('appendEntriesRequest')))
    expect(bench.answers).toMatchObject([{ kind: 'readGranted' }])
  })
})

describe('the proof for a read', () => {
  test('a refusal of this term counts: its sender follows', () => {
    const bench = leading().read(1)
    const [request] = bench.takeSent('appendEntriesRequest')
    if (request !== undefined) bench.receive(refused(request, [0, 0]))
    expect(bench.answers).toMatchObject([{ kind: 'readGranted' }])
  })

  test.each([
    [3, 1],
    [5, 0],
  ])('the request of a follower counts: of %i voters, %i is answered at once', (voters, count) => {
    const bench = leading({ voters }).elapse(50)
    bench.receive(readIndexRequest('s2', 's1', bench.state.currentTerm, 7))
    expect(bench.takeSent('readIndexResponse')).toHaveLength(count)
  })

  test('the request of a follower does not count before the no-op is committed', () => {
    const bench = new Bench({ log: [1, 1] }).lead()
    bench.receive(readIndexRequest('s2', 's1', bench.state.currentTerm, 7))
    expect(bench.takeSent('readIndexResponse')).toEqual([])
  })

  test('one server of five is not enough, however often it answers', () => {
    const bench = leading({ voters: 5 }).read(1)
    const answers = acceptedBy('s2', bench.takeSent('appendEntriesRequest'))
    bench.receive(...answers, ...answers)
    expect(bench.answers).toEqual([])
  })

  test('answers without a request id count if there are more of them than earlier requests', () => {
    const bench = new Bench().lead()
    bench.receive(...bench.takeSent('appendEntriesRequest').map(accepted).map(bare))
    bench.elapse(50).read(1)
    const sent = bench.takeSent('appendEntriesRequest').filter(({ to }) => to === 's2')
    expect(sent).toHaveLength(1)
    // It was sent before the read arrived, and looks the same as an answer to a later request.
    bench.receive(...sent.map(accepted).map(bare))
    expect(bench.answers).toEqual([])
    bench.elapse(50)
    bench.receive(...acceptedBy('s2', bench.takeSent('appendEntriesRequest')).map(bare))
    expect(bench.answers).toMatchObject([{ kind: 'readGranted' }])
  })
})

describe('a follower', () => {
  /** A follower of s2 in term 1. */
  function following(setup: BenchSetup = {}): Bench {
    const bench = new Bench(setup).receive(appendEntries('s2', { term: 1 }))
    bench.sent = []
    return bench
  }

  test('asks its leader once for all waiting reads, and serves them at that index', () => {
    const bench = following()
    bench.batch(() => bench.read(1, 2))
    const request = bench.takeOnly('readIndexRequest')
    expect(request).toMatchObject({ to: 's2', term: 1 })
    bench.receive(readIndexResponse('s2', 's1', 1, request.requestId, 4))
    expect(bench.answers).toEqual([
      { kind: 'readGranted', readId: 1, index: 4 },
      { kind: 'readGranted', readId: 2, index: 4 },
    ])
  })

  test('asks again for a later read, and does not use the earlier answer for it', () => {
    const bench = following().read(1).read(2)
    const [first, second] = bench.takeSent('readIndexRequest')
    expect(second?.requestId).toBeGreaterThan(first?.requestId ?? 0)
    bench.receive(readIndexResponse('s2', 's1', 1, first?.requestId ?? 0, 4))
    bench.receive(readIndexResponse('s2', 's1', 1, first?.requestId ?? 0, 5))
    expect(bench.answers).toMatchObject([{ readId: 1, index: 4 }])
    bench.receive(readIndexResponse('s2', 's1', 1, second?.requestId ?? 0, 6))
    expect(bench.answers).toMatchObject([{ readId: 1 }, { readId: 2, index: 6 }])
  })

  test('uses other request ids after a restart', () => {
    const [one] = following({ seed: 'one' }).read(1).takeSent('readIndexRequest')
    const [other] = following({ seed: 'other' }).read(1).takeSent('readIndexRequest')
    expect(one?.requestId).not.toBe(other?.requestId)
  })

  test('repeats an unanswered request, and gives up after an election timeout', () => {
    const bench = following({ options: { electionTimeoutMaxMs: 160 } })
    bench.read(1)
    const before = bench.takeOnly('readIndexRequest')
    bench.elapse(50)
    expect(bench.takeOnly('readIndexRequest')).toEqual(before)
    for (let i = 0; i < 3; i++) bench.receive(appendEntries('s2', { term: 1 })).elapse(40)
    expect(bench.answers).toEqual([
      { kind: 'readRefused', readId: 1, refusal: 'leaderLost', leaderId: 's2' },
    ])
  })

  test('gives up at once when its leader changes or refuses', () => {
    const changed = following()
      .read(1)
      .receive(appendEntries('s3', { term: 2 }))
    expect(changed.answers).toMatchObject([{ kind: 'readRefused', refusal: 'leaderLost' }])
    const bench = following().read(1)
    const { requestId } = bench.takeOnly('readIndexRequest')
    bench.receive(readIndexResponse('s2', 's1', 1, requestId, null))
    expect(bench.answers).toMatchObject([{ kind: 'readRefused', refusal: 'leaderLost' }])
  })

  test('without a leader refuses reads', () => {
    expect(new Bench().read(1).answers).toEqual([
      { kind: 'readRefused', readId: 1, refusal: 'notLeader', leaderId: null },
    ])
  })

  test('is served by the leader like a client, each request once', () => {
    const bench = leading()
    const request = readIndexRequest('s2', 's1', 1, 77)
    bench.receive(request, request)
    bench.receive(...acceptedBy('s3', bench.takeSent('appendEntriesRequest')))
    const answer = { to: 's2', requestId: 77, success: true, index: 1 }
    expect(bench.takeSent('readIndexResponse')).toMatchObject([answer])
  })

  test('is refused by a server that does not lead its term', () => {
    const bench = new Bench({ currentTerm: 3 }).receive(readIndexRequest('s2', 's1', 2, 77))
    expect(bench.takeOnly('readIndexResponse')).toMatchObject({ term: 3, success: false })
  })
})
