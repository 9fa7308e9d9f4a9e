/** What the subscribers of a channel receive, in simulated time. */
import { textCodec } from 'kontiki'
import { expect, test } from 'vitest'
import { outcomeOf, publishAll, take, takeMessages } from '../../../../test/harness/channels.ts'
import { all, contentsOf, numbers, open } from '../../../../test/harness/queues.ts'

test.each([1, 2, 3])('subscribers get one sequence across elections, seed %i', async (seed) => {
  const { cluster, ada, bob, eve } = open({ seed, timeoutMs: 60_000 })
  type Message = [sender: number, number: number]
  const ofEve = take(160, eve.channel<Message>('c').subscribe())
  const ofAda = take(160, ada.channel<Message>('c').subscribe())
  const calls: Promise<unknown>[] = []
  for (const number of numbers(80)) {
    calls.push(...[ada, bob].map((store, at) => store.channel('c').publish([at, number])))
    await cluster.run(1 + (number % 4))
    if (number % 20 !== 10) continue
    cluster.restart(cluster.leader ?? 's1')
    await cluster.until(() => cluster.leader !== null)
    await eve.ready()
  }
  await Promise.all(calls)
  const received = await ofEve
  expect(await ofAda).toEqual(received)
  for (const sender of [0, 1]) {
    const own = received.filter(({ message }) => message[0] === sender)
    expect(own.map(({ message }) => message[1])).toEqual(numbers(80))
  }
})

test('a single message takes one write, and waiting messages share one', async () => {
  const channel = open().ada.channel('c')
  const before = Number(await channel.currentId())
  await channel.publish('single')
  expect(Number(await channel.currentId())).toBe(before + 1)
  await publishAll(channel, numbers(1000))
  expect(Number(await channel.currentId())).toBe(before + 2)
})

test('a subscriber resumes after any id, also inside a write', async () => {
  const { ada, bob } = open()
  const ids = [await bob.channel('c').currentId()]
  for (const burst of [[0, 1, 2], [3], [4, 5]]) {
    ids.push(...(await publishAll(ada.channel('c'), burst)).map(({ id }) => id))
  }
  const expected = numbers(6).map((message) => ({ id: ids[message + 1], message }))
  for (const at of numbers(6)) {
    const resumed = bob.channel('c').subscribe({ after: ids[at] })
    expect(await take(6 - at, resumed)).toEqual(expected.slice(at))
  }
})

test.each([
  { waitMs: 1, historyMs: 300_000 },
  { waitMs: 1, historyMs: 1000 },
  { waitMs: 70_000, historyMs: 300_000 },
])('a new subscription gets exactly the later messages: %o', async ({ waitMs, historyMs }) => {
  const { cluster, ada, bob } = open({ historyMs })
  for (const _ of numbers(30))
    await ada
      .channel('c')
      .publish('old')
      .then(() => cluster.run(100))
  // The messages overtake the subscriber's first request.
  cluster.partition(['bob'])
  const subscription = bob.channel('c').subscribe()
  for (const number of numbers(10)) await ada.channel('c').publish(number)
  await cluster.run(waitMs)
  cluster.heal()
  await bob.channel('c').publish(10)
  expect(await takeMessages(11, subscription)).toEqual(numbers(11))
})

test.each([5000, 70_000])('a subscriber that connects %i ms late notices a gap', async (ms) => {
  const { cluster, ada, bob } = open({ historyMs: 1000 })
  cluster.partition(['bob'])
  const subscription = bob.channel('c').subscribe()
  for (const number of numbers(3)) await ada.channel('c').publish(number)
  await cluster.run(ms)
  cluster.heal()
  await bob.channel('c').publish('later')
  await expect(subscription.next()).rejects.toMatchObject({ code: 'compacted' })
})

test('a slow subscriber, an old id and an id of another cluster get an error', async () => {
  const { cluster, ada } = open({ historyMs: 1000 })
  const channel = ada.channel('c')
  const slow = channel.subscribe()
  const { id } = await channel.publish('first')
  await slow.next()
  for (const number of numbers(3)) await channel.publish(number)
  await cluster.run(3000)
  const gap = { code: 'compacted', message: expect.stringContaining('messages may be missing') }
  await expect(slow.next()).rejects.toMatchObject(gap)
  for (const after of [id, '1000', '1000-2']) {
    await expect(channel.subscribe({ after }).next()).rejects.toMatchObject(gap)
  }
})

test('a quiet channel leaves no key, and its subscriber outlasts compactions', async () => {
  const { cluster, ada, bob } = open({ historyMs: 10_000 })
  const received = takeMessages(2, bob.channel('c').subscribe())
  await ada.channel('c').publish('first')
  for (const number of numbers(16)) {
    await ada.put('other', number)
    if (number === 8) cluster.restart(cluster.leader ?? 's1')
    await cluster.run(5000)
  }
  expect(await contentsOf(ada)).toEqual({ other: 15 })
  expect(cluster.status('s1')?.machine).toMatchObject({ leases: 0 })
  await ada.channel('c').publish('second')
  expect(await received).toEqual(['first', 'second'])
})

test('a message with an unknown outcome keeps its place; an unsent one is dropped', async () => {
  const { cluster, ada, bob } = open()
  const channel = ada.channel('c')
  const received = takeMessages(3, bob.channel('c').subscribe())
  await channel.publish('first')
  cluster.partition(['ada'])
  expect(await outcomeOf(channel.publish('sent', { timeoutMs: 100 }))).toBe('TIMEOUT unknown')
  expect(await outcomeOf(channel.publish('unsent'))).toBe('TIMEOUT notApplied')
  const signal = AbortSignal.abort()
  expect(await outcomeOf(channel.publish('aborted', { signal }))).toBe('ABORTED notApplied')
  cluster.heal()
  await channel.publish('last')
  expect(await received).toEqual(['first', 'sent', 'last'])
})

test('close sends the waiting messages, and ends subscriptions', async () => {
  const { ada, bob } = open()
  await ada.ready()
  const received = take(20, bob.channel('c').subscribe())
  const ended = outcomeOf(ada.channel('other').subscribe().next())
  const published = publishAll(ada.channel('c'), Array(20).fill('x'.repeat(40_000)))
  await ada.close()
  expect((await received).map(({ id }) => ({ id }))).toEqual(await published)
  expect(await ended).toBe('CLOSED notApplied')
  expect(await outcomeOf(ada.channel('c').publish(1))).toBe('CLOSED notApplied')
})

test('close in an outage rejects all messages after two seconds', async () => {
  const { cluster, ada } = open()
  await ada.channel('c').publish('first')
  cluster.partition(['ada'])
  const sent = outcomeOf(ada.channel('c').publish('sent'))
  await cluster.run(10)
  const unsent = outcomeOf(ada.channel('c').publish('unsent'))
  const beforeMs = cluster.nowMs
  await ada.close()
  expect([await sent, await unsent]).toEqual(['CLOSED unknown', 'CLOSED notApplied'])
  expect(cluster.nowMs - beforeMs).toBeLessThan(2500)
})

test('a signal ends a subscription, also inside a write', async () => {
  const channel = open().ada.channel('c')
  const stop = new AbortController()
  const subscription = channel.subscribe({ signal: stop.signal })
  await publishAll(channel, [1, 2])
  await subscription.next()
  stop.abort('enough')
  await expect(subscription.next()).rejects.toBe('enough')
})

test.each([false, true])('a waiting subscription can be ended; cut off: %s', async (isCutOff) => {
  const { cluster, ada } = open()
  if (isCutOff) cluster.partition(['ada'])
  const stop = new AbortController()
  const returned = ada.channel('c').subscribe()
  const thrown = ada.channel('c').subscribe()
  const aborted = ada.channel('c').subscribe({ signal: stop.signal })
  const waits = Promise.all([returned.next(), thrown.next(), aborted.next().catch(String)])
  await cluster.run(2000)
  await returned.return()
  await expect(thrown.throw('destroyed')).rejects.toBe('destroyed')
  stop.abort('enough')
  expect(await waits).toEqual([{ done: true }, { done: true }, 'enough'])
})

test('channels with similar or odd names stay apart', async () => {
  const { ada } = open()
  const names = ['a', 'a/', 'a/v1', 'a%2F', 'A', '..', '__proto__', '\0\n', '🌊'.repeat(64)]
  const received = names.map((name) => takeMessages(1, ada.channel(name).subscribe()))
  await Promise.all(names.map((name) => ada.channel(name).publish(name)))
  expect((await Promise.all(received)).flat()).toEqual(names)
})

test('invalid names, ids and messages are refused, and affect no other message', async () => {
  const { cluster } = open()
  const store = cluster.connect('text', textCodec)
  for (const name of ['', 'x'.repeat(257), '\ud800', 7, undefined]) {
    expect(() => store.channel(name as string)).toThrow(/name/)
  }
  const channel = store.channel('c')
  for (const after of ['', 'abc', -1, 1.5, '1-', '9'.repeat(16), {}]) {
    expect(() => channel.subscribe({ after: after as string })).toThrow(/id of a message/)
  }
  const subscription = channel.subscribe({ after: null })
  const changed = { text: '"],\ud800' }
  const messages = [null, undefined, 1n, new Date(), Buffer.of(1), changed]
  const outcomes = Promise.all(messages.map((one) => outcomeOf(channel.publish(one))))
  changed.text = 'after the call'
  expect(await outcomes).toEqual(['ok', ...Array(4).fill('NOT_JSON notApplied'), 'ok'])
  expect(await takeMessages(2, subscription)).toEqual([null, { text: '"],\ud800' }])
})

test('programs that list, watch or delete all keys do not meet messages', async () => {
  const { ada } = open()
  const changes = ada.watch({ prefix: '' })
  const subscription = ada.channel('c').subscribe()
  await ada.channel('c').publish(1)
  expect(await all(ada.entries({ prefix: '' }))).toEqual([])
  await ada.delete({ prefix: '' })
  await ada.put('key', 1)
  expect((await changes.next()).value).toMatchObject({ entry: { key: 'key' } })
  await ada.channel('c').publish(2)
  expect(await takeMessages(2, subscription)).toEqual([1, 2])
})

test('the stored format is readable, and a foreign value is an error', async () => {
  const { ada } = open()
  const key = '_kontiki/channels/a%2Fb/v1'
  const subscription = ada.channel('a/b').subscribe()
  const { revision } = await ada.put(
    key,
    { sentAt: 1, seenRevision: 1, messages: ['x', 'y'] },
    { internal: true },
  )
  await ada.put(key, null, { internal: true })
  expect((await subscription.next()).value).toEqual({ id: `${revision}-0`, message: 'x' })
  expect((await subscription.next()).value).toEqual({ id: `${revision}`, message: 'y' })
  await expect(subscription.next()).rejects.toThrow(/publish has not written/)
})
