/**
 * The bytes of the store's results: a version, a code, and the fields in order. A decoder that does
 * not know a code or a field rejects the whole message.
 */
import { unreachable } from '../../base/assert.ts'
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { defineLimit } from '../../base/limits.ts'
import { Slab } from '../../base/slab.ts'
import { type Pace, type Steps, workOfBytes } from '../../base/steps.ts'
import {
  hasPrincipal,
  readAccessState,
  splitPrincipal,
  writeAccessState,
} from './access-encoding.ts'
import {
  formatVersion,
  readEntry,
  readFlag,
  readLeaseId,
  readList,
  readName,
  readNullable,
  readPosition,
  readSigned,
  writeEntry,
  writeFlag,
  writeLeaseId,
  writeNullable,
  writeSigned,
} from './field-encoding.ts'
import {
  type KeyValue,
  type List,
  type ListedResult,
  type PutOutcome,
  type RangeResult,
  type StoreResult,
  storeErrorCodes,
  transactionDepthMax,
} from './requests.ts'

const queryResultSlab = new Slab()

export const resultCodes = {
  error: 0,
  range: 1,
  put: 2,
  delete: 3,
  transaction: 4,
  done: 5,
  lease: 6,
  leases: 7,
  stats: 8,
  large: 9,
  changes: 10,
  batch: 11,
  sum: 12,
  users: 13,
  transactionBatch: 14,
} as const

/** Encodes the result of a command. Sessions keep it for repeated requests. */
export function encodeStoreResult(result: ListedResult): Uint8Array {
  return writeToNewWriter(result).finish()
}

/** Encodes the result of a query into a shared buffer, since the bytes are short-lived. */
export function encodeQueryResult(result: ListedResult): Uint8Array {
  return writeToNewWriter(result).finishIn(queryResultSlab)
}

/** Encodes a result that can have many keys. */
export function* encodeInSteps(result: ListedResult, pace: Pace): Steps<Uint8Array> {
  const writer = new ByteWriter().byte(formatVersion)
  yield* writeInSteps(writer, result, pace)
  return writer.finish()
}

/** Results with at most this many keys or operations are encoded in one step. */
const singleStepItemsMax = defineLimit('store.singleStepItemsMax', 128, 1)

/** Whether a result is large enough to need {@link encodeInSteps}. */
export function hasManyItems(result: ListedResult): boolean {
  return countItems(result) > singleStepItemsMax()
}

function countItems(result: ListedResult): number {
  switch (result.kind) {
    case 'range':
      return result.entries.length
    case 'delete':
      return result.previous.length
    case 'transaction':
      return result.results.reduce((sum, one) => sum + 1 + countItems(one), 0)
    case 'lease':
      return result.keys.length
    case 'leases':
      return result.leaseIds.length
    default:
      return 0
  }
}

/** Writes each item of a list. */
type ListWriter = <Item>(writer: ByteWriter, items: List<Item>, write: ItemWriter<Item>) => void

type ItemWriter<Item> = (writer: ByteWriter, item: Item) => void

function writeAll<Item>(writer: ByteWriter, items: List<Item>, write: ItemWriter<Item>): void {
  for (let at = 0; at < items.length; at++) write(writer, items.at(at) as Item)
}

function writeToNewWriter(result: ListedResult): ByteWriter {
  const writer = new ByteWriter().byte(formatVersion)
  writeResult(writer, result, writeAll)
  return writer
}

/** Encodes a result in steps: first its frame without the lists, then each list into its place. */
function* writeInSteps(writer: ByteWriter, result: ListedResult, pace: Pace): Steps<void> {
  const frame = new ByteWriter()
  const lists: { at: number; items: List<unknown>; write: ItemWriter<never> }[] = []
  writeResult(frame, result, (_, items, write) => {
    if (items.length > 0) lists.push({ at: frame.length, items, write })
  })
  const bytes = frame.finish()
  let written = 0
  for (const { at, items, write } of lists) {
    writer.raw(bytes.subarray(written, at))
    written = at
    for (const item of items) {
      const before = writer.length
      write(writer, item as never)
      if (pace.spend(4 + workOfBytes(writer.length - before))) yield
    }
  }
  writer.raw(bytes.subarray(written))
}

/** Decodes a result. Returns null if the bytes are invalid. Keys and values are views of them. */
export function decodeStoreResult(bytes: Uint8Array): StoreResult | null {
  const reader = new ByteReader(hasPrincipal(bytes) ? splitPrincipal(bytes)[1] : bytes)
  if (reader.byte() !== formatVersion) return null
  let result = readResult(reader, transactionDepthMax)
  if (result?.kind === 'range' && reader.remaining > 0) result = readExpiries(reader, result)
  return reader.isComplete ? result : null
}

function writeResult(writer: ByteWriter, result: ListedResult, writeList: ListWriter): void {
  writer.byte(resultCodes[result.kind])
  if (result.kind === 'error') {
    writer.byte(storeErrorCodes.indexOf(result.code))
    return
  }
  writer.number(result.revision)
  switch (result.kind) {
    case 'range':
      writeList(writer.number(result.entries.length), result.entries, writeEntry)
      writer.number(result.count)
      writeFlag(writer, result.more)
      if (result.dateMs === undefined) break
      writeList(writer.number(result.dateMs), result.entries, writeExpiry)
      break
    case 'put':
      writeEntries(writer, result.previous === null ? [] : [result.previous])
      break
    case 'delete':
      writer.number(result.deleted)
      writeList(writer.number(result.previous.length), result.previous, writeEntry)
      break
    case 'transaction':
      writeFlag(writer, result.succeeded)
      writer.number(result.results.length)
      for (const one of result.results) writeResult(writer, one, writeList)
      break
    case 'batch':
      writer.number(result.outcomes.length)
      for (const outcome of result.outcomes) writePutOutcome(writer, outcome)
      break
    case 'sum':
      writeSigned(writer, result.sum)
      break
    case 'done':
      break
    case 'lease':
      writeNullable(writer.number(result.ttlSeconds), result.remainingMs)
      writeList(writer.number(result.keys.length), result.keys, (to, key) => to.bytes(key))
      break
    case 'leases':
      writeList(writer.number(result.leaseIds.length), result.leaseIds, writeLeaseId)
      break
    case 'users':
      writeAccessState(writer, result.access)
      break
    case 'stats':
      writer.number(result.compactRevision + 1).number(result.keys)
      writer.number(result.leases).number(result.heldBytes)
      writer.number(result.bytes).number(result.historyBytes).number(result.quotaBytes)
      writeFlag(writer, result.isFull)
      if (result.accessRevision !== undefined) writer.number(result.accessRevision)
      break
    case 'large':
      writer.number(result.index)
      break
    case 'changes':
      writeEntries(writer, result.changes)
      writer.number(result.next.revision).number(result.next.skip)
      break
    default:
      unreachable(result)
  }
}

function readResult(reader: ByteReader, depthLeft: number): StoreResult | null {
  const code = reader.byte()
  if (code === resultCodes.error) return { kind: 'error', code: readName(reader, storeErrorCodes) }
  const revision = reader.number()
  switch (code) {
    case resultCodes.range: {
      const entries = readEntries(reader)
      return { kind: 'range', revision, entries, count: reader.number(), more: readFlag(reader) }
    }
    case resultCodes.put:
      return { kind: 'put', revision, previous: readEntries(reader)[0] ?? null }
    case resultCodes.delete:
      return { kind: 'delete', revision, deleted: reader.number(), previous: readEntries(reader) }
    case resultCodes.transaction: {
      if (depthLeft === 0) break
      const succeeded = readFlag(reader)
      const results = readList(reader, () => readResult(reader, depthLeft - 1))
      return { kind: 'transaction', revision, succeeded, results }
    }
    case resultCodes.batch:
      return { kind: 'batch', revision, outcomes: readList(reader, () => readPutOutcome(reader)) }
    case resultCodes.sum:
      return { kind: 'sum', revision, sum: readSigned(reader) }
    case resultCodes.done:
      return { kind: 'done', revision }
    case resultCodes.lease: {
      const [ttlSeconds, remainingMs] = [reader.number(), readNullable(reader)]
      const keys = readList(reader, () => reader.bytes())
      return { kind: 'lease', revision, ttlSeconds, remainingMs, keys }
    }
    case resultCodes.leases:
      return { kind: 'leases', revision, leaseIds: readList(reader, () => readLeaseId(reader)) }
    case resultCodes.users:
      return { kind: 'users', revision, access: readAccessState(reader) }
    case resultCodes.stats: {
      const [compactRevision, keys] = [reader.number() - 1, reader.number()]
      const [leases, heldBytes] = [reader.number(), reader.number()]
      const [bytes, historyBytes] = [reader.number(), reader.number()]
      const size = { heldBytes, bytes, historyBytes, quotaBytes: reader.number() }
      const isFull = readFlag(reader)
      const access = reader.remaining > 0 ? { accessRevision: reader.number() } : {}
      return { kind: 'stats', revision, compactRevision, keys, leases, ...size, isFull, ...access }
    }
    case resultCodes.large:
      return { kind: 'large', revision, index: reader.number() }
    case resultCodes.changes:
      return { kind: 'changes', revision, changes: readEntries(reader), next: readPosition(reader) }
  }
  reader.fail()
  return null
}

function writeExpiry(writer: ByteWriter, { expiresAt }: KeyValue): void {
  writeNullable(writer, expiresAt ?? null)
}

/**
 * Reads the end of the answer to a query `withExpiries`: the server's time, and each key's expiry.
 */
function readExpiries(reader: ByteReader, result: RangeResult): RangeResult {
  const dateMs = reader.number()
  for (const entry of result.entries) {
    const expiresAt = readNullable(reader)
    if (expiresAt !== null) Object.assign(entry, { expiresAt })
  }
  if (result.entries.every(({ expiresAt }) => expiresAt === undefined)) reader.fail()
  return Object.assign(result, { dateMs })
}

/** Writes a revision, or 0 and an error. */
function writePutOutcome(writer: ByteWriter, outcome: PutOutcome): void {
  if (typeof outcome === 'number') writer.number(outcome)
  else writer.number(0).byte(storeErrorCodes.indexOf(outcome))
}

function readPutOutcome(reader: ByteReader): PutOutcome {
  return reader.number() || readName(reader, storeErrorCodes)
}

function writeEntries(writer: ByteWriter, entries: readonly KeyValue[]): void {
  writer.number(entries.length)
  for (const entry of entries) writeEntry(writer, entry)
}

function readEntries(reader: ByteReader): KeyValue[] {
  return readList(reader, () => readEntry(reader))
}
