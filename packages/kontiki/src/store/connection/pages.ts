/** Reads more keys or leases than fit into one answer. */
import { concatBytes } from '../../base/bytes.ts'
import { KontikiError } from '../../base/errors.ts'
import {
  type KeyValue,
  leasePageMax,
  type PageRequest,
  type RangeRequest,
  type RangeResult,
  type StoreQuery,
  type StoreResult,
} from '../machine/index.ts'

type LeasePage = StoreResult & { readonly kind: 'leases' }

/**
 * Iterates over the keys of a range in their order, all as of the same revision. It reads up to
 * `limit` keys at a time, or fewer if the answer would be too large.
 */
export async function* readEntries(
  read: (page: RangeRequest | PageRequest) => Promise<RangeResult>,
  range: RangeRequest,
): AsyncGenerator<KeyValue, void> {
  let { keys, limit, revision } = range
  for (;;) {
    let page: RangeResult
    try {
      page = await read({ ...range, kind: 'page', keys, limit, revision })
    } catch (error) {
      if (!isTooLarge(error) || limit === 1) throw error
      limit = Math.ceil(limit / 4)
      continue
    }
    yield* page.entries
    const last = page.entries.at(-1)
    if (!page.more || last === undefined || keys.kind === 'key') return
    if (revision === 0) revision = page.revision
    keys = { ...keys, first: concatBytes([last.key, Uint8Array.of(0)]) }
  }
}

/** Returns the ids of all leases. If they do not fit into one answer, it reads them in parts. */
export async function readLeaseIds(
  read: (query: StoreQuery) => Promise<LeasePage>,
): Promise<{ revision: number; leaseIds: bigint[] }> {
  let leaseIds: bigint[] = []
  for (let query: StoreQuery = { kind: 'leases' }; ; ) {
    try {
      const page: LeasePage = await read(query)
      leaseIds = leaseIds.concat(page.leaseIds)
      const last = leaseIds.at(-1) ?? 0n
      const isFull = page.leaseIds.length === leasePageMax && last < 2n ** 63n - 1n
      if (query.from === undefined || !isFull) return { revision: page.revision, leaseIds }
      query = { kind: 'leases', from: last + 1n }
    } catch (error) {
      if (!isTooLarge(error) || query.from !== undefined) throw error
      query = { kind: 'leases', from: -(2n ** 63n) }
    }
  }
}

export function isTooLarge(error: unknown): boolean {
  return error instanceof KontikiError && error.code === 'TOO_LARGE'
}
