/**
 * A simulated file: the content that a process reads, and what is really on the disk. For each
 * sector that was written but not synced, it keeps every content that the disk may have. A crash
 * selects one of them. This module also has the files for snapshots.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { ReadFile, TemporaryFile } from 'kontiki/internal/consensus/ports/index.js'
import { defineChecks } from '../checkers/index.ts'
import type { Schedule, SimDisk } from './disk.ts'

const diskRules = [
  'a write stays inside its file',
  'a closed file is not used',
  'two writes in flight do not overlap',
  'a file is synced before it is renamed',
] as const
const checking = defineChecks('disk', diskRules)

export function requireRule(rule: (typeof diskRules)[number], holds: boolean): void {
  assert(checking(rule) && holds, rule)
}

/** Size of a sector, which a disk writes as a unit. */
export const sectorBytes = 512

/** The effects of a power failure on unsynced sectors. */
export interface SectorLossChances {
  /** Chance that an unsynced sector keeps the content that was written last. */
  readonly keepChance: number
  /** Chance that a lost sector is torn: it begins with newer content and ends with older. */
  readonly tearChance: number
}

export class SectorFile {
  /** The content that a process reads. */
  #bytes: Uint8Array
  /** The memory of `#bytes`, followed by zeros, so that a growing file is rarely copied. */
  #memory: Uint8Array
  /** For each unsynced sector, the older contents that the disk may still have. */
  readonly #olderVersions = new Map<number, Uint8Array[]>()
  /**
   * Sectors whose sync has failed. The operating system considers them written, so later syncs do
   * not write them either.
   */
  readonly #sectorsWithFailedSync = new Set<number>()

  #wasTruncated = false

  /** Creates a file whose content is durable. */
  constructor(bytes: Uint8Array) {
    this.#bytes = bytes
    this.#memory = bytes
  }

  get size(): number {
    return this.#bytes.length
  }

  read(from?: number, to?: number): Uint8Array {
    return this.#bytes.slice(from, to)
  }

  isSyncedAt(position: number): boolean {
    return !this.#olderVersions.has(firstSector(position))
  }

  /** Extends the file with zeros that are not durable yet. */
  grow(size: number): void {
    if (size <= this.#bytes.length) return
    const before = this.#bytes.length
    if (size > this.#memory.length) {
      this.#memory = new Uint8Array(Math.max(size, 2 * before))
      this.#memory.set(this.#bytes)
    }
    const bytes = this.#memory.subarray(0, size)
    this.#bytes = bytes
    for (const sector of sectorsOf(before, size - before)) {
      if (this.#olderVersions.has(sector) || sector * sectorBytes < before) continue
      const at = sector * sectorBytes
      this.#olderVersions.set(sector, [bytes.slice(at, at + sectorBytes)])
    }
  }

  /** Changes the content that a process reads. A write cannot extend the file. */
  write(bytes: Uint8Array, position: number): void {
    if (bytes.length === 0) return
    this.#requireInside(position + bytes.length)
    for (const sector of sectorsOf(position, bytes.length)) {
      this.#sectorsWithFailedSync.delete(sector)
      const at = sector * sectorBytes
      const content = this.#bytes.slice(at, at + sectorBytes)
      const older = this.#olderVersions.get(sector)
      if (older === undefined) this.#olderVersions.set(sector, [content])
      else older.push(content)
    }
    this.#bytes.set(bytes, position)
  }

  /** Makes a range durable, except for sectors whose sync has failed before. */
  sync(position: number, length: number): void {
    if (this.#olderVersions.size === 0) return
    for (const sector of sectorsOf(position, length)) {
      if (!this.#sectorsWithFailedSync.has(sector)) this.#olderVersions.delete(sector)
    }
  }

  /** Writes and syncs in one step, as {@link write} and {@link sync}. */
  writeThrough(bytes: Uint8Array, position: number): void {
    this.#requireInside(position + bytes.length)
    this.#bytes.set(bytes, position)
    if (this.#olderVersions.size === 0) return
    for (const sector of sectorsOf(position, bytes.length)) {
      this.#sectorsWithFailedSync.delete(sector)
      this.#olderVersions.delete(sector)
    }
  }

  /** Records that the sync of a range has failed. */
  syncFails(position: number, length: number): void {
    for (const sector of sectorsOf(position, length)) {
      if (this.#olderVersions.has(sector)) this.#sectorsWithFailedSync.add(sector)
    }
  }

  /**
   * Simulates a power failure: each unsynced sector gets one of its possible contents. Returns the
   * number of lost and torn sectors.
   */
  losePower(random: Random, loss: SectorLossChances): { lost: number; torn: number } {
    let lost = 0
    let torn = 0
    for (const [sector, older] of this.#olderVersions) {
      if (random.chance(loss.keepChance)) continue
      lost += 1
      const at = sector * sectorBytes
      const place = random.integer(0, older.length - 1)
      const newer = older[place + 1] ?? this.#bytes.slice(at, at + sectorBytes)
      this.#bytes.set(older[place] as Uint8Array, at)
      if (random.chance(loss.tearChance)) {
        torn += 1
        this.#bytes.set(newer.subarray(0, random.integer(1, Math.max(1, newer.length - 1))), at)
      }
    }
    this.#olderVersions.clear()
    this.#sectorsWithFailedSync.clear()
    return { lost, torn }
  }

  #requireInside(end: number): void {
    if (this.#wasTruncated) this.grow(end)
    requireRule('a write stays inside its file', end <= this.#bytes.length)
  }

  /** Truncates the file, durably. A process that has it open can extend it again. */
  cut(size: number): void {
    this.#bytes = this.#bytes.slice(0, size)
    this.#memory = this.#bytes
    this.#wasTruncated = true
    this.#olderVersions.clear()
    this.#sectorsWithFailedSync.clear()
  }

  /** Flips a bit on the disk. */
  flipBit(position: number, bit: number): void {
    this.#bytes[position] = (this.#bytes[position] as number) ^ (1 << bit)
    const at = position % sectorBytes
    for (const content of this.#olderVersions.get(firstSector(position)) ?? []) {
      content[at] = (content[at] as number) ^ (1 << bit)
    }
  }
}

function firstSector(position: number): number {
  return Math.floor(position / sectorBytes)
}

function* sectorsOf(position: number, length: number): Generator<number> {
  for (let at = firstSector(position); at * sectorBytes < position + length; at++) yield at
}

/** Creates a snapshot's file under a temporary name. Renaming does not make its content durable. */
export function openTemporary(disk: SimDisk, schedule: Schedule, temporary: string): TemporaryFile {
  if (disk.lacksSpaceFor(1)) throw disk.error('ENOSPC', `making ${temporary}`)
  const file = new SectorFile(new Uint8Array(0))
  const writes = { begun: 0, done: 0, synced: 0 }
  let isPublished = false
  disk.files.set(temporary, file)
  return {
    write(bytes, position, done) {
      const put = (share: number): void => writeSomeSectors(disk, file, bytes, position, share)
      const end = position + bytes.reduce((sum, { length }) => sum + length, 0)
      writes.begun += 1
      const finish = (): void => {
        writes.done += 1
        const lacksRoom = disk.lacksSpaceFor(end - file.size)
        const isBroken = lacksRoom || disk.takeFailure()
        put(isBroken ? disk.random.float() : 1)
        done(isBroken ? disk.error(lacksRoom ? 'ENOSPC' : 'EIO', 'writing a temporary file') : null)
      }
      const abandon = (): void => put(disk.random.float())
      disk.begin({ schedule, finish, abandon }, disk.writeMs())
    },
    read(position, length) {
      if (disk.isUnreadable) throw disk.error('EIO', `reading ${temporary}`)
      return readAt(file, position, length)
    },
    sync(done) {
      const [{ size }, writesDone] = [file, writes.done]
      const finish = (): void => {
        if (disk.takeFailure()) {
          file.syncFails(0, size)
          done(disk.error('EIO', 'syncing a temporary file'))
          return
        }
        writes.synced = Math.max(writes.synced, writesDone)
        if (!disk.isLying) file.sync(0, size)
        done(null)
      }
      const abandon = (): void => {
        if (disk.random.chance(0.5)) file.sync(0, size)
      }
      disk.begin({ schedule, finish, abandon }, disk.syncMs())
    },
    publish(name, done) {
      requireRule('a file is synced before it is renamed', writes.synced === writes.begun)
      const rename = (): void => {
        disk.files.delete(temporary)
        disk.files.set(name, file)
      }
      const finish = (): void => {
        const isBroken = disk.takeFailure()
        if (!isBroken || disk.random.chance(0.5)) rename()
        isPublished = true
        done(isBroken ? disk.error('EIO', `publishing ${name}`) : null)
      }
      const abandon = (): void => {
        if (disk.random.chance(0.5)) rename()
      }
      disk.begin({ schedule, finish, abandon }, disk.syncMs())
    },
    close() {
      if (!isPublished && disk.files.get(temporary) === file) disk.files.delete(temporary)
    },
  }
}

export function openReadFile(disk: SimDisk, schedule: Schedule, file: SectorFile): ReadFile {
  if (disk.isUnreadable) throw disk.error('EIO', 'opening a file to read')
  let isClosed = false
  return {
    size: file.size,
    readNow(position, length) {
      if (disk.isUnreadable) throw disk.error('EIO', 'reading')
      return readAt(file, position, length)
    },
    read(position, length, done) {
      requireRule('a closed file is not used', !isClosed)
      const finish = (): void => {
        if (disk.isUnreadable) done(disk.error('EIO', 'reading'), null)
        else if (position + length > file.size) done(new Error('the file ends early'), null)
        else done(null, readAt(file, position, length))
      }
      disk.begin({ schedule, finish, abandon: () => {} }, disk.writeMs())
    },
    close() {
      isClosed = true
    },
  }
}

/**
 * Extends the file, and writes each sector of `bytes` with the probability `share`, without a sync.
 * A later crash decides which of these sectors are durable.
 */
export function writeSomeSectors(
  disk: SimDisk,
  file: SectorFile,
  bytes: readonly Uint8Array[],
  position: number,
  share: number,
): void {
  let at = position
  for (const piece of bytes) {
    file.grow(at + piece.length)
    for (let from = 0; from < piece.length; from += sectorBytes) {
      if (share < 1 && !disk.random.chance(share)) continue
      file.write(piece.subarray(from, from + sectorBytes), at + from)
    }
    at += piece.length
  }
}

function readAt(file: SectorFile, position: number, length: number): Uint8Array {
  if (position + length > file.size) {
    throw Object.assign(new Error('the file ends early'), { code: 'EOF' })
  }
  return file.read(position, position + length)
}
