/** One of three programs with `openStore`. It puts at a fixed rate, or blocks its event loop. */
import { setTimeout as delay } from 'node:timers/promises'
import { type MemberStore, openStore } from 'kontiki'
import { answerParent, fromParent } from '../load/group.mjs'

export interface Puts {
  readonly latenciesMs: readonly number[]
  readonly failed: number
}

/** A put does not wait for the one before it, so a stall counts for all puts that it delays. */
const putEveryMs = 10

const { number, place, thread } = fromParent<{ thread: boolean }>()
let store: MemberStore

answerParent({
  async start(): Promise<void> {
    store = await openStore({ ...place, thread })
    await store.ready()
  },

  leads: (): boolean => store.server.status().role === 'leader',

  async put({ durationMs }: { durationMs: number }): Promise<Puts> {
    const puts: Promise<number>[] = []
    for (const end = performance.now() + durationMs; performance.now() < end; ) {
      const began = performance.now()
      const latency = store.put(`key${number}`, began).then(() => performance.now() - began)
      puts.push(latency.catch(() => Number.NaN))
      await delay(putEveryMs)
    }
    const latenciesMs = (await Promise.all(puts)).filter(Number.isFinite)
    return { latenciesMs, failed: puts.length - latenciesMs.length }
  },

  /** Blocks without using a core, which the servers of one machine would miss. */
  async block({ durationMs, blockMs }: { durationMs: number; blockMs: number }): Promise<void> {
    for (const end = performance.now() + durationMs; performance.now() < end; ) {
      await delay(blockMs / 4)
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, blockMs)
    }
  },
})
