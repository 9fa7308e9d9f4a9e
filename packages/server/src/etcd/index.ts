/** etcd's API: the clients of etcd can use a member of a replicated store. */
import { once } from 'node:events'
import { lstatSync, rmSync } from 'node:fs'
import { connect } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { type GrpcServer, type GrpcServerOptions, openGrpcServer } from '@kontiki/grpc'
import { credentialsOf, type TlsSetting } from 'kontiki/internal/api/settings/index.js'
import type { HostAndPort } from 'kontiki/internal/base/server-address.js'
import { checkpointsFeature } from 'kontiki/internal/store/machine/index.js'
import type { RunningStore } from 'kontiki/internal/store/open-store/index.js'
import * as store from 'kontiki/internal/store/protocol/index.js'
import { type AllowedRequests, withHostAndOriginChecks } from './http/allowed.ts'
import { Gateway } from './http/gateway.ts'
import { httpListener } from './http/http.ts'
import { type CountedCalls, Metrics } from './http/metrics.ts'
import { monitoringConnectionSlots } from './http/monitoring.ts'
import { LongLivedCalls } from './long-lived-calls.ts'
import { authMethods } from './services/auth.ts'
import { EtcdBackend, type Methods } from './services/backend.ts'
import { clusterMethods } from './services/cluster.ts'
import { electionMethods } from './services/elections.ts'
import { type HashCheckOptions, HashComparison } from './services/hashes.ts'
import { keyValueMethods } from './services/key-values.ts'
import { leaseMethods } from './services/leases.ts'
import { statusMethods } from './services/status.ts'
import { watchMethods } from './services/watches.ts'

export type { CountedCalls } from './http/metrics.ts'
export { serveMonitoring } from './http/monitoring.ts'
export { isBolt } from './protocol/bbolt.ts'
export { kindOf, raisedAlarms } from './services/alarms.ts'
export { bcryptCosts, bcryptHashes, isBcrypt } from './services/bcrypt.ts'
export * from './services/ids.ts'
export { operationOf } from './services/key-values.ts'
export { EtcdSnapshot } from './services/snapshots.ts'
export { minorVersion, version as etcdVersion } from './services/status.ts'

/** Options of etcd's API, with etcd's defaults. Size and history limits also bind the member. */
export interface EtcdOptions extends HashCheckOptions {
  /** The URLs at which clients reach this member. Default: the addresses for clients. */
  readonly clientUrls?: readonly string[]
  /** The address at which this member reaches its own peer port. Default: the server's address. */
  readonly ownAddress?: string
  /** The paths of Unix sockets for clients. */
  readonly sockets?: readonly string[]
  /** Addresses and sockets for HTTP only. If there are any, `clients` serve only gRPC. */
  readonly httpOnly?: readonly (HostAndPort | string)[]
  /** Whether the JSON gateway is served. Default: true. */
  readonly hasGateway?: boolean
  readonly allowed?: AllowedRequests
  /** A connection that is silent for this time gets a ping. Default: 2 minutes. */
  readonly silentMs?: number
  /** Further addresses, which serve only metrics and the state of this member. */
  readonly metrics?: readonly (HostAndPort | string)[]
  /** TLS for the client, HTTP and metrics listeners. Default: the member's TLS. */
  readonly clientTls?: TlsSetting | undefined
  /** Whether the common name in a client's certificate identifies a user. Default: true. */
  readonly certifiesUsers?: boolean
  /** The addresses and sockets that are served without TLS. */
  readonly unencrypted?: readonly (HostAndPort | string)[]
  /** Interval at which idle watches report their progress. Default: 10 minutes. */
  readonly progressMs?: number
  /** How long changes can be read and watched. All of them are in memory. Default: 5 minutes. */
  readonly historyMs?: number
  /** The number of recent revisions that are kept even after `historyMs`. */
  readonly historyRevisions?: number
  /** Maximum size of the store. Default: 2 GiB, or less with little memory. */
  readonly quotaBytes?: number
  /** Whether a change of the members requires enough running members. Default: true. */
  readonly checksChanges?: boolean
  /** Maximum concurrent calls. Default: 65,536 per gRPC connection, no limit in the gateway. */
  readonly callsMax?: number
  /** Maximum number of watches on this server. Default: 250,000. */
  readonly watchesMax?: number
  /** Activates lease checkpoints, which cannot be turned off again. Default: false. */
  readonly hasCheckpoints?: boolean
  /** Maximum number of learners. Default: 1. */
  readonly learnersMax?: number
  /** Maximum size of a write request. Default: 1.5 MiB. */
  readonly requestBytesMax?: number
  /** Maximum number of operations in a transaction. Default: 128. */
  readonly operationsMax?: number
}

export interface EtcdSettings extends EtcdOptions {
  /** The addresses for clients. Port 0 selects a free one. */
  readonly clients: readonly HostAndPort[]
  /**
   * Whether the client address is the loopback default. If so, it is not published to the cluster,
   * `onReady` is called at once, and the member stays open if the port is not available.
   */
  readonly isDefault?: boolean
  /** The TLS files with which the member was opened. If set, clients need certificates. */
  readonly tls?: TlsSetting | undefined
  /** The map for the call counters, if `serveMonitoring` reports them too. */
  readonly calls?: CountedCalls
  /** Receives unexpected errors of the API. */
  readonly onError: (error: unknown) => void
  /** Receives a line about a request that was carried out only in part. */
  readonly onWarning?: (line: string) => void
  /** Called when the cluster serves requests, and has stored the URLs for clients. */
  readonly onReady?: (clientUrls: readonly string[]) => void
  /** Whether gRPC clients get no answer until `onReady`, so that they use other members. */
  readonly holdsClients?: boolean
  /** Registers a shutdown hook: `drain` refuses new clients and waits for the running calls. */
  readonly beforeStop?: (drain: () => Promise<void>) => void
}

const defaultProgressMs = 10 * 60 * 1000

/** The default limit of calls per connection. It is high: jetcd uses one call for each watch. */
const defaultCallsMax = 65_536

const catchUpPollMs = 20

/** How far a message may exceed the request limit before it is rejected without being read. */
const messageOverheadBytes = 512 * 1024

/**
 * Serves etcd's API on ports of its own, until the member closes. Resolves with the port at the
 * first of the addresses for clients. If a port is not available, the member is closed.
 */
export async function serveEtcd(member: RunningStore, settings: EtcdSettings): Promise<number> {
  const { callsMax, silentMs, httpOnly = [], allowed = {}, hasGateway = true, onError } = settings
  const { server } = member
  const etcd = backendOf(member, settings)
  const at = listenerOptionsFactory(member, settings)
  const endless = new LongLivedCalls()
  const methods = endless.track(methodsOf(etcd, settings))
  const counts = settings.calls ?? new Map()
  const measured = new Metrics(etcd, credentialsOf(settings.tls, server.id), counts)
  const messageBytesMax = (settings.requestBytesMax ?? store.requestBytesMax) + messageOverheadBytes
  const limits = { messageBytesMax, ...(callsMax && { callsMax }), ...(silentMs && { silentMs }) }
  const gateway = hasGateway ? new Gateway(methods, { ...limits, onError }) : undefined
  const http = withHostAndOriginChecks(allowed, httpListener(etcd, measured, gateway))
  let admitClients = (): void => {}
  const ready = new Promise<void>((resolve) => {
    admitClients = resolve
  })
  const places = member.connectionSlots
  const common = { counts, places, limits: { callsMax: defaultCallsMax, ...limits }, onError }
  const forClients = {
    ...common,
    methods,
    ...(httpOnly.length === 0 && { http }),
    ...(settings.holdsClients && { ready }),
  }
  const listeners: GrpcServer[] = []
  const open = async (place: HostAndPort | string, options: Omit<GrpcServerOptions, 'port'>) => {
    if (typeof place === 'string') await removeDeadSocket(place)
    const listener = await openGrpcServer({ ...options, ...at(place) })
    listeners.push(listener)
    return listener.port
  }
  server.on('closed', () => {
    for (const listener of listeners) void listener.close(0)
  })
  try {
    const listeningUrls: string[] = []
    for (const address of settings.clients) {
      listeningUrls.push(urlOf({ ...address, port: await open(address, forClients) }, etcd))
    }
    for (const path of settings.sockets ?? []) await open(path, forClients)
    for (const place of httpOnly) await open(place, { ...common, methods: {}, http })
    const ofClients = [...listeners]
    settings.beforeStop?.(async () => {
      const closed = ofClients.map((listener) => listener.close(etcd.timeoutMs))
      endless.end()
      await Promise.all(closed)
    })
    const forMetrics = {
      methods: {},
      places: monitoringConnectionSlots(),
      http: httpListener(etcd, measured),
    }
    for (const address of settings.metrics ?? []) await open(address, { ...common, ...forMetrics })
    const urls = settings.clientUrls ?? listeningUrls
    const becomeReady = async (): Promise<void> => {
      if (!(await etcd.publish(urls))) return
      if (settings.holdsClients && !(await becomesCurrent(member))) return
      settings.onReady?.(urls)
    }
    startBackgroundChecks(etcd, settings)
    becomeReady().catch(onError).finally(admitClients)
    return listeners[0]?.port ?? 0
  } catch (error) {
    if (!settings.isDefault) await server.close()
    throw error
  }
}

function startBackgroundChecks(etcd: EtcdBackend, settings: EtcdSettings): void {
  if (settings.hasCheckpoints) etcd.machine.features.want(checkpointsFeature)
  void new HashComparison(etcd, settings).run(settings.onError)
}

/** Returns the handlers of all gRPC methods, by their paths. */
export function methodsOf(etcd: EtcdBackend, settings: EtcdSettings): Methods {
  const {
    requestBytesMax = store.requestBytesMax,
    checksChanges = true,
    learnersMax = 1,
  } = settings
  const provesNames = credentialsOf(settings.tls)?.provesNames === true
  return {
    ...keyValueMethods(etcd, requestBytesMax),
    ...watchMethods(etcd, settings.progressMs || defaultProgressMs, settings.watchesMax),
    ...leaseMethods(etcd),
    ...electionMethods(etcd),
    ...authMethods(etcd),
    ...statusMethods(etcd),
    ...clusterMethods(etcd, { checksChanges, learnersMax, provesNames }, settings.onWarning),
  }
}

/** Resolves with true once the member is current, or with false if it closes first. */
async function becomesCurrent(member: RunningStore): Promise<boolean> {
  while (!member.closed.aborted && member.copy !== 'current') await delay(catchUpPollMs)
  return !member.closed.aborted
}

/**
 * A backend that reports its client URLs only to its own clients. For a client of another member, a
 * loopback URL would lead to the wrong host, and perhaps to another cluster.
 */
class UnpublishedBackend extends EtcdBackend {
  #urls: readonly string[] = []

  override clientUrlsOf(serverId: string): readonly string[] {
    return serverId === this.server.id ? this.#urls : super.clientUrlsOf(serverId)
  }

  override async publish(urls: readonly string[]): Promise<boolean> {
    this.#urls = urls
    return true
  }
}

/** Returns a function that builds the listener options for an address or a Unix socket. */
function listenerOptionsFactory(
  { server }: RunningStore,
  { tls, clientTls, unencrypted = [], onError }: EtcdSettings,
): (place: HostAndPort | string) => Omit<GrpcServerOptions, 'methods'> {
  const credentials = credentialsOf(clientTls ?? tls, server.id)
  // Watch the expiry of `clientTls` only. The member already watches its own certificate.
  if (credentials !== null && clientTls) server.on('closed', credentials.watchExpiry())
  if (credentials !== null) credentials.warn = (text) => onError(new Error(text))
  return (place) => {
    const where = typeof place === 'string' ? { port: 0, path: place } : place
    const isUnencrypted = unencrypted.some((one) => isDeepStrictEqual(one, place))
    if (credentials === null || isUnencrypted) return where
    const admits = credentials.admits.bind(credentials)
    const onTlsError = credentials.handshakeFailed.bind(credentials)
    return { ...where, tls: () => credentials.serverOptions, admits, onTlsError }
  }
}

/** Removes a Unix socket left by a killed server. Keeps a socket in use, and any other file. */
async function removeDeadSocket(path: string): Promise<void> {
  if (lstatSync(path, { throwIfNoEntry: false })?.isSocket() !== true) return
  const socket = connect({ path })
  await once(socket, 'connect').catch(({ code }: NodeJS.ErrnoException) => {
    if (code === 'ECONNREFUSED') rmSync(path)
  })
  socket.destroy()
}

/** Returns the client URL of a listener. A wildcard host is replaced by the member's own host. */
function urlOf({ host, port }: HostAndPort, { scheme, server }: EtcdBackend): string {
  const { address } = server
  const isEverywhere = host === '0.0.0.0' || host === '::'
  const known = host.includes(':') ? `[${host}]` : host
  return `${scheme}://${isEverywhere ? address.slice(0, address.lastIndexOf(':')) : known}:${port}`
}

export { createSqlMeter, reportRefusedTokens } from './http/sql-metrics.ts'
export type { Given, Message, MessageName } from './protocol/messages.ts'
export { decode, encode } from './protocol/messages.ts'

function backendOf(member: RunningStore, settings: EtcdSettings): EtcdBackend {
  const Backend = settings.isDefault ? UnpublishedBackend : EtcdBackend
  const etcd = new Backend(member, settings.tls, settings.operationsMax)
  etcd.certifiesUsers = settings.certifiesUsers ?? true
  etcd.ownAddress = settings.ownAddress ?? etcd.ownAddress
  etcd.ownQuotaBytes = settings.quotaBytes ?? Infinity
  return etcd
}
