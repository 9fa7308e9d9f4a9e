/**
 * Ranges of keys in their order. Reading and encoding many keys at once would delay the heartbeats
 * of a leader and all other clients. So a long range is read in parts, each in a turn of the event
 * loop of its own, and all of them as of the same revision.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { type Call, GrpcError, type ServerStreamingCall, Status } from '@kontiki/grpc'
import { StoreError } from 'kontiki'
import { concatBytes, noBytes } from 'kontiki/internal/base/bytes.js'
import { isPlainRange, type KeyValue, type RangeRequest } from 'kontiki/internal/store'
import { encode } from '../protocol/messages.ts'
import type { EtcdBackend } from './backend.ts'
import { keyValueOf, rangeResponse } from './key-values.ts'
import type { Requester, ResultOf } from './requester.ts'

/** The most keys that are read in one turn. */
const keysMax = 1000

/** The most bytes that are encoded in one turn, except for a single key with its value. */
const bytesMax = 1024 * 1024

export class Ranges {
  readonly #member: EtcdBackend
  /** The last long range. They are read one after the other, so that they need less memory. */
  #last: Promise<unknown> = Promise.resolve()

  constructor(member: EtcdBackend) {
    this.#member = member
  }

  /** Returns the response to a range. */
  read(range: RangeRequest, call: Call, by: Requester): Uint8Array | Promise<Uint8Array> {
    const isPlain = range.keys.kind === 'range' && isPlainRange(range)
    const first = by.read(isPlain ? firstPartOf(range) : range, 'range')
    if (!isPlain || (isLast(range, first, first.entries.length) && sizeOf(first) <= bytesMax)) {
      return encode('RangeResponse', rangeResponse(first, this.#member.header(first.revision)))
    }
    const response = this.#last.then(() => this.#readAll(range, call, by))
    this.#last = response.catch(() => {})
    return response
  }

  /** Sends the response in parts, no faster than the client reads them. */
  async send(range: RangeRequest, call: ServerStreamingCall, by: Requester): Promise<void> {
    if (!isPlainRange(range)) {
      throw new GrpcError(
        Status.UNIMPLEMENTED,
        'a stream of keys has no filters and no other order',
      )
    }
    for await (const part of this.#parts(range, by)) {
      if (!call.write(encode('RangeStreamResponse', { range_response: part }))) await call.drained()
    }
  }

  async #readAll(range: RangeRequest, call: Call, by: Requester): Promise<Uint8Array> {
    const parts: Uint8Array[] = []
    for await (const part of this.#parts(range, by)) {
      if (!call.isOpen) return noBytes
      parts.push(part)
    }
    const whole = Buffer.allocUnsafe(parts.reduce((sum, { length }) => sum + length, 0))
    let at = 0
    for (const part of parts) {
      whole.set(part, at)
      at += part.length
      await nextTurn()
    }
    return whole
  }

  /** Yields parts of a response. Together they are the whole response, in any order. */
  async *#parts(range: RangeRequest, by: Requester): AsyncGenerator<Uint8Array> {
    const { machine } = this.#member
    const first = by.read(firstPartOf(range), 'range')
    const revision = range.revision === 0 ? first.revision : range.revision
    let { entries } = first
    let read = 0
    for (;;) {
      for (const part of partsOf(entries)) {
        yield encode('RangeResponse', { kvs: part.map(keyValueOf) })
        await nextTurn()
      }
      read += entries.length
      const last = entries.at(-1)
      if (range.keys.kind === 'key' || last === undefined || isLast(range, first, read)) break
      if (revision < machine.watches.compactRevision) throw new StoreError('compacted')
      const rest = { ...range.keys, first: concatBytes([last.key, Uint8Array.of(0)]) }
      const wanted = range.limit === 0 ? keysMax : Math.min(range.limit - read, keysMax)
      entries = machine.page(rest, revision, wanted)
      if (range.keysOnly) entries = entries.map((entry) => ({ ...entry, value: noBytes }))
    }
    const header = this.#member.header(first.revision)
    yield encode('RangeResponse', { header, more: read < first.count, count: first.count })
  }
}

function firstPartOf(range: RangeRequest): RangeRequest {
  return range.limit > 0 && range.limit <= keysMax ? range : { ...range, limit: keysMax }
}

/** Whether no keys are missing after the first `read` ones. */
function isLast({ limit }: RangeRequest, { count }: ResultOf<'range'>, read: number): boolean {
  return read >= count || (limit > 0 && read >= limit)
}

function sizeOf({ entries }: ResultOf<'range'>): number {
  return entries.reduce((sum, { key, value }) => sum + key.length + value.length, 0)
}

/** Divides keys into parts of limited size. */
function* partsOf(entries: readonly KeyValue[]): Generator<readonly KeyValue[]> {
  let start = 0
  let bytes = 0
  for (const [at, { key, value }] of entries.entries()) {
    bytes += key.length + value.length
    if (bytes <= bytesMax || at === start) continue
    yield entries.slice(start, at)
    start = at
    bytes = key.length + value.length
  }
  yield entries.slice(start)
}
