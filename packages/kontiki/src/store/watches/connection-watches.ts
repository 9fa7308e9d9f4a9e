/** The watches of one connection: where they begin, when they may run, and how they end. */
import type { KeyRange, KeyValue, StoreStats } from '../machine/index.ts'
import { StoreError, unexpected } from '../protocol/index.ts'
import { RawChanges } from './change-iterator.ts'
import type { ChangeReader, WatchClass } from './change-reader.ts'
import { RequestSlots } from './request-slots.ts'
import { RevisionQueries } from './revision-queries.ts'
import { WatchStartRevisions } from './watch-start-revisions.ts'
import { WatchTurns } from './watch-turns.ts'
import type { WatchedConnection } from './watched-connection.ts'

const searchesMax = 256

export class ConnectionWatches {
  readonly starts: WatchStartRevisions = new WatchStartRevisions()
  /** Limits the new subscriptions that search for their first message at the same time. */
  readonly searchSlots: RequestSlots = new RequestSlots(searchesMax)
  /** The readers of all watches and subscriptions. They add and remove themselves. */
  readonly openReaders: Set<ChangeReader> = new Set()
  readonly #connection: WatchedConnection
  readonly #revisionQueries = new RevisionQueries(async (signal) => {
    const settings = { timeoutMs: Infinity, signal }
    const result = await this.#connection.askQuietly({ kind: 'stats' }, settings)
    return result.kind === 'stats' ? result : unexpected(result)
  })
  readonly #turns = new WatchTurns({
    pace: () => this.#connection.runtime.pace?.() ?? null,
    soon: (action) => this.soon(action),
  })

  constructor(connection: WatchedConnection) {
    this.#connection = connection
  }

  get pendingSlots(): number {
    return this.searchSlots.pendingCount + this.#revisionQueries.pendingSlots
  }

  /** Asks the cluster for the first revision that a watch reports if it begins now. */
  findStart(signal?: AbortSignal): number | Promise<number> {
    const { history, seenRevision } = this.#connection
    const least = (): number => (history.aborted ? 1 : seenRevision + 1)
    return this.starts.add(least, () => this.askForRevision(signal))
  }

  /** Sends a linearizable query for the store's revision. Concurrent callers may share it. */
  askForRevision(signal: AbortSignal | undefined): Promise<StoreStats> {
    return this.#revisionQueries.ask([this.#connection.closed, signal])
  }

  /**
   * Iterates over the changes of some keys. Each is the key after the change. For a deletion, its
   * `createRevision` is 0.
   */
  changes(
    keys: KeyRange,
    fromRevision: number,
    signal: AbortSignal | undefined,
    watchClass: WatchClass = 'urgent',
  ): AsyncGenerator<KeyValue, void> {
    return new RawChanges(this.#connection, { keys, start: fromRevision, watchClass, signal })
  }

  /**
   * Resolves with the revision of the first change of some keys after `revision`. Resolves with 0
   * if that history is compacted, even if no key has changed.
   */
  async changed(
    keys: KeyRange,
    revision: number,
    signal: AbortSignal,
    watchClass: WatchClass = 'urgent',
  ): Promise<number> {
    try {
      const changes = this.changes(keys, revision + 1, signal, watchClass)
      for await (const first of changes) return first.modRevision
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'compacted')) throw error
    }
    return 0
  }

  /** Returns a promise if a watch must let other work go first. An urgent watch never has to. */
  waitForTurn(watchClass: WatchClass, mayTakeLong: boolean): Promise<void> | null {
    return watchClass === 'urgent' ? null : this.#turns.take(mayTakeLong)
  }

  soon(action: () => void): void {
    this.#connection.soon(action)
  }

  endAll(reason: unknown): void {
    for (const reader of this.openReaders) reader.end(reason)
  }
}
