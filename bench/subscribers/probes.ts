/** Uses a lock and a queue again and again, to show whether they work beside the subscribers. */
import { setTimeout as delay } from 'node:timers/promises'
import type { Store } from 'kontiki'

export interface ProbeResult {
  readonly calls: number
  readonly errors: readonly string[]
  readonly longestMs: number
}

export type ProbeResults = Readonly<Record<'lock' | 'job', ProbeResult>>

const pauseMs = 50

/** The holder keeps the lock this long, so that the other processes often wait for it. */
const holdMs = 20

const giveUpSeconds = 30

/** Returns the function that stops the probes. All processes share the lock and the queue. */
export function startProbes(store: Store): () => Promise<ProbeResults> {
  const stopping = new AbortController()
  const working = new AbortController()
  const queue = store.queue<null>('probe', { keep: 2 * giveUpSeconds })
  const workerErrors: string[] = []
  const onError = (error: unknown): void => {
    if (error !== working.signal.reason) workerErrors.push(String(error))
  }
  const worker = queue.work(() => {}, { signal: working.signal, onError }).catch(onError)
  const locks = repeat(stopping.signal, () => {
    const signal = AbortSignal.timeout(1000 * giveUpSeconds)
    return store.lock('probe', () => delay(holdMs), { signal })
  })
  const jobs = repeat(stopping.signal, async () => {
    const { id } = await queue.add(null)
    const job = await queue.get(id, { wait: giveUpSeconds })
    if (job?.state !== 'done') throw new Error(`a job is still ${job?.state}`)
  })
  return async () => {
    stopping.abort()
    const [lock, job] = await Promise.all([locks, jobs])
    working.abort()
    await worker
    return { lock, job: { ...job, errors: [...job.errors, ...workerErrors] } }
  }
}

async function repeat(stopped: AbortSignal, call: () => Promise<unknown>): Promise<ProbeResult> {
  const errors: string[] = []
  let calls = 0
  let longestMs = 0
  while (!stopped.aborted) {
    const startMs = performance.now()
    await call().catch((error) => errors.push(String(error)))
    longestMs = Math.max(longestMs, performance.now() - startMs)
    calls++
    await delay(pauseMs)
  }
  return { calls, errors, longestMs }
}
