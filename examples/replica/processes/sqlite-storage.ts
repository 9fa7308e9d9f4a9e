// A storage in one SQLite file. Each method is one statement, so it needs no transaction.
import { DatabaseSync } from 'node:sqlite'
import type { LogRecord, ReplicaStorage } from 'kontiki/replica'

export function sqliteStorage(path: string): ReplicaStorage {
  const db = new DatabaseSync(path)
  db.exec(`
    PRAGMA locking_mode = EXCLUSIVE; -- keeps a second process out
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = FULL; -- syncs each write
    PRAGMA fullfsync = ON; -- on macOS, a plain sync leaves the data in the cache of the drive
    CREATE TABLE IF NOT EXISTS named (key TEXT PRIMARY KEY, value BLOB NOT NULL);
    CREATE TABLE IF NOT EXISTS log (position INTEGER PRIMARY KEY, bytes BLOB NOT NULL);
  `)
  const get = db.prepare('SELECT value FROM named WHERE key = ?')
  const set = db.prepare('REPLACE INTO named VALUES (?, ?)')
  const remove = db.prepare('DELETE FROM named WHERE key = ?')
  const read = db.prepare(
    'SELECT position AS "index", bytes FROM log WHERE position >= ? ORDER BY position LIMIT 1000',
  )
  const append = db.prepare('INSERT INTO log VALUES (?, ?)')
  const removeRange = db.prepare('DELETE FROM log WHERE position BETWEEN ? AND ?')
  return {
    get: (key) => get.get(key)?.value as Uint8Array | undefined,
    set: (key, value) => void set.run(key, value),
    delete: (key) => void remove.run(key),
    readLog: (first) => read.all(first) as unknown as LogRecord[],
    appendLog: (index, bytes) => void append.run(index, bytes),
    deleteLog: (first, last) => void removeRange.run(first, last),
    close: () => db.close(),
  }
}
