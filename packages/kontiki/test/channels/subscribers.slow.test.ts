/** Many subscribers of one client share their requests, and cannot stall other calls. */

import { SimulatedProgram } from '@kontiki/testing/internal/simulated-program.js'
import type { Store } from 'kontiki'
import { expect, test, vi } from 'vitest'
import { publishAll, takeMessages } from '../../../../test/harness/channels.ts'
import { numbers, open } from '../../../../test/harness/queues.ts'

function setUp(settings: Parameters<typeof open>[0] = {}) {
  const opened = open(settings)
  const waiting = () => {
    const statuses = ['s1', 's2', 's3'].map((id) => opened.cluster.status(id))
    return statuses.reduce((sum, status) => sum + (status?.watchesWaiting ?? 0), 0)
  }
  return { ...opened, waiting }
}

/** Returns a function that counts the answers to clients that contain a text. */
function countCopies(): (text: string) => Promise<number> {
  const answers: Uint8Array[] = []
  const { prototype } = SimulatedProgram
  const { watch } = prototype
  vi.spyOn(prototype, 'watch').mockImplementation(function (this: unknown, query, flags, done) {
    return watch.call(this, query, flags, (result) => {
      if (result.error === null) answers.push(result.changes)
      done(result)
    })
  })
  const { mock } = vi.spyOn(prototype, 'query')
  return async (text) => {
    const read = mock.settledResults.flatMap((one) => (one.type === 'fulfilled' ? [one.value] : []))
    return [...answers, ...read].filter((answer) => Buffer.from(answer).includes(text)).length
  }
}

/** Collects the messages of a channel, and the code of the error that ends the subscription. */
function listen(store: Store, name: string, settings = {}): unknown[] {
  const heard: unknown[] = []
  const loop = async () => {
    for await (const { message } of store.channel(name).subscribe(settings)) heard.push(message)
  }
  loop().catch(({ code }) => heard.push(code))
  return heard
}

test('a client receives a message once, wherever its subscribers have begun', async () => {
  const { cluster, ada, bob, waiting } = setUp()
  const ids: number[] = []
  for (const n of numbers(20)) ids.unshift((await bob.put('other', n)).revision)
  const all = ids.map((after) => listen(ada, 'board', { after }))
  await cluster.run(500)
  expect(waiting()).toBe(1)
  const copies = countCopies()
  await bob.channel('board').publish('one')
  await cluster.run(500)
  await bob.channel('board').publish('two')
  await cluster.until(() => all.every((heard) => heard.length === 2))
  expect(all).toEqual(ids.map(() => ['one', 'two']))
  expect(await copies('"two"')).toBe(1)
})

test('a subscriber that is a little behind needs no copy of its own', async () => {
  const { cluster, ada, bob } = setUp()
  const copies = countCopies()
  const after = await ada.channel('board').currentId()
  const fast = listen(ada, 'board', { after })
  const slow = ada.channel('board').subscribe({ after })
  const first = slow.next()
  await cluster.run(200)
  for (const text of ['one', 'two', 'three']) {
    await bob.channel('board').publish(text)
    await cluster.until(() => fast.includes(text))
  }
  expect((await first).value?.message).toBe('one')
  expect(await takeMessages(2, slow)).toEqual(['two', 'three'])
  expect([await copies('"two"'), await copies('"three"')]).toEqual([1, 1])
})

test('a stuck subscriber holds up no other, and gets an error instead of a gap', async () => {
  const { cluster, ada, bob } = setUp({ historyMs: 2000 })
  const after = await ada.channel('board').currentId()
  const fast = listen(ada, 'board', { after })
  const stuck = ada.channel('board').subscribe({ after })
  const first = stuck.next()
  for (const n of numbers(300)) {
    await bob.channel('board').publish(n)
    await cluster.until(() => fast.length > n)
  }
  await cluster.run(5000)
  expect([(await first).value?.message, fast]).toEqual([0, numbers(300)])
  await expect(stuck.next()).rejects.toMatchObject({ code: 'compacted' })
  await bob.channel('board').publish('last')
  await cluster.until(() => fast.includes('last'))
})

test('an id that is too old fails only its own subscriber', async () => {
  const { cluster, ada, bob } = setUp({ historyMs: 2000 })
  const { id } = await bob.channel('board').publish('old')
  await publishAll(bob.channel('board'), ['missed'])
  await bob.put('other', 1)
  await cluster.run(5000)
  const current = await bob.channel('board').currentId()
  await ada.ready()
  const late = ada.watch('key', { fromRevision: Number(id) }).next()
  const timely = ada.watch('key', { fromRevision: Number(current) + 1 }).next()
  await expect(late).rejects.toMatchObject({ code: 'compacted' })
  await bob.put('key', 1)
  expect((await timely).value).toMatchObject({ entry: { value: 1 } })
})

test('a watch from a future revision delays no other, and causes no polling', async () => {
  const { cluster, ada, bob } = setUp()
  const { revision } = await bob.put('key', 0)
  const future = ada.watch('key', { fromRevision: revision + 50 }).next()
  await cluster.run(100)
  const queries = vi.spyOn(SimulatedProgram.prototype, 'query')
  const present = ada.watch('key', { fromRevision: revision + 1 }).next()
  for (const n of numbers(48)) await bob.put('other', n)
  expect(queries.mock.calls.length).toBeLessThanOrEqual(1)
  await bob.put('key', 1)
  expect((await present).value).toMatchObject({ entry: { value: 1 } })
  await bob.put('key', 2)
  expect((await future).value).toMatchObject({ entry: { value: 2 } })
})

test('a watch from a future revision leaves nothing behind when it ends', async () => {
  const { cluster, ada, bob } = setUp()
  const { revision } = await bob.put('key', 0)
  const future = ada.watch('key', { fromRevision: revision + 1000 })
  void future.next()
  await cluster.run(100)
  const present = ada.watch('key', { fromRevision: revision })
  await present.next()
  await future.return()
  const queries = vi.spyOn(SimulatedProgram.prototype, 'query')
  for (const n of numbers(5)) await Promise.all([present.next(), bob.put('key', n)])
  expect(queries).not.toHaveBeenCalled()
})

test('watches get every change of a revision that needs several answers', async () => {
  const { cluster, ada, bob } = setUp()
  const fromRevision = (await bob.put('other', 0)).revision
  const keys = numbers(8).map((n) => `large/${n}`)
  const read = async (pauseMs: number) => {
    const seen: string[] = []
    for await (const change of ada.watch({ prefix: 'large/' }, { fromRevision })) {
      if (change.kind === 'delete') return seen
      seen.push(change.entry.key)
      await ada.sleep(pauseMs)
    }
    return null
  }
  const reads = [read(1), read(50)]
  await cluster.run(100)
  await bob.transaction({ do: keys.map((key) => ({ put: key, value: 'x'.repeat(100_000) })) })
  await bob.delete('large/0')
  expect(await Promise.all(reads)).toEqual([keys, keys])
})

test('watches that share an answer do not share its bytes', async () => {
  const { cluster, bob } = setUp()
  const values = { encode: (bytes: Uint8Array) => bytes, decode: (bytes: Uint8Array) => bytes }
  const raw = cluster.connect('raw', values)
  const fromRevision = (await bob.put('other', 0)).revision
  const changes = [1, 2].map(() => raw.watch('key', { fromRevision }).next())
  await raw.put('key', Uint8Array.of(7))
  const [one, other] = (await Promise.all(changes)).map(({ value }) => {
    return value?.kind === 'put' ? value.entry.value : undefined
  })
  one?.fill(0)
  expect([...(other ?? [])]).toEqual([7])
})

test('subscriptions that begin together share the query for the revision', async () => {
  const { cluster, ada, waiting } = setUp()
  const after = await ada.channel('any').currentId()
  const queries = vi.spyOn(SimulatedProgram.prototype, 'query')
  for (const n of numbers(513)) listen(ada, `users/${n}`, { after })
  await cluster.until(() => waiting() === 513)
  expect(queries).toHaveBeenCalledTimes(3)
})

test('watches that begin one after the other ask for the revision without waiting', async () => {
  const { ada } = setUp()
  await ada.ready()
  const queries = vi.spyOn(SimulatedProgram.prototype, 'query')
  queries.mockImplementation(() => new Promise(() => {}))
  for (const n of numbers(600)) {
    ada.watch(`key/${n}`)
    for (const _ of numbers(10)) await null
  }
  expect(queries).toHaveBeenCalledTimes(512 + 16)
})

test('at the limit new calls fail, while subscriptions, locks and jobs go on', async () => {
  const { cluster, ada, bob, waiting } = setUp({ service: { watchesMax: 10 } })
  const leaving = new AbortController()
  await ada.queue('unserved', { keep: '1h' }).add(1, { id: 'job' })
  const all = numbers(10).map((n) => listen(ada, `users/${n}`, n ? {} : { signal: leaving.signal }))
  await cluster.until(() => waiting() === 10)
  const overloaded = { code: 'OVERLOADED', message: expect.stringContaining('service.watchesMax') }
  const observing = ada.observe('key')
  await observing.next()
  for (const call of [
    () => ada.channel('late').subscribe().next(),
    () => ada.watch('key').next(),
    () => observing.next(),
  ]) {
    await expect(call()).rejects.toMatchObject(overloaded)
  }
  const waited = await ada.queue('unserved', { keep: '1h' }).get('job', { wait: '1s' })
  expect(waited?.state).toBe('waiting')
  const second = listen(ada, 'users/1')
  const done: unknown[] = []
  ada
    .queue('mails')
    .work((input) => done.push(input))
    .catch(() => {})
  await new Promise<void>(
    (held) => void bob.lock('invoice', () => Promise.all([held(), bob.sleep(500)])),
  )
  await ada.lock('invoice', () => bob.queue('mails').add('mail'))
  for (const text of ['one', 'two']) await bob.channel('users/1').publish(text)
  await cluster.until(() => done.length === 1 && second.length === 2)
  expect(all[1]).toEqual(['one', 'two'])
  leaving.abort()
  await cluster.run(200)
  const next = listen(ada, 'late')
  await bob.channel('late').publish('room')
  await cluster.until(() => next.length > 0)
  expect(next).toEqual(['room'])
})

test('the subscribers of a killed member move to one that is at its limit', async () => {
  const { cluster, ada, bob, eve, waiting } = setUp({ service: { watchesMax: 10 } })
  const all = numbers(10).map((n) => listen(ada, `users/${n}`))
  await cluster.until(() => waiting() === 10)
  const serving = ['s1', 's2', 's3'].find((id) => cluster.status(id)?.watchesWaiting) as string
  // These clients fill the other members, unless they choose the same one as the first.
  for (const store of [bob, eve]) for (const n of numbers(10)) listen(store, `others/${n}`)
  await cluster.run(500)
  cluster.crash(serving, 'kill')
  await cluster.run(2000)
  await Promise.all(numbers(10).map((n) => eve.channel(`users/${n}`).publish(n)))
  await cluster.until(() => all.every((heard) => heard.length > 0))
  expect(all).toEqual(numbers(10).map((n) => [n]))
})

test('subscribers beyond the reserve still get their messages', async () => {
  const { cluster, ada, bob, waiting } = setUp({ service: { watchesMax: 2 } })
  const after = await bob.channel('any').currentId()
  const channels = numbers(8).map((n) => `users/${n}`)
  await Promise.all(channels.map((name) => bob.channel(name).publish('first')))
  // A subscriber that is busy with a message holds no place, so all are admitted.
  const subscriptions = channels.map((name) => ada.channel(name).subscribe({ after }))
  for (const one of subscriptions) await one.next()
  const next = subscriptions.map((one) => one.next())
  for (const one of next) one.catch(() => {})
  await cluster.run(2000)
  expect(waiting()).toBe(4)
  await bob.channel('users/7').publish('second')
  expect((await next[7])?.value?.message).toBe('second')
})
