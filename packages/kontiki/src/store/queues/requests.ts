/** Short forms of the store's requests, from which a queue builds its transactions. */

import type { QuerySettings } from '../../api/calls/index.ts'
import { concatBytes } from '../../base/bytes.ts'
import type { StoreConnection } from '../connection/index.ts'
import {
  type Condition,
  defaultRange,
  type KeyRange,
  type KeyValue,
  keysWithPrefix,
  type Operation,
  type RangeResult,
  type StoreResult,
  type TransactionRequest,
} from '../machine/index.ts'
import { putOf, unexpected } from '../protocol/index.ts'

/** The part of a connection that is enough to read jobs. */
export type StoreReader = Pick<StoreConnection, 'runtime' | 'ask'>

/** Returns a read of one key. It has a limit, so that its transaction can be batched. */
export function get(key: Uint8Array): Operation {
  return { ...defaultRange, keys: { kind: 'key', key }, limit: 1 }
}

export function put(key: Uint8Array, value: Uint8Array, ttlMs?: number): Operation {
  return Object.assign(putOf(key, value, 0n), ttlMs === undefined ? null : { ttlMs })
}

export function remove(key: Uint8Array): Operation {
  return { kind: 'delete', keys: { kind: 'key', key }, withPrevious: false }
}

export function when(
  conditions: readonly Condition[],
  success: readonly Operation[],
  failure: readonly Operation[] = [],
): TransactionRequest {
  return { kind: 'transaction', conditions, success, failure }
}

export function writtenAt(key: Uint8Array, operand: number): Condition {
  return { keys: { kind: 'key', key }, comparison: 'equal', target: 'modRevision', operand }
}

export function absent(key: Uint8Array): Condition {
  return writtenAt(key, 0)
}

export function present(key: Uint8Array): Condition {
  return { keys: { kind: 'key', key }, comparison: 'greater', target: 'version', operand: 0 }
}

export function hasValue(key: Uint8Array, operand: Uint8Array): Condition {
  return { keys: { kind: 'key', key }, comparison: 'equal', target: 'value', operand }
}

/** Returns the conditions that a job's record, and its claim or the lack of one, are unchanged. */
export function stillAsRead(record: KeyValue, running: Uint8Array, claim?: KeyValue): Condition[] {
  return [writtenAt(record.key, record.modRevision), writtenAt(running, claim?.modRevision ?? 0)]
}

/** Returns the size of the values that some operations put. */
export function sizeOf(operations: readonly Operation[]): number {
  return operations.reduce(
    (sum, one) => sum + (one.kind === 'put' ? (one.value?.length ?? 0) : 0),
    0,
  )
}

export type TransactionResult = StoreResult & { readonly kind: 'transaction' }

export function asTransaction(result: StoreResult): TransactionResult {
  return result.kind === 'transaction' ? result : unexpected(result)
}

/** Returns the results of all reads of a transaction and of its nested ones, in their order. */
export function readsOf(result: StoreResult): RangeResult[] {
  if (result.kind === 'transaction') return result.results.flatMap(readsOf)
  return result.kind === 'range' ? [result] : []
}

/** Reads the first keys with a prefix or in a range, or those that follow the key `after`. */
export async function readPage(
  connection: StoreReader,
  within: Uint8Array | KeyRange,
  after: Uint8Array | null,
  limit: number,
  settings?: QuerySettings,
): Promise<RangeResult> {
  const whole = 'kind' in within ? within : keysWithPrefix(within)
  const keys = after === null ? whole : { ...whole, first: concatBytes([after, Uint8Array.of(0)]) }
  const query = { kind: 'page', keys, revision: 0, limit, keysOnly: false } as const
  const result = await connection.ask(query, settings)
  return result.kind === 'range' ? result : unexpected(result)
}

/** Reads all such keys, each page at the current revision, to survive compactions. */
export async function* readPages(
  connection: StoreReader,
  within: Uint8Array | KeyRange,
  settings?: QuerySettings,
  pageSize = 100,
): AsyncGenerator<readonly KeyValue[], void> {
  for (let after: Uint8Array | null = null; ; ) {
    const page: RangeResult = await readPage(connection, within, after, pageSize, settings)
    yield page.entries
    if (!page.more) return
    after = (page.entries.at(-1) as KeyValue).key
  }
}
