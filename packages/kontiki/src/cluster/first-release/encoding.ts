/**
 * The bytes of the key-value state machine's commands, results and snapshots. A command or a result
 * is a code and its fields in order, written by a ByteWriter.
 */
import { unreachable } from '../../base/assert.ts'
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { SnapshotError } from '../../consensus/state-machine/index.ts'
import {
  type KvCommand,
  type KvEntry,
  type KvExpectation,
  type KvResult,
  type KvRevision,
  kvErrorCodes,
} from './commands.ts'

const kvCommandCodes = {
  put: 1,
  delete: 2,
  compareAndSet: 3,
  increment: 4,
  append: 5,
} as const

const kvResultCodes = {
  error: 0,
  changed: 1,
  incremented: 2,
  deleted: 3,
  conflict: 4,
} as const

/** Decodes a command; null if the bytes are invalid. Its values share memory with `bytes`. */
export function decodeKvCommand(bytes: Uint8Array): KvCommand | null {
  const reader = new ByteReader(bytes)
  const command = readCommand(reader)
  return reader.isComplete ? command : null
}

function readCommand(reader: ByteReader): KvCommand | null {
  const code = reader.byte()
  const key = reader.text()
  switch (code) {
    case kvCommandCodes.put:
      return { kind: 'put', key, value: reader.bytes(), expected: readExpectation(reader) }
    case kvCommandCodes.delete:
      return { kind: 'delete', key, expected: readExpectation(reader) }
    case kvCommandCodes.compareAndSet: {
      const expected = readChoice(reader, 2) === 1 ? reader.bytes() : null
      return { kind: 'compareAndSet', key, expected, value: reader.bytes() }
    }
    case kvCommandCodes.increment: {
      const isNegative = readChoice(reader, 2) === 1
      const by = reader.number()
      return isNegative && by === 0 ? null : { kind: 'increment', key, by: isNegative ? -by : by }
    }
    case kvCommandCodes.append:
      return { kind: 'append', key, value: reader.bytes() }
    default:
      return null
  }
}

function readExpectation(reader: ByteReader): KvExpectation | null {
  const choice = readChoice(reader, 3)
  if (choice === 0) return null
  if (choice === 1) return { kind: 'version', version: reader.number() }
  return { kind: 'modificationIndex', modificationIndex: reader.number() }
}

/** Reads a byte that must be below `count`. */
function readChoice(reader: ByteReader, count: number): number {
  const byte = reader.byte()
  return byte < count ? byte : reader.fail()
}

export function encodeKvResult(result: KvResult): Uint8Array {
  const writer = new ByteWriter(32).byte(kvResultCodes[result.kind])
  switch (result.kind) {
    case 'error':
      writer.byte(kvErrorCodes.indexOf(result.code)).text(result.message)
      break
    case 'changed':
      writeRevision(writer, result.revision)
      break
    case 'incremented':
      writer.byte(result.value < 0 ? 1 : 0).number(Math.abs(result.value))
      writeRevision(writer, result.revision)
      break
    case 'deleted':
      writer.byte(result.existed ? 1 : 0)
      break
    case 'conflict':
      writer.byte(result.current === null ? 0 : 1)
      if (result.current !== null) writeRevision(writer, result.current)
      break
    default:
      unreachable(result)
  }
  return writer.finish()
}

function writeRevision(writer: ByteWriter, revision: KvRevision): void {
  writer.number(revision.version).number(revision.createIndex).number(revision.modificationIndex)
}

function readKvRevision(reader: ByteReader): KvRevision {
  return {
    version: reader.number(),
    createIndex: reader.number(),
    modificationIndex: reader.number(),
  }
}

function writeKvEntry(writer: ByteWriter, entry: KvEntry): void {
  writeRevision(writer.text(entry.key).bytes(entry.value), entry)
}

/** Reads a key with its value and revision. The value shares memory with the input. */
function readKvEntry(reader: ByteReader): KvEntry {
  return { key: reader.text(), value: reader.bytes(), ...readKvRevision(reader) }
}

/*
 * Snapshots: a chunk with the version and the number of keys, then chunks of entries. The keys are
 * in ascending order of their UTF-16 code units.
 */

const snapshotVersion = 1

/** Approximate size of a chunk. An entry is never split. */
const chunkBytes = 64 * 1024

/** Writes a snapshot of `count` sorted entries. */
export function* writeKvSnapshot(count: number, entries: Iterable<KvEntry>): Generator<Uint8Array> {
  yield new ByteWriter().number(snapshotVersion).number(count).finish()
  let writer = new ByteWriter(chunkBytes)
  for (const entry of entries) {
    writeKvEntry(writer, entry)
    if (writer.length < chunkBytes) continue
    yield writer.finish()
    writer = new ByteWriter(chunkBytes)
  }
  if (writer.length > 0) yield writer.finish()
}

/** Returns the number of keys in a snapshot with this first chunk; null for another format. */
export function kvSnapshotCount(firstChunk: Uint8Array): number | null {
  const reader = new ByteReader(firstChunk)
  const [version, count] = [reader.number(), reader.number()]
  return reader.isComplete && version === snapshotVersion ? count : null
}

/** Reads a snapshot, and copies its values. Throws SnapshotError if it is invalid. */
export function* readKvSnapshot(chunks: Iterable<Uint8Array>): Generator<KvEntry> {
  let missing: number | null = null
  let lastKey = ''
  for (const chunk of chunks) {
    if (missing === null) {
      missing = kvSnapshotCount(chunk)
      if (missing === null) break
      continue
    }
    for (const reader = new ByteReader(chunk); reader.remaining > 0; missing--) {
      const entry = readKvEntry(reader)
      if (reader.hasFailed || entry.key <= lastKey) throw damaged()
      lastKey = entry.key
      yield { ...entry, value: new Uint8Array(entry.value) }
    }
  }
  if (missing !== 0) throw damaged()
}

function damaged(): SnapshotError {
  return new SnapshotError("the snapshot's keys are damaged")
}
