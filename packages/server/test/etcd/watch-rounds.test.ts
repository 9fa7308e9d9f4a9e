/** The events of a crowd of busy watches leave in rounds. A round ends only when a test ends it. */
import { EventEmitter, on } from 'node:events'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { finish, type Steps } from 'kontiki/internal/base/steps.js'
import { StoreMachine } from 'kontiki/internal/store/machine/index.js'
import { expect, onTestFinished, test, vi } from 'vitest'
import { decode, encode, type Given, type Message } from '../../src/etcd/protocol/messages.ts'
import type { EtcdBackend } from '../../src/etcd/services/backend.ts'
import { watchMethods } from '../../src/etcd/services/watches.ts'
import { bytesOf } from './client.ts'

const crowd = 200

/** Opens a stream with watches of the key `busy`, and a last one of the key `quiet`. */
async function openStream(count: number = crowd) {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  const machine = new StoreMachine()
  const member = {
    machine,
    header: (revision: number) => encode('ResponseHeader', { revision }),
    bidirectional: (serve: unknown) => serve,
    itself: { store: { nextRevision: () => machine.watches.revision + 1 } },
    timeSlice: (_call: unknown, steps: Steps<unknown>) => finish(steps),
    catchUp: async () => {},
    guard: { mustWait: () => false },
  }
  const [requests, ended] = [new EventEmitter(), new AbortController()]
  const responses: Message<'WatchResponse'>[] = []
  const call = {
    signal: ended.signal,
    drained: async () => {},
    write: (bytes: Uint8Array) => responses.push(decode('WatchResponse', bytes)) > 0,
    async *[Symbol.asyncIterator]() {
      for await (const [bytes] of on(requests, 'request', { signal: ended.signal })) yield bytes
    },
  }
  const [serve] = Object.values(watchMethods(member as unknown as EtcdBackend, 60_000))
  ;(serve as unknown as (call: object) => Promise<void>)(call).catch(() => {})
  onTestFinished(() => {
    ended.abort()
    vi.useRealTimers()
  })
  const send = (request: Given<'WatchRequest'>) => {
    requests.emit('request', encode('WatchRequest', request))
  }
  const put = (key: string, times: number = 1, value: Uint8Array = bytesOf('value')) => {
    const command = { key: bytesOf(key), value, leaseId: 0n, withPrevious: false }
    for (let done = 0; done < times; done++) machine.execute({ kind: 'put', ...command }, 1)
  }
  /** Returns the responses that are sent while no time passes. */
  const sent = async () => {
    for (let turn = 0; turn < 100; turn++) await nextTurn()
    return responses.splice(0)
  }
  const eventCounts = async () => (await sent()).map(({ events }) => events.length)
  for (const key of [...Array(count).fill('busy'), 'quiet']) {
    send({ create_request: { key: bytesOf(key) } })
  }
  expect(await sent()).toHaveLength(count + 1)
  return { machine, send, put, sent, eventCounts }
}

/** Opens a stream whose crowd has just received two events. */
async function beginRound() {
  const stream = await openStream()
  stream.put('busy', 2)
  expect(await stream.eventCounts()).toEqual(each(2))
  return stream
}

const each = (events: number): number[] => Array(crowd).fill(events)

test('the events of a round share one message for each watch', async () => {
  const { put, eventCounts } = await beginRound()
  for (let puts = 0; puts < 5; puts++) {
    put('busy')
    expect(await eventCounts()).toEqual([])
  }
  vi.advanceTimersByTime(15)
  expect(await eventCounts()).toEqual(each(5))
})

test('lone events do not wait, however many watches receive them', async () => {
  const { put, eventCounts } = await openStream()
  for (let puts = 0; puts < 3; puts++) {
    put('busy')
    expect(await eventCounts()).toEqual(each(1))
  }
})

test('the event of another watch does not wait for the round', async () => {
  const { put, eventCounts } = await beginRound()
  put('quiet')
  expect(await eventCounts()).toEqual([1])
})

test('a few busy watches do not wait', async () => {
  const { put, eventCounts } = await openStream(16)
  for (let bursts = 0; bursts < 3; bursts++) {
    put('busy', 2)
    expect(await eventCounts()).toEqual(Array(16).fill(2))
  }
})

test('watches that are behind catch up without waiting', async () => {
  const { put, eventCounts } = await openStream(20)
  put('busy', 20, new Uint8Array(5000))
  expect(await eventCounts()).toEqual(Array(100).fill(4))
})

test('a compaction does not end the watches that wait', async () => {
  const { machine, put, eventCounts } = await beginRound()
  put('busy', 3)
  machine.execute({ kind: 'compact', revision: machine.watches.revision }, 1)
  put('busy')
  expect(await eventCounts()).toEqual([...each(3), ...each(1)])
})

test('a request for progress is answered after the events that wait', async () => {
  const { machine, put, send, sent } = await beginRound()
  put('busy', 3)
  send({ progress_request: {} })
  const responses = await sent()
  expect(responses.map(({ events }) => events.length)).toEqual([...each(3), 0])
  expect(responses.at(-1)?.header?.revision).toBe(machine.watches.revision)
})

test('no progress overtakes the events that were saved from a compaction', async () => {
  const { machine, put, send, eventCounts } = await openStream(500)
  put('busy', 2)
  await eventCounts()
  put('busy', 3)
  machine.execute({ kind: 'compact', revision: machine.watches.revision }, 1)
  send({ progress_request: {} })
  expect((await eventCounts()).slice(0, 500)).toEqual(Array(500).fill(3))
})
