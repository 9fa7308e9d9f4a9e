/**
 * Encodes the session commands in the log (§6.3) and the sessions in a snapshot. Only servers write
 * session commands, so a client cannot cause an invalid one.
 */

import { assert, unreachable } from '../../base/assert.ts'
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { concatBytes, noBytes } from '../../base/bytes.ts'
import { KontikiError } from '../../base/errors.ts'
import { defineLimit } from '../../base/limits.ts'
import { Slab } from '../../base/slab.ts'
import type { LogIndex, Milliseconds } from '../raft/index.ts'
import type { Activation, Features } from './features.ts'
import { invalidRule, type SessionRules } from './session-machine.ts'
import { Session, SessionTable } from './session-table.ts'
import type { Response } from './state-machine.ts'

/** A session's id: the index of the entry that registered it. */
export type ClientId = LogIndex

/**
 * The content of a log entry of kind `session`. `timeMs` is the cluster's time when the leader
 * created the entry, an integer.
 */
export type SessionCommand =
  | {
      readonly kind: 'register'
      readonly timeMs: Milliseconds
      /** The rules of the leader. From this entry on they apply to all servers. */
      readonly rules: SessionRules
    }
  | {
      readonly kind: 'request'
      readonly timeMs: Milliseconds
      readonly clientId: ClientId
      /** The client's number for the command, from 1. A repeat has the same number. */
      readonly sequenceNum: number
      /**
       * The lowest sequence number that the client still awaits. Earlier responses are discarded.
       */
      readonly lowestUnanswered: number
      readonly command: Uint8Array
    }
  | { readonly kind: 'keepAlive'; readonly timeMs: Milliseconds; readonly clientId: ClientId }
  | { readonly kind: 'close'; readonly timeMs: Milliseconds; readonly clientId: ClientId }
  /** Activates new features of the state machine. The leader adds this entry by itself. */
  | { readonly kind: 'activate'; readonly timeMs: Milliseconds; readonly features: Activation }

/** Shared buffers for encoded entries, which are freed in log order. */
const slab = new Slab()

const commandCodes = { register: 1, request: 2, keepAlive: 3, close: 4, activate: 5 } as const

/** Maximum size of a request without its command. */
export const requestOverheadMax: number = 1 + 5 * 8

export function encodeSessionCommand(session: SessionCommand): Uint8Array {
  const { kind, timeMs } = session
  if (kind === 'request') {
    const { clientId, sequenceNum, lowestUnanswered, command } = session
    return encodeSessionRequest(timeMs, clientId, sequenceNum, lowestUnanswered, command)
  }
  const writer = new ByteWriter(requestOverheadMax)
  writer.byte(commandCodes[kind]).number(timeMs)
  switch (kind) {
    case 'register':
      assert(invalidRule(session.rules) === null, 'the rules of sessions are within their bounds')
      writeRules(writer, session.rules)
      break
    case 'keepAlive':
    case 'close':
      writer.number(session.clientId)
      break
    case 'activate':
      writeFeatures(writer, session.features)
      for (const [name, state] of Object.entries(session.features.initialStates ?? {})) {
        writer.text(name).text(state)
      }
      break
    default:
      unreachable(session)
  }
  return writer.finish()
}

/** Encodes a `request`, by far the most frequent kind. */
export function encodeSessionRequest(
  timeMs: Milliseconds,
  clientId: ClientId,
  sequenceNum: number,
  lowestUnanswered: number,
  command: Uint8Array,
): Uint8Array {
  const writer = new ByteWriter(requestOverheadMax + command.length)
  writer.byte(commandCodes.request).number(timeMs)
  writer.number(clientId).number(sequenceNum).number(lowestUnanswered)
  return writer.bytes(command).finishIn(slab)
}

/**
 * Decodes a session command. Returns null if the bytes are invalid. The client's command in it is a
 * view of the bytes.
 */
export function decodeSessionCommand(bytes: Uint8Array): SessionCommand | null {
  const reader = new ByteReader(bytes)
  const code = reader.byte()
  const timeMs = reader.number()
  const session = readBody(reader, code, timeMs)
  return reader.isComplete ? session : null
}

function readBody(reader: ByteReader, code: number, timeMs: Milliseconds): SessionCommand | null {
  switch (code) {
    case commandCodes.register: {
      const rules = readRules(reader)
      return rules === null ? null : { kind: 'register', timeMs, rules }
    }
    case commandCodes.request:
      return {
        kind: 'request',
        timeMs,
        clientId: reader.number(),
        sequenceNum: reader.number(),
        lowestUnanswered: reader.number(),
        command: reader.bytes(),
      }
    case commandCodes.keepAlive:
      return { kind: 'keepAlive', timeMs, clientId: reader.number() }
    case commandCodes.close:
      return { kind: 'close', timeMs, clientId: reader.number() }
    case commandCodes.activate:
      return { kind: 'activate', timeMs, features: readActivation(reader) }
    default:
      return null
  }
}

/** Reads an activation. Its initial states, if it has any, fill the rest of the entry. */
function readActivation(reader: ByteReader): Activation {
  const features = readFeatures(reader)
  const states: [string, string][] = []
  while (reader.remaining > 0 && !reader.hasFailed) states.push([reader.text(), reader.text()])
  return states.length === 0 ? features : { ...features, initialStates: Object.fromEntries(states) }
}

export function writeFeatures(writer: ByteWriter, { version, names }: Features): void {
  writer.number(version).number(names.length)
  for (const name of names) writer.text(name)
}

export function readFeatures(reader: ByteReader): Features {
  const version = reader.number()
  const names: string[] = []
  for (let count = reader.number(); count > 0 && !reader.hasFailed; count--) {
    names.push(reader.text())
  }
  return { version, names }
}

/** Writes the rules, in register entries and in snapshots. */
function writeRules(writer: ByteWriter, rules: SessionRules): void {
  writer.number(rules.sessionsMax).number(rules.sessionTimeoutMs)
  writer.number(rules.responsesMax).number(rules.responsesBytesMax)
}

function readRules(reader: ByteReader): SessionRules | null {
  const rules: SessionRules = {
    sessionsMax: reader.number(),
    sessionTimeoutMs: reader.number(),
    responsesMax: reader.number(),
    responsesBytesMax: reader.number(),
  }
  return invalidRule(rules) === null ? rules : null
}

/*
 * Sessions in a snapshot (§6.3: they are part of the replicated state). Sessions are in the order
 * of their activity, which is part of the state. Responses are in the order of their numbers, so
 * that equal states give equal bytes. docs/internals/formats.md describes the format.
 */

const formatVersion = 1

/** Approximate size of a chunk. A session is never split. */
const chunkBytes = defineLimit('sessions.chunkBytes', 64 * 1024, 128)

interface SessionsHeader {
  readonly timeMs: Milliseconds
  readonly digest: number
  readonly rules: SessionRules
}

/** A copy of a session for a snapshot. The responses are shared, because they never change. */
interface SessionRecord {
  readonly clientId: LogIndex
  readonly lastActiveMs: Milliseconds
  readonly lowestUnanswered: number
  readonly responses: readonly (readonly [number, Response])[]
}

/** Returns the current sessions in chunks. Each chunk is encoded when it is read. */
export function sessionChunks(header: SessionsHeader, table: SessionTable): Iterable<Uint8Array> {
  const records: SessionRecord[] = []
  for (const session of table) {
    records.push({
      clientId: session.clientId,
      lastActiveMs: session.lastActiveMs,
      lowestUnanswered: session.lowestUnanswered,
      responses: session.responses(),
    })
  }
  return writeSessions(header, records)
}

function* writeSessions(
  { timeMs, digest, rules }: SessionsHeader,
  records: readonly SessionRecord[],
): Generator<Uint8Array> {
  const head = new ByteWriter().number(formatVersion).number(timeMs).number(digest)
  writeRules(head, rules)
  yield head.number(records.length).finish()
  let writer = new ByteWriter(chunkBytes())
  for (const record of records) {
    writeRecord(writer, record)
    if (writer.length < chunkBytes()) continue
    yield writer.finish()
    writer = new ByteWriter(chunkBytes())
  }
  if (writer.length > 0) yield writer.finish()
}

function writeRecord(writer: ByteWriter, record: SessionRecord): void {
  writer.number(record.clientId).number(record.lastActiveMs).number(record.lowestUnanswered)
  writer.number(record.responses.length)
  for (const [sequenceNum, response] of record.responses) {
    writer.number(sequenceNum).number(response.index)
    if (response.kind === 'applied') writer.byte(0).bytes(response.response)
    else writer.byte(response.kind === 'refused' ? 1 : 2).text(response.message)
  }
}

/** Reads sessions. Throws SnapshotError if {@link sessionChunks} did not write them. */
export function readSessions(chunks: Iterable<Uint8Array>): [SessionsHeader, SessionTable] {
  const table = new SessionTable()
  let header: (SessionsHeader & { readonly count: number }) | null = null
  for (const chunk of chunks) {
    const reader = new ByteReader(chunk)
    if (header === null) {
      header = readHeader(reader)
    } else {
      while (reader.remaining > 0) table.add(readSession(reader, table, header.timeMs))
    }
    if (!reader.isComplete) throw damagedSessionsError()
  }
  if (header === null || header.count !== table.size) throw damagedSessionsError()
  return [header, table]
}

function readHeader(reader: ByteReader): SessionsHeader & { readonly count: number } {
  const version = reader.number()
  if (version !== formatVersion) {
    throw new SnapshotError(`version ${version} of the snapshot's format is not known`)
  }
  const timeMs = reader.number()
  const digest = reader.number()
  const rules = readRules(reader)
  if (rules === null) throw damagedSessionsError()
  return { timeMs, digest, rules, count: reader.number() }
}

function readSession(reader: ByteReader, table: SessionTable, timeMs: Milliseconds): Session {
  const clientId = reader.number()
  const session = new Session(clientId, reader.number(), reader.number())
  const { lastActiveMs, lowestUnanswered } = session
  if (lastActiveMs > timeMs || lastActiveMs < table.newestActiveMs) throw damagedSessionsError()
  if (lowestUnanswered < 1 || table.get(clientId) !== undefined) throw damagedSessionsError()
  let lowest = lowestUnanswered
  for (let count = reader.number(); count > 0; count--) {
    const sequenceNum = reader.number()
    const response = readResponse(reader)
    if (reader.hasFailed || sequenceNum < lowest) throw damagedSessionsError()
    session.keep(sequenceNum, response)
    lowest = sequenceNum + 1
  }
  if (reader.hasFailed) throw damagedSessionsError()
  return session
}

function readResponse(reader: ByteReader): Response {
  const index = reader.number()
  const kind = reader.byte()
  if (kind === 0) return { kind: 'applied', response: reader.bytes().slice(), index }
  if (kind === 1) return { kind: 'refused', message: reader.text(), index }
  if (kind === 2) return { kind: 'failed', message: reader.text(), index }
  throw damagedSessionsError()
}

function damagedSessionsError(): SnapshotError {
  return new SnapshotError("the snapshot's sessions are damaged")
}

/*
 * A snapshot as a stream of bytes. The stream may be cut at any position, and the reader still
 * returns the original chunks. Each chunk is preceded by its length plus one, and a 0 ends a
 * section.
 */

/**
 * Thrown for an invalid snapshot, or one of an unknown version. The server cannot start from it.
 */
export class SnapshotError extends KontikiError<'BAD_SNAPSHOT'> {
  static override readonly brand: string = 'kontiki.SnapshotError'
  override readonly name = 'SnapshotError'
  declare readonly code: 'BAD_SNAPSHOT'

  constructor(message?: string, options?: ErrorOptions) {
    super('BAD_SNAPSHOT', 'notApplied', message ?? '', options?.cause)
  }
}

/**
 * A state machine yields this in place of a chunk to pause its snapshot until the next turn of the
 * event loop. It is not stored.
 */
export const snapshotPause: Uint8Array = new Uint8Array(0)

/** Returns the next chunk that is not a pause; an empty one at the end. */
export function firstChunkOf(chunks: Iterator<Uint8Array>): Uint8Array {
  for (;;) {
    const { done, value } = chunks.next()
    if (done === true || value.length > 0) return value ?? noBytes
  }
}

/** Writes the chunks of one section, and its end. */
export function* writeSection(chunks: Iterable<Uint8Array>): Generator<Uint8Array> {
  for (const chunk of chunks) {
    yield chunk === snapshotPause ? chunk : new ByteWriter(8).number(chunk.length + 1).finish()
    if (chunk.length > 0) yield chunk
  }
  yield Uint8Array.of(0)
}

export class SectionReader {
  readonly #source: Iterator<Uint8Array>
  #chunk: Uint8Array = noBytes
  #chunkOffset = 0

  constructor(chunks: Iterable<Uint8Array>) {
    this.#source = chunks[Symbol.iterator]()
  }

  /**
   * Returns the chunks of the next section. They must be read before those of the section after it.
   * The caller may stop in the middle and continue later, because the iterator cannot be closed.
   * `read` gets each chunk before the caller does.
   */
  section(read?: (chunk: Uint8Array) => void): Iterable<Uint8Array> {
    let isOver = false
    const next = (): IteratorResult<Uint8Array, undefined> => {
      const length = isOver ? 0 : this.#readVarint()
      isOver = length === 0
      if (isOver) return { done: true, value: undefined }
      const value = this.#readBytes(length - 1)
      read?.(value)
      return { value }
    }
    return { [Symbol.iterator]: () => ({ next }) }
  }

  /** Whether there is no further section. */
  get isAtEnd(): boolean {
    return !this.#fill()
  }

  #readVarint(): number {
    let value = 0
    for (let factor = 1; ; factor *= 0x80) {
      if (!this.#fill()) throw truncatedSnapshotError()
      const byte = this.#chunk[this.#chunkOffset++] as number
      value += (byte & 0x7f) * factor
      if (!Number.isSafeInteger(value)) throw new SnapshotError('a length is out of bounds')
      if (byte < 0x80) return value
    }
  }

  #readBytes(length: number): Uint8Array {
    if (length <= this.#chunk.length - this.#chunkOffset) return this.#slice(length)
    const parts: Uint8Array[] = []
    for (let missing = length; missing > 0; ) {
      if (!this.#fill()) throw truncatedSnapshotError()
      const part = this.#slice(Math.min(missing, this.#chunk.length - this.#chunkOffset))
      parts.push(part)
      missing -= part.length
    }
    return concatBytes(parts)
  }

  #slice(length: number): Uint8Array {
    this.#chunkOffset += length
    return this.#chunk.subarray(this.#chunkOffset - length, this.#chunkOffset)
  }

  /** Reads from the source if necessary. Returns false at the end of the stream. */
  #fill(): boolean {
    while (this.#chunkOffset === this.#chunk.length) {
      const next = this.#source.next()
      if (next.done === true) return false
      this.#chunk = next.value
      this.#chunkOffset = 0
    }
    return true
  }
}

function truncatedSnapshotError(): SnapshotError {
  return new SnapshotError('the snapshot ends too early')
}
