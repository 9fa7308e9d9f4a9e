/**
 * The messages of the key-value machine that only its clients need: queries, answers, and the
 * encoding of commands. Each is a code and its fields in order. A decoder returns null if the bytes
 * are invalid.
 */

import { unreachable } from '../base/assert.ts'
import { ByteReader } from '../base/byte-reader.ts'
import { ByteWriter } from '../base/byte-writer.ts'
import { KontikiError } from '../base/errors.ts'
import {
  type KvCommand,
  type KvEntry,
  type KvError,
  type KvErrorCode,
  type KvExpectation,
  type KvResult,
  kvCommandCodes,
  kvErrorCodes,
  kvResultCodes,
  readKvEntry,
  readKvRevision,
  writeKvEntry,
} from '../key-value/index.ts'

/** @deprecated The error of a `KeyValueStore`: the operation was refused, and changed nothing. */
export class KeyValueError extends KontikiError<KvErrorCode> {
  static override readonly brand: string = 'kontiki.KeyValueError'
  override readonly name = 'KeyValueError'
  declare readonly code: KvErrorCode

  constructor(code: KvErrorCode, message: string, cause?: unknown) {
    super(code, 'notApplied', message, cause)
  }
}

export interface KvList {
  readonly kind: 'list'
  readonly prefix: string
  /** The list contains only keys that sort after this key. */
  readonly after: string
  readonly limit: number
  readonly keysOnly: boolean
}

export type KvQuery =
  | { readonly kind: 'get'; readonly key: string }
  | KvList
  | { readonly kind: 'stats' }

export interface KvStats {
  readonly keys: number
  /** Size of all keys, in UTF-8, and their values. */
  readonly bytes: number
}

export type KvAnswer =
  | { readonly kind: 'found'; readonly entry: KvEntry }
  | { readonly kind: 'absent' }
  | { readonly kind: 'page'; readonly entries: readonly KvEntry[]; readonly next: string | null }
  | { readonly kind: 'stats'; readonly stats: KvStats }
  | KvError

/** Maximum number of keys on a page. */
export const listEntriesMax = 1000

const queryCodes = { get: 1, list: 2, stats: 3 } as const
const answerCodes = { error: 0, found: 1, absent: 2, page: 3, stats: 4 } as const

export function encodeKvCommand(command: KvCommand): Uint8Array {
  const writer = new ByteWriter()
  writer.byte(kvCommandCodes[command.kind]).text(command.key)
  switch (command.kind) {
    case 'put':
      writer.bytes(command.value)
      writeExpectation(writer, command.expected)
      break
    case 'delete':
      writeExpectation(writer, command.expected)
      break
    case 'compareAndSet':
      if (command.expected === null) writer.byte(0)
      else writer.byte(1).bytes(command.expected)
      writer.bytes(command.value)
      break
    case 'increment':
      if (!Number.isSafeInteger(command.by)) throw notWholeNumberError('by', command.by)
      writer.byte(command.by < 0 ? 1 : 0).number(Math.abs(command.by))
      break
    case 'append':
      writer.bytes(command.value)
      break
    default:
      unreachable(command)
  }
  return writer.finish()
}

function writeExpectation(writer: ByteWriter, expected: KvExpectation | null): void {
  if (expected === null) {
    writer.byte(0)
  } else if (expected.kind === 'version') {
    writer.byte(1).number(checkWholeNumber('the expected version', expected.version))
  } else {
    const { modificationIndex } = expected
    writer.byte(2).number(checkWholeNumber('the expected modification index', modificationIndex))
  }
}

export function encodeKvQuery(query: KvQuery): Uint8Array {
  const writer = new ByteWriter()
  writer.byte(queryCodes[query.kind])
  switch (query.kind) {
    case 'get':
      writer.text(query.key)
      break
    case 'list':
      writer.text(query.prefix).text(query.after).number(checkWholeNumber('limit', query.limit))
      writer.byte(query.keysOnly ? 1 : 0)
      break
    case 'stats':
      break
    default:
      unreachable(query)
  }
  return writer.finish()
}

export function decodeKvQuery(bytes: Uint8Array): KvQuery | null {
  const reader = new ByteReader(bytes)
  const query = readQuery(reader)
  return reader.isComplete ? query : null
}

function readQuery(reader: ByteReader): KvQuery | null {
  switch (reader.byte()) {
    case queryCodes.get:
      return { kind: 'get', key: reader.text() }
    case queryCodes.list:
      return {
        kind: 'list',
        prefix: reader.text(),
        after: reader.text(),
        limit: reader.number(),
        keysOnly: readFlag(reader),
      }
    case queryCodes.stats:
      return { kind: 'stats' }
    default:
      return null
  }
}

export function decodeKvResult(bytes: Uint8Array): KvResult | null {
  const reader = new ByteReader(bytes)
  const result = readResult(reader)
  return reader.isComplete ? result : null
}

function readResult(reader: ByteReader): KvResult | null {
  switch (reader.byte()) {
    case kvResultCodes.error:
      return readError(reader)
    case kvResultCodes.changed:
      return { kind: 'changed', revision: readKvRevision(reader) }
    case kvResultCodes.incremented:
      return { kind: 'incremented', value: readSigned(reader), revision: readKvRevision(reader) }
    case kvResultCodes.deleted:
      return { kind: 'deleted', existed: readFlag(reader) }
    case kvResultCodes.conflict:
      return { kind: 'conflict', current: readFlag(reader) ? readKvRevision(reader) : null }
    default:
      return null
  }
}

export function encodeKvAnswer(answer: KvAnswer): Uint8Array {
  const writer = new ByteWriter()
  writer.byte(answerCodes[answer.kind])
  switch (answer.kind) {
    case 'error':
      writer.byte(kvErrorCodes.indexOf(answer.code)).text(answer.message)
      break
    case 'found':
      writeKvEntry(writer, answer.entry)
      break
    case 'absent':
      break
    case 'page':
      writer.number(answer.entries.length)
      for (const entry of answer.entries) writeKvEntry(writer, entry)
      writer.byte(answer.next === null ? 0 : 1)
      if (answer.next !== null) writer.text(answer.next)
      break
    case 'stats':
      writer.number(answer.stats.keys).number(answer.stats.bytes)
      break
    default:
      unreachable(answer)
  }
  return writer.finish()
}

export function decodeKvAnswer(bytes: Uint8Array): KvAnswer | null {
  const reader = new ByteReader(bytes)
  const answer = readAnswer(reader)
  return reader.isComplete ? answer : null
}

function readAnswer(reader: ByteReader): KvAnswer | null {
  switch (reader.byte()) {
    case answerCodes.error:
      return readError(reader)
    case answerCodes.found:
      return { kind: 'found', entry: readKvEntry(reader) }
    case answerCodes.absent:
      return { kind: 'absent' }
    case answerCodes.page: {
      const entries: KvEntry[] = []
      for (let count = reader.number(); count > 0 && !reader.hasFailed; count--) {
        entries.push(readKvEntry(reader))
      }
      return { kind: 'page', entries, next: readFlag(reader) ? reader.text() : null }
    }
    case answerCodes.stats:
      return { kind: 'stats', stats: { keys: reader.number(), bytes: reader.number() } }
    default:
      return null
  }
}

function readError(reader: ByteReader): KvError | null {
  const code = kvErrorCodes[reader.byte()]
  const message = reader.text()
  return code === undefined ? null : { kind: 'error', code, message }
}

function readSigned(reader: ByteReader): number {
  const isNegative = readFlag(reader)
  const absolute = reader.number()
  if (isNegative && absolute === 0) reader.fail()
  return isNegative ? -absolute : absolute
}

function readFlag(reader: ByteReader): boolean {
  const byte = reader.byte()
  if (byte > 1) reader.fail()
  return byte === 1
}

function checkWholeNumber(what: string, value: number): number {
  if (!Number.isSafeInteger(value) || value < 0) throw notWholeNumberError(what, value)
  return value
}

function notWholeNumberError(what: string, value: number): KeyValueError {
  return new KeyValueError('outOfRange', `${what} is a whole number below 2^53, not ${value}`)
}
