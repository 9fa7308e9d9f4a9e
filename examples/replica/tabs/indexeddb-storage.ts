// A storage in one IndexedDB database.
import type { LogRecord, ReplicaStorage } from 'kontiki/replica'

export async function indexedDbStorage(name: string): Promise<ReplicaStorage> {
  const db = await new Promise<IDBDatabase>((resolve, reject) => {
    const opening = indexedDB.open(name)
    opening.onupgradeneeded = () => {
      opening.result.createObjectStore('values')
      opening.result.createObjectStore('log', { keyPath: 'index' })
    }
    opening.onsuccess = () => resolve(opening.result)
    opening.onerror = () => reject(opening.error)
  })

  // A write is durable when its strict transaction is complete, not when its request has succeeded.
  function run<Result>(store: string, action: (store: IDBObjectStore) => IDBRequest) {
    return new Promise<Result>((resolve, reject) => {
      const transaction = db.transaction(store, 'readwrite', { durability: 'strict' })
      const request = action(transaction.objectStore(store))
      transaction.oncomplete = () => resolve(request.result)
      transaction.onabort = () => reject(transaction.error)
    })
  }

  return {
    get: (key) => run<Uint8Array | undefined>('values', (values) => values.get(key)),
    set: (key, value) => run('values', (values) => values.put(value, key)),
    delete: (key) => run('values', (values) => values.delete(key)),
    readLog: (first) => run<LogRecord[]>('log', (log) => log.getAll(IDBKeyRange.lowerBound(first))),
    appendLog: (index, bytes) => run('log', (log) => log.add({ index, bytes })),
    deleteLog: (first, last) => run('log', (log) => log.delete(IDBKeyRange.bound(first, last))),
    close: () => db.close(),
  }
}
