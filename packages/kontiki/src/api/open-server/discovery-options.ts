/**
 * The settings of a server without a list of servers: one that is alone, or one that discovers the
 * others. Its name and its address are not given, and are determined here.
 */
import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { BlockList, isIP } from 'node:net'
import { hostname, type NetworkInterfaceInfo, networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { checkNumber, checkSwitch, OptionError, shown } from '../../base/options.ts'
import {
  addressProblem,
  type HostAndPort,
  hostAndPort,
  isServerName,
  nameBytesMax,
  plainAddress,
} from '../../base/server-address.ts'
import {
  type DiscoveryPlan,
  defaultHandOverTimeoutMs,
  runningMs,
} from '../../cluster/discovery/index.ts'
import { directoryProblem, ReadOnlyDisk } from '../../cluster/disk/index.ts'
import { formatAddress } from '../../cluster/transport/index.ts'
import { identityName, storedName } from '../../consensus/storage/index.ts'
import { type AddressSource, addressSource, type DiscoverSetting } from '../runtime/index.ts'
import { crc32 } from '../settings/index.ts'

export interface DiscoverySettings {
  /**
   * Where the instances of the cluster are, in place of `servers`. They bootstrap a cluster or join
   * it by themselves, and the leader replaces members that are gone.
   */
  readonly discover?: DiscoverSetting | undefined
  /** With `discover`: the number of voters, from 1 to 9. Default: 3. The others are learners. */
  readonly size?: number | undefined
  /**
   * With `discover`: the address `host:port` at which the others reach this instance. Default:
   * `listen`, or the address of this host in the network of the others.
   */
  readonly advertise?: string | undefined
  /** With `discover`: a member that is silent for this time is replaced. Default: 10 s. */
  readonly replaceAfterMs?: number | undefined
  /**
   * With `discover`: the name of the cluster. A new instance never joins a cluster of another name.
   * Default: the full DNS name in `discover`; none for a list or a function.
   */
  readonly clusterName?: string | undefined
  /**
   * With `discover`: the longest time that `close` waits while the leader gives this instance's
   * vote to a learner. Default: 20 s.
   */
  readonly handOverTimeoutMs?: number | undefined
  /**
   * Accepts a port beyond loopback without `secret` or `tls`, where any host that reaches it has
   * full access. Also accepts a `secret` that is easy to guess, and a data directory that cannot be
   * closed to other users. By default, the server refuses to start in these cases.
   */
  readonly insecure?: boolean | undefined
}

/** The checked settings of discovery. */
export interface DiscoverySetup extends Pick<DiscoveryPlan, 'size' | 'replaceAfterMs'> {
  readonly handOverTimeoutMs: number
  /** The setting `clusterName`; '' if it is not set. */
  readonly clusterName: string
  readonly source: AddressSource
  readonly listen: HostAndPort
  readonly advertise: string | null
}

interface UncheckedSettings extends DiscoverySettings {
  readonly id?: unknown
  readonly servers?: unknown
  readonly listen?: unknown
  readonly bootstrap?: unknown
  readonly join?: unknown
  readonly joinToken?: unknown
  readonly clusterId?: unknown
}

const clusterSizeMax = 9

/** Whether the settings name no other server and no port. */
export function isAlone({
  id,
  servers,
  discover,
  listen,
  bootstrap,
  join,
}: UncheckedSettings): boolean {
  return [id, servers, discover, listen, bootstrap, join].every((one) => one === undefined)
}

/** Checks the discovery settings; null without `discover`. `isProtected`: TLS or a secret. */
export function discoverySetup(
  settings: UncheckedSettings,
  isProtected: boolean,
): DiscoverySetup | null {
  const { discover, size = 3, replaceAfterMs = 10_000, insecure } = settings
  const { clusterName, handOverTimeoutMs = defaultHandOverTimeoutMs } = settings
  checkSwitch('insecure', insecure)
  if (handOverTimeoutMs !== Infinity) checkNumber('handOverTimeoutMs', handOverTimeoutMs, 0)
  if (
    clusterName !== undefined &&
    !(typeof clusterName === 'string' && isServerName(clusterName))
  ) {
    const rule = `1 to ${nameBytesMax} bytes without spaces, commas and '='`
    throw new OptionError('clusterName', `must have ${rule}; it is ${shown(clusterName)}`)
  }
  if (discover === undefined) {
    // `discover` may be an unset environment variable. Do not silently run each instance alone.
    rejectIfSet(settings, ['size', 'advertise', 'replaceAfterMs', 'clusterName'], 'needs discover')
    if (isProtected && 'discover' in settings && isAlone(settings)) {
      const remedy = 'give it a value, or leave it out for a server that is alone'
      throw new OptionError('discover', `must not be undefined with secret or tls; ${remedy}`)
    }
    return null
  }
  // A removed member can return with its log. With a chosen `clusterId`, a later cluster could have
  // the same id, and accept the log of another.
  const withLists = ['servers', 'bootstrap', 'join', 'joinToken', 'clusterId'] as const
  rejectIfSet(settings, withLists, 'must not be set together with discover')
  if (!Number.isInteger(size) || size < 1 || size > clusterSizeMax) {
    throw new OptionError(
      'size',
      `must be a whole number from 1 to ${clusterSizeMax}; it is ${shown(size)}`,
    )
  }
  // Below `runningMs`, a removed member would still count as running, and be added back at once.
  if (replaceAfterMs !== Infinity) checkNumber('replaceAfterMs', replaceAfterMs, runningMs)
  const source = addressSource(discover)
  const listen = listenAddressOf(settings.listen, source)
  const advertise = settings.advertise === undefined ? null : plainAddress(`${settings.advertise}`)
  if (advertise !== null && isWildcard(parseHostAndPort('advertise', advertise, 1).host)) {
    throw new OptionError('advertise', `must be the address of one machine; it is ${advertise}`)
  }
  const timeouts = { replaceAfterMs, handOverTimeoutMs }
  return { source, size, ...timeouts, clusterName: clusterName ?? '', listen, advertise }
}

function rejectIfSet(
  settings: UncheckedSettings,
  names: readonly (keyof UncheckedSettings)[],
  problem: string,
): void {
  const name = names.find((one) => settings[one] !== undefined && settings[one] !== false)
  if (name !== undefined) throw new OptionError(name, problem)
}

function listenAddressOf(listen: unknown, { port }: AddressSource): HostAndPort {
  if (listen !== undefined) return parseHostAndPort('listen', String(listen), 0)
  if (port !== null) return { host: '', port }
  throw new OptionError('listen', 'must be given, because discover names no port')
}

function parseHostAndPort(option: string, address: string, portMin: number): HostAndPort {
  const parts = hostAndPort(address, portMin)
  if (parts !== null) return parts
  throw new OptionError(option, `must be an address; ${addressProblem(address)}`)
}

function isWildcard(host: string): boolean {
  return ['', '0.0.0.0', '::'].includes(host)
}

/** Returns the server name that a data directory stores, or a new unique name if it has none. */
export function ownName(dataDir: string | null): string {
  const files = [identityName, 'identity.copy']
  if (dataDir !== null && files.some((name) => existsSync(join(dataDir, name)))) {
    try {
      const name = storedName(new ReadOnlyDisk(dataDir), crc32)
      if (name !== null) return name
    } catch (error) {
      throw (error as { syscall?: string }).syscall ? directoryProblem(dataDir, error) : error
    }
  }
  const machine = /^[\w-]{1,40}/.exec(hostname())?.[0] ?? 'server'
  return `${machine}-${randomBytes(4).toString('hex')}`
}

/** Returns the settings that discovery needs. */
export function discoveryPlan(setup: DiscoverySetup): DiscoveryPlan {
  const { source, size, replaceAfterMs, handOverTimeoutMs, clusterName } = setup
  return {
    size,
    replaceAfterMs,
    handOverTimeoutMs,
    lookUp: (done) => void source.lookUp().then(done, done),
    names: () => ({ clusterName, dnsName: source.dnsName() }),
    ownAddresses: (listed, current) => {
      if (fixedAddress(setup) !== null) return []
      const { port } = hostAndPort(current) as HostAndPort
      return candidateOwnHosts(setup, listed).map((host) => formatAddress(host, port))
    },
  }
}

/** Returns the first guess at the address of this instance. Its port may still be 0. */
export async function ownAddress(setup: DiscoverySetup): Promise<string> {
  const fixed = fixedAddress(setup)
  if (fixed !== null) return fixed
  const [host = '127.0.0.1'] = candidateOwnHosts(setup, await setup.source.lookUp().catch(() => []))
  return formatAddress(host, setup.listen.port)
}

function fixedAddress({ listen, advertise }: DiscoverySetup): string | null {
  return advertise ?? (isWildcard(listen.host) ? null : formatAddress(listen.host, listen.port))
}

function candidateOwnHosts({ listen }: DiscoverySetup, listed: readonly string[]): string[] {
  const hosts = listed.map((address) => hostAndPort(address)?.host ?? '')
  const all = Object.values(networkInterfaces()).flatMap((some) => some ?? [])
  const usable = all.filter(({ family, scopeid }) => {
    return family === 'IPv4' || (listen.host !== '0.0.0.0' && !scopeid)
  })
  return rankHosts(usable, hosts)
}

/**
 * Orders the addresses of the network interfaces: first those in `hosts`, then those in the same
 * network as one of `hosts`, then those of the same IP version, then the rest. Loopback addresses
 * are left out unless one of `hosts` is on loopback.
 */
export function rankHosts(
  interfaces: readonly Pick<NetworkInterfaceInfo, 'address' | 'cidr' | 'internal'>[],
  hosts: readonly string[],
): string[] {
  const ips = hosts.map((host) => (host === 'localhost' ? '127.0.0.1' : host)).filter(isIP)
  const familyOf = (ip: string) => (isIP(ip) === 6 ? 'ipv6' : 'ipv4')
  const external = interfaces.filter(({ internal }) => !internal)
  const ranked = [
    ...interfaces.filter(({ address }) => ips.includes(address)),
    ...interfaces.filter(({ address, cidr }) => {
      const network = new BlockList()
      network.addSubnet(address, Number(cidr?.split('/')[1] ?? 32), familyOf(address))
      return ips.some((ip) => network.check(ip, familyOf(ip)))
    }),
    ...external.filter(({ address }) => familyOf(address) === familyOf(ips[0] ?? '')),
    ...external,
  ]
  return [...new Set(ranked.map(({ address }) => address))]
}
