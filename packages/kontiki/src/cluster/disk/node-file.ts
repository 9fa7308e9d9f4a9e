/**
 * Open files for {@link NodeDisk}. Writes go to explicit positions, are continued if they were
 * short, and become durable in one of three ways. A failed call is never repeated: after a failed
 * sync, the system may treat data as written that never reached the disk, and a second sync would
 * report success.
 */
import type * as fs from 'node:fs'
import { assert } from '../../base/assert.ts'
import type { DiskFile, ReadFile, TemporaryFile } from '../../consensus/ports/index.ts'

/** The functions of node:fs that the disk uses. Tests replace them to make them fail. */
export interface FileSystem extends SystemCalls {
  open(
    path: string,
    flags: string,
    mode: number,
    done: (error: Error | null, descriptor: number) => void,
  ): void
}

type SystemCalls = Pick<
  typeof fs,
  | 'close'
  | 'closeSync'
  | 'fdatasync'
  | 'fdatasyncSync'
  | 'fstatSync'
  | 'fsync'
  | 'fsyncSync'
  | 'mkdirSync'
  | 'rmdirSync'
  | 'openSync'
  | 'promises'
  | 'read'
  | 'readFileSync'
  | 'readSync'
  | 'readdirSync'
  | 'renameSync'
  | 'statSync'
  | 'unlinkSync'
  | 'writev'
  | 'writevSync'
>

/**
 * How a write becomes durable. `dsync`: one write to a descriptor opened with O_DSYNC, one trip
 * through the thread pool. `fdatasync`: a write and an fdatasync, two trips. `blocking`: both as
 * synchronous calls, which is the least work, but blocks the whole process while the disk is busy.
 *
 * A worker thread for the log would not save the one trip, and would need a copy of each record.
 */
export type Durability = 'dsync' | 'fdatasync' | 'blocking'

type Done = (error: Error | null) => void

/** The mode of every new file: only this user may read it. */
export const fileMode = 0o600

/** Files this large are closed asynchronously: closing a deleted 1 GiB file takes half a second. */
const largeFileBytes = 32 * 1024 * 1024

function closeFile(system: FileSystem, descriptor: number, size: number): void {
  if (size < largeFileBytes) system.closeSync(descriptor)
  else system.close(descriptor, () => {})
}

export class NodeFile implements DiskFile {
  readonly #system: FileSystem
  readonly #durability: Durability
  readonly #descriptor: number
  /** The same file opened with O_DSYNC, for `dsync`. */
  readonly #durableDescriptor: number | null
  #pendingCalls = 0
  #isClosing = false
  #sizeAtClose = 0

  constructor(
    system: FileSystem,
    durability: Durability,
    descriptor: number,
    durableDescriptor: number | null,
  ) {
    assert(
      (durability === 'dsync') === (durableDescriptor !== null),
      'only dsync has a second descriptor',
    )
    this.#system = system
    this.#durability = durability
    this.#descriptor = descriptor
    this.#durableDescriptor = durableDescriptor
  }

  writeDurably(bytes: readonly Uint8Array[], position: number, done: Done): void {
    const ended = this.#trackCall(done)
    if (this.#durability === 'blocking') {
      this.#writeBlocking(bytes, position, ended)
      return
    }
    if (this.#durableDescriptor !== null) {
      writeAll(this.#system, this.#durableDescriptor, bytes, position, ended)
      return
    }
    writeAll(this.#system, this.#descriptor, bytes, position, (error) => {
      if (error !== null) ended(error)
      else this.#system.fdatasync(this.#descriptor, ended)
    })
  }

  write(bytes: readonly Uint8Array[], position: number, done: Done): void {
    writeAll(this.#system, this.#descriptor, bytes, position, this.#trackCall(done))
  }

  /** Closes the file after pending writes; asynchronously if `size`, the file's size, is large. */
  close(size: number = 0): void {
    assert(!this.#isClosing, 'a file is closed once')
    this.#isClosing = true
    this.#sizeAtClose = size
    this.#closeWhenIdle()
  }

  #writeBlocking(bytes: readonly Uint8Array[], position: number, ended: Done): void {
    let failure: Error | null = null
    try {
      writeAllSync(this.#system, this.#descriptor, bytes, position)
      this.#system.fdatasyncSync(this.#descriptor)
    } catch (error) {
      failure = error as Error
    }
    setImmediate(() => ended(failure))
  }

  #trackCall(done: Done): Done {
    assert(!this.#isClosing, 'nothing is written to a file that was closed')
    this.#pendingCalls++
    return (error) => {
      // Node reports success as null or as undefined, depending on the call.
      done(error ?? null)
      this.#pendingCalls--
      this.#closeWhenIdle()
    }
  }

  #closeWhenIdle(): void {
    if (!this.#isClosing || this.#pendingCalls > 0) return
    closeFile(this.#system, this.#descriptor, this.#sizeAtClose)
    if (this.#durableDescriptor !== null) this.#system.closeSync(this.#durableDescriptor)
  }
}

/**
 * Writes all buffers, in as many calls as that takes. One writev accepts at most 1024 buffers; Node
 * itself handles this limit.
 */
export function writeAll(
  system: FileSystem,
  descriptor: number,
  bytes: readonly Uint8Array[],
  position: number,
  done: Done,
): void {
  system.writev(descriptor, bytes, position, (error, written) => {
    if (error !== null) {
      done(error)
      return
    }
    const rest = remainingBuffers(bytes, written)
    if (rest.length === 0) done(null)
    else if (written === 0) done(new Error('the write wrote nothing'))
    else writeAll(system, descriptor, rest, position + written, done)
  })
}

/** Like {@link writeAll}, but synchronous. Throws if a write fails. */
export function writeAllSync(
  system: FileSystem,
  descriptor: number,
  bytes: readonly Uint8Array[],
  position: number,
): void {
  let rest = bytes
  let at = position
  while (rest.length > 0) {
    const written = system.writevSync(descriptor, rest, at)
    rest = remainingBuffers(rest, written)
    at += written
    if (written === 0 && rest.length > 0) throw new Error('the write wrote nothing')
  }
}

/** Returns what is left of the buffers after the first `written` bytes. */
function remainingBuffers(bytes: readonly Uint8Array[], written: number): readonly Uint8Array[] {
  let left = written
  let at = 0
  while (at < bytes.length && left >= (bytes[at] as Uint8Array).length) {
    left -= (bytes[at] as Uint8Array).length
    at++
  }
  if (at === bytes.length) return []
  return [(bytes[at] as Uint8Array).subarray(left), ...bytes.slice(at + 1)]
}

/*
 * The files for snapshots: one that is written under a temporary name and published when it is
 * complete, and one that is open for reading.
 */

/** Runs a rename or a removal in the directory, and makes it durable. */
type ChangeNames = (change: () => Promise<void>) => Promise<void>

export class NodeTemporaryFile implements TemporaryFile {
  readonly #system: FileSystem
  readonly #path: string
  readonly #descriptor: number
  readonly #file: NodeFile
  readonly #pathOf: (name: string) => string
  readonly #changeNames: ChangeNames
  #isPublished = false
  #highestPosition = 0

  constructor(
    system: FileSystem,
    path: string,
    pathOf: (name: string) => string,
    changeNames: ChangeNames,
  ) {
    this.#system = system
    this.#path = path
    this.#pathOf = pathOf
    this.#changeNames = changeNames
    this.#descriptor = system.openSync(path, 'w+', fileMode)
    this.#file = new NodeFile(system, 'fdatasync', this.#descriptor, null)
  }

  write(bytes: readonly Uint8Array[], position: number, done: Done): void {
    this.#highestPosition = Math.max(this.#highestPosition, position)
    this.#file.write(
      bytes.filter(({ length }) => length > 0),
      position,
      done,
    )
  }

  read(position: number, length: number): Uint8Array {
    return readFully(this.#system, this.#descriptor, position, length)
  }

  sync(done: Done): void {
    // A durable write of no buffers is just an fdatasync, which also syncs the file's length.
    this.#file.writeDurably([], 0, done)
  }

  publish(name: string, done: Done): void {
    this.#isPublished = true
    const { rename } = this.#system.promises
    this.#changeNames(() => rename(this.#path, this.#pathOf(name))).then(
      () => done(null),
      (error: Error) => done(error),
    )
  }

  close(): void {
    if (!this.#isPublished) removeQuietly(this.#system, this.#path)
    this.#file.close(this.#highestPosition)
  }
}

export class NodeReadFile implements ReadFile {
  readonly size: number
  readonly #system: FileSystem
  readonly #descriptor: number
  #pendingCalls = 0
  #isClosing = false

  constructor(system: FileSystem, path: string) {
    this.#system = system
    this.#descriptor = system.openSync(path, 'r')
    this.size = system.fstatSync(this.#descriptor).size
  }

  readNow(position: number, length: number, buffer?: Uint8Array): Uint8Array {
    return readFully(this.#system, this.#descriptor, position, length, buffer)
  }

  read(
    position: number,
    length: number,
    done: (error: Error | null, bytes: Uint8Array | null) => void,
  ): void {
    assert(!this.#isClosing, 'nothing is read from a file that was closed')
    this.#pendingCalls++
    const bytes = new Uint8Array(length)
    this.#readRemaining(bytes, 0, position, (error) => {
      this.#pendingCalls--
      this.#closeWhenIdle()
      done(error, error === null ? bytes : null)
    })
  }

  close(): void {
    assert(!this.#isClosing, 'a file is closed once')
    this.#isClosing = true
    this.#closeWhenIdle()
  }

  #readRemaining(bytes: Uint8Array, at: number, position: number, done: Done): void {
    const left = bytes.length - at
    this.#system.read(this.#descriptor, bytes, at, left, position + at, (error, count) => {
      if (error !== null) done(error)
      else if (count === left) done(null)
      else if (count === 0) done(new Error('the file ends early'))
      else this.#readRemaining(bytes, at + count, position, done)
    })
  }

  #closeWhenIdle(): void {
    if (this.#isClosing && this.#pendingCalls === 0)
      closeFile(this.#system, this.#descriptor, this.size)
  }
}

function readFully(
  system: FileSystem,
  descriptor: number,
  position: number,
  length: number,
  buffer?: Uint8Array,
): Uint8Array {
  const bytes = buffer?.subarray(0, length) ?? new Uint8Array(length)
  let at = 0
  while (at < length) {
    const count = system.readSync(descriptor, bytes, at, length - at, position + at)
    if (count === 0) throw Object.assign(new Error('the file ends early'), { code: 'EOF' })
    at += count
  }
  return bytes
}

/** Removes a file to free its space. Failures are ignored: opening the log removes what is left. */
export function removeQuietly(system: FileSystem, path: string): void {
  try {
    system.unlinkSync(path)
  } catch {
    // The file may not exist.
  }
}
