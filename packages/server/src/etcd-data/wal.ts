/**
 * Reads the write-ahead log of etcd (its server/storage/wal). The name of a file has a sequence
 * number and the index of its first entry. A file is a series of records, each with eight bytes for
 * its length and padding, and a checksum that continues that of the record before. Zeros follow.
 */
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { Fields } from './fields.ts'

export interface Position {
  readonly term: number
  readonly index: number
}

export interface WalEntry extends Position {
  /** Whether the entry is a membership change. Otherwise it is a request, or empty. */
  readonly isMembershipChange: boolean
  readonly data: Uint8Array
}

interface Wal {
  readonly memberId: bigint
  readonly clusterId: bigint
  /** The position of the last entry, or of a snapshot that is later than all entries. */
  readonly last: Position
  /** All membership changes, and all entries that the database has not applied. */
  readonly entries: readonly WalEntry[]
  /** Whether an entry after `fromIndex` writes a key of etcd's API version 2. */
  readonly hasV2Keys: boolean
}

const recordTypes = { identity: 1, entry: 2, checksum: 4, snapshot: 5 } as const
const lengthBytes = 8
const sectorBytes = 512

/** Reads the files that have the entries after `fromIndex`. Throws if one is damaged. */
export function readWal(
  directory: string,
  fromIndex: number,
  appliedIndex: number,
  onRead: (bytes: number, totalBytes: number) => void,
): Wal {
  const names = readdirSync(directory).filter((name) => /^[\da-f]{16}-[\da-f]{16}\.wal$/.test(name))
  const first = names.sort().findLastIndex((name) => Number(`0x${name.slice(17, 33)}`) <= fromIndex)
  const paths = names.slice(Math.max(0, first)).map((name) => join(directory, name))
  let identity: Fields | null = null
  let last: Position = { term: 0, index: 0 }
  let entries: WalEntry[] = []
  let hasV2Keys = false
  for (const [type, data] of recordsIn(paths, onRead)) {
    if (type === recordTypes.identity) identity = data
    else if (type === recordTypes.snapshot) {
      const snapshot = { index: data.number(1), term: data.number(2) }
      if (snapshot.term <= last.term && snapshot.index <= last.index) continue
      // A snapshot beyond the last entry came from a leader, and replaces all entries so far.
      last = snapshot
      entries = []
    } else if (type === recordTypes.entry) {
      last = { term: data.number(2), index: data.number(3) }
      // An entry overwrites all earlier-written entries with the same or a higher index.
      while ((entries.at(-1)?.index ?? -1) >= last.index) entries.pop()
      const isMembershipChange = data.number(1) !== 0
      hasV2Keys ||= !isMembershipChange && last.index > fromIndex && writesV2Key(data.message(4))
      if (!isMembershipChange && last.index <= appliedIndex) continue
      entries.push({ ...last, isMembershipChange, data: Buffer.from(data.bytes(4)) })
    }
  }
  if (identity === null) throw new Error(`${directory} has no write-ahead log`)
  return { memberId: identity.id(1), clusterId: identity.id(2), last, entries, hasV2Keys }
}

/** Whether a request writes a v2 key. A v2 request has a method in field 2, a path in field 3. */
function writesV2Key(request: Fields): boolean {
  const method = Buffer.from(request.bytes(2)).toString()
  return /^(PUT|POST)$/.test(method) && Buffer.from(request.bytes(3)).indexOf('/1/') === 0
}

/** Yields the type and the content of each record. A partly written last record is left out. */
function* recordsIn(
  paths: readonly string[],
  onRead: (bytes: number, totalBytes: number) => void,
): Generator<readonly [number, Fields]> {
  let checksum: number | null = null
  const totalBytes = paths.reduce((sum, path) => sum + statSync(path).size, 0)
  let readBytes = 0
  for (const path of paths) {
    const file = readFileSync(path)
    for (let at = 0; at + lengthBytes <= file.length; ) {
      const frame = file.readBigUInt64LE(at)
      if (frame === 0n && isZero(file.subarray(at))) break
      const start = at + lengthBytes
      const end = start + Number(BigInt.asUintN(56, frame))
      const next = end + Number((frame >> 56n) & 7n)
      const record = new Fields(file.subarray(start, end))
      const [type, stored, data] = [record.number(1), record.number(2), record.bytes(3)]
      // Each file begins with a record that holds the last checksum of the previous file.
      checksum = type === recordTypes.checksum ? (checksum ?? stored) : crc32c(data, checksum ?? 0)
      if (!record.isValid || type === 0 || checksum !== stored) {
        if (path === paths.at(-1) && isTornWrite(file, at, next)) return
        throw new Error(`${path} is damaged at byte ${at}`)
      }
      yield [type, new Fields(data)]
      at = next
      onRead(readBytes + at, totalBytes)
    }
    readBytes += file.length
  }
}

/** Whether a record is a torn write: a crash left one of its sectors empty. */
function isTornWrite(file: Buffer, start: number, end: number): boolean {
  const nextSector = (at: number): number => at - (at % sectorBytes) + sectorBytes
  // A record past the end of the file is a torn write, unless its length is implausibly large.
  if (end > file.length) return end - start < 2 ** 24
  for (let at = start; at < end; at = nextSector(at)) {
    if (isZero(file.subarray(at, nextSector(at)))) return true
  }
  return false
}

function isZero(bytes: Buffer): boolean {
  return bytes[0] === 0 && bytes.subarray(1).equals(bytes.subarray(0, -1))
}

const crcTable = Uint32Array.from({ length: 256 }, (_, byte) => {
  let value = byte
  for (let bit = 0; bit < 8; bit++) value = (value >>> 1) ^ (value & 1 ? 0x82f63b78 : 0)
  return value
})

/** Computes CRC-32C (Castagnoli), which Node.js does not provide. */
export function crc32c(bytes: Uint8Array, before: number): number {
  let value = ~before
  for (let at = 0; at < bytes.length; at++) {
    value = (value >>> 8) ^ (crcTable[(value ^ (bytes[at] as number)) & 0xff] as number)
  }
  return ~value >>> 0
}
