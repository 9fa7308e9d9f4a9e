/** Finds the place in a channel's history at which a subscription begins. */
import { copyError } from '../../base/errors.ts'
import type { QuerySettings } from '../../library/index.ts'
import { defaultRange, type KeyRange } from '../../store/index.ts'
import { type StoreConnection, unexpected } from '../connection/connection.ts'
import { StoreError } from '../connection/errors.ts'
import { decodeBatch, keyTtlMs, type Position } from './layout.ts'
import { readStats } from './stats.ts'

/**
 * A write that was sent before a subscription can be committed after one that was sent later. So
 * the search goes back to a write that is older by this much, which also covers an election.
 */
const writeDelayMs = 2000

/** Returns the error of a subscription that may have missed messages. */
export function gapError(): StoreError {
  const problem =
    'messages may be missing, because they have left the history, or the cluster was restored ' +
    'or created again: reload the state that they describe, and subscribe again'
  return copyError(new StoreError('compacted'), problem)
}

/** Checks that this cluster has reached a position. A watch would silently wait for it. */
export async function startAt(
  connection: StoreConnection,
  position: Position,
  signal: AbortSignal | undefined,
): Promise<Position> {
  const { revision } = await connection.until(signal, (ended) => {
    return readStats(connection, { timeoutMs: Infinity, signal: ended })
  })
  const revisionOfId = position.skip === 0 ? position.revision - 1 : position.revision
  if (revisionOfId > revision) throw gapError()
  return position
}

/**
 * Returns a start that includes every message that is published after this call.
 *
 * A running member knows such a revision. A client must ask for it, and a message of a different
 * instance can overtake the query. So a client also includes the writes before the answer that
 * were sent after this call, according to their timestamps.
 */
export async function startNow(
  connection: StoreConnection,
  keys: KeyRange,
  signal: AbortSignal | undefined,
): Promise<Position> {
  const { runtime, seenRevision, history } = connection
  const subscribedAt = runtime.wallClock()
  const calledAtMs = runtime.now()
  const next = connection.nextRevision(signal)
  if (typeof next === 'number') return { revision: next, skip: 0 }
  const end = await next
  const first = history.aborted ? 1 : seenRevision + 1
  if (end <= first) return { revision: end, skip: 0 }
  const mayHaveExpired = runtime.now() - calledAtMs >= keyTtlMs
  return await connection.until(signal, async (ended) => {
    const settings = { timeoutMs: Infinity, signal: ended }
    const search = { connection, keys, settings, first, end, subscribedAt, mayHaveExpired }
    return { revision: await findFirstNewWrite(search), skip: 0 }
  })
}

/** A search of the revisions from `first` to before `end`, for writes since `subscribedAt`. */
interface Search {
  readonly connection: StoreConnection
  readonly keys: KeyRange
  readonly settings: QuerySettings
  readonly first: number
  readonly end: number
  readonly subscribedAt: number
  /** Whether the answer took so long that the key of such a write may be gone. */
  readonly mayHaveExpired: boolean
}

/** Returns `end` if there is no such write. Throws if a compaction may have deleted one. */
async function findFirstNewWrite(search: Search): Promise<number> {
  if (search.mayHaveExpired) return await scanForwards(search, search.first)
  for (let lowest = search.first; ; ) {
    try {
      if (lowest > search.first) {
        const lastCompacted = await lastWriteBefore(search, lowest)
        if (lastCompacted !== null && lastCompacted.sentAt >= search.subscribedAt) break
      }
      return await scanForwards(search, await skipBackwards(search, lowest))
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'compacted')) throw error
    }
    // The history is shorter than the search, so search only the part that is left.
    lowest = (await readStats(search.connection, search.settings)).compactRevision + 1
    if (lowest > search.end) break
  }
  throw gapError()
}

/** Returns a revision before the channel's recent writes, without reading its whole history. */
async function skipBackwards(search: Search, lowest: number): Promise<number> {
  let revision = search.end
  for (let step = 0; revision > lowest; step = 4 * step + 4) {
    const write = await lastWriteBefore(search, revision)
    if (write === null || write.sentAt < search.subscribedAt - writeDelayMs) break
    revision = Math.max(lowest, write.createRevision, write.modRevision - step)
  }
  return revision
}

async function scanForwards(search: Search, revision: number): Promise<number> {
  const { connection, keys, settings, end, subscribedAt } = search
  for (let from = { revision, skip: 0 }; from.revision < end; ) {
    const result = await connection.askQuietly({ kind: 'changes', keys, from }, settings)
    if (result.kind !== 'changes') return unexpected(result)
    if (result.revision < end - 1) throw gapError()
    for (const change of result.changes) {
      const isNew = change.createRevision !== 0 && decodeBatch(change).sentAt >= subscribedAt
      if (isNew) return Math.min(change.modRevision, end)
    }
    from = result.next
  }
  return end
}

/** Returns null if the key did not exist, or if its last write was before the searched range. */
async function lastWriteBefore({ connection, keys, settings, first }: Search, revision: number) {
  const query = { ...defaultRange, keys, revision: revision - 1 }
  const result = await connection.askQuietly(query, settings)
  const [entry] = result.kind === 'range' ? result.entries : unexpected(result)
  if (entry === undefined || entry.modRevision < first) return null
  return { ...entry, sentAt: decodeBatch(entry).sentAt }
}
