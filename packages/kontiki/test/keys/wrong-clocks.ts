/** A simulated store whose members can have a wrong wall-clock time. */
import { EventEmitter } from 'node:events'
import { openCluster } from '@kontiki/testing'
import { SimulatedProgram } from '@kontiki/testing/internal/simulated-program.js'
import { expect, onTestFinished, vi } from 'vitest'

export const hourMs = 3_600_000

/** Returns a function that lists the texts of all members' warnings with a code. */
export function listen(code: string): () => string[] {
  const { mock } = vi.spyOn(EventEmitter.prototype, 'emit')
  return () => mock.calls.flatMap(([, event]) => (event?.code === code ? event.text : []))
}

export async function open() {
  /** How far the clocks of servers are ahead. */
  const ahead = new Map<string, number>()
  // A spy would record each of the many calls.
  SimulatedProgram.prototype.wallClock = function (this: SimulatedProgram & { id?: string }) {
    return 1_800_000_000_000 + Math.floor(this.now()) + (ahead.get(this.id ?? '') ?? 0)
  }
  onTestFinished(() => void Reflect.deleteProperty(SimulatedProgram.prototype, 'wallClock'))
  const warnings = listen('CLOCK_SKEW')
  const cluster = openCluster(3, { store: true })
  onTestFinished(() => cluster.close().then(() => void vi.restoreAllMocks()))
  const store = cluster.connect<number>('ada')
  await store.put('session', 1, { ttl: '1h' })
  await cluster.run(1500)
  const leader = cluster.leader as string
  const [follower, third] = cluster.serverIds.filter((id) => id !== leader) as [string, string]
  /** The session still exists, and keys from before and after an event end on time. */
  const expectRightTime = async (event: () => unknown = () => {}) => {
    const startedAt = cluster.nowMs
    await store.put('before', 1, { ttl: '8s' })
    const storedAt = cluster.nowMs
    await event()
    await store.put('after', 1, { ttl: '300ms' })
    await cluster.run(startedAt + 7800 - cluster.nowMs)
    const has = async (key: string) => (await store.get(key)) !== null
    expect(await Promise.all(['session', 'before', 'after'].map(has))).toEqual([true, true, false])
    await cluster.run(storedAt + 8200 - cluster.nowMs)
    expect(await has('before')).toBe(false)
  }
  return { cluster, store, ahead, leader, follower, third, expectRightTime, warnings }
}
