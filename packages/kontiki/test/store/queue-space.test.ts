/** What the queues of a connection may write, by the size of the store. */
import { describe, expect, test, vi } from 'vitest'
import { Deadline } from '../../src/api/calls/index.ts'
import { realClock } from '../../src/api/runtime/index.ts'
import type { StoreConnection } from '../../src/store/connection/connection.ts'
import { QueueKeys } from '../../src/store/queues/layout.ts'
import { StoreSpace } from '../../src/store/queues/space.ts'
import { manualClock } from './manual-clock.ts'

/** Returns the space of a store whose keys and history take these percentages of its quota. */
function spaceWith(keys: number, history = 0): StoreSpace {
  const sizes = { bytes: (keys + history) * 1e6, historyBytes: history * 1e6, quotaBytes: 1e8 }
  const askQuietly = async () => ({ kind: 'stats', ...sizes })
  const connection = {
    runtime: realClock,
    askQuietly,
    sleep: async () => {},
    ask: () => Promise.reject(),
  }
  return new StoreSpace(connection as unknown as StoreConnection)
}

test.each([
  [59, Infinity, false],
  [61, 60_000, false],
  [71, 10_000, false],
  [86, 1000, true],
])('at %i percent, done jobs are kept for %d ms', async (keys, keepMs, isNearlyFull) => {
  expect(await spaceWith(keys, 5).allowanceFor(100)).toMatchObject({ keepMs, isNearlyFull })
})

test.each([79.9, 80.1])('at %d percent, done jobs have room, even if uncounted', async (keys) => {
  const [space, queue] = [spaceWith(keys), new QueueKeys('q')]
  await space.allowanceFor(0)
  expect(await space.hasFewDoneJobs(queue, 600_000)).toBe(true)
  expect(await space.hasFewDoneJobs(queue, 600_000)).toBe(false)
})

test('add is refused only when the history has almost filled the store', async () => {
  const addWith = (history: number) => {
    const deadline = Deadline.start({}, realClock, 60_000)
    return spaceWith(10, history).admit(100, deadline, async () => 'added')
  }
  expect(await addWith(84)).toBe('added')
  await expect(addWith(86)).rejects.toThrow('the history takes much space')
})

test('a job is refused if one that is still on its way fills the store', async () => {
  const runtime = manualClock()
  const sizes = { bytes: 0, historyBytes: 0, quotaBytes: 1e6 }
  const askQuietly = async () => ({ kind: 'stats', ...sizes })
  const space = new StoreSpace({ runtime, askQuietly } as unknown as StoreConnection)
  const add = async (): Promise<void> => {
    await new Promise<void>((resolve) => runtime.after(10, resolve))
    sizes.bytes += 500_000
  }
  const admit = () => space.admit(500_000, Deadline.start({}, runtime, 60_000), add)
  const first = admit()
  await runtime.pass(1)
  const results = Promise.allSettled([first, admit()])
  await runtime.pass(100)
  expect(await results).toMatchObject([{ status: 'fulfilled' }, { reason: { code: 'noSpace' } }])
})

describe.each(['jobs', 'outcomes'])('the size of the store is read again for %s', (kind) => {
  // 1/256 of the quota is 10,000 bytes, and the keys of each job count as 512 bytes.
  test.each([
    [0, 0, 20],
    [1488, 0, 6],
    [0, 500, 3],
  ])('of %i bytes, every %i ms, after %i of them', async (bytes, everyMs, count) => {
    const runtime = manualClock()
    const sizes = { bytes: 0, historyBytes: 0, quotaBytes: 2_560_000 }
    const askQuietly = vi.fn(async () => ({ kind: 'stats', ...sizes }))
    const space = new StoreSpace({ runtime, askQuietly } as unknown as StoreConnection)
    for (let written = 0; written <= count; written++) {
      if (kind === 'outcomes') await space.allowanceFor(bytes)
      else await space.admit(bytes, Deadline.start({}, runtime, 60_000), async () => {})
      expect(askQuietly).toHaveBeenCalledTimes(written < count ? 1 : 2)
      await runtime.pass(everyMs)
    }
  })
})
