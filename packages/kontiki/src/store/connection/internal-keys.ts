/** Decides which keys a program's listings and watches leave out. */
import type { Codec } from '../../consensus/state-machine/index.ts'
import { endsWithOwnLease, isLockKey, isReserved, type KeyValue } from '../machine/index.ts'

/**
 * Whether an entry belongs to a lock, an election, a task or a queue. A key that ends in its lease
 * id also counts if `values` cannot decode its value, as for a candidate of an etcd client.
 */
export function isInternal(
  entry: Pick<KeyValue, 'key' | 'value' | 'leaseId'>,
  values: Pick<Codec<unknown>, 'decode'>,
): boolean {
  if (isReserved(entry.key) || isLockKey(entry)) return true
  if (!endsWithOwnLease(entry)) return false
  try {
    values.decode(new Uint8Array(entry.value))
    return false
  } catch {
    return true
  }
}

/**
 * Whether a key ends like a lock's key. A deletion has no lease and no value, so only the entry
 * before the deletion shows whether such a key was internal.
 */
export function mayBeCandidate(key: Uint8Array): boolean {
  return /\/-?[0-9a-f]{8,16}$/.test(String.fromCharCode(...key.subarray(-18)))
}
