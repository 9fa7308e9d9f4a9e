/** The calls that a Node program makes of a shared store, and the loop that measures them. */
import { closedLoop, type Measured } from '../load/loops.mjs'

/** One system's way to make each call. */
export interface Calls {
  put(key: string, value: string): Promise<unknown>
  putWithTtl(key: string, value: string): Promise<unknown>
  get(key: string): Promise<unknown>
  staleGet(key: string): Promise<unknown>
  increment(key: string): Promise<unknown>
  /** Takes a lock that nobody else wants, and releases it. */
  lock(name: string): Promise<unknown>
}

const value = 'x'.repeat(256)
const keyCount = 1000

export const workloads: Readonly<Record<string, (calls: Calls, n: number) => Promise<unknown>>> = {
  put: (calls, n) => calls.put(`key/${n % keyCount}`, value),
  ttl: (calls, n) => calls.putWithTtl(`cache/${n % keyCount}`, value),
  get: (calls, n) => calls.get(`key/${n % keyCount}`),
  stale: (calls, n) => calls.staleGet(`key/${n % keyCount}`),
  counter: (calls) => calls.increment('counter'),
  lock: (calls, n) => calls.lock(`lock/${n % 100_000}`),
}

export interface Load {
  readonly kind: string
  readonly inFlight: number
  readonly measureMs: number
}

/** Stores the keys that the reads expect. */
export async function fill(calls: Calls): Promise<void> {
  for (let first = 0; first < keyCount; first += 50) {
    await Promise.all(Array.from({ length: 50 }, (_, n) => calls.put(`key/${first + n}`, value)))
  }
}

export function measure(calls: Calls, { kind, ...load }: Load): Promise<Measured> {
  const workload = workloads[kind] as (typeof workloads)[string]
  let count = 0
  return closedLoop({ ...load, warmUpMs: 0, operation: () => workload(calls, count++) })
}
