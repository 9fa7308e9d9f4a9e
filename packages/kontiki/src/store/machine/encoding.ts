/**
 * The bytes of the store's commands and queries. Each message is a version, a code, and its fields
 * in order, written by a ByteWriter.
 */
import { unreachable } from '../../base/assert.ts'
import { ByteReader } from '../../base/byte-reader.ts'
import { ByteWriter } from '../../base/byte-writer.ts'
import { Slab } from '../../base/slab.ts'
import { readAccessChange, writeAccessChange } from './access-encoding.ts'
import {
  formatVersion,
  readFlag,
  readKeys,
  readLeaseId,
  readList,
  readName,
  readNullable,
  readPosition,
  readSigned,
  readUrls,
  writeFlag,
  writeKeys,
  writeLeaseId,
  writeNullable,
  writeSigned,
  writeUrls,
} from './field-encoding.ts'
import {
  type CheckpointCommand,
  type Condition,
  comparisons,
  conditionTargets,
  defaultRange,
  type IncrementRequest,
  type KeyValue,
  type Operation,
  type PutRequest,
  plainRange,
  type RangeRequest,
  type StoreCommand,
  type StoreQuery,
  sortTargets,
  type TransactionRequest,
  transactionDepthMax,
  ttlSecondsMax,
} from './requests.ts'
import {
  hasTimestampPrefix,
  needsTimestamp,
  splitTimestamp,
  timestampRequest,
} from './timestamps.ts'

/** Room for everything in a put except the key and the value. */
const putOverheadBytes = 40

/** Shared buffers for encoded requests, which are freed in about the order of their creation. */
const requestSlab = new Slab()

export const codes = {
  range: 1,
  put: 2,
  delete: 3,
  transaction: 4,
  compact: 5,
  grantLease: 6,
  revokeLease: 7,
  lease: 8,
  leases: 9,
  stats: 10,
  renewLease: 11,
  changes: 12,
  publish: 13,
  setQuota: 14,
  setAlarm: 15,
  batch: 16,
  access: 17,
  page: 18,
  laxTransaction: 19,
  checkpoint: 20,
  increment: 21,
  expire: 22,
  users: 23,
  transactionBatch: 24,
  dataDeletion: 25,
} as const

/** The trailing byte that marks a query `withExpiries`. All releases reject it in a command. */
const withExpiriesMarker = 1

type Request = StoreCommand | StoreQuery

/** Encodes a command or a query that `problemOf` has accepted. */
export function encodeStoreRequest(request: Request): Uint8Array {
  const bytes = request.kind === 'put' ? putSizeBound(request) : 64
  const writer = new ByteWriter(bytes)
  if (needsTimestamp(request)) writer.raw(timestampRequest)
  writeRequest(writer.byte(formatVersion), request)
  if ('withExpiries' in request && request.withExpiries) writer.byte(withExpiriesMarker)
  return writer.finishIn(requestSlab)
}

/**
 * Whether a request, after its sender and timestamp prefixes, is for the store itself, and not for
 * an additional state machine.
 */
export function isStoreRequest(bytes: Uint8Array): boolean {
  return bytes[0] === formatVersion
}

export function putSizeBound({ key, value }: PutRequest | KeyValue): number {
  return key.length + (value?.length ?? 0) + putOverheadBytes
}

/** Maximum size of a batch of several commands. Larger ones would save little more time. */
export const batchBytesMax = 4096

/** The byte that ends a batch. A batch has no count, so puts can be written as they arrive. */
const endOfBatch = 0

/** Encodes a batch, one put at a time. */
export class BatchWriter {
  readonly #writer: ByteWriter
  readonly #hasTimestamp: boolean

  constructor(first: PutRequest) {
    this.#writer = new ByteWriter(putSizeBound(first))
    this.#hasTimestamp = first.ttlMs !== undefined
    if (this.#hasTimestamp) this.#writer.raw(timestampRequest)
    this.#writer.byte(formatVersion).byte(codes.batch)
    this.add(first)
  }

  /**
   * Whether a put may join. Puts with `ttlMs` are batched apart, because their batch has a
   * timestamp.
   */
  hasRoomFor(put: PutRequest): boolean {
    if (this.#hasTimestamp !== (put.ttlMs !== undefined)) return false
    return this.#writer.length + putSizeBound(put) <= batchBytesMax
  }

  add(put: PutRequest): void {
    writeRequest(this.#writer, put)
  }

  finish(): Uint8Array {
    return this.#writer.byte(endOfBatch).finishIn(requestSlab)
  }
}

/** Decodes a command. Returns null if the bytes are invalid. Keys and values are views of them. */
export function decodeStoreCommand(bytes: Uint8Array): StoreCommand | null {
  const request = decodeRequest(hasTimestampPrefix(bytes) ? splitTimestamp(bytes)[1] : bytes, false)
  switch (request?.kind) {
    case 'page':
    case 'changes':
    case 'lease':
    case 'leases':
    case 'renewLease':
    case 'stats':
    case 'users':
      return null
    default:
      return request
  }
}

/** Decodes a query. Returns null if the bytes are invalid, or if it would change something. */
export function decodeStoreQuery(bytes: Uint8Array): StoreQuery | null {
  const request = decodeRequest(bytes, true)
  switch (request?.kind) {
    case 'range':
    case 'page':
    case 'changes':
    case 'lease':
    case 'leases':
    case 'renewLease':
    case 'stats':
    case 'users':
      return request
    case 'transaction':
      return isReadOnly(request) ? request : null
    default:
      return null
  }
}

/** Whether an operation changes nothing, whatever its conditions are. */
export function isReadOnly(operation: Operation): boolean {
  if (operation.kind !== 'transaction') return operation.kind === 'range'
  return operation.success.every(isReadOnly) && operation.failure.every(isReadOnly)
}

function decodeRequest(bytes: Uint8Array, isQuery: boolean): Request | null {
  const reader = new ByteReader(bytes)
  if (reader.byte() !== formatVersion) return null
  const request = readRequest(reader, transactionDepthMax)
  if (
    isQuery &&
    reader.remaining === 1 &&
    (request?.kind === 'range' || request?.kind === 'page')
  ) {
    if (reader.byte() !== withExpiriesMarker) return null
    Object.assign(request, { withExpiries: true })
  }
  return reader.isComplete ? request : null
}

function codeOf(request: Request): number {
  if (request.kind === 'transaction' && request.isLax) return codes.laxTransaction
  return request.kind === 'delete' && request.onlyData ? codes.dataDeletion : codes[request.kind]
}

function writeRequest(writer: ByteWriter, request: Request): void {
  writer.byte(codeOf(request))
  switch (request.kind) {
    case 'put':
      writePut(writer, request)
      break
    case 'range':
      writeRange(writer, request)
      break
    case 'delete':
      writeKeys(writer, request.keys)
      writeFlag(writer, request.withPrevious)
      break
    case 'transaction':
      writeTransaction(writer, request)
      break
    case 'batch':
      for (const put of request.puts) writeRequest(writer, put)
      writer.byte(endOfBatch)
      break
    case 'increment':
      writeIncrement(writer, request)
      break
    case 'compact':
      writer.number(request.revision)
      break
    case 'grantLease':
      writeLeaseId(writer, request.leaseId).number(request.ttlSeconds)
      break
    case 'revokeLease':
      writeNullable(writeLeaseId(writer, request.leaseId), request.term)
      break
    case 'checkpoint':
      writeCheckpoints(writer, request)
      break
    case 'publish':
      writeUrls(writer, request.serverId, request.urls)
      break
    case 'access':
      writeAccessChange(writer, request.change)
      break
    case 'setQuota':
      writer.number(request.quotaBytes)
      break
    case 'setAlarm':
      writeFlag(writer, request.isFull)
      break
    case 'lease':
    case 'renewLease':
      writeLeaseId(writer, request.leaseId)
      if ('withoutKeys' in request) writer.byte(1)
      break
    case 'page':
      writeRange(writer, { ...defaultRange, ...request, kind: 'range' })
      break
    case 'changes':
      writeKeys(writer, request.keys)
      writer.number(request.from.revision).number(request.from.skip)
      break
    case 'expire':
    case 'leases':
    case 'stats':
    case 'users':
      if ('from' in request) writeLeaseId(writer, request.from)
      break
    default:
      unreachable(request)
  }
}

/** The codes for a put's lifetime: unchanged, the lease that follows, or a time to live. */
const lifetimeCodes = { kept: 0, lease: 1, ttl: 2 } as const

function writePut(writer: ByteWriter, put: PutRequest): void {
  const { key, value, leaseId, withPrevious, ttlMs } = put
  writer.bytes(key)
  if (value === null) writer.byte(0)
  else writer.byte(1).bytes(value)
  if (ttlMs !== undefined) writer.byte(lifetimeCodes.ttl).number(ttlMs)
  else if (leaseId === null) writer.byte(lifetimeCodes.kept)
  else writeLeaseId(writer.byte(lifetimeCodes.lease), leaseId)
  writeFlag(writer, withPrevious)
}

/** What an increment does if its key is missing. */
const missingKeyCodes = { create: 0, createWithTtl: 1, refuse: 2 } as const

function writeIncrement(writer: ByteWriter, { key, by, ttlMs, ifExists }: IncrementRequest): void {
  writeSigned(writer.bytes(key), by)
  if (ifExists) writer.byte(missingKeyCodes.refuse)
  else if (ttlMs === undefined) writer.byte(missingKeyCodes.create)
  else writer.byte(missingKeyCodes.createWithTtl).number(ttlMs)
}

function readIncrement(reader: ByteReader): IncrementRequest {
  const increment = { kind: 'increment', key: reader.bytes(), by: readSigned(reader) } as const
  const choice = reader.byte()
  if (choice === missingKeyCodes.refuse) return { ...increment, ifExists: true }
  if (choice === missingKeyCodes.createWithTtl) return { ...increment, ttlMs: readTtl(reader) }
  if (choice !== missingKeyCodes.create) reader.fail()
  return increment
}

function writeCheckpoints(
  writer: ByteWriter,
  { term, round, checkpoints }: CheckpointCommand,
): void {
  writer.number(term).number(round).number(checkpoints.length)
  for (const [leaseId, seconds] of checkpoints) {
    writeLeaseId(writer, leaseId)
    writer.number(seconds)
  }
}

function writeTransaction(writer: ByteWriter, transaction: TransactionRequest): void {
  writer.number(transaction.conditions.length)
  for (const condition of transaction.conditions) writeCondition(writer, condition)
  for (const operations of [transaction.success, transaction.failure]) {
    writer.number(operations.length)
    for (const operation of operations) writeRequest(writer, operation)
  }
}

function readRequest(reader: ByteReader, depthLeft: number): Request | null {
  const code = reader.byte()
  switch (code) {
    case codes.batch:
      return { kind: 'batch', puts: readBatch(reader) }
    case codes.laxTransaction: {
      const transaction = readOperation(reader, codes.transaction, depthLeft)
      return transaction && { ...(transaction as TransactionRequest), isLax: true }
    }
    case codes.increment:
      return readIncrement(reader)
    case codes.expire:
      return { kind: 'expire' }
    case codes.compact:
      return { kind: 'compact', revision: reader.number() }
    case codes.grantLease:
      return { kind: 'grantLease', leaseId: readLeaseId(reader), ttlSeconds: reader.number() }
    case codes.revokeLease:
      return { kind: 'revokeLease', leaseId: readLeaseId(reader), term: readNullable(reader) }
    case codes.checkpoint: {
      const [term, round] = [reader.number(), reader.number()]
      const checkpoints = readList(reader, () => [readLeaseId(reader), reader.number()] as const)
      return { kind: 'checkpoint', term, round, checkpoints }
    }
    case codes.publish: {
      const [serverId, urls] = readUrls(reader)
      return { kind: 'publish', serverId, urls }
    }
    case codes.access:
      return { kind: 'access', change: readAccessChange(reader) }
    case codes.setQuota:
      return { kind: 'setQuota', quotaBytes: reader.number() }
    case codes.setAlarm:
      return { kind: 'setAlarm', isFull: readFlag(reader) }
    case codes.lease: {
      const query = { kind: 'lease', leaseId: readLeaseId(reader) } as const
      if (reader.remaining === 0) return query
      return reader.byte() === 1 ? { ...query, withoutKeys: true } : null
    }
    case codes.renewLease:
      return { kind: 'renewLease', leaseId: readLeaseId(reader) }
    case codes.leases:
      return { kind: 'leases', ...(reader.remaining === 0 ? {} : { from: readLeaseId(reader) }) }
    case codes.users:
      return { kind: 'users' }
    case codes.stats:
      return { kind: 'stats' }
    case codes.page: {
      const { keys, revision, limit, keysOnly } = readRange(reader)
      return { kind: 'page', keys, revision, limit, keysOnly }
    }
    case codes.changes:
      return { kind: 'changes', keys: readKeys(reader), from: readPosition(reader) }
    default:
      return readOperation(reader, code, depthLeft)
  }
}

function readOperation(reader: ByteReader, code: number, depthLeft: number): Operation | null {
  switch (code) {
    case codes.put:
      return readPut(reader)
    case codes.range:
      return readRange(reader)
    case codes.delete:
      return { kind: 'delete', keys: readKeys(reader), withPrevious: readFlag(reader) }
    case codes.dataDeletion:
      return {
        kind: 'delete',
        keys: readKeys(reader),
        withPrevious: readFlag(reader),
        onlyData: true,
      }
    case codes.transaction: {
      if (depthLeft === 0) break
      const conditions = readList(reader, () => readCondition(reader))
      const operation = () => readOperation(reader, reader.byte(), depthLeft - 1)
      const success = readList(reader, operation)
      return { kind: 'transaction', conditions, success, failure: readList(reader, operation) }
    }
  }
  reader.fail()
  return null
}

function readPut(reader: ByteReader): PutRequest {
  const key = reader.bytes()
  const value = readFlag(reader) ? reader.bytes() : null
  const end = reader.byte()
  if (end === lifetimeCodes.ttl) {
    const ttlMs = readTtl(reader)
    return { kind: 'put', key, value, leaseId: 0n, withPrevious: readFlag(reader), ttlMs }
  }
  if (end > lifetimeCodes.ttl) reader.fail()
  const leaseId = end === lifetimeCodes.lease ? readLeaseId(reader) : null
  return { kind: 'put', key, value, leaseId, withPrevious: readFlag(reader) }
}

function readTtl(reader: ByteReader): number {
  const ttlMs = reader.number()
  return ttlMs > 0 && ttlMs <= 1000 * ttlSecondsMax ? ttlMs : reader.fail()
}

function readBatch(reader: ByteReader): PutRequest[] {
  const puts: PutRequest[] = []
  const length = reader.remaining
  let code = reader.byte()
  for (; code === codes.put; code = reader.byte()) {
    if (puts.push(readPut(reader)) > 1 && length > batchBytesMax) reader.fail()
  }
  if (code !== endOfBatch) reader.fail()
  return puts
}

/** Writes a range request. Default options are omitted, since most requests read a single key. */
function writeRange(writer: ByteWriter, range: RangeRequest): void {
  writeKeys(writer, range.keys)
  const { revision, limit, sortBy, descending, keysOnly, countOnly } = range
  const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = range
  const bounds = minModRevision + maxModRevision + minCreateRevision + maxCreateRevision
  const ofEtcd = (range.sortsFirstKeys ? 8 : 0) | (range.negativeRevision ? 16 : 0)
  const flags = (descending ? 1 : 0) | (keysOnly ? 2 : 0) | (countOnly ? 4 : 0) | ofEtcd
  const hasOptions = flags > 0 || sortBy !== 'key' || revision + limit + bounds > 0
  writeFlag(writer, hasOptions)
  if (!hasOptions) return
  writer.byte(flags)
  writer.byte(sortTargets.indexOf(sortBy)).number(revision).number(limit)
  writer.number(minModRevision).number(maxModRevision)
  writer.number(minCreateRevision).number(maxCreateRevision)
  if (range.negativeRevision) writer.number(-range.negativeRevision)
}

function readRange(reader: ByteReader): RangeRequest {
  const keys = readKeys(reader)
  if (!readFlag(reader)) return plainRange(keys)
  const flags = reader.byte()
  if (flags > 31) reader.fail()
  return {
    kind: 'range',
    keys,
    descending: (flags & 1) !== 0,
    keysOnly: (flags & 2) !== 0,
    countOnly: (flags & 4) !== 0,
    sortBy: readName(reader, sortTargets),
    revision: reader.number(),
    limit: reader.number(),
    minModRevision: reader.number(),
    maxModRevision: reader.number(),
    minCreateRevision: reader.number(),
    maxCreateRevision: reader.number(),
    ...((flags & 8) !== 0 && { sortsFirstKeys: true }),
    ...((flags & 16) !== 0 && { negativeRevision: -reader.number() }),
  }
}

function writeCondition(writer: ByteWriter, condition: Condition): void {
  writeKeys(writer, condition.keys)
  writer.byte(conditionTargets.indexOf(condition.target))
  writer.byte(comparisons.indexOf(condition.comparison))
  switch (condition.target) {
    case 'value':
      writer.bytes(condition.operand)
      break
    case 'leaseId':
      writeLeaseId(writer, condition.operand)
      break
    default:
      writeSigned(writer, condition.operand)
  }
}

function readCondition(reader: ByteReader): Condition {
  const keys = readKeys(reader)
  const target = readName(reader, conditionTargets)
  const comparison = readName(reader, comparisons)
  switch (target) {
    case 'value':
      return { keys, comparison, target, operand: reader.bytes() }
    case 'leaseId':
      return { keys, comparison, target, operand: readLeaseId(reader) }
    default:
      return { keys, comparison, target, operand: readSigned(reader) }
  }
}
