/** Where a client's subscription begins if the clocks of the hosts differ, in simulated time. */

import { SimulatedProgram } from '@kontiki/testing/internal/simulated-program.js'
import { expect, test, vi } from 'vitest'
import { numbers, open } from '../../../../test/harness/queues.ts'

const hourMs = 3_600_000

/** Opens a cluster whose clients run on their own hosts, with clocks that are ahead by so much. */
function openWithClocks(aheadMs: Partial<Record<string, number>>) {
  const { connect } = SimulatedProgram
  vi.spyOn(SimulatedProgram, 'connect').mockImplementation((world, time, host) => {
    const own = { aheadMs: aheadMs[host] ?? 0, instance: { host, pid: 1 } }
    return Object.assign(connect(world, time, host), own)
  })
  return open()
}

test.each([
  { ada: -50 },
  { eve: -490 },
  { ada: -240, bob: 240 },
  { bob: 5000 },
  { bob: hourMs, ada: -300 },
  { ada: -hourMs, eve: -hourMs },
  { ada: 400, bob: -400 },
])('messages that overtake a subscription arrive, with the clocks %o', async (aheadMs) => {
  const { cluster, ada, bob, eve } = openWithClocks(aheadMs)
  for (const sender of [ada, eve]) await sender.channel('c').publish('old')
  await cluster.run(1500)
  cluster.partition(['bob'])
  const subscription = bob.channel('c').subscribe()
  for (const number of numbers(10)) await (number % 2 ? eve : ada).channel('c').publish(number)
  cluster.heal()
  await cluster.run(10_000)
  await eve.channel('c').publish('end')
  const received: unknown[] = []
  for await (const { message } of subscription) {
    if (message === 'end') break
    received.push(message)
  }
  expect(received).toEqual(numbers(10))
})

test('a write that an outage has delayed does not hide a newer message before it', async () => {
  const { cluster, ada, bob, eve } = openWithClocks({})
  await eve.channel('c').publish('first')
  await eve.channel('c').publish('second')
  cluster.partition(['bob', 'eve'])
  const delayed = eve.channel('c').publish('delayed', { timeoutMs: 30_000 })
  await cluster.run(4000)
  const subscription = bob.channel('c').subscribe()
  await ada.channel('c').publish('new')
  cluster.heal()
  cluster.partition(['bob'])
  await delayed
  await ada.channel('c').publish('last')
  cluster.heal()
  expect((await subscription.next()).value).toMatchObject({ message: 'new' })
})

test('the margin for skew does not reach back before an answer that the client had', async () => {
  const { ada, bob } = openWithClocks({})
  await ada.channel('c').publish('old')
  await bob.get('state')
  await ada.put('other', 1)
  const subscription = bob.channel('c').subscribe()
  await ada.channel('c').publish('new')
  expect((await subscription.next()).value).toMatchObject({ message: 'new' })
})

test('a write has the time and the host of its sender', async () => {
  const { ada } = openWithClocks({})
  await ada.channel('c').publish(1)
  const stored = await ada.get('_kontiki/channels/c/v1')
  expect(stored?.value).toEqual({
    sentAt: expect.any(Number),
    seenRevision: 1,
    host: 'ada',
    messages: [1],
  })
})
