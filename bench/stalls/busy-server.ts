/** One of three programs with `openStore`. It puts at a fixed rate, or blocks its event loop. */
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { type MemberStore, openStore } from 'kontiki'
import { answerParent } from '../load/group.mjs'

export interface Puts {
  readonly latenciesMs: readonly number[]
  readonly failed: number
}

interface Given {
  readonly number: number
  readonly ports: readonly number[]
  readonly directory: string
  readonly thread: boolean
}

/** A put does not wait for the one before it, so a stall counts for all puts that it delays. */
const putEveryMs = 10

const { number, ports, directory, thread } = JSON.parse(process.argv[2] as string) as Given
let store: MemberStore

answerParent({
  async start(): Promise<void> {
    const servers = ports.map((port, at) => `s${at}=127.0.0.1:${port}`).join()
    const id = `s${number}`
    store = await openStore({ id, servers, dataDir: join(directory, id), bootstrap: true, thread })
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
