/**
 * A client of etcd's gRPC API on Node's HTTP/2. It takes the requests of the store and returns its
 * results, so that the same model judges both APIs. It never sends a request twice.
 */
import { type ClientHttp2Session, connect } from 'node:http2'
import {
  decode,
  encode,
  type Given,
  type Message,
  type MessageName,
} from '@kontiki/server/internal/etcd/index.js'
import { latin1Decode } from 'kontiki/internal/base/bytes.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type {
  KeyRange,
  KeyValue,
  Operation,
  StoreResult,
} from 'kontiki/internal/store/machine/index.js'

/** A failed gRPC call. The message is the server's status text, or empty if there is none. */
export class CallFailure extends Error {}

/** The time limit for connecting, and for each call. Some faults last longer than this. */
const timeoutMs = 2000

/** The size of a gRPC message's prefix: a compression flag and a four-byte length. */
const grpcPrefixBytes = 5

type MethodName<Name = MessageName> = Name extends `${infer Stem}Request`
  ? `${Stem}Response` extends MessageName
    ? Stem
    : never
  : never

export class EtcdConnection {
  readonly #servers: readonly string[]
  readonly #random: Random
  #session: Promise<ClientHttp2Session | null> | null = null

  constructor(servers: readonly string[], random: Random) {
    this.#servers = servers
    this.#random = random
  }

  /** Disconnects after the calls in progress. The next call connects to a random server. */
  disconnect(): void {
    void this.#session?.then((session) => session?.close())
    this.#session = null
  }

  /** Connects to a random server that answers. Returns null if none does. */
  async #connect(): Promise<ClientHttp2Session | null> {
    for (const server of this.#random.shuffle(this.#servers)) {
      const session = connect(`http://${server}`).on('error', () => {})
      const hasAnswered = await new Promise((resolve) => {
        session.once('remoteSettings', () => resolve(true)).once('close', () => resolve(false))
        setTimeout(resolve, timeoutMs, false).unref()
      })
      if (hasAnswered) return session
      session.destroy()
    }
    return null
  }

  /** Sends the requests, and passes on the responses. Rejects unless the call succeeds in time. */
  async stream<Name extends MethodName>(
    [service, name]: readonly [string, Name],
    requests: readonly Given<`${Name}Request`>[],
    receive: (response: Message<`${Name}Response`>) => void,
  ): Promise<void> {
    this.#session ??= this.#connect()
    const used = this.#session
    const session = await used
    const path = `/etcdserverpb.${service}/${name === 'Compaction' ? 'Compact' : name}`
    const messages = requests.map((request) => encode(`${name}Request`, request))
    const failure = await grpcCall(session, path, messages, (bytes) => {
      receive(decode(`${name}Response`, bytes))
    })
    if (failure === null) return
    if (this.#session === used) this.disconnect()
    throw new CallFailure(failure)
  }

  async call<Name extends MethodName>(
    method: readonly [string, Name],
    request: Given<`${Name}Request`>,
  ): Promise<Message<`${Name}Response`>> {
    const responses: Message<`${Name}Response`>[] = []
    await this.stream(method, [request], (response) => responses.push(response))
    if (responses[0] === undefined) throw new CallFailure('a success without a response')
    return responses[0]
  }

  async execute(operation: Operation): Promise<StoreResult> {
    const request = requestOf(operation)
    if ('request_put' in request) {
      return resultOf({ response_put: await this.call(['KV', 'Put'], request.request_put) })
    }
    if ('request_range' in request) {
      return resultOf({ response_range: await this.call(['KV', 'Range'], request.request_range) })
    }
    if ('request_txn' in request) {
      return resultOf({ response_txn: await this.call(['KV', 'Txn'], request.request_txn) })
    }
    throw new RangeError('a deletion must be part of a transaction')
  }
}

/** Makes one call. Resolves to null after a success, and otherwise to the text of the failure. */
function grpcCall(
  session: ClientHttp2Session | null,
  path: string,
  messages: readonly Uint8Array[],
  receive: (message: Uint8Array) => void,
): Promise<string | null> {
  if (session === null || session.closed || session.destroyed) return Promise.resolve('')
  const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc' }
  const stream = session.request({ ...headers, te: 'trailers' }).on('error', () => {})
  for (const message of messages) {
    const prefix = Buffer.alloc(grpcPrefixBytes)
    prefix.writeUInt32BE(message.length, 1)
    stream.write(Buffer.concat([prefix, message]))
  }
  let rest = Buffer.alloc(0)
  stream.end().on('data', (bytes: Buffer) => {
    rest = Buffer.concat([rest, bytes])
    while (
      rest.length >= grpcPrefixBytes &&
      rest.length >= grpcPrefixBytes + rest.readUInt32BE(1)
    ) {
      const end = grpcPrefixBytes + rest.readUInt32BE(1)
      receive(rest.subarray(grpcPrefixBytes, end))
      rest = rest.subarray(end)
    }
  })
  const fields: Record<string, string> = {}
  for (const event of ['response', 'trailers']) {
    stream.on(event, (received) => Object.assign(fields, received))
  }
  const timer = setTimeout(() => stream.destroy(), timeoutMs)
  return new Promise((resolve) => {
    stream.on('close', () => {
      clearTimeout(timer)
      const isComplete = fields['grpc-status'] === '0' && stream.readableLength === 0
      resolve(isComplete ? null : decodeURIComponent(fields['grpc-message'] ?? ''))
    })
  })
}

export function rangeFields(keys: KeyRange): { key: Uint8Array; range_end?: Uint8Array } {
  if (keys.kind === 'key') return { key: keys.key }
  const zero = Uint8Array.of(0)
  return { key: keys.first.length === 0 ? zero : keys.first, range_end: keys.end ?? zero }
}

type EtcdOperation =
  | { readonly request_range: Given<'RangeRequest'> }
  | { readonly request_put: Given<'PutRequest'> }
  | { readonly request_delete_range: Given<'DeleteRangeRequest'> }
  | { readonly request_txn: Given<'TxnRequest'> }

const modRevisionTarget = 2

/** Converts an operation to etcd's form. Only what Kubernetes uses: no sorting, one comparison. */
function requestOf(one: Operation): EtcdOperation {
  switch (one.kind) {
    case 'range':
      return {
        request_range: { ...rangeFields(one.keys), limit: one.limit, revision: one.revision },
      }
    case 'put':
      return { request_put: { key: one.key, value: one.value, lease: one.leaseId } }
    case 'delete':
      return { request_delete_range: rangeFields(one.keys) }
    default: {
      const compare = one.conditions.map(({ keys, operand }) => {
        return { ...rangeFields(keys), target: modRevisionTarget, mod_revision: Number(operand) }
      })
      const [success, failure] = [one.success.map(requestOf), one.failure.map(requestOf)]
      return { request_txn: { compare, success, failure } }
    }
  }
}

function resultOf(response: Partial<Message<'ResponseOp'>>): StoreResult {
  const { response_range: range, response_put: put, response_txn: txn } = response
  const { response_delete_range: deletion } = response
  const revision = (range ?? put ?? txn ?? deletion)?.header?.revision ?? 0
  if (put) return { kind: 'put', revision, previous: put.prev_kv && entryOf(put.prev_kv) }
  if (deletion) return { kind: 'delete', revision, deleted: deletion.deleted, previous: [] }
  if (range) {
    const { kvs, count, more } = range
    return { kind: 'range', revision, entries: kvs.map(entryOf), count, more }
  }
  if (!txn) throw new CallFailure('an empty result')
  const results = txn.responses.map(resultOf)
  return { kind: 'transaction', revision, succeeded: txn.succeeded, results }
}

/** Interns equal entries. A run keeps all answers, and an hour of them must fit into memory. */
const internedEntries = new Map<string, KeyValue>()

export function entryOf(received: Message<'KeyValue'>): KeyValue {
  const { create_revision: createRevision, mod_revision: modRevision, version } = received
  const [key, value] = [new Uint8Array(received.key), new Uint8Array(received.value)]
  const numbers = { createRevision, modRevision, version, leaseId: received.lease }
  const text = [latin1Decode(key), latin1Decode(value), ...Object.values(numbers)].join(' ')
  const entry = internedEntries.get(text) ?? { key, value, ...numbers }
  internedEntries.set(text, entry)
  return entry
}
