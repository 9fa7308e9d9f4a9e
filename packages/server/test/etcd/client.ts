/** Both ends of etcd's API for tests: a server in memory, and a client with `@grpc/grpc-js`. */
import {
  Client,
  type ClientDuplexStream,
  credentials,
  Metadata,
  type ServiceError,
} from '@grpc/grpc-js'
import type { ByteServer, RunningStore } from 'kontiki/internal/store/open-store/index.js'
import {
  openStoreMember,
  type StoreMemberSettings,
} from '../../../kontiki/src/store/open-store/open-store.ts'
import { type EtcdSettings, serveEtcd } from '../../src/etcd/index.ts'
import {
  decode,
  encode,
  type Given,
  type Message,
  type MessageName,
} from '../../src/etcd/protocol/messages.ts'

const same = (bytes: Buffer): Buffer => bytes

export interface EtcdServer {
  readonly server: ByteServer
  readonly store: RunningStore
  /** The port for clients. */
  readonly port: number
}

/** Opens the server `a`, or another one of a cluster. */
export async function openMember(
  settings: Partial<StoreMemberSettings> = {},
  etcd: Partial<EtcdSettings> = {},
): Promise<EtcdServer> {
  const place = { id: 'a', servers: { a: '127.0.0.1:0' } }
  const storage = settings.dataDir === undefined ? ({ storage: 'memory' } as const) : {}
  const member = await openStoreMember({ ...place, ...storage, ...settings })
  const port = await serveEtcd(member, {
    clients: [{ host: '127.0.0.1', port: 0 }],
    onError: (error) => {
      throw error
    },
    ...etcd,
  })
  return { server: member.server, store: member, port }
}

export function bytesOf(text: string): Uint8Array {
  return Buffer.from(text)
}

export function textOf(bytes: Uint8Array | undefined): string {
  return Buffer.from(bytes ?? []).toString()
}

function metadataOf(headers: Readonly<Record<string, string>>): Metadata {
  const metadata = new Metadata()
  for (const [name, value] of Object.entries(headers)) metadata.set(name, value)
  return metadata
}

export class EtcdClient {
  readonly #client: Client

  /** Connects to a local port, or to the URL of a Unix socket. */
  constructor(at: number | string, security = credentials.createInsecure()) {
    const target = typeof at === 'number' ? `127.0.0.1:${at}` : at
    this.#client = new Client(target, security)
  }

  close(): void {
    this.#client.close()
  }

  /**
   * Calls a method such as `KV/Put` with a request and a response of these types. The path of a
   * method in another package begins with a slash.
   */
  call<Request extends MessageName, Response extends MessageName>(
    method: string,
    [requestType, responseType]: readonly [Request, Response],
    request: Given<Request>,
    headers: Readonly<Record<string, string>> = {},
    signal?: AbortSignal,
  ): Promise<Message<Response>> {
    return new Promise((resolve, reject) => {
      const call = this.#client.makeUnaryRequest(
        method.startsWith('/') ? method : `/etcdserverpb.${method}`,
        same,
        same,
        Buffer.from(encode(requestType, request)),
        metadataOf(headers),
        (error: ServiceError | null, response?: Buffer) => {
          if (error === null) resolve(decode(responseType, response as Buffer))
          else reject(error)
        },
      )
      signal?.addEventListener('abort', () => call.cancel())
    })
  }

  /** Opens a stream such as `Watch/Watch`. */
  stream<Request extends MessageName, Response extends MessageName>(
    method: string,
    [requestType, responseType]: readonly [Request, Response],
    headers: Readonly<Record<string, string>> = {},
  ): EtcdStream<Request, Response> {
    const path = method.startsWith('/') ? method : `/etcdserverpb.${method}`
    const call = this.#client.makeBidiStreamRequest(path, same, same, metadataOf(headers))
    return new EtcdStream(call, requestType, responseType)
  }

  range(request: Given<'RangeRequest'>): Promise<Message<'RangeResponse'>> {
    return this.call('KV/Range', ['RangeRequest', 'RangeResponse'], request)
  }

  put(key: string, value: string, more: Given<'PutRequest'> = {}): Promise<Message<'PutResponse'>> {
    const request = { key: bytesOf(key), value: bytesOf(value), ...more }
    return this.call('KV/Put', ['PutRequest', 'PutResponse'], request)
  }

  delete(request: Given<'DeleteRangeRequest'>): Promise<Message<'DeleteRangeResponse'>> {
    return this.call('KV/DeleteRange', ['DeleteRangeRequest', 'DeleteRangeResponse'], request)
  }

  txn(request: Given<'TxnRequest'>): Promise<Message<'TxnResponse'>> {
    return this.call('KV/Txn', ['TxnRequest', 'TxnResponse'], request)
  }

  async members(): Promise<readonly Message<'Member'>[]> {
    const types = ['MemberListRequest', 'MemberListResponse'] as const
    return (await this.call('Cluster/MemberList', types, {})).members
  }

  /** Returns the id of the new member. */
  async addMember(url: string, isLearner = false): Promise<bigint> {
    const types = ['MemberAddRequest', 'MemberAddResponse'] as const
    const { member } = await this.call('Cluster/MemberAdd', types, { peerURLs: [url], isLearner })
    return member?.ID ?? 0n
  }

  changeMember(
    change: 'Remove' | 'Update' | 'Promote',
    ID: bigint,
    peerURLs: readonly string[] = [],
  ): Promise<Message<'MemberListResponse'>> {
    const types = ['MemberUpdateRequest', 'MemberListResponse'] as const
    return this.call(`Cluster/Member${change}`, types, { ID, peerURLs })
  }

  /** Returns the checksum of the history up to a revision. */
  async hash(revision: number): Promise<number> {
    const types = ['HashKVRequest', 'HashKVResponse'] as const
    return (await this.call('Maintenance/HashKV', types, { revision })).hash
  }

  /** Returns the file that `etcdctl snapshot save` would write. */
  async snapshot(): Promise<Buffer> {
    const stream = this.stream('Maintenance/Snapshot', ['SnapshotRequest', 'SnapshotResponse'])
    stream.send({})
    stream.end()
    const blobs: Uint8Array[] = []
    for (let next = await stream.next(); next !== null; next = await stream.next()) {
      blobs.push(next.blob)
    }
    return Buffer.concat(blobs)
  }

  compact(revision: number): Promise<Message<'CompactionResponse'>> {
    return this.call('KV/Compact', ['CompactionRequest', 'CompactionResponse'], { revision })
  }
}

export class EtcdStream<Request extends MessageName, Response extends MessageName> {
  readonly #call: ClientDuplexStream<Buffer, Buffer>
  readonly #requestType: Request
  readonly #responseType: Response
  readonly #responses: AsyncIterator<Buffer>

  constructor(
    call: ClientDuplexStream<Buffer, Buffer>,
    requestType: Request,
    responseType: Response,
  ) {
    this.#call = call
    this.#requestType = requestType
    this.#responseType = responseType
    this.#responses = call[Symbol.asyncIterator]()
    // Errors also reject `next`.
    call.on('error', () => {})
  }

  send(request: Given<Request>): void {
    this.#call.write(Buffer.from(encode(this.#requestType, request)))
  }

  /** Returns the next response, or null after the last one. */
  async next(): Promise<Message<Response> | null> {
    const { done, value } = await this.#responses.next()
    return done === true ? null : decode(this.#responseType, value)
  }

  /** Sends no more requests. */
  end(): void {
    this.#call.end()
  }

  cancel(): void {
    this.#call.cancel()
  }
}
