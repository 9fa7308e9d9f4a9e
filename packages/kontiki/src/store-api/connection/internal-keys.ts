/**
 * Distinguishes the keys of locks, elections, tasks and queues from a program's data. They share
 * one key space, because etcd's clients and earlier releases expect a lock's key at `NAME/LEASE`,
 * where `LEASE` is the id of the key's own lease in hexadecimal.
 */
import { bytesEqual, commonLength, utf8Encode } from '../../base/bytes.ts'
import type { Codec } from '../../state-machine/index.ts'
import type { KeyValue } from '../../store/index.ts'

/** `store.every` keeps its records and locks below this prefix. */
export const tasksPrefix = 'every/'

/** The prefix of the keys of `store.queue`. Programs may use `queues/` for their own keys. */
export const queuesPrefix = '_kontiki/queues/'

/** The prefix of the keys of `store.channel`. */
export const channelsPrefix = '_kontiki/channels/'

/** All keys with these prefixes are internal. */
export const reservedPrefixes: readonly string[] = [tasksPrefix, queuesPrefix, channelsPrefix]

const reservedPrefixBytes = reservedPrefixes.map(utf8Encode)

/** The low bits of the lease ids of locks and elections. All other random lease ids are odd. */
const lockTag = 0x10cn
const lockTagMask = 0xfffn

/** Turns a random id into the id for the lease of a lock or an election. */
export function lockLeaseId(random: bigint): bigint {
  return (random & ~lockTagMask) | lockTag
}

/** Returns the suffix `/LEASE` that follows a lock's name in the key of a holder or waiter. */
export function candidateSuffix(leaseId: bigint): Uint8Array {
  return utf8Encode(`/${leaseId.toString(16)}`)
}

/** Whether a key belongs to `store.every`, `store.queue` or `store.channel`. */
export function isReserved(key: Uint8Array): boolean {
  return reservedPrefixBytes.some((prefix) => commonLength(key, prefix) === prefix.length)
}

/**
 * Whether an entry belongs to a lock, an election, a task or a queue. A program's own key may end
 * in its lease id too, as a lock's key does. Such a key counts as data if `values` can decode its
 * value, unless the value is empty or the lease id has the tag of locks (`lockTag`).
 */
export function isInternal(
  { key, value, leaseId }: Pick<KeyValue, 'key' | 'value' | 'leaseId'>,
  values: Pick<Codec<unknown>, 'decode'>,
): boolean {
  if (isReserved(key)) return true
  if (leaseId === 0n) return false
  const suffix = candidateSuffix(leaseId)
  if (!bytesEqual(key.subarray(-suffix.length), suffix)) return false
  if (value.length === 0 || (leaseId & lockTagMask) === lockTag) return true
  try {
    values.decode(new Uint8Array(value))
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
