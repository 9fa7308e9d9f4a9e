/** `connectStore`: a replicated store on other servers, such as those of `kontiki serve`. */
import { hostname } from 'node:os'
import { type Codec, jsonCodec } from '../state-machine/index.ts'
import type {
  HistoryPosition,
  KeyRange,
  KeyValue,
  PutRequest,
  StoreCommand,
  StoreQuery,
  StoreResult,
} from '../store/index.ts'
import { type ClientSettings, TcpClient } from './open-client.ts'
import {
  type ByteClient,
  bytesCodecs,
  type ProposeSettings,
  type QuerySettings,
} from './operations.ts'
import { Store } from './store.ts'
import {
  encoded,
  requestBytesMax,
  resultOf,
  StoreConnection,
  unexpected,
} from './store-connection.ts'
import { checkTelemetry, reportStore } from './telemetry.ts'

type ByteClientSettings = ClientSettings<Uint8Array, Uint8Array, Uint8Array, Uint8Array>

/** The settings of `connectStore`: those of `openClient`, and the codec for values. */
export type ConnectedStoreSettings<Value = unknown> = Omit<
  ByteClientSettings,
  'codecs' | 'session'
> & {
  /** Converts values to bytes and back. Default: JSON. */
  readonly values?: Codec<Value>
}

/**
 * Connects to a replicated store: to the servers of `kontiki serve`, or to programs with
 * `openStore`. The returned object works like that of `openStore`, but without a server in this
 * process. It connects when the first operation is started.
 *
 * @example
 * ```ts
 * const store = connectStore({ servers: '10.0.0.1:5001,10.0.0.2:5001,10.0.0.3:5001' })
 * await store.put('config/theme', 'dark')
 * await store.close()
 * ```
 */
export function connectStore<Value = unknown>(
  settings: ConnectedStoreSettings<Value>,
): Store<Value> {
  const { values = jsonCodec<Value>(), telemetry, ...others } = settings
  checkTelemetry(telemetry)
  const client = new StoreClient(others)
  reportStore(client, telemetry)
  return new Store(client, values)
}

/** A client of a cluster that can also wait for changes. */
export interface WatchingClient extends ByteClient {
  watch(query: Uint8Array, signal: AbortSignal): Promise<Uint8Array>
  close(): Promise<void>
}

/** The connection of a store that is on other servers. */
export abstract class RemoteConnection extends StoreConnection {
  readonly #client: WatchingClient
  /** Called with the revision from which a watch reports changes, at the next answer. */
  #beginnings: ((revision: number) => void)[] = []
  /** The lowest beginning that the requests need which were started after these watches. */
  #lowestNeeded = Promise.resolve(Infinity)

  constructor(client: WatchingClient) {
    super(client)
    this.#client = client
  }

  /**
   * Only the servers know the present revision. The first answer to this client after the call
   * decides, together with the requests that it has overtaken. So a watch reports the later changes
   * of this client, and everything that its later reads do not contain.
   */
  nextRevision(signal?: AbortSignal): Promise<number> {
    const first = new Promise<number>((resolve, reject) => {
      const unseen = this.seenRevision + 1
      this.#beginnings.push((revision) => resolve(Math.max(revision, unseen)))
      this.ready(signal === undefined ? {} : { signal }).catch(reject)
    })
    // The changes may never be read.
    first.catch(() => {})
    return first
  }

  async *changes<Item>(
    keys: KeyRange,
    fromRevision: number | Promise<number>,
    signal: AbortSignal | undefined,
    itemOf: (change: KeyValue) => Item,
  ): AsyncGenerator<Item, void> {
    const ended = this.endOf(signal)
    try {
      let from: HistoryPosition = { revision: await fromRevision, skip: 0 }
      for (;;) {
        ended.throwIfAborted()
        const answer = await this.#client.watch(encoded({ kind: 'changes', keys, from }), ended)
        const result = resultOf(answer, 'notApplied')
        if (result.kind !== 'changes') return unexpected(result)
        for (const change of result.changes) {
          yield itemOf(change)
          ended.throwIfAborted()
        }
        from = result.next
      }
    } catch (error) {
      // The client reports the end in its own words.
      ended.throwIfAborted()
      throw error
    }
  }

  override put(put: PutRequest, settings?: ProposeSettings): Promise<{ revision: number }> {
    return this.#followed(super.put(put, settings), 0)
  }

  override propose(command: StoreCommand, settings?: ProposeSettings): Promise<StoreResult> {
    return this.#followed(super.propose(command, settings), 0)
  }

  override ask(query: StoreQuery, settings?: QuerySettings): Promise<StoreResult> {
    return this.#followed(super.ask(query, settings), 1)
  }

  async close(): Promise<void> {
    this.ended('the store was closed')
    await this.#client.close()
  }

  protected override answered(revision: number, nextRevision: number): void {
    super.answered(revision, nextRevision)
    if (this.#beginnings.length === 0) return
    const beginnings = this.#beginnings.splice(0)
    void this.#lowestNeeded.then((lowest) => {
      for (const begin of beginnings) begin(Math.min(lowest, nextRevision))
    })
    this.#lowestNeeded = Promise.resolve(Infinity)
  }

  /** Watches without a beginning begin at most `offset` after the revision of this request. */
  #followed<Result extends StoreResult | { revision: number }>(
    request: Promise<Result>,
    offset: number,
  ): Promise<Result> {
    if (this.#beginnings.length === 0) return request
    const needed = request.then(
      (result) => ('revision' in result ? result.revision + offset : Infinity),
      () => Infinity,
    )
    this.#lowestNeeded = Promise.all([this.#lowestNeeded, needed]).then((both) => Math.min(...both))
    return request
  }
}

/** The connection of `connectStore`, over TCP. */
export class StoreClient extends RemoteConnection {
  readonly name: string = `${hostname()}:${process.pid}`

  constructor(settings: Omit<ByteClientSettings, 'codecs' | 'session'>) {
    const limits = { requestBytesMax, ...settings.limits }
    super(new TcpClient({ ...settings, limits, codecs: bytesCodecs } as ByteClientSettings))
    const { signal } = settings
    const end = (): void => this.ended('the store was closed')
    if (signal?.aborted === true) end()
    else signal?.addEventListener('abort', end, { once: true })
  }
}
