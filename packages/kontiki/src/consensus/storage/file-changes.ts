/** Detects replaced or overwritten log files, by their inode numbers and timestamps. */
import type { Disk } from '../ports/index.ts'

interface FileMetadata {
  readonly ino: number
  /** The file's ctime and mtime; null while the server itself may write to the file. */
  readonly times: string | null
  /** The salt of a segment that the log has open. A segment that is created again has a new one. */
  readonly salt: number | undefined
}

export class FileChanges {
  readonly #disk: Pick<Disk, 'stat'>
  readonly #lastMetadata = new Map<string, FileMetadata>()

  constructor(disk: Pick<Disk, 'stat'>) {
    this.#disk = disk
  }

  /**
   * Compares a file's metadata with that of the last call. `detached` means that the name no longer
   * leads to the segment that the log has open. A disk without `stat` shows no changes.
   */
  detectChange(name: string, isSettled: boolean, salt?: number): 'same' | 'changed' | 'detached' {
    const stat = this.#stat(name)
    if (stat === undefined) return 'same'
    const { ino } = stat
    const before = this.#lastMetadata.get(name)
    if (salt !== undefined && before?.salt === salt && before.ino !== ino) return 'detached'
    const times = isSettled ? `${stat.ctimeMs} ${stat.mtimeMs}` : null
    this.#lastMetadata.set(name, { ino, times, salt })
    if (before === undefined) return 'same'
    const isWritten = times !== null && before.times !== null && times !== before.times
    return isWritten || ino !== before.ino ? 'changed' : 'same'
  }

  /** Forgets the files that no longer exist, once more than `countMax` are known. */
  prune(countMax: number): void {
    if (this.#lastMetadata.size <= countMax) return
    for (const name of this.#lastMetadata.keys())
      if (!this.#stat(name)) this.#lastMetadata.delete(name)
  }

  #stat(name: string): ReturnType<NonNullable<Disk['stat']>> {
    try {
      return this.#disk.stat?.(name)
    } catch {
      // The check of the header reports a file that is missing or unreadable.
      return undefined
    }
  }
}
