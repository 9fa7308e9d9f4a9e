/** What a client keeps for its subscribers, and how their iterators end. */
import { Readable } from 'node:stream'
import { SimulatedConnection } from '@kontiki/testing/internal/simulated-program.js'
import { StoreConnection } from 'kontiki/internal/store/connection/index.js'
import { expect, test, vi } from 'vitest'
import { publishAll, takeMessages } from '../../../../test/harness/channels.ts'
import { numbers, open } from '../../../../test/harness/queues.ts'

const nothing = { readers: 0, feeds: 0, cachedBytes: 0 }

/** `usage` reports on the first store that watches anything. */
function setUp(settings: Parameters<typeof open>[0] = {}) {
  const opened = open(settings)
  const { mock } = vi.spyOn(SimulatedConnection.prototype, 'openReader')
  const usage = () => {
    const [connection] = mock.contexts
    return connection instanceof StoreConnection ? connection.feedUsage : null
  }
  return { ...opened, usage }
}

test('long polls that abort between two items leave nothing behind', async () => {
  const { ada, bob, usage } = setUp()
  let after = await ada.channel('user').currentId()
  for (const n of numbers(5)) {
    const request = new AbortController()
    const { signal } = request
    const fromRevision = Number(after) + 1
    const polls = [
      ada.channel('user').subscribe({ after, signal }).next(),
      ada.channel('user').subscribe({ after, signal }).next(),
      ada.watch('key', { fromRevision, signal }).next(),
    ]
    await bob.put('key', n)
    after = (await bob.channel('user').publish(n)).id
    await Promise.all(polls)
    expect(usage()).toMatchObject({ readers: 3, feeds: 2 })
    request.abort()
    expect(usage()).toEqual(nothing)
  }
})

test('closing a store frees the subscribers that are between two items', async () => {
  const { ada, bob, usage } = setUp()
  const both = [1, 2].map(() => ada.channel('c').subscribe())
  await Promise.all([...both.map((one) => one.next()), bob.channel('c').publish(1)])
  expect(usage()?.cachedBytes).toBeGreaterThan(0)
  await ada.close()
  expect(usage()).toEqual(nothing)
  await expect(both[0]?.next()).rejects.toMatchObject({ code: 'CLOSED' })
  expect(await both[0]?.next()).toEqual({ done: true })
})

test('stuck subscribers of many channels share one bound, and miss nothing', async () => {
  const { ada, bob, usage } = setUp()
  const after = await ada.channel('any').currentId()
  const text = 'x'.repeat(900_000)
  const stuck = []
  for (const name of numbers(7).map(String)) {
    const fast = ada.channel(name).subscribe({ after })
    const slow = ada.channel(name).subscribe({ after })
    await Promise.all([fast.next(), slow.next(), bob.channel(name).publish('first')])
    for (const n of numbers(3)) {
      await Promise.all([fast.next(), bob.channel(name).publish([n, text])])
    }
    stuck.push(slow)
  }
  expect(usage()?.cachedBytes).toBeGreaterThan(12 * 2 ** 20)
  expect(usage()?.cachedBytes).toBeLessThanOrEqual(16 * 2 ** 20)
  for (const slow of stuck) {
    const messages = (await takeMessages(3, slow)) as [number, string][]
    expect(messages.map(([n]) => n)).toEqual([0, 1, 2])
  }
})

test('a watch that has caught up from the history is not refused at the limit', async () => {
  const { cluster, ada, bob } = setUp({ service: { watchesMax: 1 } })
  const { revision } = await bob.put('key', 1)
  const ahead = ada.watch('key', { fromRevision: revision + 1 })
  void ahead.next()
  await cluster.run(200)
  const behind = ada.watch('key', { fromRevision: revision })
  expect((await behind.next()).value).toMatchObject({ entry: { value: 1 } })
  await ahead.return()
  const other = ada.watch('other')
  void other.next()
  await cluster.run(200)
  const next = behind.next()
  await cluster.run(200)
  await bob.put('key', 2)
  expect((await next).value).toMatchObject({ entry: { value: 2 } })
  await other.return()
})

test('calls of next are answered in order, and return ends those that wait', async () => {
  const { ada, bob, usage } = setUp()
  const messages = ada.channel('c').subscribe()
  const calls = numbers(4).map(() => messages.next())
  await publishAll(bob.channel('c'), ['one', 'two'])
  await calls[1]
  expect(await messages.return()).toEqual({ done: true })
  const results = await Promise.all([...calls, messages.next()])
  expect(results.map(({ value, done }) => value?.message ?? done)).toEqual([
    'one',
    'two',
    true,
    true,
    true,
  ])
  expect(usage()).toEqual(nothing)
})

test('return ends a call of next from the same turn too', async () => {
  const { ada } = setUp()
  for (const iterator of [ada.watch('key'), ada.observe('key'), ada.channel('c').subscribe()]) {
    const results = await Promise.all([iterator.next(), iterator.return()])
    expect(results).toEqual([{ done: true }, { done: true }])
  }
})

test('a subscription passes for a generator, and a destroyed stream ends it', async () => {
  const { cluster, ada, usage } = setUp()
  const messages = ada.channel('c').subscribe()
  const generator = (async function* () {})()
  expect(String(messages)).toBe(String(generator))
  expect(Symbol.asyncDispose in messages).toBe(Symbol.asyncDispose in generator)
  const stream = Readable.from(messages).resume()
  await cluster.until(() => usage()?.readers === 1)
  stream.destroy()
  await cluster.until(() => usage()?.readers === 0)
})
