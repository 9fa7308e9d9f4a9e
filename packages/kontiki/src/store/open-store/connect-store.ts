/** `connectStore`: a replicated store on other servers, such as those of `kontiki serve`. */

import { hostname } from 'node:os'
import {
  type ByteClient,
  bytesCodecs,
  checkSignal,
  type QuerySettings,
  type WatchDone,
} from '../../api/calls/index.ts'
import { realTime } from '../../api/machines/index.ts'
import { type ClientSettings, TcpClient } from '../../api/open-client/index.ts'
import { checkTelemetry, withoutRequestSpans } from '../../api/runtime/index.ts'
import { parseSettings, warnOnce } from '../../api/settings/index.ts'
import { withoutUndefined } from '../../base/options.ts'
import { ownCopy } from '../../base/slab.ts'
import type { Cancel } from '../../consensus/client/index.ts'
import { type Codec, jsonCodec } from '../../consensus/state-machine/index.ts'
import type { WatchFlags } from '../../consensus/wire/index.ts'
import { asMember, watchAsMember } from '../access/index.ts'
import { type FeedUsage, StoreConnection, type StoreRuntime } from '../connection/index.ts'
import { checkValueCodec } from '../keys/index.ts'
import type { ChangesRequest } from '../machine/index.ts'
import { encoded, requestBytesMax, resultOf, unexpected } from '../protocol/index.ts'
import {
  ChangeFeeds,
  type ChangeReader,
  FeedReader,
  type ReaderSettings,
  RequestSlots,
  type WatchClass,
} from '../watches/index.ts'
import { checkMachines, type StoreMachines, type WithMachines, withMachines } from './machines.ts'
import { Store } from './store.ts'
import { addStoreTelemetry } from './telemetry.ts'

type ByteClientSettings = ClientSettings<Uint8Array, Uint8Array, Uint8Array, Uint8Array>

/** The settings of `connectStore`: those of `openClient`, and the codec for values. */
export type ConnectedStoreSettings<Value = unknown> = Omit<
  ByteClientSettings,
  'codecs' | 'session'
> & {
  /** Converts values to bytes and back. Default: JSON. */
  readonly values?: Codec<Value> | undefined
  /** The additional state machines that the members run. `store.machines` has their calls. */
  readonly machines?: StoreMachines | undefined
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
export function connectStore<Value = unknown, Machines extends StoreMachines = StoreMachines>(
  settings: ConnectedStoreSettings<Value> & { readonly machines: Machines },
): Store<Value> & WithMachines<Machines>
export function connectStore<Value = unknown>(settings: ConnectedStoreSettings<Value>): Store<Value>
export function connectStore<Value = unknown>(given: ConnectedStoreSettings<Value>): Store<Value> {
  const settings = parseSettings('connectStore', given)
  const { values = jsonCodec<Value>(), telemetry, machines, ...others } = settings
  checkValueCodec(values)
  checkMachines(machines)
  checkTelemetry(telemetry)
  const client = new StoreClient(others)
  addStoreTelemetry(client, telemetry)
  const { timeoutMs } = others
  if (timeoutMs !== undefined) client.timeoutMs = timeoutMs
  const time = { ...realTime(timeoutMs), leaderStatus: client.leaderStatus }
  const store = new Store(client, values)
  return withMachines(store, client.bytes, machines, timeoutMs, undefined, time, telemetry)
}

/** A client of a cluster that can also wait for changes. */
export interface WatchingClient extends ByteClient {
  watch(query: Uint8Array, flags: WatchFlags, done: WatchDone): Cancel
  close(): Promise<void>
}

/** Wraps a client on a data directory's socket, so that its requests have a member's rights. */
export function withMemberRights(client: WatchingClient): WatchingClient {
  // Whether access control is on is unknown here, so a request names its sender only once refused.
  const access = { isEnabled: false }
  return {
    ...asMember(client, access),
    watch: (query, flags, done) => watchAsMember(client, query, flags, done),
    close: () => client.close(),
  }
}

const flagsOf: Readonly<Record<WatchClass, WatchFlags>> = {
  new: { isFirst: true },
  established: {},
  urgent: { isUrgent: true },
}

/** The answers to this many queries for earlier changes fit into a connection's send buffer. */
const catchUpsMax = 16

/** The connection of a store that is on other servers. */
export abstract class RemoteConnection extends StoreConnection {
  readonly #client: WatchingClient
  readonly #catchUpSlots = new RequestSlots(catchUpsMax)
  readonly #feeds = new ChangeFeeds({
    // The request may wait for long, and must not keep the slab in which it was encoded.
    watch: (query, watchClass, done) => {
      return this.#client.watch(ownCopy(encoded(query)), flagsOf[watchClass], done)
    },
    catchUp: (query, signal) => {
      const settings = { consistency: 'stale', timeoutMs: Infinity, signal } as const
      const read = () => withoutRequestSpans(() => this.#client.query(encoded(query), settings))
      return this.#catchUpSlots.run(signal, read)
    },
    recover: (query, error, signal) => this.recoverChanges(query, error, signal),
    decode: (answer) => {
      const result = resultOf(answer, 'notApplied')
      if (result.kind !== 'changes') return unexpected(result)
      if (this.seenRevision > 0) this.answered(result.revision)
      return result
    },
  })

  constructor(client: WatchingClient, runtime?: StoreRuntime) {
    super(client, runtime)
    this.#client = client
  }

  openReader(settings: ReaderSettings): ChangeReader {
    return new FeedReader(this.watches, this.#feeds, settings)
  }

  override get feedUsage(): FeedUsage {
    const feeds = this.#feeds
    return {
      readers: this.watches.openReaders.size,
      feeds: feeds.size,
      cachedBytes: feeds.cache.bytes,
    }
  }

  override get pendingSlots(): number {
    return super.pendingSlots + this.#catchUpSlots.pendingCount
  }

  /** Gets the changes of a failed request in another way, or rejects with its error. */
  protected recoverChanges(
    _query: ChangesRequest,
    error: unknown,
    _signal: AbortSignal,
  ): Promise<Uint8Array> {
    return Promise.reject(error)
  }

  protected disconnect(): Promise<void> {
    return this.#client.close()
  }
}

const noLeaderWarningMs = 10_000

/** The connection of `connectStore`, over TCP. */
export class StoreClient extends RemoteConnection {
  readonly name: string = `${hostname()}:${process.pid}`
  #revisionCheck: Promise<void> | null = null

  constructor(given: Omit<ByteClientSettings, 'codecs' | 'session'>) {
    const { signal, ...settings } = given
    checkSignal(signal)
    const limits = { requestBytesMax, ...withoutUndefined(settings.limits) }
    const all = { ...settings, limits, codecs: bytesCodecs } as ByteClientSettings
    const client = new TcpClient(all, (isOtherCluster, core) => {
      if (isOtherCluster) this.clusterReplaced()
      else if (this.seenRevision > 0) this.#revisionCheck ??= this.#checkRevision(core)
    })
    super(settings.dataDir === undefined ? client : withMemberRights(client))
    this.leaderContact = client
    this.leaderStatus = async () => {
      const leader = client.connectedLeader
      return leader === null ? null : client.statusAt(leader, { timeoutMs: 1000 }).catch(() => null)
    }
    this.closeWith(signal)
  }

  /** Notices a new cluster that has the ids of the former one, if its revision is lower. */
  async #checkRevision(core: { expireSession(): void }): Promise<void> {
    const { history, seenRevision } = this
    const stats = await this.askQuietly({ kind: 'stats' }, { timeoutMs: Infinity }).catch(() => {})
    this.#revisionCheck = null
    if (history.aborted || stats?.kind !== 'stats' || stats.revision >= seenRevision) return
    core.expireSession()
    this.clusterReplaced()
  }

  /** Warns after a while, because a wrong address would make the program hang and print nothing. */
  override async ready(settings: QuerySettings): Promise<void> {
    const cancel = this.runtime.after(noLeaderWarningMs, () => {
      const advice = 'check that a majority of the servers runs, and check their addresses'
      warnOnce('KONTIKI_NO_LEADER', `ready() is still waiting for a leader; ${advice}`)
    })
    await super.ready(settings).finally(cancel)
  }
}
