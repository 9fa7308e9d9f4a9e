/**
 * Finds the writes that have overtaken the first query of a subscription. Only their timestamps can
 * tell them from older writes. In case of doubt a write counts as new, so that none is missed.
 */
import type { QuerySettings } from '../../api/calls/index.ts'
import { withoutRequestSpans } from '../../api/runtime/index.ts'
import type { StoreConnection } from '../connection/index.ts'
import { defaultRange, type KeyRange, rangeWithExpiries } from '../machine/index.ts'
import { StoreError, unexpected } from '../protocol/index.ts'
import { decodeBatch, keyTtlMs, type MessageBatch } from './layout.ts'
import { readStats } from './stats.ts'

/** A compaction during a search may have deleted only older writes, so the search is repeated. */
const searchesMax = 3

/** The clock of another host is assumed to be behind by this much. A larger skew is measured. */
const assumedSkewMs = 500

/** A search of the revisions from `first` to before `end`. */
interface Search {
  readonly connection: StoreConnection
  readonly keys: KeyRange
  readonly settings: QuerySettings
  readonly first: number
  readonly end: number
  /** The time of the call of `subscribe` on the wall clock. */
  readonly subscribedAt: number
  /** The time from that call until `end` was known. */
  readonly waitedMs: number
}

/** Returns by how many milliseconds a write certainly precedes the subscription. */
type AgeOf = (batch: MessageBatch) => number

/** Returns `end` if there is no new write. Throws `compacted` if one may have left the history. */
export async function findFirstNewWrite(search: Search): Promise<number> {
  const { runtime } = search.connection
  // A search backwards stops where the key has expired, so it cannot cover a longer wait.
  const mayHaveExpired = search.waitedMs >= keyTtlMs
  if (!mayHaveExpired && (await isQuiet(search))) return search.end
  const skewMs = await measureSkew(search)
  const ageOf: AgeOf = ({ sentAt, host }) => {
    const marginMs = host === runtime.instance?.host ? 0 : assumedSkewMs
    return search.subscribedAt - sentAt - skewMs - marginMs
  }
  if (mayHaveExpired) return await scanForwards(search, ageOf, search.first)
  for (let attempt = 1; ; attempt++) {
    try {
      return await scanForwards(search, ageOf, await skipBackwards(search, ageOf))
    } catch (error) {
      const isCompacted = error instanceof StoreError && error.code === 'compacted'
      if (!isCompacted || attempt === searchesMax) throw error
    }
  }
}

/** Whether the searched revisions have no write of the channel, which is the usual case. */
async function isQuiet(search: Search): Promise<boolean> {
  const write = await lastWriteBefore(search, search.end)
  return write === undefined || write.modRevision < search.first
}

/**
 * Returns how far the last sender's clock may be behind ours. The key's expiry tells how long ago
 * the cluster stored that write. Latency adds to the result, so a small one counts as 0.
 */
async function measureSkew({ connection, keys, settings }: Search): Promise<number> {
  const read = () => connection.range({ ...rangeWithExpiries, keys }, settings)
  const { entries, dateMs } = await withoutRequestSpans(read)
  const [last] = entries
  if (last?.expiresAt === undefined || dateMs === undefined) return 0
  const storedAgoMs = dateMs - (last.expiresAt - keyTtlMs)
  const skewMs = connection.runtime.wallClock() - storedAgoMs - decodeBatch(last).sentAt
  return skewMs > assumedSkewMs ? skewMs : 0
}

/** Returns a revision before the channel's recent writes, without reading its whole history. */
async function skipBackwards(search: Search, ageOf: AgeOf): Promise<number> {
  const { connection, settings, first } = search
  let revision = search.end
  for (let step = 0; revision > first; step = 4 * step + 4) {
    const write = await lastWriteBefore(search, revision)
    if (write === undefined || write.modRevision < first) break
    const batch = decodeBatch(write)
    const isOld = ageOf(batch) > 0
    const { compactRevision } = await readStats(connection, settings)
    if (write.modRevision <= compactRevision) {
      if (!isOld) throw new StoreError('compacted')
      break
    }
    const lowest = Math.max(first, compactRevision + 1, write.createRevision)
    // An outage can delay an old write behind new ones. Only what its sender had seen is older.
    if (isOld && batch.seenRevision >= compactRevision) {
      return Math.max(lowest, Math.min(revision, batch.seenRevision + 1))
    }
    revision = isOld ? lowest : Math.max(lowest, write.modRevision - step)
  }
  return revision
}

async function scanForwards(search: Search, ageOf: AgeOf, revision: number): Promise<number> {
  const { connection, keys, settings, end } = search
  for (let from = { revision, skip: 0 }; from.revision < end; ) {
    const result = await connection.askQuietly({ kind: 'changes', keys, from }, settings)
    if (result.kind !== 'changes') return unexpected(result)
    const isOtherCluster = result.revision < end - 1
    if (isOtherCluster) throw new StoreError('compacted')
    for (const change of result.changes) {
      const isNew = change.createRevision !== 0 && ageOf(decodeBatch(change)) <= 0
      if (isNew) return Math.min(change.modRevision, end)
    }
    from = result.next
  }
  return end
}

async function lastWriteBefore({ connection, keys, settings }: Search, revision: number) {
  const query = { ...defaultRange, keys, revision: revision - 1 }
  const result = await connection.askQuietly(query, settings)
  return result.kind === 'range' ? result.entries[0] : unexpected(result)
}
