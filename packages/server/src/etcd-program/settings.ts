/** Translates the flags of `kontiki-etcd` into the settings of the service, with warnings. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import {
  parseDuration,
  parseSize,
  parseSwitch,
  parseWholeNumber,
} from 'kontiki/internal/base/quantities.js'
import type { HostAndPort } from 'kontiki/internal/base/server-address.js'
import { bcryptCosts, type EtcdOptions } from '../etcd/index.ts'
import type { LogLevel } from '../service/log.ts'
import type { ServeSettings } from '../service/settings.ts'
import { flagValue, type GeneralFlag, hasEffect, isSwitch, unsupported } from './flag-table.ts'
import { isEncrypted, isOff, isOn, listOf, tlsFrom, tlsWarnings } from './tls.ts'

/** A larger request does not fit into a message between the servers. */
const largestRequestBytes = 2_000_000

/** The largest number of streams in HTTP/2, which is the default of etcd. */
const noStreamsMax = 2 ** 32 - 1

/** Returns what an operator should know about the flags. */
export function warnings(flags: ReadonlyMap<string, string>): string[] {
  const lines: string[] = []
  const ignored = [...flags.keys()].filter((name) => !hasEffect(name) && !(name in unsupported))
  if (ignored.length > 0) {
    lines.push(`without an effect: ${ignored.map((name) => `--${name}`).join(', ')}`)
  }
  for (const side of ['client', 'peer'] as const) {
    lines.push(...tlsWarnings(flags, side, listOf(flagValue(flags, `listen-${side}-urls`))))
  }
  if (listOf(flags.get('listen-peer-urls') ?? '').length > 1) {
    lines.push('the other servers can connect only to the URL in --initial-advertise-peer-urls')
  }
  if ((parseSize(flags.get('max-request-bytes') ?? '') ?? 0) > largestRequestBytes) {
    lines.push(`requests have at most ${largestRequestBytes} bytes, despite --max-request-bytes`)
  }
  return lines
}

export function settingsFrom(flags: ReadonlyMap<string, string>): ServeSettings {
  const given = (name: GeneralFlag): string => flagValue(flags, name)
  checkSwitches(flags)
  const addresses = (name: GeneralFlag): string[] => {
    const isTcp = (url: string): boolean => name !== 'listen-client-urls' || socketOf(url) === null
    return listOf(given(name))
      .filter(isTcp)
      .map((url) => addressOf(name, url))
  }
  const id = given('name')
  const dataDir = given('data-dir') || `${id}.etcd`
  if (existsSync(join(dataDir, 'member'))) {
    throw new Error(`${dataDir} has data of etcd itself; give its snapshot to kontiki restore`)
  }
  const state = given('initial-cluster-state')
  if (state !== 'new' && state !== 'existing') {
    throw new Error(`--initial-cluster-state must be new or existing; it is '${state}'`)
  }
  const [ownAddress = ''] = addresses('initial-advertise-peer-urls')
  const peerAddresses = addresses('listen-peer-urls')
  const listen = peerAddresses.find((one) => one === ownAddress) ?? peerAddresses[0] ?? ''
  if (listen !== ownAddress && peerAddresses.length > 1) {
    throw new Error('--listen-peer-urls must be one URL; http://0.0.0.0:2380 listens everywhere')
  }
  const electionTimeoutMs = timeoutOf('election-timeout', given('election-timeout'), 1)
  const heartbeatMs = timeoutOf('heartbeat-interval', given('heartbeat-interval'), 1)
  if (electionTimeoutMs < 5 * heartbeatMs) {
    throw new Error('--election-timeout must be at least 5 times --heartbeat-interval')
  }
  return {
    id,
    servers: serversFrom(given('initial-cluster'), id, ownAddress),
    dataDir,
    listen: listeningAddress(listen),
    // As in etcd, URLs with http:// ask for that.
    insecure: true,
    etcdListen: addresses('listen-client-urls').map(listeningAddress).join(','),
    tls: peerTlsFrom(flags, given),
    etcd: { ...optionsFrom(given, addresses), ...clientTlsFrom(flags, given) },
    ...loginsFrom(given),
    ...placesFrom(given),
    logFormat: given('log-format') === 'json' ? 'json' : 'text',
    logLevel: logLevelOf(given('log-level')),
    // With data, these have no effect.
    ...(state === 'new' ? { bootstrap: true } : { join: true }),
    electionTimeoutMs,
    heartbeatMs,
  }
}

/** Rejects unsupported flags, and a switch with an effect that is neither on nor off. */
function checkSwitches(flags: ReadonlyMap<string, string>): void {
  for (const [name, value] of flags) {
    if (hasEffect(name) && isSwitch(name) && parseSwitch(value) === null) {
      throw new Error(`--${name} must be true or false; it is '${value}'`)
    }
  }
  for (const [name, problem] of Object.entries(unsupported)) {
    if (isOn(flags, name)) throw new Error(`--${name} ${problem}`)
  }
}

function peerTlsFrom(
  flags: ReadonlyMap<string, string>,
  given: (name: GeneralFlag) => string,
): ServeSettings['tls'] {
  const own = listOf(given('listen-peer-urls'))
  const members = listOf(given('initial-cluster')).map((entry) => entry.replace(/^.*?=/, ''))
  const all = [...own, ...listOf(flags.get('initial-advertise-peer-urls')), ...members]
  const unencrypted = all.find((url) => !isEncrypted(url))
  if (unencrypted === undefined || !all.some(isEncrypted)) return tlsFrom(flags, 'peer', own)
  throw new Error(`all peer URLs must have https://, or none; one is '${unencrypted}'`)
}

function clientTlsFrom(
  flags: ReadonlyMap<string, string>,
  given: (name: GeneralFlag) => string,
): EtcdOptions {
  const urls = [...listOf(given('listen-client-urls')), ...listOf(given('listen-metrics-urls'))]
  const placeOf = (url: string): HostAndPort | string => {
    return socketOf(url) ?? partsOf(listeningAddress(addressOf('listen-client-urls', url)))
  }
  const unencrypted = urls.filter((url) => !isEncrypted(url)).map(placeOf)
  const both = urls.find((url) => {
    return isEncrypted(url) && unencrypted.some((one) => isDeepStrictEqual(one, placeOf(url)))
  })
  if (both !== undefined) throw new Error(`${both} is also listed without TLS; use two ports`)
  return { clientTls: tlsFrom(flags, 'client', urls), unencrypted }
}

function placesFrom(given: (name: GeneralFlag) => string): Partial<ServeSettings> {
  const [all, perAddress] = [given('clients-max'), given('clients-per-address')]
  return {
    ...(all && { clientsMax: numberOf('clients-max', all) }),
    ...(perAddress && { clientsPerAddress: numberOf('clients-per-address', perAddress) }),
  }
}

function loginsFrom(given: (name: GeneralFlag) => string): Partial<ServeSettings> {
  const authTokenTtl = timeoutOf('auth-token-ttl', given('auth-token-ttl'), 1000)
  if (given('bcrypt-cost') === '') return { authTokenTtl }
  const bcryptCost = numberOf('bcrypt-cost', given('bcrypt-cost'))
  const { min, max } = bcryptCosts
  if (bcryptCost >= min && bcryptCost <= max) return { authTokenTtl, bcryptCost }
  throw new Error(`--bcrypt-cost must be from ${min} to ${max}; it is ${bcryptCost}`)
}

function optionsFrom(
  given: (name: GeneralFlag) => string,
  addresses: (name: GeneralFlag) => string[],
): EtcdOptions {
  const quota = given('quota-backend-bytes')
  const hasCallsMax = !['', '0', `${noStreamsMax}`].includes(given('max-concurrent-streams'))
  const numberFrom = (name: GeneralFlag): number => numberOf(name, given(name))
  return {
    clientUrls: listOf(given('advertise-client-urls') || given('listen-client-urls')),
    sockets: listOf(given('listen-client-urls')).flatMap((url) => socketOf(url) ?? []),
    metrics: addresses('listen-metrics-urls').map((address) => partsOf(listeningAddress(address))),
    ...historyOf(given('auto-compaction-mode'), given('auto-compaction-retention')),
    ...(['', '0'].includes(quota) ? {} : { quotaBytes: bytesOf('quota-backend-bytes', quota) }),
    progressMs: durationOf(
      'watch-progress-notify-interval',
      given('watch-progress-notify-interval'),
    ),
    requestBytesMax: Math.min(
      bytesOf('max-request-bytes', given('max-request-bytes')),
      largestRequestBytes,
    ),
    checksChanges: !isOff(given('strict-reconfig-check')),
    ...(hasCallsMax && { callsMax: Math.min(numberFrom('max-concurrent-streams'), noStreamsMax) }),
    learnersMax: numberFrom('max-learners'),
    operationsMax: numberFrom('max-txn-ops'),
  }
}

/** Returns all servers as in `--servers` of `kontiki serve`. */
function serversFrom(cluster: string, id: string, ownAddress: string): string {
  if (cluster === '') return `${id}=${ownAddress}`
  const servers = new Map<string, string>()
  for (const entry of listOf(cluster)) {
    const [name = '', url = ''] = entry.split(/=(.*)/s)
    // etcdctl also lists the members that have not started, without a name.
    if (name === '') continue
    // A server can have several URLs. One of them is enough.
    if (!servers.has(name)) servers.set(name, addressOf('initial-cluster', url))
  }
  if (!servers.has(id)) {
    throw new Error(`--initial-cluster must contain this server (--name ${id}): ${cluster}`)
  }
  return [...servers].map(([name, address]) => `${name}=${address}`).join(',')
}

/** The longest path of a Unix socket on all systems. Node.js would truncate a longer one. */
const socketPathBytesMax = 103

/** Returns the path in the URL of a Unix socket; null for another URL. */
function socketOf(url: string): string | null {
  const path = /^unixs?:\/\/(.+)$/.exec(url)?.[1] ?? null
  if (path === null || Buffer.byteLength(path) <= socketPathBytesMax) return path
  throw new Error(`the path of a socket must have at most ${socketPathBytesMax} bytes: ${url}`)
}

/** Returns the `host:port` of a URL. */
export function addressOf(flag: string, url: string): string {
  const address = /^https?:\/\/([^/]+:\d+)\/?$/.exec(url)?.[1]
  if (address !== undefined) return address
  throw new Error(`--${flag} must have URLs such as http://10.0.0.1:2380; one is '${url}'`)
}

/** Clients of etcd expect IPv4 at `localhost`, and Node may select IPv6. */
function listeningAddress(address: string): string {
  return address.replace(/^localhost:/, '127.0.0.1:')
}

function partsOf(address: string): HostAndPort {
  const colon = address.lastIndexOf(':')
  const host = address.slice(0, colon).replace(/^\[(.*)\]$/, '$1')
  return { host, port: Number(address.slice(colon + 1)) }
}

function logLevelOf(text: string): LogLevel {
  if (/^(debug|info)$/i.test(text)) return 'info'
  if (/^warn(ing)?$/i.test(text)) return 'warn'
  if (/^(error|d?panic|fatal)$/i.test(text)) return 'error'
  throw new Error(`--log-level must be info, warn or error; it is '${text}'`)
}

function numberOf(flag: GeneralFlag, text: string): number {
  const value = parseWholeNumber(text) ?? 0
  if (value > 0) return value
  throw new Error(`--${flag} must be a whole number above 0; it is '${text}'`)
}

function bytesOf(flag: GeneralFlag, text: string): number {
  const bytes = parseSize(text) ?? 0
  if (bytes > 0) return bytes
  throw new Error(`--${flag} must be a size above 0, such as 64MiB or 1.5GB; it is '${text}'`)
}

/** Returns how much history is kept. A number counts hours or revisions, and 0 keeps all. */
function historyOf(mode: string, text: string): EtcdOptions {
  if (!['', 'periodic', 'revision'].includes(mode)) {
    throw new Error(`--auto-compaction-mode must be periodic or revision; it is '${mode}'`)
  }
  if (mode === 'revision' && (parseWholeNumber(text) ?? 0) > 0) {
    return { historyRevisions: numberOf('auto-compaction-retention', text) }
  }
  const ms = durationOf('auto-compaction-retention', text, 3_600_000)
  return { historyMs: ms === 0 ? Infinity : ms }
}

/** Returns milliseconds. Without `bareUnitMs`, a number other than 0 needs a unit. */
function durationOf(flag: GeneralFlag, text: string, bareUnitMs = Number.NaN): number {
  const ms = text === '0' ? 0 : parseDuration(text, bareUnitMs)
  if (ms !== null) return ms
  throw new Error(`--${flag} must be a time such as 10s or 1h30m; it is '${text}'`)
}

/** Returns the milliseconds of a flag that is a whole number in etcd, or of a time with a unit. */
function timeoutOf(flag: GeneralFlag, text: string, unitMs: number): number {
  const ms = (parseWholeNumber(text) ?? 0) * unitMs || (parseDuration(text, Number.NaN) ?? 0)
  if (ms >= 1) return ms
  throw new Error(`--${flag} must be a whole number above 0, or a time such as 2s; it is '${text}'`)
}
