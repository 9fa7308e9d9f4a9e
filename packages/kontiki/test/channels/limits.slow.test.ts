/** Messages cannot take the space, the memory or the turn of other calls. */
import type { Store } from 'kontiki'
import { expect, test } from 'vitest'
import { outcomeOf, publishAll, takeMessages } from '../../../../test/harness/channels.ts'
import { numbers, open } from '../../../../test/harness/queues.ts'

const mebibyte = 1024 * 1024
const quotaBytes = mebibyte
const text = 'x'.repeat(2000)

async function openSmall(historyMs = 300_000) {
  const opened = open({ quotaBytes, historyMs })
  const { cluster } = opened
  const stats = () => cluster.status(cluster.leader ?? 's1')?.machine ?? {}
  await cluster.until(() => stats().quotaBytes === quotaBytes)
  return { ...opened, stats }
}

/** Publishes twice the quota, all at once. Returns the different outcomes. */
async function flood(senders: readonly Store[], channels: number): Promise<string[]> {
  const calls = numbers(1000).map((number) => {
    const sender = senders[number % senders.length] as Store
    return outcomeOf(sender.channel(`c${number % channels}`).publish(text))
  })
  return [...new Set(await Promise.all(calls))].sort()
}

test.each([
  { senders: 1, channels: 1 },
  { senders: 3, channels: 1000 },
  { senders: 20, channels: 1 },
  { senders: 20, channels: 1000 },
])('a flood leaves space for keys, locks and jobs: %o', async ({ senders, channels }) => {
  const { cluster, eve, queue, stats } = await openSmall(Infinity)
  const stores = numbers(senders).map((number) => cluster.connect(`sender${number}`))
  expect(await flood(stores, channels)).toEqual(['noSpace notApplied', 'ok'])
  expect(stats().bytes).toBeGreaterThan(0.45 * quotaBytes)
  expect(stats().bytes).toBeLessThan(0.78 * quotaBytes)
  await eve.put('key', text)
  await eve.lock('lock', () => queue.add(text))
})

test('a flood spares the history and light senders, and its sender recovers', async () => {
  const { cluster, ada, bob } = await openSmall(20_000)
  const after = await bob.channel('quiet').currentId()
  await flood([ada], 1)
  await cluster.run(2000)
  await expect(ada.channel('c').publish(text)).rejects.toThrow(/more than 50 % of the quota/)
  await bob.channel('quiet').publish(text)
  expect(await takeMessages(1, bob.channel('quiet').subscribe({ after }))).toEqual([text])
  await cluster.run(25_000)
  // The former flood must not count when other data fills the store.
  await bob.put('data', 'x'.repeat(0.6 * quotaBytes))
  await cluster.run(2000)
  await publishAll(ada.channel('c'), [text, text, text])
})

test('messages are refused before jobs when keys fill the store', async () => {
  const { cluster, ada, bob, queue } = await openSmall()
  await ada.channel('c').publish(1)
  await bob.put('data', 'x'.repeat(0.76 * quotaBytes))
  await cluster.run(1100)
  await expect(ada.channel('c').publish(2)).rejects.toThrow(/keys and jobs use 75 %/)
  await queue.add(1)
})

test('a message has at most 1 MiB, and a small part of the quota', async () => {
  const channel = open().ada.channel<string>('c')
  const subscription = channel.subscribe()
  const largest = 'é'.repeat(mebibyte / 2 - 1)
  expect(await outcomeOf(channel.publish(`${largest}x`))).toBe('TOO_LARGE notApplied')
  await channel.publish(largest)
  expect(await takeMessages(1, subscription)).toEqual([largest])
  const { ada } = await openSmall()
  await expect(ada.channel('c').publish(text.repeat(20))).rejects.toThrow(/1\/32 of the store/)
})

test('in an outage, all channels of a sender share 32 MiB, until their calls end', async () => {
  const { cluster, ada } = open()
  cluster.partition(['ada'])
  const large = 'x'.repeat(mebibyte - 2)
  const calls = numbers(33).map((number) => outcomeOf(ada.channel(`c${number}`).publish(large)))
  expect(await calls.pop()).toBe('OVERLOADED notApplied')
  expect(await Promise.all(calls)).toEqual(Array(32).fill('TIMEOUT notApplied'))
  cluster.heal()
  await ada.channel('c').publish(1)
})

test('at most 100,000 messages wait', async () => {
  const channel = open({ timeoutMs: Infinity }).ada.channel('c')
  const accepted = publishAll(channel, Array(100_000).fill(0))
  expect(await outcomeOf(channel.publish(0))).toBe('OVERLOADED notApplied')
  await accepted
})

test("a burst in one channel does not hold up its sender's other channels", async () => {
  const { ada } = await openSmall()
  const before = Number(await ada.channel('quiet').currentId())
  const burst = publishAll(ada.channel('busy'), Array(50).fill(text))
  expect(await ada.channel('quiet').publish(1)).toEqual({ id: String(before + 2) })
  await burst
})

test("a timeout has the servers' problems as its cause", async () => {
  const { cluster, ada } = open()
  for (const id of cluster.serverIds) cluster.crash(id)
  const cause = { message: expect.stringContaining('s1') }
  await expect(ada.channel('c').publish(1)).rejects.toMatchObject({ code: 'TIMEOUT', cause })
})

test("the guide's rate is sustained: 300 messages of 1 KiB a second in 256 MiB", async () => {
  // This store has 1/256 of that quota, and a tenth of the default history.
  const { cluster, ada, stats } = await openSmall(30_000)
  const everyMs = 1000 / ((300 / 256) * 10)
  const calls: Promise<string>[] = []
  while (cluster.nowMs < 50_000) {
    calls.push(outcomeOf(ada.channel('chat').publish('x'.repeat(1022))))
    await cluster.run(everyMs)
  }
  expect(new Set(await Promise.all(calls))).toEqual(new Set(['ok']))
  expect(stats().bytes).toBeGreaterThan(0.35 * quotaBytes)
})
