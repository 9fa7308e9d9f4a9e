/** One change that wakes many watches of a member leaves time for its timers. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { openStore } from '../../src/index.ts'
import { memberOf, type RunningStore } from '../../src/store/open-store/index.ts'
import { RequestSlots } from '../../src/store/watches/request-slots.ts'

test('busy subscribers of one channel get their message in several turns', async () => {
  const store = await openStore({ storage: 'memory', timeoutMs: 60_000 })
  onTestFinished(() => store.close())
  await store.ready()
  let inThisTurn = 0
  let mostInOneTurn = 0
  const loops = Array.from({ length: 2500 }, async () => {
    for await (const _ of store.channel('board').subscribe()) {
      if (inThisTurn++ === 0) setImmediate(() => (inThisTurn = 0))
      mostInOneTurn = Math.max(mostInOneTurn, inThisTurn)
      for (const end = performance.now() + 0.1; performance.now() < end; );
      break
    }
  })
  await store.channel('board').publish('hello')
  await Promise.all(loops)
  expect(mostInOneTurn).toBeLessThan(1500)
})

test("a member's watches see its write before the writer continues", async () => {
  const store = await openStore({ storage: 'memory', timeoutMs: 60_000 })
  onTestFinished(() => store.close())
  await store.ready()
  // After a long turn, such as a pause of the process, watches let the event loop go first.
  const { runtime } = memberOf(store) as unknown as RunningStore
  const pace = vi.spyOn(runtime as Required<typeof runtime>, 'pace').mockReturnValue(null)
  onTestFinished(() => pace.mockRestore())
  const caches: unknown[] = Array(100).fill(null)
  const follow = async (at: number) => {
    for await (const change of store.watch('key')) caches[at] = change.revision
  }
  for (const at of caches.keys()) follow(at).catch(() => {})
  for (let left = 30; left > 0; left--) {
    const { revision } = await store.put('key', left)
    expect(new Set(caches)).toEqual(new Set([revision]))
  }
})

test('slots start requests in their order, and skip those that were given up', async () => {
  const slots = new RequestSlots(1)
  const started: number[] = []
  let running = 0
  const controllers = [0, 1, 2, 3].map(() => new AbortController())
  const run = (signal: AbortSignal, at: number) => {
    return slots.run(signal, async () => {
      expect(++running).toBe(1)
      started.push(at)
      await null
      running -= 1
      if (at === 0) throw new Error('failed')
    })
  }
  const runs = controllers.map(({ signal }, at) => run(signal, at))
  controllers[2]?.abort()
  const outcomes = (await Promise.allSettled(runs)).map(({ status }) => status)
  await run(new AbortController().signal, 4)
  expect(outcomes).toEqual(['rejected', 'fulfilled', 'rejected', 'fulfilled'])
  expect(started).toEqual([0, 1, 3, 4])
})
