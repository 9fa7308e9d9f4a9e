/**
 * A directory on a disk, as the log uses it. Each operation states what it makes durable, so that a
 * simulated disk loses exactly what a real one may lose. Names are plain file names in this
 * directory. The synchronous calls are for the start of the server. While it serves requests, it
 * only uses calls with a callback.
 */

/** The suffix of files that {@link Disk.create} has not finished. A crash may leave such a file. */
export const temporarySuffix = '.tmp'

/** An open file that is read and written at given positions. */
export interface DiskFile {
  /**
   * Writes all of `bytes` at `position` and makes them durable. Calls `done` afterwards, never
   * during this call. Incomplete writes are continued internally. After an error the file may
   * contain any part of the bytes. Earlier calls of {@link write} may or may not become durable,
   * too.
   */
  writeDurably(
    bytes: readonly Uint8Array[],
    position: number,
    done: (error: Error | null) => void,
  ): void
  /** Like {@link writeDurably}, but not durable: a crash may lose all or parts of the bytes. */
  write(bytes: readonly Uint8Array[], position: number, done: (error: Error | null) => void): void
  /** Closes the file after the current operation has ended. */
  close(): void
}

/**
 * A file that is written under a temporary name, and grows as it is written. Only one call may be
 * in progress at a time.
 */
export interface TemporaryFile {
  /** Writes at `position`, which may be anywhere up to the end of the file. Not durable. */
  write(bytes: readonly Uint8Array[], position: number, done: (error: Error | null) => void): void
  /** Reads written bytes, durable or not. Throws if they cannot be read. */
  read(position: number, length: number): Uint8Array
  /** Makes the content durable under the temporary name. */
  sync(done: (error: Error | null) => void): void
  /** Renames the file, replacing any file with that name, and makes the new name durable. */
  publish(name: string, done: (error: Error | null) => void): void
  /** Closes the file after the current operation has ended. Deletes it if it was not published. */
  close(): void
}

/** A file that is open for reading. It remains readable to the end even if it is deleted. */
export interface ReadFile {
  readonly size: number
  /**
   * Reads synchronously, at the start or when no request is waiting. Throws on failure, with the
   * code `EOF` if the file is too short.
   * The result may use the memory of `buffer`, which must have at least `length` bytes.
   */
  readNow(position: number, length: number, buffer?: Uint8Array): Uint8Array
  /** Like {@link readNow}, with a callback. */
  read(
    position: number,
    length: number,
    done: (error: Error | null, bytes: Uint8Array | null) => void,
  ): void
  close(): void
}

/** The part of {@link Disk} that changes nothing. */
export interface ReadableDisk {
  /** The path of the directory, for messages. */
  readonly path: string
  /** Returns the names in the directory, in no particular order. Listed names are durable. */
  list(): string[]
  /** Reads a whole file, durable or not. Throws if it does not exist or cannot be read. */
  read(name: string): Uint8Array
  /** Opens an existing file for reading. Throws on failure. */
  openToRead(name: string): ReadFile
}

export interface Disk extends ReadableDisk {
  /** Returns inode and timestamps, which tell a file from its copies. Throws on failure. */
  stat?(
    name: string,
  ): Readonly<Record<'ino' | 'ctimeMs' | 'mtimeMs' | 'birthtimeMs', number>> | undefined
  /** Returns the free space; Infinity if it is unknown. */
  freeBytes?(): number
  /** Opens an existing file. Throws on failure. */
  open(name: string): DiskFile
  /**
   * Creates a file of `size` bytes: `head`, followed by zeros. Its content, size and name are
   * durable when this returns. To achieve this, it writes a temporary file, syncs and renames it,
   * and syncs the directory. An existing file of that name is replaced in one step.
   */
  create(name: string, head: Uint8Array, size: number): void
  /**
   * Like {@link create}, but asynchronous, and opens the file. `file` is null after an error. With
   * `mayBeSparse`, the zeros that reserve the space may be skipped if the disk has much free space.
   */
  createLater(
    name: string,
    head: Uint8Array,
    size: number,
    done: (error: Error | null, file: DiskFile | null) => void,
    mayBeSparse?: boolean,
  ): void
  /** Writes inside an existing file. The bytes are durable when this returns. */
  overwrite(name: string, bytes: Uint8Array, position: number): void
  /** Deletes a file durably. */
  remove(name: string): void
  /** Renames a file durably. */
  rename(from: string, to: string): void
  /** Like {@link remove}, with a callback. A missing file is not an error. */
  removeLater(name: string, done: (error: Error | null) => void): void
  /**
   * Creates an empty file with this name, which must have the temporary suffix. Throws on failure.
   */
  createTemporary(temporary: string): TemporaryFile
}
