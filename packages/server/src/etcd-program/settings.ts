/** Translates the flags of `kontiki-etcd` into the settings of the service, with warnings. */
import { isDeepStrictEqual } from 'node:util'
import {
  parseDuration,
  parseSize,
  parseSwitch,
  parseWholeNumber,
} from 'kontiki/internal/base/quantities.js'
import type { HostAndPort } from 'kontiki/internal/base/server-address.js'
import { formatAddress } from 'kontiki/internal/cluster/transport/index.js'
import { type EtcdOptions, memberNameProblem } from '../etcd/index.ts'
import type { LogLevel } from '../service/log.ts'
import { bindAddressOf, isPublic } from '../service/ports.ts'
import type { ServeSettings } from '../service/settings.ts'
import { adjustFlags } from './adjustments.ts'
import { classifyDirectory, hasData } from './data-directory.ts'
import {
  discoveryFlags,
  flagValue,
  type GeneralFlag,
  hasEffect,
  isSwitch,
  unsupported,
} from './flag-table.ts'
import { isEncrypted, isOff, isOn, listOf, tlsFrom, tlsWarnings } from './tls.ts'

/** The largest number of streams in HTTP/2, which is the default of etcd. */
const http2StreamsMax = 2 ** 32 - 1

/** Returns warnings about flags that are ignored, adjusted or unsafe. */
export function warnings(flags: ReadonlyMap<string, string>): string[] {
  const lines: string[] = []
  const ignored = [...flags.keys()].filter((name) => !hasEffect(name) && !(name in unsupported))
  if (ignored.length > 0) {
    lines.push(`without an effect: ${ignored.map((name) => `--${name}`).join(', ')}`)
  }
  for (const side of ['client', 'peer'] as const) {
    const forHttp = side === 'client' ? listOf(flags.get('listen-client-http-urls')) : []
    const urls = new Set([...listOf(flagValue(flags, `listen-${side}-urls`)), ...forHttp])
    lines.push(...tlsWarnings(flags, side, [...urls]))
  }
  if (new Set(listOf(flags.get('listen-peer-urls'))).size > 1) {
    lines.push('the other servers can connect only to one of --listen-peer-urls')
  }
  if (new Set(listOf(flags.get('initial-advertise-peer-urls'))).size > 1) {
    lines.push('a member has only one of --initial-advertise-peer-urls')
  }
  const lacksCertificate = (url: string) => !isEncrypted(url) || !isOn(flags, 'peer-cert-file')
  const advertised = listOf(flags.get('initial-advertise-peer-urls'))
  if (isOn(flags, 'set-member-localaddr') && advertised.some(lacksCertificate)) {
    lines.push('SetMemberLocalAddr has an effect only with https:// and --peer-cert-file')
  }
  if (/^jwt/i.test(flagValue(flags, 'auth-token'))) {
    lines.push('tokens are no JWTs, despite --auth-token; a new password of root revokes them')
  }
  if (!isDeepStrictEqual(logOutputsFrom(flags), requestedLogOutputs(flags))) {
    lines.push('files are not rotated, so their log goes to standard error')
  }
  return [...lines, ...adjustFlags(flags).warnings]
}

/** Returns the log targets. Files are not rotated here, so with rotation the log goes to stderr. */
export function logOutputsFrom(flags: ReadonlyMap<string, string>): string[] {
  const asked = requestedLogOutputs(flags)
  if (!isOn(flags, 'enable-log-rotation')) return asked
  return [...new Set(asked.map((one) => (one === 'stdout' ? one : 'stderr')))]
}

function requestedLogOutputs(flags: ReadonlyMap<string, string>): string[] {
  const asked = listOf(flagValue(flags, 'log-outputs'))
  const plain = (one: string): string => /^(?:\/dev\/)?(std(?:out|err))$/.exec(one)?.[1] ?? one
  const isUsual = (one: string): boolean => one === 'default' || one === 'systemd/journal'
  return [...new Set(asked.map((one) => (isUsual(one) ? 'stderr' : plain(one))))]
}

export function settingsFrom(all: ReadonlyMap<string, string>): ServeSettings {
  const id = flagValue(all, 'name')
  const dataDir = flagValue(all, 'data-dir') || `${id}.etcd`
  // As in etcd, the flags for a first start are ignored once the directory has data.
  const isIgnored = (name: string) => /^(initial-cluster|discovery)/.test(name) && hasData(dataDir)
  const flags = new Map([...adjustFlags(all).flags].filter(([name]) => !isIgnored(name)))
  const given = (name: GeneralFlag): string => flagValue(flags, name)
  checkSwitches(flags)
  checkName('name', id)
  const discovery = discoveryFlags.find((name) => isOn(flags, name))
  if (discovery !== undefined && classifyDirectory(dataDir) !== 'backup') {
    throw new Error(`--${discovery} is not supported; list the servers in --initial-cluster`)
  }
  const state = given('initial-cluster-state')
  if (state !== 'new' && state !== 'existing') {
    throw new Error(`--initial-cluster-state must be new or existing; it is '${state}'`)
  }
  const [ownAddress = ''] = addressesOf(flags, 'initial-advertise-peer-urls')
  const [listen = ''] = peerListeners(flags)
  const clients = endpointsOf('listen-client-urls', given).filter((one) => typeof one !== 'string')
  const electionTimeoutMs = timeoutOf('election-timeout', given('election-timeout'), 1)
  const heartbeatMs = timeoutOf('heartbeat-interval', given('heartbeat-interval'), 1)
  if (electionTimeoutMs < 5 * heartbeatMs) {
    throw new Error('--election-timeout must be at least 5 times --heartbeat-interval')
  }
  return {
    id,
    servers: serversFrom(flags, id, ownAddress),
    dataDir,
    listen,
    // As in etcd, an http:// URL is enough to allow connections without TLS.
    insecure: true,
    etcdListen: clients.map(({ host, port }) => formatAddress(host, port)).join(','),
    tls: peerTlsFrom(flags, given),
    etcd: {
      ...optionsFrom(given),
      ...httpOptionsFrom(given),
      ...clientTlsFrom(flags, given),
      ...featuresFrom(flags),
    },
    ...authSettingsFrom(given),
    ...connectionLimitsFrom(given),
    logFormat: given('log-format') === 'json' ? 'json' : 'text',
    logLevel: logLevelOf(given('log-level')),
    ...(state === 'new' ? { bootstrap: true } : { join: true }),
    electionTimeoutMs,
    adaptsTimeout: !flags.get('election-timeout'),
    campaignsEarly: !isOff(given('initial-election-tick-advance')),
    heartbeatMs,
  }
}

function addressesOf(flags: ReadonlyMap<string, string>, name: GeneralFlag): string[] {
  return listOf(flagValue(flags, name)).map((url) => addressOf(name, url))
}

/** Returns the addresses of `--initial-advertise-peer-urls`; none if the flag is not given. */
export function advertisedAddresses(flags: ReadonlyMap<string, string>): string[] {
  const name = 'initial-advertise-peer-urls'
  return flags.get(name) ? addressesOf(flags, name) : []
}

/**
 * Returns the addresses of `--listen-peer-urls`, the preferred one first. That is an address which
 * is also advertised, or else the only one that other hosts can reach.
 */
export function peerListeners(flags: ReadonlyMap<string, string>): string[] {
  const all = [...new Set(addressesOf(flags, 'listen-peer-urls').map(listeningAddress))]
  const advertised = addressesOf(flags, 'initial-advertise-peer-urls').map(listeningAddress)
  const reached = all.length === 1 ? all : all.filter(isPublic)
  const only = reached.length === 1 ? reached[0] : undefined
  const first = advertised.find((address) => all.includes(address)) ?? only
  if (first !== undefined) return [...new Set([first, ...all])]
  throw new Error('--listen-peer-urls must be one URL; http://0.0.0.0:2380 listens everywhere')
}

function checkName(flag: GeneralFlag, name: string): void {
  const problem = memberNameProblem(name)
  if (problem !== null) throw new Error(`--${flag} ${problem}`)
}

/** Rejects unsupported flags, and implemented boolean flags whose value is not a boolean. */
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
  const names = ['listen-client-urls', 'listen-client-http-urls', 'listen-metrics-urls'] as const
  const urls = names.flatMap((name) => listOf(given(name)))
  const unencrypted = urls
    .filter((url) => !isEncrypted(url))
    .map((url) => listeningEndpointOf(names[0], url))
  const both = urls.find((url) => {
    return (
      isEncrypted(url) &&
      unencrypted.some((one) => isDeepStrictEqual(one, listeningEndpointOf(names[0], url)))
    )
  })
  if (both !== undefined) throw new Error(`${both} is also listed without TLS; use two ports`)
  const certifiesUsers = isOn(flags, 'client-cert-auth')
  return { clientTls: tlsFrom(flags, 'client', urls), unencrypted, certifiesUsers }
}

function featuresFrom(flags: ReadonlyMap<string, string>): EtcdOptions {
  const everyMs = (name: GeneralFlag) => intervalOf(name, flagValue(flags, name)) || Infinity
  const hashCheckMs = Math.min(
    everyMs('corrupt-check-time'),
    isOn(flags, 'compact-hash-check-enabled') ? everyMs('compact-hash-check-time') : Infinity,
  )
  const hasCheckpoints =
    isOn(flags, 'enable-lease-checkpoint') || isOn(flags, 'enable-lease-checkpoint-persist')
  return {
    ...(hashCheckMs < Infinity && { hashCheckMs }),
    ...(isOn(flags, 'initial-corrupt-check') && { checksHashAtStart: true }),
    ...(hasCheckpoints && { hasCheckpoints }),
  }
}

function connectionLimitsFrom(given: (name: GeneralFlag) => string): Partial<ServeSettings> {
  const [all, perAddress] = [given('clients-max'), given('clients-per-address')]
  return {
    ...(all && { clientsMax: parseNumberFlag('clients-max', all) }),
    ...(perAddress && { clientsPerAddress: parseNumberFlag('clients-per-address', perAddress) }),
  }
}

function authSettingsFrom(given: (name: GeneralFlag) => string): Partial<ServeSettings> {
  const [type = '', ...options] = listOf(given('auth-token'))
  if (!/^(simple|jwt)$/i.test(type)) {
    throw new Error(`--auth-token must begin with simple or jwt; it has '${type}'`)
  }
  const isJwt = /^jwt$/i.test(type)
  const option = (name: string) => options.find((one) => one.startsWith(`${name}=`))?.split('=')[1]
  // In etcd, a public key without a private key turns off password logins.
  if (isJwt && option('pub-key') && !option('priv-key')) {
    throw new Error('--auth-token without priv-key is not supported: only members can issue tokens')
  }
  // As in etcd, 0 selects the default.
  const seconds = given('auth-token-ttl').replace(/^0$/, flagValue(new Map(), 'auth-token-ttl'))
  const authTokenTtl = isJwt
    ? timeoutOf('auth-token', option('ttl') || '5m', 1000)
    : timeoutOf('auth-token-ttl', seconds, 1000)
  const tokens = { authTokenTtl, renewsTokens: !isJwt }
  if (given('bcrypt-cost') === '') return tokens
  return { ...tokens, bcryptCost: parseNumberFlag('bcrypt-cost', given('bcrypt-cost')) }
}

function httpOptionsFrom(given: (name: GeneralFlag) => string): EtcdOptions {
  const httpOnly = endpointsOf('listen-client-http-urls', given)
  const ofGrpc = endpointsOf('listen-client-urls', given)
  if (httpOnly.some((place) => ofGrpc.some((one) => isDeepStrictEqual(one, place)))) {
    throw new Error('--listen-client-http-urls must not have a URL of --listen-client-urls')
  }
  return {
    httpOnly,
    metrics: endpointsOf('listen-metrics-urls', given),
    hasGateway: !isOff(given('enable-grpc-gateway')),
    allowed: { hosts: listOf(given('host-whitelist')), origins: listOf(given('cors')) },
  }
}

function optionsFrom(given: (name: GeneralFlag) => string): EtcdOptions {
  const quota = given('quota-backend-bytes')
  const hasCallsMax = !['', '0'].includes(given('max-concurrent-streams'))
  const numberFrom = (name: GeneralFlag): number => parseNumberFlag(name, given(name))
  return {
    clientUrls: [...new Set(listOf(given('advertise-client-urls') || given('listen-client-urls')))],
    sockets: endpointsOf('listen-client-urls', given).filter((one) => typeof one === 'string'),
    silentMs: intervalOf('grpc-keepalive-interval', given('grpc-keepalive-interval')) || Infinity,
    ...historyRetentionOf(given('auto-compaction-mode'), given('auto-compaction-retention')),
    ...(['', '0'].includes(quota) ? {} : { quotaBytes: bytesOf('quota-backend-bytes', quota) }),
    progressMs: intervalOf(
      'watch-progress-notify-interval',
      given('watch-progress-notify-interval'),
    ),
    requestBytesMax: bytesOf('max-request-bytes', given('max-request-bytes')),
    checksChanges: !isOff(given('strict-reconfig-check')),
    ...(hasCallsMax && {
      callsMax: Math.min(numberFrom('max-concurrent-streams'), http2StreamsMax),
    }),
    learnersMax: /^(0|-\d+)$/.test(given('max-learners')) ? 0 : numberFrom('max-learners'),
    operationsMax: given('max-txn-ops') === '0' ? 0 : numberFrom('max-txn-ops'),
  }
}

/** Returns each URL of `--initial-cluster` with its name. A member can have several URLs. */
export function initialMembers(
  flags: ReadonlyMap<string, string>,
): { readonly name: string; readonly address: string }[] {
  return listOf(flags.get('initial-cluster')).flatMap((entry) => {
    const [name = '', url = ''] = entry.split(/\s*=\s*(.*)/s)
    // etcdctl also lists the members that have not started, without a name.
    if (name === '') return []
    checkName('initial-cluster', name)
    return { name, address: addressOf('initial-cluster', url) }
  })
}

/** Returns all servers as in `--servers` of `kontiki serve`, each with its first address. */
function serversFrom(flags: ReadonlyMap<string, string>, id: string, ownAddress: string): string {
  const cluster = flagValue(flags, 'initial-cluster')
  if (cluster === '') return `${id}=${ownAddress}`
  const servers = new Map<string, string>()
  for (const { name, address } of initialMembers(flags)) {
    if (!servers.has(name)) servers.set(name, address)
  }
  if (!servers.has(id)) {
    throw new Error(`--initial-cluster must contain this server (--name ${id}): ${cluster}`)
  }
  return [...servers].map(([name, address]) => `${name}=${address}`).join(',')
}

/** Returns the addresses and Unix sockets of a flag, each of them once. */
function endpointsOf(
  name: GeneralFlag,
  given: (name: GeneralFlag) => string,
): (HostAndPort | string)[] {
  const places = listOf(given(name)).map((url) => listeningEndpointOf(name, url))
  return places.filter(
    (place, at) => places.findIndex((one) => isDeepStrictEqual(one, place)) === at,
  )
}

function listeningEndpointOf(flag: GeneralFlag, url: string): HostAndPort | string {
  return unixSocketPathOf(url) ?? splitHostAndPort(listeningAddress(addressOf(flag, url)))
}

/** The longest path of a Unix socket on all systems. Node.js would truncate a longer one. */
const socketPathBytesMax = 103

/** Returns the path in the URL of a Unix socket; null for another URL. */
function unixSocketPathOf(url: string): string | null {
  const path = /^unixs?:(?:\/\/)?(.+)$/.exec(url)?.[1] ?? null
  if (path === null || Buffer.byteLength(path) <= socketPathBytesMax) return path
  throw new Error(`the path of a socket must have at most ${socketPathBytesMax} bytes: ${url}`)
}

/** Returns the `host:port` of a URL. */
function addressOf(flag: string, url: string): string {
  const address = /^https?:\/\/([^/]+:\d+)\/?$/.exec(url)?.[1]
  if (address !== undefined) return address
  throw new Error(`--${flag} must have URLs such as http://10.0.0.1:2380; one is '${url}'`)
}

/**
 * Returns the address to bind. etcd clients expect IPv4 at `localhost`, where Node may select IPv6.
 * In etcd, `0.0.0.0` includes the IPv6 addresses.
 */
function listeningAddress(address: string): string {
  return bindAddressOf(
    address.replace(/^localhost:/, '127.0.0.1:').replace(/^0\.0\.0\.0:/, '[::]:'),
  )
}

function splitHostAndPort(address: string): HostAndPort {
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

function parseNumberFlag(flag: GeneralFlag, text: string): number {
  const value = parseWholeNumber(text) ?? 0
  if (value > 0) return value
  throw new Error(`--${flag} must be a whole number above 0; it is '${text}'`)
}

function bytesOf(flag: GeneralFlag, text: string): number {
  const bytes = parseSize(text) ?? 0
  if (bytes > 0) return bytes
  throw new Error(`--${flag} must be a size above 0, such as 64MiB or 1.5GB; it is '${text}'`)
}

/** Parses `--auto-compaction-retention`: hours or revisions, depending on `mode`. 0 keeps all. */
function historyRetentionOf(mode: string, text: string): EtcdOptions {
  if (!['', 'periodic', 'revision'].includes(mode)) {
    throw new Error(`--auto-compaction-mode must be periodic or revision; it is '${mode}'`)
  }
  // Keep all history by default. Unlike Infinity, a finite time still lets a full store compact.
  if (text === '') return { historyMs: Number.MAX_SAFE_INTEGER }
  if (mode === 'revision' && (parseWholeNumber(text) ?? 0) > 0) {
    return { historyRevisions: parseNumberFlag('auto-compaction-retention', text) }
  }
  const ms = durationOf('auto-compaction-retention', text, 3_600_000)
  return { historyMs: ms === 0 ? Infinity : ms }
}

/** Parses a duration into milliseconds. Without `bareUnitMs`, only 0 may omit the unit. */
function durationOf(flag: GeneralFlag, text: string, bareUnitMs = Number.NaN): number {
  const ms = /^[+-]?0$/.test(text) ? 0 : parseDuration(text, bareUnitMs)
  if (ms !== null) return ms
  throw new Error(`--${flag} must be a time such as 10s or 1h30m; it is '${text}'`)
}

/** Returns the milliseconds between repetitions. As in etcd, a negative time counts as 0. */
function intervalOf(flag: GeneralFlag, text: string): number {
  const isNegative = text.startsWith('-') && parseDuration(text.slice(1), 0) !== null
  return isNegative ? 0 : durationOf(flag, text)
}

/** Parses a timeout into milliseconds: a whole number of `unitMs`, or a time with a unit. */
function timeoutOf(flag: GeneralFlag, text: string, unitMs: number): number {
  const ms = (parseWholeNumber(text) ?? 0) * unitMs || (parseDuration(text, Number.NaN) ?? 0)
  if (ms >= 1) return ms
  throw new Error(`--${flag} must be a whole number above 0, or a time such as 2s; it is '${text}'`)
}
