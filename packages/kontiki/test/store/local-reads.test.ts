/** Reads from the member's own store, with a member whose answers the test gives. */
import { expect, test } from 'vitest'
import { utf8Encode } from '../../src/base/bytes.ts'
import { LocalReads } from '../../src/store/connection/local-reads.ts'
import { defaultRange, type RangeRequest, StoreMachine } from '../../src/store/machine/index.ts'
import { putOf } from '../../src/store/protocol/requests.ts'

const key = utf8Encode('key')
const get: RangeRequest = { ...defaultRange, keys: { kind: 'key', key } }

function setUp() {
  const machine = new StoreMachine()
  const replies: ((status: string) => void)[] = []
  const timers: (() => void)[] = []
  const member = {
    replica: null,
    handleClient: (_: unknown, reply: (response: never) => void) => {
      replies.push((status) => reply({ status } as never))
    },
  }
  const reads = new LocalReads(member, machine, (_, action) => {
    timers.push(action)
    return () => {}
  })
  const put = (value: number) => machine.execute(putOf(key, Uint8Array.of(value), 0n), 1)
  const read = async () => (await reads.read(get, {}))?.entries[0]?.value ?? null
  return { reads, replies, timers, put, read }
}

const sent = () => Promise.resolve()

test('reads of one turn share a read index, and see what is applied when it arrives', async () => {
  const { replies, put, read } = setUp()
  put(1)
  const values = [read(), read(), read()]
  await sent()
  expect(replies.length).toBe(1)
  put(2)
  replies[0]?.('ok')
  expect(await Promise.all(values)).toEqual(Array(3).fill(Uint8Array.of(2)))
})

test('a read does not use a read index that was requested before it', async () => {
  const { replies, put, read } = setUp()
  put(1)
  const first = read()
  await sent()
  const second = read()
  replies[0]?.('ok')
  await first
  put(2)
  replies[1]?.('ok')
  expect(await second).toEqual(Uint8Array.of(2))
})

test('a program that changes the bytes of a value does not change the store', async () => {
  const { replies, put, read } = setUp()
  put(1)
  for (const at of [0, 1]) {
    const value = read()
    await sent()
    replies[at]?.('ok')
    expect(await value).toEqual(Uint8Array.of(1))
    ;(await value)?.fill(9)
  }
})

test('an aborted read does not wait for the read index that it shares', async () => {
  const { reads, replies, put, read } = setUp()
  put(1)
  const abort = new AbortController()
  const [aborted, other] = [reads.read(get, { signal: abort.signal }), read()]
  abort.abort()
  expect(await aborted).toBeNull()
  replies[0]?.('ok')
  expect(await other).toEqual(Uint8Array.of(1))
})

test('after a refusal, the read goes to the leader', async () => {
  const { replies, put, read } = setUp()
  put(1)
  const value = read()
  await sent()
  replies[0]?.('notLeader')
  expect(await value).toBe(null)
})

test('a member that is behind delays one read, and none until it has caught up', async () => {
  const { reads, replies, timers, put, read } = setUp()
  put(1)
  const value = read()
  await sent()
  timers[0]?.()
  expect(await value).toBe(null)
  replies[0]?.('ok')
  expect([reads.read(get, {}), reads.read(get, {})]).toEqual([null, null])
  await sent()
  expect(replies.length).toBe(2)
  replies[1]?.('ok')
  expect(reads.read(get, {})).not.toBe(null)
})
