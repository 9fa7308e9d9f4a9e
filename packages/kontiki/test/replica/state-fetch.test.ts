/** A server fetches the files of its state machines from a leader whose answers get lost. */
import { expect, test } from 'vitest'
import { crc32 } from '../../src/base/crc32.ts'
import { installSnapshotRequest, snapshot } from '../../src/consensus/raft/index.ts'
import type { RaftDriver } from '../../src/consensus/replica/driver.ts'
import { StateFetch } from '../../src/consensus/replica/state-fetch.ts'
import { MemoryStorage } from '../../src/consensus/storage/index.ts'
import { decodeFromReplica } from '../../src/consensus/wire/index.ts'
import { Bench } from '../raft/harness.ts'
import { appendEntries } from '../raft/messages.ts'

const content = Uint8Array.of(1, 2, 3, 4)
const offered = snapshot(2, 1, new Uint8Array(0), content.length, crc32(content, 0))

/** A follower of s2 with one entry, which has received the first half of a snapshot of two. */
function halfFetched() {
  const bench = new Bench().receive(appendEntries('s2', { term: 1, entries: [1] }))
  const requests: unknown[] = []
  const send = (to: string, bytes: Uint8Array) => requests.push(decodeFromReplica(bytes, 's1', to))
  const { snapshots } = new MemoryStorage((callback) => callback())
  const fetch = new StateFetch(bench as unknown as RaftDriver, { send }, snapshots)
  const receive = (offset: number, end: number): void => {
    const [data, checksum] = [content.slice(offset, end), crc32(content.slice(0, end), 0)]
    const part = installSnapshotRequest('s2', 's1', 1, offered, offset, data, checksum, 1)
    fetch.received({ kind: 'stateResponse', hasState: true, part }, 's2')
  }
  /** Returns the requests of this many ticks, each as "tick: offset". */
  const requestsOf = (ticks: number): string[] => {
    return Array.from({ length: ticks }, (_, before) => {
      requests.length = 0
      fetch.tick()
      return requests.map(
        (one) => `${before + 1}: ${JSON.stringify(one).match(/"offset":(\d+)/)?.[1]}`,
      )
    }).flat()
  }
  receive(0, 2)
  return { bench, fetch, receive, requestsOf }
}

test('a lost chunk is requested three more times, and then the transfer begins again', () => {
  expect(halfFetched().requestsOf(26)).toEqual(['3: 2', '8: 2', '16: 2', '26: 0'])
})

test('a transfer begins again soon after a change of the leader', () => {
  const { bench, requestsOf } = halfFetched()
  bench.receive(appendEntries('s3', { term: 2 }))
  expect(requestsOf(3)).toEqual(['3: 0'])
})

test('a complete snapshot is used only when the log has its last entry', () => {
  const { bench, fetch, receive } = halfFetched()
  receive(2, 4)
  expect([fetch.tick(), fetch.tick()]).toEqual(['fetching', 'fetching'])
  bench.receive(appendEntries('s2', { term: 1, prev: [1, 1], entries: [1] }))
  fetch.tick()
  expect(fetch.tick()).toBe('fetched')
})
