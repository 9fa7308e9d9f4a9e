/** What watches need from the connection of their store. */
import type { CallClock, QuerySettings } from '../../api/calls/index.ts'
import type { StoreQuery, StoreResult } from '../machine/index.ts'
import type { ChangeReader, ReaderSettings } from './change-reader.ts'

/** `StoreConnection` describes these members. */
export interface WatchedConnection {
  readonly runtime: CallClock & { readonly endsDroppedWatches?: boolean }
  readonly closed: AbortSignal
  readonly history: AbortSignal
  readonly seenRevision: number
  askQuietly(query: StoreQuery, settings: QuerySettings): Promise<StoreResult>
  openReader(settings: ReaderSettings): ChangeReader
  soon(action: () => void): void
}
