/**
 * The `Disk` port over node:fs.
 * Files are written under a temporary name and then renamed. Directories are synced like files.
 * Otherwise a power failure could remove a file's name although its content is on the disk.
 */

import * as nodeFs from 'node:fs'
import { constants } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { platform } from 'node:process'
import { isError } from '../../base/realms.ts'
import {
  type Disk,
  type DiskFile,
  type ReadableDisk,
  type ReadFile,
  type TemporaryFile,
  temporarySuffix,
} from '../../consensus/ports/index.ts'
import { retryWhileInUse, sharedSystem, syncDirectory, syncPath } from './durable-names.ts'
import { guardedSystem } from './guarded-system.ts'
import {
  type Durability,
  type FileSystem,
  fileMode,
  NodeFile,
  NodeReadFile,
  NodeTemporaryFile,
  removeQuietly,
  writeAll,
  writeAllSync,
} from './node-file.ts'

interface NodeDiskOptions {
  /**
   * How writes become durable. Default on Linux: `dsync`, which saves a trip through the thread
   * pool, a fifth of a small save on a fast disk. Elsewhere: `fdatasync`, which means the same on
   * all systems. On macOS, only Node's `fdatasync` flushes the drive's cache.
   */
  readonly durability?: Durability
  readonly system?: FileSystem
}

const defaultDurability: Durability = platform === 'linux' ? 'dsync' : 'fdatasync'

/** Only this user may read the directory, since the log holds what clients have stored. */
const directoryMode = 0o700

/** Zeros are written in pieces of this size, so that a file of any size needs little memory. */
const zeros: Uint8Array = new Uint8Array(1024 * 1024)

export class NodeDisk implements Disk {
  readonly path: string
  /** The absolute path, which stays valid if the process changes its working directory. */
  readonly #directory: string
  #system: FileSystem
  readonly #durability: Durability
  /** The directories that the constructor has created, the topmost first. */
  readonly #createdPaths: readonly string[]

  /** Creates the directory if it does not exist, durably and for this user alone. */
  constructor(path: string, options: NodeDiskOptions = {}) {
    this.path = path
    this.#directory = resolve(path)
    this.#system = options.system ?? sharedSystem
    this.#durability = options.durability ?? defaultDurability
    this.#createdPaths = makeDirectory(this.#system, this.#directory, directoryMode)
  }

  /** Makes all changes fail once the lock is revoked. Call it before a file is opened. */
  guardWith(lock: { problem(): Error | null }): void {
    this.#system = guardedSystem(this.#system, () => lock.problem())
  }

  /** Recreates the directory if it was deleted. Throws if its parent is gone too. */
  recreateDirectory(): void {
    if (isDirectory(this.#system, this.#directory)) return
    this.#system.mkdirSync(this.#directory, { mode: directoryMode })
    syncDirectory(this.#system, dirname(this.#directory))
  }

  /** Removes the directories that the constructor has created, if they are still empty. */
  removeCreatedDirectories(): void {
    for (const path of [...this.#createdPaths].reverse()) {
      try {
        this.#system.rmdirSync(path)
      } catch {
        // The directory is not empty: another process has created a file in it.
        return
      }
    }
  }

  freeBytes(): number {
    return freeBytesIn(this.#directory)
  }

  list(): string[] {
    syncDirectory(this.#system, this.#directory)
    return this.#system.readdirSync(this.#directory)
  }

  read(name: string): Uint8Array {
    return this.#system.readFileSync(join(this.#directory, name))
  }

  stat(name: string): nodeFs.Stats {
    return nodeFs.statSync(join(this.#directory, name))
  }

  open(name: string): DiskFile {
    const system = this.#system
    const path = join(this.#directory, name)
    const descriptor = system.openSync(path, constants.O_RDWR)
    if (this.#durability !== 'dsync') {
      return new NodeFile(system, this.#durability, descriptor, null)
    }
    try {
      const durable = system.openSync(path, constants.O_RDWR | constants.O_DSYNC)
      return new NodeFile(system, 'dsync', descriptor, durable)
    } catch (error) {
      system.closeSync(descriptor)
      throw error
    }
  }

  create(name: string, head: Uint8Array, size: number): void {
    const system = this.#system
    const temporary = join(this.#directory, name + temporarySuffix)
    try {
      const descriptor = system.openSync(temporary, 'w', fileMode)
      try {
        for (const { bytes, position } of initialWrites(head, size)) {
          writeAllSync(system, descriptor, [bytes], position)
        }
        system.fsyncSync(descriptor)
      } finally {
        system.closeSync(descriptor)
      }
      retryWhileInUse(() => system.renameSync(temporary, join(this.#directory, name)))
    } catch (error) {
      removeQuietly(this.#system, temporary)
      throw error
    }
    syncDirectory(system, this.#directory)
  }

  createLater(
    name: string,
    head: Uint8Array,
    size: number,
    done: (error: Error | null, file: DiskFile | null) => void,
    mayBeSparse: boolean = false,
  ): void {
    this.#createAndRename(name, head, size, mayBeSparse).then(
      (file) => done(null, file),
      (error: Error) => done(error, null),
    )
  }

  overwrite(name: string, bytes: Uint8Array, position: number): void {
    const system = this.#system
    const descriptor = system.openSync(join(this.#directory, name), constants.O_RDWR)
    try {
      writeAllSync(system, descriptor, [bytes], position)
      system.fdatasyncSync(descriptor)
    } finally {
      system.closeSync(descriptor)
    }
  }

  remove(name: string): void {
    retryWhileInUse(() => this.#system.unlinkSync(join(this.#directory, name)))
    syncDirectory(this.#system, this.#directory)
  }

  rename(from: string, to: string): void {
    retryWhileInUse(() =>
      this.#system.renameSync(join(this.#directory, from), join(this.#directory, to)),
    )
    syncDirectory(this.#system, this.#directory)
  }

  removeLater(name: string, done: (error: Error | null) => void): void {
    const { unlink } = this.#system.promises
    this.#changeNames(() => unlink(join(this.#directory, name))).then(
      () => done(null),
      (error: NodeJS.ErrnoException) => done(error.code === 'ENOENT' ? null : error),
    )
  }

  createTemporary(temporary: string): TemporaryFile {
    const path = join(this.#directory, temporary)
    return new NodeTemporaryFile(
      this.#system,
      path,
      (name) => join(this.#directory, name),
      (change) => this.#changeNames(change),
    )
  }

  openToRead(name: string): ReadFile {
    return new NodeReadFile(this.#system, join(this.#directory, name))
  }

  #changeNames(change: () => Promise<void>): Promise<void> {
    return syncPath(this.#directory, change, this.#system)
  }

  async #createAndRename(
    name: string,
    head: Uint8Array,
    size: number,
    mayBeSparse: boolean,
  ): Promise<DiskFile> {
    const isSparse = mayBeSparse && (await freeBytesOf(this.#directory)) > size + sparseFreeBytesMin
    const system = this.#system
    const temporary = join(this.#directory, name + temporarySuffix)
    try {
      const descriptor = await callAsPromise<number>((done) =>
        system.open(temporary, 'w', fileMode, done),
      )
      try {
        for (const { bytes, position } of initialWrites(head, size, isSparse)) {
          await callAsPromise((done) => writeAll(system, descriptor, [bytes], position, done))
        }
        await callAsPromise((done) => system.fsync(descriptor, done))
      } finally {
        system.closeSync(descriptor)
      }
      await this.#changeNames(() => system.promises.rename(temporary, join(this.#directory, name)))
    } catch (error) {
      removeQuietly(this.#system, temporary)
      throw error
    }
    return this.open(name)
  }
}

/** Returns a promise for the result of a call with a callback. */
function callAsPromise<Value = void>(
  call: (done: (error: Error | null, value?: Value) => void) => void,
): Promise<Value> {
  return new Promise((resolve, reject) => {
    call((error, value) => {
      if (isError(error)) reject(error)
      else resolve(value as Value)
    })
  })
}

/** With this much free disk space, a new file may be sparse instead of being filled with zeros. */
const sparseFreeBytesMin = 2 * 1024 ** 3

/** Returns the free space of a directory's disk; Infinity if it is unknown. */
export function freeBytesIn(directory: string): number {
  try {
    const { bavail, bsize } = nodeFs.statfsSync(directory)
    return bavail * bsize
  } catch {
    return Number.POSITIVE_INFINITY
  }
}

async function freeBytesOf(directory: string): Promise<number> {
  const stats = await nodeFs.promises.statfs(directory).catch(() => null)
  return stats === null ? 0 : stats.bavail * stats.bsize
}

/** Yields the writes for a new file: `head`, then zeros up to `size` (only the last if sparse). */
function* initialWrites(
  head: Uint8Array,
  size: number,
  isSparse: boolean = false,
): Generator<{ bytes: Uint8Array; position: number }> {
  yield { bytes: head, position: 0 }
  const first = isSparse ? Math.max(head.length, size - 1) : head.length
  for (let position = first; position < size; position += zeros.length) {
    yield { bytes: zeros.subarray(0, Math.min(zeros.length, size - position)), position }
  }
}

/**
 * Creates the missing directories of the path durably, and returns them. Only the last one gets
 * `mode`. They are created one by one, because Node's recursive mkdir never returns if mkdir
 * reports ENOENT below an existing parent, as in /proc.
 */
function makeDirectory(system: FileSystem, path: string, mode?: number): string[] {
  if (isDirectory(system, path)) return []
  const above = dirname(path)
  const made = above === path ? [] : makeDirectory(system, above)
  try {
    system.mkdirSync(path, { mode })
  } catch (error) {
    // Another process may have created it in the meantime.
    const isThere = (error as NodeJS.ErrnoException).code === 'EEXIST'
    if (isThere && isDirectory(system, path)) return made
    for (const other of made.reverse()) system.rmdirSync(other)
    throw error
  }
  syncDirectory(system, above)
  return [...made, path]
}

function isDirectory(system: FileSystem, path: string): boolean {
  return system.statSync(path, { throwIfNoEntry: false })?.isDirectory() ?? false
}

/** A directory that is only read, such as one whose server may be running. It has to exist. */
export class ReadOnlyDisk implements ReadableDisk {
  readonly path: string
  readonly #directory: string

  constructor(path: string) {
    this.path = path
    this.#directory = resolve(path)
  }

  list(): string[] {
    return nodeFs.readdirSync(this.#directory)
  }

  read(name: string): Uint8Array {
    return nodeFs.readFileSync(join(this.#directory, name))
  }

  openToRead(name: string): ReadFile {
    return new NodeReadFile(nodeFs, join(this.#directory, name))
  }
}

/**
 * How long the log waits for another save before it writes a seal, the record that marks earlier
 * writes as durable. The timer does not keep the process alive: closing the log writes a seal too.
 */
const sealDelayMs = 25

/** Calls `callback` after a short delay. The log uses it to schedule its seal records. */
export function later(callback: () => void): void {
  setTimeout(callback, sealDelayMs).unref()
}
