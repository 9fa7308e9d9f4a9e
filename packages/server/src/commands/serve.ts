/**
 * `kontiki serve`: runs one server of the store in a process of its own. Each option can
 * also be set by an environment variable, which is convenient in containers.
 */
import { once } from 'node:events'
import { connect } from 'node:net'
import { setFlagsFromString } from 'node:v8'
import { Command, InvalidArgumentError, Option } from 'commander'
import { ApplyError, OptionError, type ServerStatus, type TlsSetting } from 'kontiki'
import { parseSwitch, unquoted } from 'kontiki/internal/base/quantities.js'
import { addressesIn, type HostAndPort, hostAndPort } from 'kontiki/internal/base/server-address.js'
import { isMigratedDirectory } from 'kontiki/internal/library/machine-record.js'
import { openStoreMember } from 'kontiki/internal/library/open-store.js'
import { credentialsOf } from 'kontiki/internal/library/options.js'
import type { ByteServer, StoreMember } from 'kontiki/internal/library/store-member.js'
import { defaultOptions } from 'kontiki/internal/raft'
import { defaultSnapshotOptions, type GivenSnapshotOptions } from 'kontiki/internal/server'
import {
  addressText,
  byteSize,
  duration,
  durationText,
  findStoreServer,
  listeningAddress,
  makeSwitch,
  placeInConfig,
  readServers,
  readSwitches,
  refuseBoth,
  requireNames,
  type Switch,
  serversOption,
  tlsOption,
  wholeNumber,
} from '../cli/arguments.ts'
import { reasonFor } from '../cli/errors.ts'
import {
  bcryptCosts,
  bcryptHashes,
  type CountedCalls,
  type EtcdOptions,
  minorVersion,
  serveEtcd,
  serveMonitoring,
} from '../etcd/index.ts'
import { audit } from '../service/audit.ts'
import {
  ElectionLines,
  type LogFormat,
  type LogLevel,
  logFormats,
  logLevels,
  ServerLog,
} from '../service/log.ts'
import { automaticTls } from './certs.ts'

interface ServeFlags
  extends Omit<ServeSettings, 'electionTimeoutMs' | 'heartbeatMs' | 'diskStallTimeoutMs'> {
  readonly electionTimeout: number
  readonly diskStallTimeout?: number
  /** The former name of `diskStallTimeout`. */
  readonly diskSilence?: number
  readonly heartbeat?: number
  readonly refill?: boolean
  readonly autoTls?: boolean
  readonly log: LogFormat
}

/**
 * The default of openServer: longer than a network round trip, even if the machine does other work.
 */
const defaultElectionTimeoutMs = 200

/** Several heartbeats fit into an election timeout, so that losing one does no harm. */
const heartbeatsPerTimeout = 5

/** The default of etcd. Other machines cannot reach it. */
const defaultEtcd = { host: '127.0.0.1', port: 2379 }
const defaultEtcdAddress = `${defaultEtcd.host}:${defaultEtcd.port}`

const mebi = 1024 * 1024

export function serveCommand(): Command {
  const command = new Command('serve').description(
    'Runs one server of a replicated store until SIGTERM or SIGINT. Every ' +
      'acknowledged change is on disk. See docs/guide/serve.md.',
  )
  const { bootstrap, join, rebuild, refill } = startSwitches()
  const insecure = makeSwitch(
    '--insecure',
    'let other machines connect without a certificate; each of them has full access',
    'KONTIKI_INSECURE',
  )
  const autoTls = makeSwitch(
    '--auto-tls',
    'encrypt without certificates, which proves no identity; clients use --tls unverified',
    'KONTIKI_AUTO_TLS',
  )
  const switches = [autoTls, insecure, bootstrap, join, rebuild, refill]
  const starting = switches.map(({ option }) => option)
  for (const option of [
    ...placeOptions(),
    ...starting,
    ...tuningOptions(),
    ...loginOptions(),
    ...reportingOptions(),
  ])
    command.addOption(option)
  command.hook('preAction', async () => {
    const { config } = command.opts<{ config?: string }>()
    if (config === undefined) return
    const { applyConfigFile } = await import('../cli/config-file.ts')
    applyConfigFile(command, config, switches)
  })
  return command.action(async () => {
    readSwitches(command, switches)
    preferJoin(command)
    refuseBoth(command, bootstrap, join)
    const options = command.opts<ServeFlags>()
    if (options.autoTls === true && options.tls !== undefined) {
      refuse(command, ['autoTls', 'tls'], 'use --tls or --auto-tls, not both')
    }
    const settings = settingsFrom(options)
    if (settings.heartbeatMs >= settings.electionTimeoutMs) {
      const problem = '--heartbeat must be below --election-timeout'
      refuse(command, ['heartbeat', 'electionTimeout'], problem)
    }
    await serve({ ...settings, placeOf: (name) => placeInConfig(command, name) }, options.log)
  })
}

/** Rejects options that contradict each other, with file and line if `--config` has set one. */
function refuse(command: Command, names: readonly string[], problem: string): never {
  const [place] = names.flatMap((name) => placeInConfig(command, name) ?? [])
  if (place === undefined) command.error(`error: ${problem}`)
  throw new Error(`${place}: ${problem}`)
}

/** Lets a new server join with the founders' file. The reverse could create a second cluster. */
function preferJoin(command: Command): void {
  if (command.getOptionValue('join') !== true || placeInConfig(command, 'join')) return
  if (placeInConfig(command, 'bootstrap')) command.setOptionValue('bootstrap', undefined)
}

/** The server's name, addresses and directory. */
function placeOptions(): Option[] {
  return [
    option('--config <file>', 'YAML file with any of the options below', 'KONTIKI_CONFIG'),
    option('--id <name>', 'name of this server in --servers', 'KONTIKI_ID')
      .argParser(unquoted)
      .makeOptionMandatory(),
    serversOption().makeOptionMandatory(),
    tlsOption(),
    option(
      '--data-dir <dir>',
      'directory for the data of this server alone',
      'KONTIKI_DATA_DIR',
    ).makeOptionMandatory(),
    option(
      '--listen <host:port>',
      'address to listen on (default: its own, or all if that is a host name)',
      'KONTIKI_LISTEN',
    ).argParser(addressText),
    option(
      '--etcd-listen <host:port,...>',
      `addresses for the clients of etcd, or off (default: ${defaultEtcdAddress}, if it is free)`,
      'KONTIKI_ETCD_LISTEN',
    ).argParser(etcdAddresses),
    option(
      '--page [host:port]',
      'show the cluster on a web page (default: a free port of 127.0.0.1; the log has the address)',
      'KONTIKI_PAGE',
    )
      .argParser(listeningAddress)
      .preset('127.0.0.1:0'),
    option(
      '--cluster-id <name>',
      'id of the cluster, the same on all servers; rejects servers with another one',
      'KONTIKI_CLUSTER_ID',
    ).argParser((text) => text.trim()),
    option(
      '--join-token <token>',
      'with --join: the token that kontiki member add has printed',
      'KONTIKI_JOIN_TOKEN',
    ).argParser(unquoted),
  ]
}

/** The options for a server without data, or with a damaged log. */
function startSwitches() {
  return {
    bootstrap: makeSwitch(
      '--bootstrap',
      'with an empty --data-dir: create a new cluster of all --servers',
      'KONTIKI_BOOTSTRAP',
    ),
    join: makeSwitch(
      '--join',
      'with an empty --data-dir: wait to be added to a cluster (kontiki member add); only this ' +
        'server has to be listed',
      'KONTIKI_JOIN',
    ),
    rebuild: makeSwitch(
      '--rebuild-from-peers',
      'with a damaged log: discard it, and copy it from the other servers; use it for one start',
      'KONTIKI_REBUILD_FROM_PEERS',
    ),
    refill: formerSwitch('--refill', '--rebuild-from-peers', 'KONTIKI_REFILL'),
  }
}

/** A switch that was renamed. Scripts may still use its former name. */
function formerSwitch(flag: string, present: string, variable: string): Switch {
  const former = makeSwitch(flag, `the former name of ${present}`, variable)
  former.option.hideHelp()
  return former
}

/** Timing, sizes and limits. */
function tuningOptions(): Option[] {
  return [
    option(
      '--election-timeout <time>',
      'T: elections start after T to 2T without a leader; the same on all servers',
      'KONTIKI_ELECTION_TIMEOUT',
    )
      .argParser(duration(50, 60_000))
      .default(defaultElectionTimeoutMs, durationText(defaultElectionTimeoutMs)),
    option(
      '--heartbeat <time>',
      'interval between heartbeats of the leader (default: a fifth of T)',
      'KONTIKI_HEARTBEAT',
    ).argParser(duration(5, 30_000)),
    option(
      '--lease-clock-drift <fraction>',
      'allow lease reads, if clock speeds differ by at most this fraction; the same on all servers',
      'KONTIKI_LEASE_CLOCK_DRIFT',
    ).argParser(fraction),
    option(
      '--disk-stall-timeout <time>',
      'a leader steps down if its disk completes no write for this time (default: 2T)',
      'KONTIKI_DISK_STALL_TIMEOUT',
    ).argParser(duration(50, 600_000)),
    option(
      '--disk-silence <time>',
      'the former name of --disk-stall-timeout',
      'KONTIKI_DISK_SILENCE',
    )
      .argParser(duration(50, 600_000))
      .hideHelp(),
    option('--segment-bytes <number>', 'size of each log file', 'KONTIKI_SEGMENT_BYTES').argParser(
      byteSize(16 * 1024, 1024 * mebi),
    ),
    option(
      '--reserve-bytes <number>',
      'size of a file that reserves space for a full disk (default: twice --segment-bytes)',
      'KONTIKI_RESERVE_BYTES',
    ).argParser(byteSize(0, 1024 * mebi)),
    option(
      '--snapshot-log-bytes <number>',
      'take a snapshot at the latest when the log has this size (default: 256 Mi)',
      'KONTIKI_SNAPSHOT_LOG_BYTES',
    ).argParser(byteSize(4 * 1024, 1024 * mebi)),
    option(
      '--quota-bytes <number>',
      'maximum size of all keys, values and their history, the same on all servers (default: ' +
        '2 Gi, or a quarter of the memory)',
      'KONTIKI_QUOTA_BYTES',
    ).argParser(byteSize(mebi, 1024 ** 4)),
    option(
      '--clients-max <number>',
      'maximum number of clients; at most half of the limit of open files (default: 4096)',
      'KONTIKI_CLIENTS_MAX',
    ).argParser(wholeNumber(1, 1_000_000)),
    option(
      '--clients-per-address <number>',
      'maximum number of clients from one address, such as a load balancer (default: three ' +
        'quarters of --clients-max)',
      'KONTIKI_CLIENTS_PER_ADDRESS',
    ).argParser(wholeNumber(1, 1_000_000)),
  ]
}

/** For a store with users. */
function loginOptions(): Option[] {
  return [
    option(
      '--auth-token-ttl <time>',
      "how long an unused token of etcd's API stays valid (default: 5m)",
      'KONTIKI_AUTH_TOKEN_TTL',
    ).argParser(duration(1000, 24 * 3_600_000)),
    option(
      '--bcrypt-cost <number>',
      'store new passwords with bcrypt, which etcd can check (default: scrypt)',
      'KONTIKI_BCRYPT_COST',
    ).argParser(wholeNumber(bcryptCosts.min, bcryptCosts.max)),
  ]
}

/** What the server reports about itself. */
function reportingOptions(): Option[] {
  return [
    option(
      '--metrics-listen <host:port>',
      'serve /metrics, /livez and /readyz at this address, without TLS',
      'KONTIKI_METRICS_LISTEN',
    ).argParser(addressText),
    option('--log <format>', 'format of the log; auto is text only on a terminal', 'KONTIKI_LOG')
      .choices(logFormats)
      .default('text'),
    option('--log-level <level>', 'lowest level that is logged', 'KONTIKI_LOG_LEVEL')
      .choices(Object.keys(logLevels))
      .default('info'),
  ]
}

function option(flags: string, what: string, variable: string): Option {
  return new Option(flags, what).env(variable)
}

function settingsFrom(given: ServeFlags): ServeSettings {
  const { electionTimeout, heartbeat, refill, diskSilence, autoTls, ...same } = given
  const { diskStallTimeout = diskSilence, ...others } = same
  const heartbeatMs = heartbeat ?? electionTimeout / heartbeatsPerTimeout
  const times = { electionTimeoutMs: electionTimeout, heartbeatMs }
  const former = refill === undefined ? {} : { rebuildFromPeers: refill }
  return {
    ...former,
    ...others,
    ...times,
    ...(autoTls === true ? { tls: automaticTls() } : {}),
    ...(diskStallTimeout === undefined ? {} : { diskStallTimeoutMs: diskStallTimeout }),
  }
}

function fraction(text: string): number {
  const [, number, percent] = /^([\d.]+(?:e-\d+)?)\s*(%?)$/i.exec(unquoted(text)) ?? []
  const value = Number(number) / (percent === '%' ? 100 : 1)
  if (value >= 0 && value < 1) return value
  throw new InvalidArgumentError('It must be a number from 0 to below 1, such as 0.01.')
}

/*
 * Running the server from start to shutdown. The library provides the server; this part handles the
 * process around it.
 */

export interface ServeSettings {
  readonly id: string
  /** A list of servers, or the path of a file with one. */
  readonly servers: string
  readonly dataDir: string
  readonly listen?: string
  readonly tls?: TlsSetting | undefined
  /** Allows other machines to connect without TLS. */
  readonly insecure?: boolean
  /** Addresses with commas between them, or `off`. Default: that of etcd, if it is free. */
  readonly etcdListen?: string
  /** Options of etcd's API that only the program `kontiki-etcd` has. */
  readonly etcd?: EtcdOptions
  /** Called when the cluster serves the clients of etcd. */
  readonly onReady?: () => void
  /** The process ends this time after the server was removed. Default: it continues. */
  readonly stopAfterRemovalMs?: number
  readonly page?: string
  readonly bootstrap?: boolean
  readonly join?: boolean
  readonly joinToken?: string
  readonly rebuildFromPeers?: boolean
  readonly clusterId?: string
  readonly electionTimeoutMs: number
  readonly heartbeatMs: number
  readonly leaseClockDrift?: number
  readonly diskStallTimeoutMs?: number
  readonly segmentBytes?: number
  readonly reserveBytes?: number
  readonly snapshotLogBytes?: number
  readonly quotaBytes?: number
  readonly clientsMax?: number
  readonly clientsPerAddress?: number
  readonly metricsListen?: string
  /** In milliseconds. */
  readonly authTokenTtl?: number
  readonly bcryptCost?: number
  readonly logLevel?: LogLevel
  /** Returns `file:line` for a setting from `--config`. */
  readonly placeOf?: (name: string) => string | undefined
}

/**
 * How long a shutdown may take, in addition to the leadership transfer. A hanging disk must not
 * keep the process alive.
 */
const stopTimeoutMs = 5000

/** Codes of library warnings that need no action: a first start, and the end of a problem. */
const goodNews: readonly string[] = ['WAITING', 'DISK_SPACE']

/**
 * Settings of the engine for servers; docs/internals/performance.md has their effect.
 *
 * The heap may grow to three times its size before its old part is collected. The engine also
 * counts the log and the store, which are outside of the heap, and would otherwise do this several
 * times a second under load.
 *
 * Node.js 20 optimizes a function only after thousands of calls. Functions that run once for many
 * requests would stay slow for minutes.
 */
const engineFlags = [
  '--heap-growing-percent=200',
  ...(process.versions.node.startsWith('20.') ? ['--interrupt-budget=20000'] : []),
]

function etcdAddresses(text: string): string {
  if (unquoted(text) !== '' && parseSwitch(text) === false) return 'off'
  if (text.includes(':')) return addressesIn(unquoted(text)).map(addressText).join(',')
  throw new InvalidArgumentError('give an address in the form host:port, or off.')
}

/** Starts the server, and resolves when it runs. The process ends on a signal or a failure. */
export async function serve(settings: ServeSettings, format: LogFormat): Promise<StoreMember> {
  const log = new ServerLog(format, settings.id, settings.logLevel)
  const shutdown = new Shutdown(log)
  for (const flag of engineFlags) setFlagsFromString(flag)
  try {
    const calls: CountedCalls = new Map()
    const member = await open(settings, calls, log)
    const { server } = member
    tell(server, log)
    shutdown.runs(server, settings)
    log.write('info', 'listening', listeningLine(settings, server), {
      address: settings.listen ?? server.address,
    })
    if (settings.page !== undefined) await openPage(settings.page, settings, member, log)
    // This is the last port, because an option may have selected its number for another one.
    if (settings.etcdListen === undefined) await openDefaultPort(member, settings, calls, log)
    return member
  } catch (error) {
    return shutdown.failed(inFlags(error, settings))
  }
}

/** Without its page, the server still works. */
async function openPage(
  address: string,
  { servers, tls }: ServeSettings,
  member: StoreMember,
  log: ServerLog,
): Promise<void> {
  try {
    const { openStorePage } = await import('../page/store.ts')
    const url = await openStorePage(address, member, readServers(servers), tls)
    log.write('info', 'page', `showing the cluster at ${url}`, { url })
  } catch (error) {
    log.write('warn', 'page', `there is no page: ${reasonFor(error)}`)
  }
}

async function open(
  settings: ServeSettings,
  calls: CountedCalls,
  log: ServerLog,
): Promise<StoreMember> {
  const { id, dataDir, electionTimeoutMs, heartbeatMs, leaseClockDrift } = settings
  const servers = readServers(settings.servers)
  requireNames(servers)
  const problem = encryptionProblem(settings, findStoreServer(servers, id).address)
  if (problem !== null) {
    // The release that wrote such a directory had no TLS, and its command line must still work.
    if (!isMigratedDirectory(dataDir)) throw new Error(problem)
    log.write('warn', 'flags', problem)
  }
  const member = await openStoreMember({
    id,
    servers: Object.fromEntries(servers.map((server) => [server.id, server.address])),
    dataDir,
    raft: {
      preVote: true,
      electionTimeoutMinMs: electionTimeoutMs,
      electionTimeoutMaxMs: 2 * electionTimeoutMs,
      heartbeatIntervalMs: heartbeatMs,
      leaseClockDriftMax: leaseClockDrift ?? null,
      diskStallTimeoutMs: settings.diskStallTimeoutMs ?? null,
      ...trailing(settings.snapshotLogBytes),
    },
    ...given('bootstrap', settings.bootstrap),
    ...given('snapshots', snapshotBounds(settings.snapshotLogBytes)),
    ...given('join', settings.join),
    joinToken: settings.joinToken,
    ...given('rebuild', settings.rebuildFromPeers),
    ...given('listen', settings.listen),
    tls: settings.tls,
    ...given('clusterId', settings.clusterId),
    ...given('segmentBytes', settings.segmentBytes),
    ...given('reserveBytes', settings.reserveBytes),
    ...given('historyMs', settings.etcd?.historyMs),
    ...given('historyRevisions', settings.etcd?.historyRevisions),
    ...given('quotaBytes', settings.quotaBytes ?? settings.etcd?.quotaBytes),
    ...given('requestBytesMax', settings.etcd?.requestBytesMax),
    connections: {
      ...given('clientsMax', settings.clientsMax),
      ...given('clientsPerAddressMax', settings.clientsPerAddress),
    },
  })
  prepareLogins(member, settings, log)
  await openPorts(member, settings, calls, log)
  return member
}

function prepareLogins({ guard }: StoreMember, settings: ServeSettings, log: ServerLog): void {
  guard.passwords.otherHashes = bcryptHashes(settings.bcryptCost)
  if (settings.authTokenTtl !== undefined) guard.tokens.ttlMs = settings.authTokenTtl
  audit(guard, log)
}

/** Opens the ports for the clients of etcd and for metrics. */
async function openPorts(
  member: StoreMember,
  settings: ServeSettings,
  calls: CountedCalls,
  log: ServerLog,
): Promise<void> {
  const { etcdListen, metricsListen, tls } = settings
  const common = { tls, calls }
  const partsOf = (address: string) => hostAndPort(address, 0) as HostAndPort
  if (etcdListen !== undefined && etcdListen !== 'off') {
    const clients = etcdListen.split(',').filter(Boolean).map(partsOf)
    const onError = (error: unknown): void => log.write('warn', 'etcd', reasonFor(error))
    const onReady = (urls: readonly string[]): void => {
      settings.onReady?.()
      readyForEtcd(log, urls.join(','))
    }
    await serveEtcd(member, { ...settings.etcd, ...common, clients, onError, onReady })
  }
  if (metricsListen !== undefined) {
    const onError = (error: unknown): void => log.write('warn', 'metrics', reasonFor(error))
    await serveMonitoring(member, { ...partsOf(metricsListen), ...common, onError })
  }
}

/**
 * Serves etcd's API at its default address, with the TLS of the server. The server continues
 * without it if the port is taken, so that it can run beside other servers or an etcd.
 */
async function openDefaultPort(
  member: StoreMember,
  { servers, tls }: ServeSettings,
  calls: CountedCalls,
  log: ServerLog,
): Promise<void> {
  const onError = (error: unknown): void => log.write('warn', 'etcd', reasonFor(error))
  const onReady = ([url = '']: readonly string[]): void => {
    log.write('info', 'etcdPort', `serving the clients of etcd at ${url}`, { url })
  }
  const warn = (problem: string): void => {
    const remedy = 'set --etcd-listen to another address, or to off'
    const line = `the clients of etcd are not served: ${defaultEtcdAddress} ${problem}; ${remedy}`
    log.write('warn', 'etcdPort', line)
  }
  // A listed server on this machine may start later.
  const isListed = readServers(servers).some((one) => one.address.endsWith(`:${defaultEtcd.port}`))
  if (isListed) return warn('has the port of a server in --servers')
  if (await acceptsConnections(defaultEtcd)) return warn('is in use')
  const clients = [defaultEtcd]
  try {
    await serveEtcd(member, { clients, isDefault: true, tls, calls, onError, onReady })
  } catch (error) {
    const { code, syscall } = error as NodeJS.ErrnoException
    if (syscall !== 'listen') throw error
    warn(code === 'EADDRINUSE' ? 'is in use' : `is not available (${code})`)
  }
}

/**
 * Whether a program listens at an address. On macOS and BSD, a server can bind 127.0.0.1 although
 * an etcd listens on all addresses, and would then receive its local clients.
 */
async function acceptsConnections(address: HostAndPort): Promise<boolean> {
  const socket = connect(address)
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(1000) })
    return true
  } catch {
    return false
  } finally {
    socket.destroy()
  }
}

/** Whether other machines may reach a `host:port`. */
export function isPublic(address: string): boolean {
  return !/^(localhost|127(\.\d+){3}|\[::1\]):\d+$/.test(address)
}

/** Returns the problem if other machines could connect without TLS, and that is not allowed. */
function encryptionProblem(settings: ServeSettings, ownAddress: string): string | null {
  const { listen = ownAddress, etcdListen, page, tls, insecure } = settings
  if (insecure === true) return null
  const forEtcd = etcdListen === undefined || etcdListen === 'off' ? [] : etcdListen.split(',')
  const exposed = [listen, ...forEtcd].find(isPublic)
  const otherwise = 'or --insecure in a network that you trust'
  const needsCertificates = credentialsOf(tls)?.serverOptions.requestCert === true
  if (!needsCertificates && exposed !== undefined) {
    const problem = `every machine that reaches ${exposed} would have full access`
    return `${problem}; use --tls (see kontiki certs), ${otherwise}`
  }
  if (tls === undefined && page !== undefined && isPublic(page)) {
    return `the page at ${page} would not be encrypted; use --tls, ${otherwise}`
  }
  return null
}

/** Logs what programs that start etcd wait for: `published`, `ready to serve`, `enabled`. */
function readyForEtcd(log: ServerLog, urls: string): void {
  log.write('info', 'published', `published the address for clients of etcd: ${urls}`, { urls })
  const version = `enabled capabilities for version ${minorVersion}`
  log.write('info', 'readyForEtcd', `ready to serve client requests; ${version} of etcd`)
}

/** The library's option names, and the flags of this program. */
const flags: Readonly<Record<string, string>> = {
  dataDir: '--data-dir',
  listen: '--listen',
  clusterId: '--cluster-id',
  joinToken: '--join-token',
  segmentBytes: '--segment-bytes',
  reserveBytes: '--reserve-bytes',
}

/** Returns an error about an option of the library as one about the flag of this program. */
function inFlags(error: unknown, { id, dataDir, placeOf }: ServeSettings): unknown {
  if (!(error instanceof OptionError)) return error
  if (error.option === 'bootstrap') {
    return new Error(
      `--bootstrap or --join must be given, since the data directory ${dataDir} of server ${id} ` +
        'is empty: --bootstrap creates a new cluster of the listed servers, --join waits to be ' +
        'added to an existing one; a server that has lost its data must join',
    )
  }
  const flag = flags[error.option]
  if (flag === undefined) return error
  const place = placeOf?.(error.option)
  const name = place === undefined ? flag : `${place}: ${flag.slice('--'.length)}`
  return new Error(`${name} ${error.problem}`)
}

/**
 * Returns the snapshot options for a log limit. The log size from which snapshots are taken must
 * not be above that limit.
 */
function snapshotBounds(logBytesMax: number | undefined): GivenSnapshotOptions | undefined {
  if (logBytesMax === undefined) return undefined
  return { logBytesMax, logBytesMin: Math.min(logBytesMax, defaultSnapshotOptions.logBytesMin) }
}

/** The part of the log that stays for slow followers is at most a quarter of the limit. */
function trailing(logBytesMax: number | undefined): { trailingBytesMax?: number } {
  if (logBytesMax === undefined) return {}
  const { trailingBytesMax } = defaultOptions
  return { trailingBytesMax: Math.min(trailingBytesMax, Math.floor(logBytesMax / 4)) }
}

function given<Name extends string, T>(name: Name, value: T | undefined): { [N in Name]?: T } {
  return (value === undefined ? {} : { [name]: value }) as { [N in Name]?: T }
}

function tell(server: ByteServer, log: ServerLog): void {
  const elections = new ElectionLines()
  server.on('role', (event) => {
    // The signal or failure that stopped the server is logged separately.
    if (event.role === 'stopped') return
    const line = elections.line(event, performance.now())
    if (line !== null) log.write(elections.isStuck ? 'warn' : 'info', 'role', line, event)
  })
  server.on('warning', ({ code, text }) => {
    log.write(goodNews.includes(code) ? 'info' : 'warn', 'warning', text, { code })
  })
  server.on('leader', ({ leaderId }) => {
    if (leaderId !== null) elections.leaderIsKnown()
  })
  server.on('removed', ({ index }) => {
    const line = `this server was removed from the cluster by entry ${index}, and can be stopped`
    log.write('info', 'removed', line, { index })
  })
  server.on('added', ({ index }) => {
    log.write('info', 'added', `this server was added to the cluster by entry ${index}`, { index })
  })
}

function listeningLine({ listen, dataDir }: ServeSettings, server: ByteServer): string {
  const { voters, part, cluster } = server.status()
  const known = listen === undefined ? '' : `, reachable at ${server.address}`
  const isFounding = cluster?.standing === 'founding'
  const size = isFounding ? 'bootstrapping a new cluster' : sizeText(voters.length, part)
  const where = `${listen ?? server.address}${known}`
  return `listening on ${where}: ${server.id}, ${size}, data in ${dataDir}`
}

function sizeText(voters: number, part: ServerStatus['part']): string {
  if (part === 'joining') return 'waiting to be added (kontiki member add)'
  if (part === 'removed') return 'removed from the cluster'
  if (part === 'learner') return `a learner in a cluster of ${voters} voters`
  return voters === 1 ? 'the only voter' : `one of ${voters} voters`
}

/** The end of the process: on a signal, after a failure, or after a removal. */
class Shutdown {
  readonly #log: ServerLog
  #server: ByteServer | null = null
  #stopTimeoutMs = stopTimeoutMs
  #isStopping = false

  constructor(log: ServerLog) {
    this.#log = log
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
      process.on(signal, () => void this.#stop(signal, { signal }))
    }
  }

  runs(server: ByteServer, { electionTimeoutMs, stopAfterRemovalMs }: ServeSettings): void {
    this.#server = server
    this.#stopTimeoutMs = stopTimeoutMs + 2 * electionTimeoutMs
    server.on('error', (error) => this.failed(error))
    server.on('removed', () => {
      if (stopAfterRemovalMs === undefined) return
      setTimeout(() => this.#isStopping || this.#stop('its removal'), stopAfterRemovalMs)
    })
    if (this.#isStopping) void this.#close()
  }

  failed(error: unknown): never {
    const cause = error instanceof ApplyError ? error.cause : error
    this.#log.write('error', 'failed', reasonFor(cause))
    process.exit(1)
  }

  /** Closes the server and exits with status 0. A second signal exits at once. */
  async #stop(cause: string, fields: { signal?: NodeJS.Signals } = {}): Promise<void> {
    if (this.#isStopping) process.exit(0)
    this.#isStopping = true
    this.#log.write('info', 'stopping', `stopping after ${cause}`, fields)
    setTimeout(() => {
      this.failed(new Error(`the disk has not answered for ${this.#stopTimeoutMs / 1000} s`))
    }, this.#stopTimeoutMs)
    // A server that is still being opened is closed as soon as it is open.
    if (this.#server !== null) await this.#close()
  }

  async #close(): Promise<void> {
    await this.#server?.close()
    process.exit(0)
  }
}
