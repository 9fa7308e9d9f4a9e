/**
 * Treats subscribers and entity listeners as callbacks of the transaction that calls them, such as
 * the one that `save` begins. No rollback would undo their writes on the data source.
 */
import type { OrmConnection } from '../orm-connection.ts'

interface BroadcastResult {
  /** TypeORM waits for these promises of the subscribers. */
  readonly promises: Promise<unknown>[]
}

interface EntityMetadata {
  readonly listeners: readonly unknown[]
}

type Broadcast = (result: BroadcastResult, metadata: EntityMetadata, ...rest: unknown[]) => void

const methods = ['Insert', 'Update', 'Remove', 'SoftRemove', 'Recover'].flatMap((change) => [
  `broadcastBefore${change}Event`,
  `broadcastAfter${change}Event`,
])

/** Replaces the methods of a query runner's broadcaster. A second call has the same result. */
export function watchSubscribers(
  broadcaster: object,
  dataSource: { readonly subscribers: readonly unknown[] },
  connection: OrmConnection,
): void {
  for (const name of methods) {
    const broadcast: Broadcast = Object.getPrototypeOf(broadcaster)[name].bind(broadcaster)
    const watched: Broadcast = (result, metadata, ...rest) => {
      if (dataSource.subscribers.length + metadata.listeners.length === 0)
        return broadcast(result, metadata, ...rest)
      const earlierCount = result.promises.length
      const thrown: unknown[] = []
      const ended = connection.watch(() => {
        try {
          broadcast(result, metadata, ...rest)
        } catch (error) {
          thrown.push(error)
        }
        return Promise.all(result.promises.splice(earlierCount))
      })
      // Throw at once, so that TypeORM calls no subscriber for the remaining entities.
      if (thrown.length > 0) throw thrown[0]
      result.promises.push(ended)
    }
    Object.assign(broadcaster, { [name]: watched })
  }
}
