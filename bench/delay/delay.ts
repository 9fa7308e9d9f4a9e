/** The network between hosts, for `--delay`: connections pass through a relay that delays them. */
import { once } from 'node:events'
import { Worker } from 'node:worker_threads'
import type { Delayed } from '../load/group.mjs'

/** Returns the way to other hosts, with this delay in each direction. */
export function delayedBy(delayMs: number): Delayed {
  // The relay has its own thread, so that a busy client does not add to the delay.
  const relay = new Worker(new URL('./relay.js', import.meta.url), { workerData: delayMs })
  relay.unref()
  return async (ports) => {
    relay.postMessage(ports)
    const [relayed] = await once(relay, 'message')
    return relayed
  }
}
