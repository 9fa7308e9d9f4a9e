/**
 * The format of the log on disk: frames, the records in them, and 64-bit numbers. One save writes
 * one frame, which survives a crash completely or not at all. Seals are frames without records:
 * they record that all frames before them are durable. Layout in docs/internals/storage-format.md.
 */
import { assert, broken } from '../../base/assert.ts'
import { utf8Decode, utf8Encode } from '../../base/bytes.ts'
import type { Checksum } from '../../base/crc32.ts'
import {
  type Entry,
  type EntryKind,
  entry,
  type LogIndex,
  type ServerId,
  type Term,
} from '../raft/index.ts'

/**
 * The unit of writing. Every write begins and ends at a sector boundary, so that none touches a
 * sector with acknowledged data.
 */
export const sectorBytes = 512

/** The size of a mark, which is the header of a frame or of a seal. */
export const markBytes = 32

/**
 * The most bytes that one save may take. A segment holds at least one frame and is read in one
 * piece, and Node reads at most 2 GiB at once. A larger save fails with `TOO_LARGE`.
 */
export const frameBytesMax: number = 1024 * 1024 * 1024

/** "KTKM", little-endian. */
const magic = 0x4d4b_544b

/**
 * `frame`: records follow; the sequence number is one more than that of the frame before. `seal`:
 * nothing follows yet; all frames below its sequence number are durable. `continued`: the segment
 * is full; the frame with this sequence number is durable in the next one.
 */
type MarkKind = 'frame' | 'seal' | 'continued'

export interface Mark {
  readonly kind: MarkKind
  readonly sequence: number
  /** Bytes of records; 0 for seals. */
  readonly length: number
  /** Checksum of everything from the mark's end to the end of the frame's last sector. */
  readonly contentChecksum: number
}

/** Returns how many bytes of the file a frame with `length` bytes of records takes. */
export function frameExtent(length: number): number {
  return Math.ceil((markBytes + length) / sectorBytes) * sectorBytes
}

/**
 * Encodes a frame as pieces to be written one after the other: the records of `first`, if there is
 * one, then those of `body`. Both buffers begin with space for the header. The pieces are views of
 * the buffers, so the buffers may be reused only after the write.
 */
export function encodeFrame(
  first: RecordBuffer | null,
  body: RecordBuffer,
  sequence: number,
  salt: number,
  checksum: Checksum,
): Uint8Array[] {
  assert(body.reserved === markBytes, 'a frame has space for its mark')
  const bodyBytes = body.length - markBytes
  const length = (first === null ? 0 : first.length - markBytes) + bodyBytes
  const padding = frameExtent(length) - markBytes - length
  body.ensure(padding)
  body.bytes.fill(0, body.length, body.length + padding)
  const end = body.length + padding
  const content = body.bytes.subarray(markBytes, end)
  if (first === null) {
    putMark(body.bytes, 'frame', sequence, length, checksum(content, salt), salt, checksum)
    return [body.bytes.subarray(0, end)]
  }
  const head = first.bytes.subarray(0, first.length)
  const sum = checksum(content, checksum(head.subarray(markBytes), salt))
  putMark(head, 'frame', sequence, length, sum, salt, checksum)
  return [head, content]
}

/** Encodes a seal: frames below `sequence` are durable, and with `continued` that frame too. */
export function encodeSeal(
  kind: 'seal' | 'continued',
  sequence: number,
  salt: number,
  checksum: Checksum,
): Uint8Array {
  const bytes = new Uint8Array(sectorBytes)
  const sum = checksum(bytes.subarray(markBytes), salt)
  putMark(bytes, kind, sequence, 0, sum, salt, checksum)
  return bytes
}

function putMark(
  bytes: Uint8Array,
  kind: MarkKind,
  sequence: number,
  length: number,
  contentChecksum: number,
  salt: number,
  checksum: Checksum,
): void {
  const view = viewOf(bytes)
  view.setUint32(0, magic, true)
  view.setUint32(4, markKindsByCode.indexOf(kind) + 1, true)
  setUint64(view, 8, sequence)
  view.setUint32(16, length, true)
  view.setUint32(20, contentChecksum, true)
  view.setUint32(24, 0, true)
  view.setUint32(28, checksum(bytes.subarray(0, 28), salt), true)
}

const markKindsByCode: readonly MarkKind[] = ['frame', 'seal', 'continued']

/** Returns the frame header or seal at `position`, or null if there is no intact one. */
export function readMark(
  bytes: Uint8Array,
  view: DataView,
  position: number,
  salt: number,
  checksum: Checksum,
): Mark | null {
  if (position + sectorBytes > bytes.length) return null
  if (view.getUint32(position, true) !== magic) return null
  const sum = checksum(bytes.subarray(position, position + 28), salt)
  if (view.getUint32(position + 28, true) !== sum) return null
  const kind = markKindsByCode[view.getUint32(position + 4, true) - 1]
  if (kind === undefined) return null
  return {
    kind,
    sequence: getUint64(view, position + 8),
    length: view.getUint32(position + 16, true),
    contentChecksum: view.getUint32(position + 20, true),
  }
}

/** Whether any sector of a segment begins like a frame or a seal. The header may be damaged. */
export function hasAnyMark(segment: Uint8Array): boolean {
  const view = viewOf(segment)
  for (let at = sectorBytes; at + 4 <= segment.length; at += sectorBytes) {
    if (view.getUint32(at, true) === magic) return true
  }
  return false
}

/** Recovers the salt of a frame header or a seal by reversing its CRC-32; null for other bytes. */
export function saltOfMark(mark: Uint8Array): number | null {
  const view = viewOf(mark)
  if (view.getUint32(0, true) !== magic) return null
  let sum = ~view.getUint32(28, true)
  for (let at = 27; at >= 0; at--) {
    for (let bit = 0; bit < 8; bit++) sum = sum < 0 ? ((sum ^ 0xedb8_8320) << 1) | 1 : sum << 1
    sum ^= view.getUint8(at)
  }
  return ~sum >>> 0
}

/** Returns true if the content of the frame at `position` is complete and undamaged. */
export function isFrameIntact(
  bytes: Uint8Array,
  position: number,
  mark: Mark,
  salt: number,
  checksum: Checksum,
): boolean {
  const end = position + frameExtent(mark.length)
  if (end > bytes.length) return false
  return checksum(bytes.subarray(position + markBytes, end), salt) === mark.contentChecksum
}

/*
 * Records: the changes of Figure 3.1's persistent state. A record is 24 bytes, followed by its text
 * or command. This file checks each record by itself; replay-state.ts checks their sequence.
 */

export type LogRecord =
  /** Begins each segment, and occurs only there: the index and term of the preceding entry. */
  | { readonly kind: 'start'; readonly lastIndex: LogIndex; readonly lastTerm: Term }
  | { readonly kind: 'hardState'; readonly currentTerm: Term; readonly votedFor: ServerId | null }
  /** A snapshot has replaced the log, which now begins after this entry. */
  | { readonly kind: 'replace'; readonly lastIndex: LogIndex; readonly lastTerm: Term }
  /** The entries from this index on were removed. */
  | { readonly kind: 'truncate'; readonly from: LogIndex }
  | { readonly kind: 'entry'; readonly entry: Entry }

/** Bytes of a record without its text or command. */
export const recordBytes = 24

const hardStateType = 1
const truncateType = 2
const entryType = 3
const startType = 4
const replaceType = 5

/** The longest server id, in bytes. Its length must fit into 16 bits. */
const serverIdBytesMax = 65_535

/** A buffer up to this size is kept for the next save. A larger one is dropped. */
const reusedBufferBytesMax = 4 * 1024 * 1024

/** Encodes records one after the other, after space for their frame's header. */
export class RecordBuffer {
  readonly reserved: number
  bytes: Uint8Array
  length: number
  #view: DataView

  constructor(reserved: number) {
    this.reserved = reserved
    this.bytes = new Uint8Array(1024)
    this.length = reserved
    this.#view = viewOf(this.bytes)
  }

  get isEmpty(): boolean {
    return this.length === this.reserved
  }

  clear(): void {
    this.length = this.reserved
    if (this.bytes.length > reusedBufferBytesMax) this.#replace(new Uint8Array(1024))
  }

  start(lastIndex: LogIndex, lastTerm: Term): void {
    this.#putRecord(startType, 0, lastIndex, lastTerm, null)
  }

  hardState(currentTerm: Term, votedFor: ServerId | null): void {
    const name = votedFor === null ? null : utf8Encode(votedFor)
    assert((name?.length ?? 0) <= serverIdBytesMax, 'a server id is at most 65535 bytes long')
    this.#putRecord(hardStateType, votedFor === null ? 0 : 1, currentTerm, 0, name)
  }

  replace(lastIndex: LogIndex, lastTerm: Term): void {
    this.#putRecord(replaceType, 0, lastIndex, lastTerm, null)
  }

  truncate(from: LogIndex): void {
    this.#putRecord(truncateType, 0, from, 0, null)
  }

  entry({ index, term, kind, command }: Entry): void {
    this.#putRecord(entryType, codeOfKind(kind), index, term, command)
  }

  /** Makes room for `more` bytes at once, so that the buffer does not grow step by step. */
  ensure(more: number): void {
    const needed = this.length + more
    if (needed <= this.bytes.length) return
    const grown = new Uint8Array(Math.max(needed, 2 * this.bytes.length))
    grown.set(this.bytes.subarray(0, this.length))
    this.#replace(grown)
  }

  #putRecord(type: number, detail: number, a: number, b: number, payload: Uint8Array | null): void {
    const payloadBytes = payload === null ? 0 : payload.length
    this.ensure(recordBytes + payloadBytes)
    const at = this.length
    const view = this.#view
    view.setUint32(at, type | (detail << 8), true)
    view.setUint32(at + 4, payloadBytes, true)
    setUint64(view, at + 8, a)
    setUint64(view, at + 16, b)
    if (payload !== null) this.bytes.set(payload, at + recordBytes)
    this.length = at + recordBytes + payloadBytes
  }

  #replace(bytes: Uint8Array): void {
    this.bytes = bytes
    this.#view = viewOf(bytes)
  }
}

/** Reads records from `position` to `end`. */
export class RecordReader {
  position: number
  readonly #end: number
  readonly #bytes: Uint8Array
  readonly #view: DataView

  constructor(bytes: Uint8Array, position: number, end: number) {
    this.#bytes = bytes
    this.#view = viewOf(bytes)
    this.position = position
    this.#end = end
  }

  /** Returns the next record, null after the last, or the problem with the record as a string. */
  next(): LogRecord | string | null {
    const at = this.position
    if (at === this.#end) return null
    if (at + recordBytes > this.#end) return 'a record is cut off by the end of its frame'
    const head = this.#view.getUint32(at, true)
    const payloadBytes = this.#view.getUint32(at + 4, true)
    const payloadAt = at + recordBytes
    if (payloadAt + payloadBytes > this.#end) return 'a record is longer than its frame'
    const a = getUint64(this.#view, at + 8)
    const b = getUint64(this.#view, at + 16)
    if (!Number.isSafeInteger(a) || !Number.isSafeInteger(b)) return 'a number is above 2^53 - 1'
    this.position = payloadAt + payloadBytes
    return this.#decodeRecord(head, a, b, payloadAt, payloadBytes)
  }

  #decodeRecord(head: number, a: number, b: number, at: number, bytes: number): LogRecord | string {
    const type = head & 0xff
    const detail = head >>> 8
    if (type === entryType) {
      const kind = kindOfCode(detail)
      if (kind === null) return `an entry is of the unknown kind ${detail}`
      return { kind: 'entry', entry: entry(a, b, kind, this.#bytes.subarray(at, at + bytes)) }
    }
    if (type === hardStateType) return this.#decodeHardState(detail, a, b, at, bytes)
    if (type !== truncateType && type !== startType && type !== replaceType) {
      return `a record is of the unknown type ${type}`
    }
    if (detail !== 0 || bytes !== 0) return `a record of type ${type} has unexpected content`
    if (type === replaceType) return { kind: 'replace', lastIndex: a, lastTerm: b }
    if (type === startType) return { kind: 'start', lastIndex: a, lastTerm: b }
    return b === 0 ? { kind: 'truncate', from: a } : 'a record of type 2 has unexpected content'
  }

  #decodeHardState(
    detail: number,
    currentTerm: number,
    zero: number,
    at: number,
    bytes: number,
  ): LogRecord | string {
    if (zero !== 0) return 'a term record has unexpected content'
    if (detail === 0 && bytes === 0) return { kind: 'hardState', currentTerm, votedFor: null }
    if (detail !== 1 || bytes === 0) return 'a vote record is invalid'
    const votedFor = utf8Decode(this.#bytes.subarray(at, at + bytes))
    if (votedFor === null) return 'a vote is for a name that is not UTF-8'
    return { kind: 'hardState', currentTerm, votedFor }
  }
}

/** The code of each entry kind in a record's detail. 0 and all other numbers are invalid. */
const recordKindCodes: Readonly<Record<EntryKind, number>> = {
  noop: 1,
  command: 2,
  session: 3,
  configuration: 4,
}

const entryKinds: readonly (EntryKind | null)[] = [
  null,
  'noop',
  'command',
  'session',
  'configuration',
]

function codeOfKind(kind: EntryKind): number {
  return recordKindCodes[kind]
}

function kindOfCode(code: number): EntryKind | null {
  return entryKinds[code] ?? null
}

/*
 * 64-bit integers on disk, little-endian. In memory they are JavaScript numbers, so only safe
 * integers are written. The calling code rejects a larger number in a file.
 */

export function setUint64(view: DataView, at: number, value: number): void {
  if (!Number.isSafeInteger(value)) broken(`a number on disk is no safe integer: ${value}`)
  if (value < 0) broken(`a number on disk is negative: ${value}`)
  view.setUint32(at, value >>> 0, true)
  view.setUint32(at + 4, Math.floor(value / 0x1_0000_0000), true)
}

/** Reads a number. If it is above 2^53 - 1, `Number.isSafeInteger` returns false for the result. */
export function getUint64(view: DataView, at: number): number {
  return view.getUint32(at + 4, true) * 0x1_0000_0000 + view.getUint32(at, true)
}

/** Returns a view of the same bytes. */
export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}
