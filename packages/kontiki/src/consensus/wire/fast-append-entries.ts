/**
 * Encodes and decodes AppendEntriesRequest by hand, because it is on the path of every command. It
 * decodes only the form that our own servers write. Everything else, right or wrong, is left to the
 * generated code, which accepts all that proto3 permits and names what is wrong.
 */
import { noBytes, utf8Encode } from '../../base/bytes.ts'
import {
  type AppendEntriesRequest,
  appendEntriesRequest,
  type Entry,
  entry,
  type Receipt,
  type ServerId,
} from '../raft/index.ts'
import { bytesFieldLength, numberFieldLength, putVarint, varintLength } from './fast-fields.ts'
import { entryKindOfCode, isText, kindCode } from './raft-codec.ts'

/** The longest varint that this reader accepts. Eight bytes hold any number up to 2^53 - 1. */
const varintBytesMax = 8

const noEntries: readonly Entry[] = []

/** Decodes the message. Returns null if the generated code has to read the bytes. */
export function readAppendEntries(
  bytes: Uint8Array,
  from: ServerId,
  to: ServerId,
): AppendEntriesRequest | null {
  if (bytes[0] !== 0x0a) return null
  const reader = new Reader(bytes)
  return reader.read(from, to)
}

class Reader {
  readonly #bytes: Uint8Array
  #offset = 1
  #hasFailed = false

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes
  }

  read(from: ServerId, to: ServerId): AppendEntriesRequest | null {
    const bytes = this.#bytes
    const length = this.#varint()
    if (this.#hasFailed || this.#offset + length !== bytes.length) return null
    const term = this.#number(0x08)
    const prevLogIndex = this.#number(0x10)
    const prevLogTerm = this.#number(0x18)
    const leaderCommit = this.#number(0x20)
    this.#skipLeaderId()
    const entries = this.#readEntries()
    const requestId = this.#numberField16(bytes.length)
    const isAnnouncement = tags.isAnnouncement.every((byte, i) => bytes[this.#offset + i] === byte)
    if (isAnnouncement) this.#offset += tags.isAnnouncement.length
    const offer = this.#readOffer()
    if (this.#hasFailed || this.#offset !== bytes.length) return null
    return appendEntriesRequest(
      from,
      to,
      term,
      prevLogIndex,
      prevLogTerm,
      entries,
      leaderCommit,
      requestId,
      isAnnouncement,
      offer,
    )
  }

  /** Reads the last field, `offer`: the log indexes of commands that this follower forwarded. */
  #readOffer(): Receipt[] | undefined {
    const bytes = this.#bytes
    if (bytes[this.#offset] !== 0x92 || bytes[this.#offset + 1] !== 0x01) return undefined
    this.#offset += 2
    if (this.#varint() + this.#offset !== bytes.length) this.#hasFailed = true
    const receipts: Receipt[] = []
    while (bytes[this.#offset] === 0x0a && !this.#hasFailed) {
      const end = this.#number(0x0a) + this.#offset
      receipts.push({ ticket: this.#number(0x08), index: this.#number(0x10) })
      if (this.#offset !== end) this.#hasFailed = true
    }
    return receipts
  }

  /** Skips LeaderId, which is not trusted. If it is not ASCII, falls back to the generated code. */
  #skipLeaderId(): void {
    if (this.#bytes[this.#offset] !== 0x2a) return
    this.#offset += 1
    const end = this.#varint() + this.#offset
    if (end > this.#bytes.length) this.#hasFailed = true
    for (; !this.#hasFailed && this.#offset < end; this.#offset++) {
      if ((this.#bytes[this.#offset] as number) >= 0x80) this.#hasFailed = true
    }
  }

  #readEntries(): readonly Entry[] {
    if (this.#bytes[this.#offset] !== 0x32 || this.#hasFailed) return noEntries
    const entries: Entry[] = []
    // Commands are views that keep this buffer alive, so copy the message out of a larger buffer.
    const { buffer, length: bytes } = this.#bytes
    const own = 8 * bytes >= 7 * buffer.byteLength ? this.#bytes : new Uint8Array(this.#bytes)
    const { buffer: memory, byteOffset } = own
    while (this.#bytes[this.#offset] === 0x32) {
      this.#offset += 1
      const length = this.#varint()
      const end = this.#offset + length
      if (this.#hasFailed || end > this.#bytes.length) return this.#fail()
      const read = this.#readEntry(end, memory, byteOffset)
      if (read === null) return this.#fail()
      entries.push(read)
    }
    return entries
  }

  #readEntry(end: number, memory: ArrayBufferLike, byteOffset: number): Entry | null {
    const bytes = this.#bytes
    const index = this.#number(0x08)
    const term = this.#number(0x10)
    if (this.#offset === end) return entry(index, term, 'noop', noBytes)
    const isName = bytes[this.#offset] === 0x1a
    const kind = isName ? 'command' : entryKindOfCode(this.#numberField16(end))
    if (kind === null || this.#hasFailed) return null
    if (this.#offset === end) return entry(index, term, kind, noBytes)
    if (isName) this.#offset += 1
    else if (bytes[this.#offset] === 0x8a && bytes[this.#offset + 1] === 0x01) this.#offset += 2
    else return null
    const length = this.#varint()
    if (this.#hasFailed || length === 0 || this.#offset + length !== end) return null
    const command = new Uint8Array(memory, byteOffset + this.#offset, length)
    if (isName && !isText(command)) return null
    this.#offset = end
    return entry(index, term, kind, command)
  }

  #fail(): readonly Entry[] {
    this.#hasFailed = true
    return noEntries
  }

  /** Reads the number field with this tag. Returns 0 if another field is next. */
  #number(tag: number): number {
    if (this.#bytes[this.#offset] !== tag) return 0
    this.#offset += 1
    return this.#varint()
  }

  /** Reads field 16, whose tag has two bytes. Returns 0 if another field is next. */
  #numberField16(end: number): number {
    const at = this.#offset
    if (at + 2 > end || this.#bytes[at] !== 0x80 || this.#bytes[at + 1] !== 0x01) return 0
    this.#offset += 2
    return this.#varint()
  }

  #varint(): number {
    const bytes = this.#bytes
    let value = 0
    let weight = 1
    for (let i = 0; i < varintBytesMax; i++) {
      const byte = bytes[this.#offset++]
      if (byte === undefined) break
      value += (byte & 0x7f) * weight
      if (byte < 0x80) {
        if (value > Number.MAX_SAFE_INTEGER) break
        return value
      }
      weight *= 128
    }
    this.#hasFailed = true
    return 0
  }
}

/*
 * Encoding. Nearly all bytes that servers send each other are entries, and the generated code
 * creates a dozen objects for each entry. The bytes are the same, which a property test verifies.
 * Entries that go to several peers are encoded once.
 */

/** The protobuf tags (field number and wire type): one byte, or two from field 16 on. */
const tags = {
  envelope: [0x0a],
  term: [0x08],
  prevLogIndex: [0x10],
  prevLogTerm: [0x18],
  leaderCommit: [0x20],
  leaderId: [0x2a],
  entry: [0x32],
  requestId: [0x80, 0x01],
  /** The tag, followed by the value true. */
  isAnnouncement: [0x88, 0x01, 0x01],
  offer: [0x92, 0x01],
  receipt: [0x0a],
  ticket: [0x08],
  receiptIndex: [0x10],
  index: [0x08],
  entryTerm: [0x10],
  commandName: [0x1a],
  kind: [0x80, 0x01],
  command: [0x8a, 0x01],
} as const

export class AppendEntriesWriter {
  /** The encoded entries of the last message, reused if the next message has the same entries. */
  #cachedEntryBytes: Uint8Array = noBytes
  #firstCachedEntry: Entry | null = null
  #lastCachedEntry: Entry | null = null
  /** The leader's name that was encoded last, and its bytes. */
  #leaderId = ''
  #leaderIdBytes: Uint8Array = new Uint8Array(0)

  /** Encodes a message into memory of its own. The message must not contain a contradiction. */
  write(message: AppendEntriesRequest): Uint8Array {
    const { term, prevLogIndex, prevLogTerm, leaderCommit, from, requestId, entries } = message
    // The same first and last entry objects imply the same batch, because entries are immutable.
    const isKnown =
      entries[0] === this.#firstCachedEntry && entries.at(-1) === this.#lastCachedEntry
    let entriesLength = isKnown ? this.#cachedEntryBytes.length : 0
    if (!isKnown) for (const one of entries) entriesLength += bytesFieldLength(6, entryLength(one))
    this.#cacheLeaderId(from)
    const body =
      numberFieldLength(1, term) +
      numberFieldLength(2, prevLogIndex) +
      numberFieldLength(3, prevLogTerm) +
      numberFieldLength(4, leaderCommit) +
      bytesFieldLength(5, this.#leaderIdBytes.length) +
      entriesLength +
      numberFieldLength(16, requestId) +
      (message.isAnnouncement === true ? tags.isAnnouncement.length : 0) +
      (message.offer === undefined ? 0 : bytesFieldLength(18, offerLength(message.offer)))
    const bytes = new Uint8Array(tags.envelope.length + varintLength(body) + body)
    let at = putVarint(bytes, putTag(bytes, 0, tags.envelope), body)
    at = putNumber(bytes, at, tags.term, term)
    at = putNumber(bytes, at, tags.prevLogIndex, prevLogIndex)
    at = putNumber(bytes, at, tags.prevLogTerm, prevLogTerm)
    at = putNumber(bytes, at, tags.leaderCommit, leaderCommit)
    at = putBytes(bytes, at, tags.leaderId, this.#leaderIdBytes)
    if (isKnown) bytes.set(this.#cachedEntryBytes, at)
    else if (entries.length > 0) this.#putEntries(bytes, at, entries)
    at = putNumber(bytes, at + entriesLength, tags.requestId, requestId)
    if (message.isAnnouncement === true) {
      bytes.set(tags.isAnnouncement, at)
      at += tags.isAnnouncement.length
    }
    if (message.offer !== undefined) putOffer(bytes, at, message.offer)
    return bytes
  }

  #putEntries(bytes: Uint8Array, start: number, entries: readonly Entry[]): void {
    let at = start
    for (const one of entries) at = putEntry(bytes, at, one)
    this.#cachedEntryBytes = bytes.subarray(start, at)
    this.#firstCachedEntry = entries[0] ?? null
    this.#lastCachedEntry = entries.at(-1) ?? null
  }

  #cacheLeaderId(leaderId: string): void {
    if (leaderId === this.#leaderId) return
    this.#leaderId = leaderId
    this.#leaderIdBytes = utf8Encode(leaderId)
  }
}

/** Returns the entry's LogEntry.Kind value; 0 for a no-op, and for a command sent as text. */
function kindCodeOf({ kind, command }: Entry): number {
  return kind === 'noop' || (kind === 'command' && isText(command)) ? 0 : kindCode(kind)
}

function entryLength(one: Entry, code: number = kindCodeOf(one)): number {
  const { index, term, kind, command } = one
  const field = code === 0 && kind === 'command' ? 3 : 17
  const numbers =
    numberFieldLength(1, index) + numberFieldLength(2, term) + numberFieldLength(16, code)
  return numbers + (command.length === 0 ? 0 : bytesFieldLength(field, command.length))
}

function putEntry(bytes: Uint8Array, start: number, one: Entry): number {
  const { index, term, kind, command } = one
  const code = kindCodeOf(one)
  let at = putVarint(bytes, putTag(bytes, start, tags.entry), entryLength(one, code))
  at = putNumber(bytes, at, tags.index, index)
  at = putNumber(bytes, at, tags.entryTerm, term)
  at = putNumber(bytes, at, tags.kind, code)
  if (command.length === 0) return at
  return putBytes(
    bytes,
    at,
    code === 0 && kind === 'command' ? tags.commandName : tags.command,
    command,
  )
}

function offerLength(receipts: readonly Receipt[]): number {
  return receipts.reduce((sum, receipt) => sum + bytesFieldLength(1, receiptLength(receipt)), 0)
}

function receiptLength({ ticket, index }: Receipt): number {
  return numberFieldLength(1, ticket) + numberFieldLength(2, index)
}

function putOffer(bytes: Uint8Array, start: number, receipts: readonly Receipt[]): void {
  let at = putVarint(bytes, putTag(bytes, start, tags.offer), offerLength(receipts))
  for (const receipt of receipts) {
    at = putVarint(bytes, putTag(bytes, at, tags.receipt), receiptLength(receipt))
    at = putNumber(bytes, at, tags.ticket, receipt.ticket)
    at = putNumber(bytes, at, tags.receiptIndex, receipt.index)
  }
}

function putTag(bytes: Uint8Array, at: number, tag: readonly number[]): number {
  bytes[at] = tag[0] as number
  if (tag.length === 1) return at + 1
  bytes[at + 1] = tag[1] as number
  return at + 2
}

/** Writes a number field; proto3 omits a 0. */
function putNumber(bytes: Uint8Array, at: number, tag: readonly number[], value: number): number {
  return value === 0 ? at : putVarint(bytes, putTag(bytes, at, tag), value)
}

function putBytes(
  bytes: Uint8Array,
  at: number,
  tag: readonly number[],
  value: Uint8Array,
): number {
  const start = putVarint(bytes, putTag(bytes, at, tag), value.length)
  bytes.set(value, start)
  return start + value.length
}
