/** What a store's client takes from its process: clocks, random numbers and warnings. */
import { randomInt } from 'node:crypto'
import { hostname } from 'node:os'
import type { CallClock } from '../../api/calls/index.ts'
import { realClock } from '../../api/runtime/index.ts'
import { warnOnce } from '../../api/settings/index.ts'
import { suspendedMs } from '../../cluster/transport/index.ts'

/** The clocks and random numbers of a store's client. Simulated clusters have their own. */
export interface StoreRuntime extends CallClock {
  /** Milliseconds since 1970. */
  wallClock(): number
  /** The total time that `now` has missed, because the host was suspended. */
  suspendedMs?(): number
  leaseId(): bigint
  /** Emits warnings of tasks and queues. Absent in a simulation, which has no process. */
  readonly warn?: typeof warnOnce
  /** The host and pid that are stored in lock keys. A simulated program has none. */
  readonly instance?: { readonly host: string; readonly pid: number }
  /** Lets the garbage collector end watches. Absent in a simulation, which must be repeatable. */
  readonly endsDroppedWatches?: boolean
}

export const nodeRuntime: StoreRuntime = {
  ...realClock,
  wallClock: () => Date.now(),
  suspendedMs,
  leaseId: randomLeaseId,
  warn: warnOnce,
  instance: { host: hostname(), pid: process.pid },
  endsDroppedWatches: true,
}

/** Returns a random positive 63-bit lease id, as other clients of etcd do. */
export function randomLeaseId(): bigint {
  // `randomInt` buffers, so it is faster than `randomBytes`. Each job id calls this function too.
  return (BigInt(randomInt(2 ** 31)) << 32n) | BigInt(randomInt(2 ** 32)) | 1n
}
