/** A storage and a network in memory, for tests. */
import type { LogRecord, ReplicaStorage, ReplicaTransport } from './interfaces.ts'

/**
 * Returns a storage in memory. To restart a member in a test, pass the same object again.
 *
 * @example
 * ```ts
 * const storage = memoryStorage()
 * ```
 */
export function memoryStorage(): ReplicaStorage {
  const values = new Map<string, Uint8Array>()
  let log: LogRecord[] = []
  return {
    get: (key) => values.get(key),
    set: (key, value) => void values.set(key, value),
    delete: (key) => void values.delete(key),
    readLog: (first) => log.filter(({ index }) => index >= first),
    appendLog: (index, bytes) => void log.push({ index, bytes }),
    deleteLog: (first, last) => {
      log = log.filter(({ index }) => index < first || index > last)
    },
  }
}

/** A network between the members of one process, returned by `memoryNetwork`. */
export interface MemoryNetwork {
  /** Returns the transport for the member with this id. */
  transport(id: string): ReplicaTransport
  /** Drops all messages between these members and the others, until the next call or `heal`. */
  partition(ids: readonly string[]): void
  /** Ends the partition. */
  heal(): void
}

/**
 * Returns a network in memory.
 *
 * @example
 * ```ts
 * const network = memoryNetwork()
 * const transport = network.transport('a')
 * network.partition(['a'])
 * ```
 */
export function memoryNetwork(): MemoryNetwork {
  const receivers = new Map<string, (message: Uint8Array) => void>()
  const apart = new Set<string>()
  return {
    transport: (id) => ({
      send: (to, message) => apart.has(id) === apart.has(to) && receivers.get(to)?.(message),
      listen: (receive) => receivers.set(id, receive),
      close: () => receivers.delete(id),
    }),
    partition: (ids) => {
      apart.clear()
      for (const id of ids) apart.add(id)
    },
    heal: () => apart.clear(),
  }
}
