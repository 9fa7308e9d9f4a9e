/**
 * The bytes of commands, queries and results. Equal values have equal bytes in every version of
 * Node, because the servers compare their results. The log stores this format.
 */

import { ByteReader } from 'kontiki/internal/base/byte-reader.js'
import { ByteWriter } from 'kontiki/internal/base/byte-writer.js'
import { utf8Decode } from 'kontiki/internal/base/bytes.js'
import { isBytes } from 'kontiki/internal/base/realms.js'
import { Slab } from 'kontiki/internal/base/slab.js'
import { Pace, type Steps, workOfBytes } from 'kontiki/internal/base/steps.js'
import { SqlError } from '../sql/errors.ts'

/** A value in a row. An integer is a bigint only if a number cannot hold it exactly. */
export type SqlValue = null | number | bigint | string | Uint8Array

/** The values for `?` and `?1` as an array, or those for `:name`, `@name` and `$name`. */
export type Params = readonly (SqlValue | boolean)[] | Readonly<Record<string, SqlValue | boolean>>

/** Calls also take named parameters whose type is an interface, and check those at run time. */
// biome-ignore lint/suspicious/noExplicitAny: no other index signature accepts an interface
export type GivenParams = Params | (Record<string, any> & { readonly [Symbol.iterator]?: never })

/** A row, with a property for each column. */
export type Row = Record<string, SqlValue>

/** The result of a statement, with each row as an array. */
export interface Table {
  /** The names of the result's columns. */
  readonly columns: readonly string[]
  /** The returned rows. Each is an array of values in the order of `columns`. */
  readonly rows: readonly (readonly SqlValue[])[]
  /** The number of rows that an INSERT, UPDATE or DELETE has changed. */
  readonly changes: number
  /**
   * The rowid of the last inserted row. If a write inserts no row, this is the rowid of an earlier
   * insert in the same batch, transaction or procedure, or else 0.
   */
  readonly lastInsertRowid: number | bigint
}

/** The result of a statement. */
export interface RunResult<Shape = Row> extends Omit<Table, 'columns' | 'rows'> {
  /** The rows of a query, or those of `RETURNING`. */
  readonly rows: Shape[]
}

/** A table as it is sent and stored. */
export type PackedTable = [Table['columns'], Table['rows'], number, number | bigint]

export function unpacked([columns, rows, changes, lastInsertRowid]: PackedTable): Table {
  return { columns, rows, changes, lastInsertRowid }
}

export function resultOf<Shape>(table: PackedTable): RunResult<Shape> {
  const [columns, rows, changes, lastInsertRowid] = table
  return { rows: rows.map((row) => objectOf(columns, row) as Shape), changes, lastInsertRowid }
}

export function objectOf(names: readonly string[], values: readonly unknown[]): object {
  const object: Record<string, unknown> = {}
  for (let i = 0; i < names.length; i++) {
    const name = names[i] as string
    if (name === '__proto__') return Object.fromEntries(names.map((one, j) => [one, values[j]]))
    object[name] = values[i]
  }
  return object
}

/** The size limit of a result that passes through the log or the network. */
export const resultBytesMax: number = 1024 * 1024

/** The size limit for a query on a member or in a transaction. All members must agree on it. */
export const largeResultBytesMax: number = 32 * 1024 * 1024

/** Returns the error for a large result. Its text is fixed: members of all releases compare it. */
export function tooLarge(bytesMax: number): SqlError {
  return new SqlError('TOO_LARGE', `the result has more than ${bytesMax} bytes: use LIMIT`)
}

const tags = { null: 0, false: 1, true: 2, count: 3, float: 4, bigint: 5, text: 6, bytes: 7 }
const arrayTag = 8
const objectTag = 9
const depthMax = 100
/** Up to this length, a loop decodes a text faster than a call to Node. */
const shortTextLengthMax = 12
const floatView = new DataView(new ArrayBuffer(8))
const floatBytes = new Uint8Array(floatView.buffer)

/** Encodes the values of JSON, bigints and bytes. */
export function encode(value: unknown): Uint8Array {
  const writer = new ByteWriter()
  write(writer, value, 0)
  return writer.finish()
}

/** Encodes values one after another, so that the bytes of two lists can be joined. */
export function encodeEach(values: readonly unknown[]): Uint8Array {
  const writer = new ByteWriter()
  for (const value of values) write(writer, value, 0)
  return writer.finish()
}

/** Like `encode`, with pauses between the items of the outer `levels` of arrays. */
export function* encodeInSteps(value: unknown, levels: number): Steps<Uint8Array> {
  const writer = new ByteWriter()
  const pace = new Pace()
  const isSplit = (part: unknown, depth: number): part is unknown[] =>
    Array.isArray(part) && depth < levels
  function* writeInSteps(items: readonly unknown[], depth: number): Steps<void> {
    writer.byte(arrayTag).number(items.length)
    for (const item of items) {
      const lengthBefore = writer.length
      if (isSplit(item, depth)) yield* writeInSteps(item, depth + 1)
      else write(writer, item, depth)
      if (pace.spend(4 + 8 * workOfBytes(writer.length - lengthBefore))) yield
    }
  }
  if (isSplit(value, 0)) yield* writeInSteps(value, 1)
  else write(writer, value, 0)
  return writer.finish()
}

const commandSlab = new Slab()

/** Like `encode`, but into a shared slab, which is cheaper than a buffer for each short command. */
export function encodeCommand(command: unknown): Uint8Array {
  const writer = new ByteWriter()
  write(writer, command, 0)
  return writer.finishIn(commandSlab)
}

const partSlab = new Slab()

/** A value that is encoded once. As a part of another value, it stands for the original. */
export class Encoded {
  readonly bytes: Uint8Array

  constructor(value: unknown) {
    const writer = new ByteWriter()
    write(writer, value, 0)
    this.bytes = writer.finishIn(partSlab)
  }
}

function write(writer: ByteWriter, value: unknown, depth: number): void {
  if (depth > depthMax) throw new SqlError('BAD_INPUT', 'a value is nested too deeply')
  if (value === null) writer.byte(tags.null)
  else if (typeof value === 'string') writeText(writer.byte(tags.text), value)
  else if (typeof value === 'boolean') writer.byte(value ? tags.true : tags.false)
  else if (typeof value === 'bigint') writer.byte(tags.bigint).text(String(value))
  else if (typeof value === 'number' && !Number.isNaN(value)) {
    if (Number.isSafeInteger(value) && value >= 0) writer.byte(tags.count).number(value)
    else {
      floatView.setFloat64(0, value)
      writer.byte(tags.float).raw(floatBytes)
    }
  } else if (Array.isArray(value)) {
    writer.byte(arrayTag).number(value.length)
    for (let i = 0; i < value.length; i++) write(writer, value[i], depth + 1)
  } else if (isBytes(value)) writer.byte(tags.bytes).bytes(value)
  else if (value instanceof Encoded) writer.raw(value.bytes)
  else if (isPlainObject(value)) {
    const entries = Object.entries(value).filter(([, item]) => item !== undefined)
    writer.byte(objectTag).number(entries.length)
    for (const [name, item] of entries) write(writer.text(name), item, depth + 1)
  } else throw badValue(value)
}

function writeText(writer: ByteWriter, text: string): void {
  if (!writer.tryShortAscii(text)) writer.bytes(Buffer.from(text))
}

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null) return false
  const prototype: unknown = Object.getPrototypeOf(value)
  return prototype === null || Object.getPrototypeOf(prototype) === null
}

export function badValue(value: unknown): SqlError {
  const type = Object.prototype.toString.call(value).slice(8, -1)
  const kind = typeof value === 'object' ? `of the type ${type}` : String(value).slice(0, 40)
  const valid = 'null, a boolean, a number, a 64-bit bigint, a string or a Uint8Array'
  return new SqlError('BAD_INPUT', `a value is ${kind}; SQL takes ${valid}`)
}

/** Decodes bytes from any source. Throws a SqlError if they are malformed. */
export function decode(bytes: Uint8Array): unknown {
  return decodeWithViews(bytes, Infinity)
}

/** Like `decode`, but a blob of `viewBytesMin` or more is a view of `bytes`, and not a copy. */
export function decodeWithViews(bytes: Uint8Array, viewBytesMin: number): unknown {
  const reader = new ByteReader(bytes)
  const value = read(reader, 0, viewBytesMin)
  if (!reader.isComplete) throw malformed()
  return value
}

/** Returns the text with which an encoded array begins, without reading the other items. */
export function leadingTextOf(bytes: Uint8Array): string | null {
  const reader = new ByteReader(bytes)
  const hasText = reader.byte() === arrayTag && reader.number() > 0 && reader.byte() === tags.text
  return hasText ? reader.text() : null
}

export function decodeEach(bytes: Uint8Array): unknown[] {
  const reader = new ByteReader(bytes)
  const values: unknown[] = []
  while (!reader.isComplete) values.push(read(reader, 0, Infinity))
  return values
}

/** Part of the protocol: by this text, clients recognise a request that a server does not know. */
export function malformed(): SqlError {
  return new SqlError('BAD_INPUT', 'the request is not one for this database')
}

function read(reader: ByteReader, depth: number, viewBytesMin: number): unknown {
  const tag = reader.byte()
  if (reader.hasFailed || depth > depthMax) throw malformed()
  if (tag === tags.null) return null
  if (tag === tags.count) return reader.number()
  if (tag === tags.false || tag === tags.true) return tag === tags.true
  if (tag === tags.text) return textOf(reader.bytes())
  if (tag === tags.bytes) return blobOf(reader.bytes(), viewBytesMin)
  if (tag === tags.float) {
    floatBytes.set(reader.bytes(8))
    return floatView.getFloat64(0)
  }
  if (tag === tags.bigint) {
    const digits = reader.text()
    return /^-?\d{1,1000}$/.test(digits) ? BigInt(digits) : reader.fail()
  }
  if (tag === arrayTag) return readArray(reader, depth + 1, viewBytesMin)
  if (tag !== objectTag) throw malformed()
  const names: string[] = []
  const items: unknown[] = []
  for (let left = reader.number(); left > 0; left--) {
    names.push(reader.text())
    items.push(read(reader, depth + 1, viewBytesMin))
  }
  return objectOf(names, items)
}

/** An array that grows from empty gets room for this many items, which most arrays do not need. */
const presizedLengthMax = 16

function readArray(reader: ByteReader, depth: number, viewBytesMin: number): unknown[] {
  const length = reader.number()
  const items: unknown[] = length <= presizedLengthMax ? new Array(length) : []
  for (let i = 0; i < length; i++) items[i] = read(reader, depth, viewBytesMin)
  return items
}

function blobOf(bytes: Uint8Array, viewBytesMin: number): Buffer {
  if (bytes.length < viewBytesMin) return Buffer.from(bytes)
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
}

/** Decodes UTF-8, with U+FFFD for invalid bytes. */
function textOf(bytes: Uint8Array): string {
  const text = bytes.length <= shortTextLengthMax ? utf8Decode(bytes) : null
  return text ?? Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString()
}

/** Encodes the answer to a query. */
export function encodeTable(table: PackedTable): Uint8Array {
  const bytes = encode([table])
  if (bytes.length > resultBytesMax) throw tooLarge(resultBytesMax)
  return bytes
}

/** Encodes an error response as `[code, message, statement]`. A success is `[value]`. */
export function encodeError({ code, message, statement }: SqlError): Uint8Array {
  return encode([code, message.slice(0, 2000), statement])
}

/** Returns the code of a response that is an error; otherwise null. */
export function errorCodeOf(response: Uint8Array): string | null {
  // The second byte is the array's length, which is 3 only for an error.
  return response[1] === 3 ? (decode(response) as [string])[0] : null
}

/** Returns the value of a response, or throws its error. */
export function decodeResponse(bytes: Uint8Array): unknown {
  const response = decode(bytes) as [unknown] | [string, string, number | null]
  if (!Array.isArray(response)) throw malformed()
  if (response.length === 1) return response[0]
  const [code, message, statement] = response
  const advice =
    'return fewer columns or rows (LIMIT), or read a large value in parts with substr()'
  const text = code === 'TOO_LARGE' ? message.replace(/use LIMIT$/, advice) : message
  throw new SqlError(code, text, statement)
}
