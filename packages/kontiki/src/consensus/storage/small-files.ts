/**
 * Protects the small files of a data directory. While the server runs, their contents stay in
 * memory, and a file that differs is written again. Files that no other server can supply also have
 * a second copy on the disk, for damage that is found at a start.
 */
import { bytesEqual } from '../../base/bytes.ts'
import type { Checksum } from '../../base/crc32.ts'
import type { Disk, DiskFile, ReadableDisk, ReadFile, TemporaryFile } from '../ports/index.ts'
import {
  clusterRecordName,
  decodeIdentity,
  identityName,
  isIntactFile,
  startCountName,
  startRecordName,
  termBoundName,
} from './directory-files.ts'
import { diskFailed, isDamage, isFull, isMissing, isUnreadable } from './errors.ts'
import { segmentNumbers } from './segments.ts'

/** An empty marker file: a cluster exists, so this server must never bootstrap one. */
export const clusterExistsMarkerName = 'met-cluster'

/** An empty file: another server has reported that the directory is stale. */
export const staleMarkerName = 'older-copy'

/** The file with the time at which diverged state machines were last replaced, or `pending`. */
export const divergedName = 'diverged'

export const clusterCopyName = 'cluster.copy'

/** The files that have a second copy, with the name of that copy. */
export const copyNames: ReadonlyMap<string, string> = new Map([
  [identityName, 'identity.copy'],
  [clusterRecordName, clusterCopyName],
  ['machine', 'machine.copy'],
])

const smallFileNames: readonly string[] = [
  ...[...copyNames].flat(),
  termBoundName,
  startCountName,
  startRecordName,
  clusterExistsMarkerName,
  staleMarkerName,
  divergedName,
  'store',
]

/** A disk that remembers what the small files should contain. */
export class SmallFiles implements Disk {
  readonly path: string
  readonly #disk: Disk
  /** The contents by name. A file that is being replaced in the background is left out. */
  readonly #contents = new Map<string, Uint8Array>()

  constructor(disk: Disk) {
    this.path = disk.path
    this.#disk = disk
  }

  /** Loads the small files into memory, and updates their copies. They must be intact. */
  remember(): void {
    const names = this.list().filter((name) => smallFileNames.includes(name))
    for (const name of names) {
      // A copy that cannot be read is written again below.
      const isLostCopy = name.endsWith('.copy') && this.#isUnreadable(name)
      if (!isLostCopy) this.#contents.set(name, this.read(name))
    }
    for (const name of names) this.#updateCopy(name)
  }

  /** Returns the names of the files that are damaged or missing. */
  damaged(): string[] {
    return [...this.#contents]
      .filter(([name, bytes]) => this.#differsOnDisk(name, bytes))
      .map(([n]) => n)
  }

  /** Writes a file again from memory. */
  rewrite(name: string): void {
    const bytes = this.#contents.get(name)
    if (bytes !== undefined) this.#disk.create(name, bytes, bytes.length)
  }

  stat(name: string): ReturnType<NonNullable<Disk['stat']>> {
    return this.#disk.stat?.(name)
  }

  create(name: string, head: Uint8Array, size: number): void {
    this.#disk.create(name, head, size)
    this.#rememberContent(name, head)
    this.#updateCopy(name)
  }

  createLater(...[name, head, size, done, mayBeSparse]: Parameters<Disk['createLater']>): void {
    this.#contents.delete(name)
    const created: typeof done = (error, file) => {
      if (error === null) this.#rememberContent(name, head)
      done(error, file)
    }
    this.#disk.createLater(name, head, size, created, mayBeSparse)
  }

  /** Overwrites a file. For a small file, `bytes` must be its whole content. */
  overwrite(name: string, bytes: Uint8Array, position: number): void {
    this.#disk.overwrite(name, bytes, position)
    this.#rememberContent(name, bytes)
  }

  remove(name: string): void {
    this.#disk.remove(name)
    this.#contents.delete(name)
  }

  removeLater(name: string, done: (error: Error | null) => void): void {
    this.#disk.removeLater(name, done)
  }

  rename(from: string, to: string): void {
    this.#disk.rename(from, to)
  }

  freeBytes(): number {
    return this.#disk.freeBytes?.() ?? Number.POSITIVE_INFINITY
  }

  list(): string[] {
    return this.#disk.list()
  }

  read(name: string): Uint8Array {
    return this.#disk.read(name)
  }

  open(name: string): DiskFile {
    return this.#disk.open(name)
  }

  openToRead(name: string): ReadFile {
    return this.#disk.openToRead(name)
  }

  createTemporary(temporary: string): TemporaryFile {
    return this.#disk.createTemporary(temporary)
  }

  #rememberContent(name: string, bytes: Uint8Array): void {
    if (smallFileNames.includes(name)) this.#contents.set(name, bytes)
  }

  #updateCopy(name: string): void {
    const [copy, bytes] = [copyNames.get(name), this.#contents.get(name)]
    if (copy === undefined || bytes === undefined) return
    const before = this.#contents.get(copy)
    if (before !== undefined && bytesEqual(before, bytes)) return
    try {
      this.create(copy, bytes, bytes.length)
    } catch (error) {
      if (!isFull(error)) throw error
      // Continue on a full disk, so that the server can start, but remove the outdated copy.
      if (before !== undefined) this.remove(copy)
    }
  }

  #isUnreadable(name: string): boolean {
    try {
      this.read(name)
      return false
    } catch (error) {
      return isUnreadable(error)
    }
  }

  /** Whether a file is changed, missing or unreadable. A lack of descriptors does not count. */
  #differsOnDisk(name: string, bytes: Uint8Array): boolean {
    try {
      return !bytesEqual(this.read(name), bytes)
    } catch (error) {
      return isMissing(error) || isUnreadable(error)
    }
  }
}

/** Writes a file again from its copy. */
export function restoreFromCopy(disk: Disk, name: string): void {
  const bytes = disk.read(copyNames.get(name) as string)
  disk.create(name, bytes, bytes.length)
}

/**
 * Repairs the small files at a start, as far as that needs no other server. Returns a line for
 * each repair. `terms.json` is left to the caller, because its repair depends on the log.
 */
export function repairSmallFiles(disk: Disk, checksum: Checksum): string[] {
  const names = disk.list()
  const isIntact = (name: string): boolean =>
    names.includes(name) && isIntactFile(disk, name, checksum)
  const problem = (name: string): string => {
    return `${disk.path}/${name} is ${names.includes(name) ? 'damaged' : 'missing'}`
  }
  const lines: string[] = []
  // With no segment and none of these files, the directory was emptied on purpose: restore nothing.
  const marks = [termBoundName, startCountName, startRecordName]
  const isUsed = segmentNumbers(names).length > 0 || marks.some((name) => names.includes(name))
  for (const name of isUsed ? [identityName, clusterRecordName] : []) {
    if (isIntact(name)) continue
    requireReadableCopy(disk, name)
    if (!isIntact(copyNames.get(name) as string)) continue
    restoreFromCopy(disk, name)
    lines.push(`${problem(name)}; it was restored from its copy`)
  }
  // Without an intact `identity.json` the start will fail, so leave all files unchanged.
  if (lines.length === 0 && !isIntact(identityName)) return lines
  // The start count is in two files, so remove a damaged one. Peers detect a count that is too low.
  for (const name of [startCountName, startRecordName]) {
    if (!names.includes(name) || isIntact(name)) continue
    disk.remove(name)
    lines.push(`${problem(name)}; it was written again`)
  }
  return lines
}

/** Throws if a file's copy cannot be read. The disk may recover, so the file is not lost yet. */
export function requireReadableCopy(disk: ReadableDisk, name: string): void {
  const copy = copyNames.get(name) as string
  try {
    if (disk.list().includes(copy)) disk.read(copy)
  } catch (error) {
    throw diskFailed(disk.path, 'read', copy, null, error)
  }
}

/** Returns the name of the server that a directory belongs to; null if it has none yet. */
export function storedName(disk: ReadableDisk, checksum: Checksum): string | null {
  const names = disk.list()
  const nameIn = (file: string): string => {
    return decodeIdentity(disk.path, disk.read(file), checksum).serverId
  }
  const copy = copyNames.get(identityName) as string
  const hasCopy = names.includes(copy) && isIntactFile(disk, copy, checksum)
  if (!names.includes(identityName)) {
    if (names.length === 1) return null
    requireReadableCopy(disk, identityName)
    return hasCopy ? nameIn(copy) : null
  }
  try {
    return nameIn(identityName)
  } catch (error) {
    if (hasCopy && isDamage(error)) return nameIn(copy)
    requireReadableCopy(disk, identityName)
    throw error
  }
}
