/**
 * Recognizes the keys of locks, elections, tasks, queues and channels. They share one key space
 * with a program's data, because etcd's clients expect a lock's key at `NAME/LEASE`, where `LEASE`
 * is the id of the key's own lease in hexadecimal.
 *
 * These rules decide which keys a deletion in the log removes, so a change needs a new feature.
 */
import { bytesEqual, commonLength, utf8Encode } from '../../base/bytes.ts'
import type { KeyValue, StoreCommand } from './requests.ts'

/** The feature for deletions with `onlyData`. */
export const dataDeletionsFeature = 'dataDeletions'

export function needsDataDeletions(command: StoreCommand): boolean {
  if (command.kind === 'delete') return command.onlyData === true
  if (command.kind !== 'transaction') return false
  return command.success.some(needsDataDeletions) || command.failure.some(needsDataDeletions)
}

/** `store.every` keeps its records and locks below this prefix. */
export const tasksPrefix = 'every/'

/** The prefix of the keys of `store.queue`. Programs may use `queues/` for their own keys. */
export const queuesPrefix = '_kontiki/queues/'

/** The prefix of the keys of `store.channel`. */
export const channelsPrefix = '_kontiki/channels/'

/** All keys with these prefixes are internal. They are in ascending order. */
export const reservedPrefixes: readonly string[] = [channelsPrefix, queuesPrefix, tasksPrefix]

const reservedPrefixBytes = reservedPrefixes.map(utf8Encode)

/** Whether a key belongs to `store.every`, `store.queue` or `store.channel`. */
export function isReserved(key: Uint8Array): boolean {
  for (const prefix of reservedPrefixBytes) {
    if (key[0] === prefix[0] && commonLength(key, prefix) === prefix.length) return true
  }
  return false
}

/** The low bits of the lease ids of locks and elections. All other random lease ids are odd. */
const lockTag = 0x10cn
const lockTagMask = 0xfffn

/** Turns a random id into the id for the lease of a lock or an election. */
export function lockLeaseId(random: bigint): bigint {
  return (random & ~lockTagMask) | lockTag
}

export function hasLockTag(leaseId: bigint): boolean {
  return (leaseId & lockTagMask) === lockTag
}

/** Returns the suffix `/LEASE` that follows a lock's name in the key of a holder or waiter. */
export function candidateSuffix(leaseId: bigint): Uint8Array {
  return utf8Encode(`/${leaseId.toString(16)}`)
}

export function endsWithOwnLease({ key, leaseId }: Pick<KeyValue, 'key' | 'leaseId'>): boolean {
  if (leaseId === 0n) return false
  const suffix = candidateSuffix(leaseId)
  return bytesEqual(key.subarray(-suffix.length), suffix)
}

/**
 * Whether an entry is that of a lock's holder or waiter. A program's own key may end in its lease
 * id too, but it has a value, and its lease lacks the tag of locks.
 */
export function isLockKey(entry: Pick<KeyValue, 'key' | 'value' | 'leaseId'>): boolean {
  return endsWithOwnLease(entry) && (entry.value.length === 0 || hasLockTag(entry.leaseId))
}
