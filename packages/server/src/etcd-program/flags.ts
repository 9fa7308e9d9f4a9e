/**
 * `kontiki-etcd`: the command line of etcd. It takes etcd's flags and environment variables, and
 * runs the same server as `kontiki serve`. So it can replace the program `etcd` in scripts,
 * containers and tests. See docs/guide/etcd.md.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import {
  parseDuration,
  parseSize,
  parseSwitch,
  parseWholeNumber,
  unquoted,
} from 'kontiki/internal/base/quantities.js'
import type { HostAndPort } from 'kontiki/internal/base/server-address.js'
import { userPath } from 'kontiki/internal/disk'
import { complain, reasonFor } from '../cli/errors.ts'
import { bcryptCosts, type EtcdOptions, etcdVersion } from '../etcd/index.ts'
import { version } from '../kontiki.ts'
import { type LogLevel, ServerLog } from '../service/log.ts'
import type { ServeSettings } from '../service/settings.ts'
import { startMember } from './start.ts'
import { isEncrypted, isOff, isOn, listOf, tlsFlags, tlsFrom, tlsWarnings } from './tls.ts'

const program = 'kontiki-etcd'

const help = `Usage: ${program} [flags]

Runs one server of a replicated store for the clients of etcd. It takes the flags of etcd, and its
environment variables, such as ETCD_DATA_DIR for --data-dir. A flag takes precedence.

  --name default                  name of this server in --initial-cluster
  --data-dir NAME.etcd            directory for the data of this server alone
  --listen-client-urls URL,...    where clients connect, also unix://PATH (http://localhost:2379)
  --advertise-client-urls URL,... how clients reach this server (the same)
  --listen-peer-urls URL          where the other servers connect (http://localhost:2380)
  --initial-advertise-peer-urls URL  how the other servers reach this one (http://localhost:2380)
  --initial-cluster NAME=URL,...  all servers, for the first start (this server alone)
  --initial-cluster-state STATE   new, or existing after etcdctl member add (new)
  --strict-reconfig-check=BOOL    refuse changes of the members while too few run (true)
  --max-learners NUMBER           the largest number of learners (1)
  --heartbeat-interval MS         interval between heartbeats of the leader (100)
  --election-timeout MS           time without a leader until an election (1000)
  --auto-compaction-retention TIME  how long the history is kept; 0 keeps all (5m)
  --auto-compaction-mode MODE     periodic, or revision if the retention counts those (periodic)
  --quota-backend-bytes NUMBER    the largest size of the store (2 GiB or a quarter of the memory)
  --max-request-bytes NUMBER      the longest request (1572864)
  --max-txn-ops NUMBER            the largest number of operations in a transaction (128)
  --max-concurrent-streams NUMBER calls at a time on a connection (1024), and of all JSON clients
  --clients-max NUMBER            connections of clients; not a flag of etcd (4096)
  --clients-per-address NUMBER    those from one address; not a flag of etcd (three quarters)
  --listen-metrics-urls URL,...   further addresses for metrics and health checks
  --watch-progress-notify-interval TIME  how often idle watches report their progress (10m)
  --auth-token-ttl SECONDS        how long an unused token stays valid (300)
  --bcrypt-cost NUMBER            store new passwords with bcrypt, as etcd does (scrypt)
  --log-format FORMAT             console or json (console)
  --log-level LEVEL               info, warn or error; other levels are the nearest of these (info)
  --config-file PATH              a file in YAML, in place of all other flags and variables
  --version                       print the version

For clients at URLs with https:// or unixs:// (see docs/operations/tls.md):

  --cert-file PATH, --key-file PATH  the certificate of this server, and its key
  --trusted-ca-file PATH          require a certificate of these authorities
  --client-crl-file PATH          refuse these revoked certificates
  --client-cert-allowed-cn NAME,...  require one of these common names
  --client-cert-allowed-hostname HOST,...  require a certificate for one of these hosts
  --auto-tls                      encrypt without files; this proves no identity
  --cipher-suites NAME,...        the ciphers that are allowed
  --tls-min-version, --tls-max-version VERSION  TLS1.2 or TLS1.3 (both)

For the other servers: --peer-cert-file, --peer-key-file, --peer-trusted-ca-file, --peer-crl-file,
--peer-cert-allowed-cn, --peer-cert-allowed-hostname and --peer-auto-tls.

Most other flags of etcd are accepted, with a warning if they have no effect.
`

/** Wrong usage, which ends the program with status 2. */
class UsageError extends Error {
  override readonly name = 'UsageError'
}

/** The flags that this program uses, and their defaults. Those without one are ''. */
const defaults = {
  name: 'default',
  'data-dir': '',
  'listen-client-urls': 'http://localhost:2379',
  'advertise-client-urls': '',
  'listen-peer-urls': 'http://localhost:2380',
  'initial-advertise-peer-urls': 'http://localhost:2380',
  'initial-cluster': '',
  'initial-cluster-state': 'new',
  'strict-reconfig-check': 'true',
  'max-learners': '1',
  'heartbeat-interval': '100',
  'election-timeout': '1000',
  'auto-compaction-mode': 'periodic',
  'auto-compaction-retention': '5m',
  'quota-backend-bytes': '0',
  'max-request-bytes': '1572864',
  'max-txn-ops': '128',
  'max-concurrent-streams': '0',
  'clients-max': '',
  'clients-per-address': '',
  'listen-metrics-urls': '',
  'watch-progress-notify-interval': '10m',
  'auth-token-ttl': '300',
  'bcrypt-cost': '',
  'log-format': 'console',
  'log-level': 'info',
} as const

type UsedFlag = keyof typeof defaults

/** Flags that ask for something that this program cannot do, and what to do instead. */
const unsupported: Readonly<Record<string, string>> = {
  'force-new-cluster': 'is not supported; see kontiki recover --help',
  proxy: 'is not supported',
  discovery: 'is not supported; list the servers in --initial-cluster',
  'discovery-srv': 'is not supported; list the servers in --initial-cluster',
  'discovery-token': 'is not supported; list the servers in --initial-cluster',
  'peer-client-cert-file': 'is not supported; use one --peer-cert-file for both directions',
  'peer-client-key-file': 'is not supported; use one --peer-key-file for both directions',
}

/** A larger request does not fit into a message between the servers. */
const largestRequestBytes = 2_000_000

/** The largest number of streams in HTTP/2, which is the default of etcd. */
const noStreamsMax = 2 ** 32 - 1

/** Flags without an effect, because the purpose does not exist here or is always fulfilled. */
const withoutEffect = words(`
  wal-dir snapshot-count max-snapshots max-wals backend-bbolt-freelist-type
  backend-batch-interval backend-batch-limit
  grpc-keepalive-min-time grpc-keepalive-interval grpc-keepalive-timeout raft-read-timeout
  raft-write-timeout listen-client-http-urls initial-cluster-token discovery-fallback
  discovery-proxy discovery-srv-name discovery-endpoints discovery-dial-timeout
  discovery-request-timeout discovery-keepalive-time discovery-keepalive-timeout
  v2-deprecation self-signed-cert-validity client-cert-file client-key-file cors
  host-whitelist auth-token metrics logger log-outputs
  log-package-levels log-rotation-config-json distributed-tracing-address
  distributed-tracing-service-name distributed-tracing-instance-id
  distributed-tracing-sampling-rate proxy-failure-wait proxy-refresh-interval proxy-dial-timeout
  proxy-write-timeout proxy-read-timeout corrupt-check-time compact-hash-check-time enable-v2v3
  compaction-batch-limit compaction-sleep-interval downgrade-check-time warning-apply-duration
  warning-unary-request-duration bootstrap-defrag-threshold-megabytes
  snapshot-catchup-entries feature-gates peer-local-addr
`)

/** Flags that need no value. Like all programs in Go, etcd takes one only after `=`. */
const switches = words(`
  version help h initial-election-tick-advance socket-reuse-port socket-reuse-address
  enable-grpc-gateway strict-reconfig-check pre-vote enable-v2 enable-pprof enable-log-rotation
  debug initial-corrupt-check enable-lease-checkpoint enable-lease-checkpoint-persist
  compact-hash-check-enabled peer-skip-client-san-verification memory-mlock
  txn-mode-write-with-shared-buffer stop-grpc-service-on-defrag enable-distributed-tracing
  set-member-localaddr unsafe-no-fsync force-new-cluster client-cert-auth auto-tls
  peer-client-cert-auth peer-auto-tls
`)

function words(text: string): string[] {
  return text.trim().split(/\s+/)
}

const known = new Set([
  'config-file',
  ...Object.keys(defaults),
  ...Object.keys(unsupported),
  ...tlsFlags,
  ...withoutEffect,
  ...switches,
])

/** Runs the server. `args` are the flags. */
export async function main(args: readonly string[]): Promise<void> {
  process.on('uncaughtException', fail)
  try {
    const flags = flagsFrom(args, process.env)
    // Images set ETCD_VERSION to a version, which is no request to print it.
    if (parseSwitch(flags.get('version') ?? '') === true) {
      process.stdout.write(`etcd Version: ${etcdVersion}\nKontiki Version: ${version()}\n`)
    } else if (isOn(flags, 'help') || isOn(flags, 'h')) {
      process.stdout.write(help)
    } else {
      const path = flags.get('config-file')
      await (path ? startFromFile(path) : start(flags))
    }
  } catch (error) {
    fail(error)
  }
}

function fail(error: unknown): void {
  complain(program, reasonFor(error))
  if (error instanceof UsageError) complain(program, `see ${program} --help`)
  process.exit(error instanceof UsageError ? 2 : 1)
}

/** Adds file and line to an error that begins with a flag. */
async function startFromFile(path: string): Promise<void> {
  const flags = await flagsInFile(path)
  try {
    await start(flags)
  } catch (error) {
    const place = flags.places.get(/^--([\w-]+)/.exec(reasonFor(error))?.[1] ?? '')
    throw place === undefined ? error : new Error(`${place}: ${reasonFor(error).slice(2)}`)
  }
}

async function start(flags: ReadonlyMap<string, string>): Promise<void> {
  const settings = settingsFrom(flags)
  const log = new ServerLog(settings.logFormat, settings.id, settings.logLevel)
  for (const line of warnings(flags)) log.write('warn', 'flags', line)
  const [url] = listOf(flags.get('initial-advertise-peer-urls') ?? '')
  const advertised = url === undefined ? null : addressOf('initial-advertise-peer-urls', url)
  await startMember(settings, advertised)
}

/** Returns the given flags by their names. */
export function flagsFrom(
  args: readonly string[],
  environment: NodeJS.ProcessEnv,
): ReadonlyMap<string, string> {
  const given = [...variables(environment), ...parse(args)]
  return new Map(given.map(([name, value]) => [name, plainValue(name, value)]))
}

/** Returns a value in the one form that the other functions expect. */
function plainValue(name: string, given: string): string {
  if (/-(dir|file)$/.test(name)) return userPath(given)
  const value = unquoted(given)
  if (/-(state|mode|format)$/.test(name)) return value.toLowerCase()
  if (!name.endsWith('-urls') && name !== 'initial-cluster') return value
  return value.replace(/\b(https?|unixs?):\/\//gi, (scheme) => scheme.toLowerCase())
}

function parse(args: readonly string[]): Map<string, string> {
  const flags = new Map<string, string>()
  for (let at = 0; at < args.length; at++) {
    const arg = args[at] as string
    const match = /^--?([a-z][\w-]*)(?:=(.*))?$/s.exec(arg)
    if (match === null) throw new UsageError(`'${arg}' is not a flag`)
    const name = presentName(match[1] as string)
    if (!known.has(name)) throw new UsageError(`unknown flag --${match[1]}`)
    let value = match[2] ?? (switches.includes(name) ? 'true' : undefined)
    if (value === undefined) {
      at += 1
      value = args[at]
    }
    if (value === undefined) throw new UsageError(`--${name} needs a value`)
    flags.set(name, value)
  }
  return flags
}

/** Many flags lost this beginning in version 3.6 of etcd. */
function presentName(name: string): string {
  return name.replace(/^experimental-/, '')
}

/** Returns the flags in the environment. Those of other programs also begin with `ETCD_`. */
function variables(environment: NodeJS.ProcessEnv): Map<string, string> {
  const flags = new Map<string, string>()
  for (const [variable, value] of Object.entries(environment)) {
    if (!variable.startsWith('ETCD_') || value === undefined || value === '') continue
    const name = presentName(variable.slice('ETCD_'.length).toLowerCase().replaceAll('_', '-'))
    if (known.has(name)) flags.set(name, value)
  }
  return flags
}

interface FlagsInFile extends ReadonlyMap<string, string> {
  /** `file:line` of each flag. */
  readonly places: ReadonlyMap<string, string>
}

/** Returns the flags in a configuration file. As in etcd, unknown names are no error. */
export async function flagsInFile(path: string): Promise<FlagsInFile> {
  const { readEtcdFile } = await import('./config-file.ts')
  const flags = Object.assign(new Map<string, string>(), { places: new Map<string, string>() })
  for (const { name: written, value, place, isMap } of readEtcdFile(path)) {
    const name = presentName(written)
    if (isMap && name in defaults) throw new Error(`${place}: ${name} must be a single value`)
    flags.set(name, plainValue(name, value))
    flags.places.set(name, place)
  }
  return flags
}

/** Returns what an operator should know about the flags. */
export function warnings(flags: ReadonlyMap<string, string>): string[] {
  const lines: string[] = []
  const ignored = [...flags.keys()].filter((name) => {
    return !tlsFlags.includes(name) && !(name in defaults) && !(name in unsupported)
  })
  if (ignored.length > 0) {
    lines.push(`without an effect: ${ignored.map((name) => `--${name}`).join(', ')}`)
  }
  for (const side of ['client', 'peer'] as const) {
    const name = `listen-${side}-urls` as const
    lines.push(...tlsWarnings(flags, side, listOf(flags.get(name) || defaults[name])))
  }
  if (listOf(flags.get('listen-peer-urls') ?? '').length > 1) {
    lines.push('the other servers can connect only to the URL in --initial-advertise-peer-urls')
  }
  if ((parseSize(flags.get('max-request-bytes') ?? '') ?? 0) > largestRequestBytes) {
    lines.push(`requests have at most ${largestRequestBytes} bytes, despite --max-request-bytes`)
  }
  return lines
}

/** Translates the flags into the settings of the service. */
export function settingsFrom(flags: ReadonlyMap<string, string>): ServeSettings {
  const given = (name: UsedFlag): string => flags.get(name) || defaults[name]
  checkSwitches(flags)
  const addresses = (name: UsedFlag): string[] => {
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
    const hasEffect = name in defaults || tlsFlags.includes(name)
    if (hasEffect && switches.includes(name) && parseSwitch(value) === null) {
      throw new Error(`--${name} must be true or false; it is '${value}'`)
    }
  }
  for (const [name, problem] of Object.entries(unsupported)) {
    if (isOn(flags, name)) throw new Error(`--${name} ${problem}`)
  }
}

function peerTlsFrom(
  flags: ReadonlyMap<string, string>,
  given: (name: UsedFlag) => string,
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
  given: (name: UsedFlag) => string,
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

function placesFrom(given: (name: UsedFlag) => string): Partial<ServeSettings> {
  const [all, perAddress] = [given('clients-max'), given('clients-per-address')]
  return {
    ...(all && { clientsMax: numberOf('clients-max', all) }),
    ...(perAddress && { clientsPerAddress: numberOf('clients-per-address', perAddress) }),
  }
}

function loginsFrom(given: (name: UsedFlag) => string): Partial<ServeSettings> {
  const authTokenTtl = timeoutOf('auth-token-ttl', given('auth-token-ttl'), 1000)
  if (given('bcrypt-cost') === '') return { authTokenTtl }
  const bcryptCost = numberOf('bcrypt-cost', given('bcrypt-cost'))
  const { min, max } = bcryptCosts
  if (bcryptCost >= min && bcryptCost <= max) return { authTokenTtl, bcryptCost }
  throw new Error(`--bcrypt-cost must be from ${min} to ${max}; it is ${bcryptCost}`)
}

function optionsFrom(
  given: (name: UsedFlag) => string,
  addresses: (name: UsedFlag) => string[],
): EtcdOptions {
  const quota = given('quota-backend-bytes')
  const hasCallsMax = !['0', `${noStreamsMax}`].includes(given('max-concurrent-streams'))
  const numberFrom = (name: UsedFlag): number => numberOf(name, given(name))
  return {
    clientUrls: listOf(given('advertise-client-urls') || given('listen-client-urls')),
    sockets: listOf(given('listen-client-urls')).flatMap((url) => socketOf(url) ?? []),
    metrics: addresses('listen-metrics-urls').map((address) => partsOf(listeningAddress(address))),
    ...historyOf(given('auto-compaction-mode'), given('auto-compaction-retention')),
    ...(quota === '0' ? {} : { quotaBytes: bytesOf('quota-backend-bytes', quota) }),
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
function addressOf(flag: string, url: string): string {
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

function numberOf(flag: UsedFlag, text: string): number {
  const value = parseWholeNumber(text) ?? 0
  if (value > 0) return value
  throw new Error(`--${flag} must be a whole number above 0; it is '${text}'`)
}

function bytesOf(flag: UsedFlag, text: string): number {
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
function durationOf(flag: UsedFlag, text: string, bareUnitMs = Number.NaN): number {
  const ms = text === '0' ? 0 : parseDuration(text, bareUnitMs)
  if (ms !== null) return ms
  throw new Error(`--${flag} must be a time such as 10s or 1h30m; it is '${text}'`)
}

/** Returns the milliseconds of a flag that is a whole number in etcd, or of a time with a unit. */
function timeoutOf(flag: UsedFlag, text: string, unitMs: number): number {
  const ms = (parseWholeNumber(text) ?? 0) * unitMs || (parseDuration(text, Number.NaN) ?? 0)
  if (ms >= 1) return ms
  throw new Error(`--${flag} must be a whole number above 0, or a time such as 2s; it is '${text}'`)
}
