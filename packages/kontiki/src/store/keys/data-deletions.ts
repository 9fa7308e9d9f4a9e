/**
 * Sends deletions that leave the internal keys. While a member runs release 0.10.0, the cluster
 * refuses them. Plain deletions of the ranges between the internal keys then take their place.
 */

import { operationOptions, type ProposeSettings } from '../../api/calls/index.ts'
import { pick } from '../../api/settings/index.ts'
import { compareBytes, concatBytes } from '../../base/bytes.ts'
import type { StoreConnection } from '../connection/index.ts'
import {
  type DeleteRequest,
  defaultRange,
  endsWithOwnLease,
  hasLockTag,
  type KeyRange,
  keysWithPrefix,
  type Operation,
  reservedPrefixes,
  type StoreResult,
  type TransactionRequest,
} from '../machine/index.ts'
import { bytesOf, StoreError } from '../protocol/index.ts'
import type { ExpiringWrites } from './expiring.ts'

type Range = KeyRange & { readonly kind: 'range' }

/** This many keys are read at a time, without their values. */
const pageSize = 10_000

const reservedRanges = reservedPrefixes.map((prefix) => keysWithPrefix(bytesOf(prefix)) as Range)

/** Sends a command with `onlyData`. If it has to be replaced, the result may be a transaction's. */
export async function deleteData(
  connection: StoreConnection,
  expiring: ExpiringWrites,
  command: DeleteRequest | TransactionRequest,
  settings: ProposeSettings,
): Promise<StoreResult> {
  try {
    return await connection.propose(command, settings)
  } catch (error) {
    if (!(error instanceof StoreError && error.code === 'malformed')) throw error
  }
  const replace = async (one: Operation): Promise<Operation> => {
    if (one.kind === 'delete' && one.onlyData) {
      return await deletionsOfData(connection, one.keys as Range, settings)
    }
    if (one.kind !== 'transaction') return one
    const success = await Promise.all(one.success.map(replace))
    return { ...one, success, failure: await Promise.all(one.failure.map(replace)) }
  }
  const replacement = await replace(command)
  if (replacement.kind === 'transaction') return await expiring.transaction(replacement, settings)
  return await connection.propose(replacement, settings)
}

/** Returns an operation that deletes a range, except for the internal keys that exist now. */
async function deletionsOfData(
  connection: StoreConnection,
  keys: Range,
  settings: ProposeSettings,
): Promise<Operation> {
  const success: DeleteRequest[] = []
  for (const part of without(keys, reservedRanges)) {
    const gaps = without(part, await lockKeysIn(connection, part, settings))
    for (const gap of gaps) success.push({ kind: 'delete', keys: gap, withPrevious: false })
  }
  // The operations of a nested transaction count towards the limit of the outer one.
  if (success.length === 1) return success[0] as DeleteRequest
  return { kind: 'transaction', conditions: [], success, failure: [] }
}

async function lockKeysIn(
  connection: StoreConnection,
  keys: Range,
  settings: ProposeSettings,
): Promise<Range[]> {
  const found: Range[] = []
  const query = { ...defaultRange, keys, keysOnly: true, limit: pageSize }
  try {
    for await (const entry of connection.entries(query, () => pick(settings, operationOptions))) {
      if (!hasLockTag(entry.leaseId) || !endsWithOwnLease(entry)) continue
      const end = concatBytes([entry.key, Uint8Array.of(0)])
      found.push({ kind: 'range', first: entry.key, end })
    }
  } catch (error) {
    // A user may be allowed to delete the keys, but not to read them.
    if (!(error instanceof StoreError && error.code === 'permissionDenied')) throw error
  }
  return found
}

/** Returns the parts of a range between some holes, which are bounded and in ascending order. */
function without(keys: Range, holes: readonly Range[]): Range[] {
  const isBeforeEnd = (key: Uint8Array) => keys.end === null || compareBytes(key, keys.end) < 0
  const parts: Range[] = []
  let { first } = keys
  for (const hole of holes) {
    if (!isBeforeEnd(hole.first) || compareBytes(hole.end as Uint8Array, first) <= 0) continue
    if (compareBytes(first, hole.first) < 0) parts.push({ kind: 'range', first, end: hole.first })
    first = hole.end as Uint8Array
  }
  return isBeforeEnd(first) ? [...parts, { ...keys, first }] : parts
}

/** Returns the number of keys that a deletion, or the transaction in its place, has removed. */
export function deletedBy(result: StoreResult): number {
  if (result.kind !== 'transaction') return result.kind === 'delete' ? result.deleted : 0
  return result.results.reduce((sum, one) => sum + deletedBy(one), 0)
}
