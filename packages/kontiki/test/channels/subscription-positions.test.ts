/** A subscription's position resumes it without a gap or a duplicate. */
import type { ChannelSubscription } from 'kontiki'
import { expect, test } from 'vitest'
import { publishAll, takeMessages } from '../../../../test/harness/channels.ts'
import { numbers, open } from '../../../../test/harness/queues.ts'

async function drain(subscription: ChannelSubscription): Promise<void> {
  for await (const _ of subscription);
}

test('a quiet subscriber resumes from its position, though not from its last id', async () => {
  const { cluster, ada, bob } = open({ historyMs: 2000 })
  const quiet = ada.channel('user').subscribe()
  const ended = drain(quiet).catch(({ code }) => code)
  const { id } = await bob.channel('user').publish('welcome')
  for (const n of numbers(10)) await Promise.all([bob.put('other', n), cluster.run(1000)])
  await ada.close()
  expect(await ended).toBe('CLOSED')
  await bob.channel('user').publish('missed')
  const fromId = bob.channel('user').subscribe({ after: id }).next()
  await expect(fromId).rejects.toMatchObject({ code: 'compacted' })
  const resumed = bob.channel('user').subscribe({ after: quiet.position })
  expect(await takeMessages(1, resumed)).toEqual(['missed'])
})

test('a position follows exactly the messages that were returned', async () => {
  const { ada, bob } = open()
  const start = await ada.channel('c').currentId()
  for (const batch of [[0, 1, 2], [3], [4, 5, 6]]) {
    await publishAll(bob.channel('c'), batch)
    await bob.put('other', 1)
  }
  await bob.channel('c').publish(7)
  for (const step of [1, 2, 3, 4]) {
    const received: unknown[] = []
    let after: string | undefined = start
    while (received.length + step <= 8) {
      const messages: ChannelSubscription = ada.channel('c').subscribe({ after })
      expect(messages.position).toBe(after)
      received.push(...(await takeMessages(step, messages)))
      after = messages.position
    }
    expect(received).toEqual(numbers(8 - (8 % step)))
  }
})

test('without an id, the position is known once the subscription has its start', async () => {
  const { cluster, ada, bob } = open()
  await bob.channel('c').publish('earlier')
  await cluster.run(1000)
  const unread = ada.channel('c').subscribe()
  expect(unread.position).toBeUndefined()
  await cluster.until(() => unread.position !== undefined)
  await bob.channel('c').publish('later')
  const resumed = bob.channel('c').subscribe({ after: unread.position })
  expect(await takeMessages(1, resumed)).toEqual(['later'])
})

test('the position of a subscriber that has missed messages does not hide the gap', async () => {
  const { cluster, ada, bob } = open({ historyMs: 2000 })
  const stuck = ada.channel('c').subscribe()
  await Promise.all([stuck.next(), bob.channel('c').publish('first')])
  for (const n of numbers(5)) await Promise.all([bob.channel('c').publish(n), cluster.run(2000)])
  await expect(stuck.next()).rejects.toMatchObject({ code: 'compacted' })
  const resumed = bob.channel('c').subscribe({ after: stuck.position })
  await expect(resumed.next()).rejects.toMatchObject({ code: 'compacted' })
})
