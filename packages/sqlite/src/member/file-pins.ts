/**
 * Keeps a database file unchanged while it is copied. Only checkpoints write to that file, and a
 * checkpoint leaves out every commit that an open read transaction must not see. SQLite enforces
 * this for all connections of all processes: https://sqlite.org/wal.html#concurrency.
 */
import { type Driver, type DriverName, openDriver } from '../engine/driver.ts'
import { requireFile } from './jobs.ts'

export class FilePins {
  readonly #path: string
  readonly #driverName: DriverName | undefined
  readonly #readers = new Set<Driver>()

  constructor(path: string, driverName: DriverName | undefined) {
    this.#path = path
    this.#driverName = driverName
  }

  /** Pins the file, which must contain all commits. Returns the function that removes the pin. */
  add(): () => void {
    requireFile(this.#path)
    const reader = openDriver(this.#path, this.#driverName)
    this.#readers.add(reader)
    try {
      reader.exec('BEGIN; PRAGMA schema_version')
    } catch (error) {
      this.#remove(reader)
      throw error
    }
    return () => this.#remove(reader)
  }

  close(): void {
    for (const reader of this.#readers) this.#remove(reader)
  }

  #remove(reader: Driver): void {
    if (this.#readers.delete(reader)) reader.close()
  }
}
