/**
 * The settings of a server without a list of servers: one that is alone, or one that discovers the
 * others. Its name and its address are not given, and are determined here.
 */
import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { BlockList, isIP } from 'node:net'
import { hostname, type NetworkInterfaceInfo, networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { checkNumber, checkSwitch, OptionError, shown } from '../base/options.ts'
import {
  addressProblem,
  type HostAndPort,
  hostAndPort,
  plainAddress,
} from '../base/server-address.ts'
import { type DiscoveryPlan, runningMs } from '../discovery/index.ts'
import { directoryProblem, ReadOnlyDisk } from '../disk/index.ts'
import { identityName, storedName } from '../storage/index.ts'
import { formatAddress } from '../transport/index.ts'
import { type AddressSource, addressSource, type DiscoverSetting } from './look-up.ts'

export interface DiscoverySettings {
  /**
   * Where the instances of the cluster are, in place of `servers`. They found a cluster or join it
   * by themselves, and the leader replaces members that are gone. Beyond loopback this needs
   * `secret`, `tls` or `insecure`.
   */
  readonly discover?: DiscoverSetting | undefined
  /** With `discover`: the number of voters, from 1 to 9. Default: 3. The others are learners. */
  readonly size?: number | undefined
  /**
   * With `discover`: the address `host:port` at which the others reach this instance. Default:
   * `listen`, or the address of this machine in the network of the others.
   */
  readonly advertise?: string | undefined
  /** With `discover`: a member that is silent for this time is replaced. Default: 10 s. */
  readonly replaceAfterMs?: number | undefined
  /** Allows `discover` beyond loopback without `secret` or `tls`. Anybody can then join. */
  readonly insecure?: boolean | undefined
}

/** The checked settings of discovery. */
export interface DiscoverySetup extends Omit<DiscoveryPlan, 'lookUp'> {
  readonly source: AddressSource
  readonly listen: HostAndPort
  readonly advertise: string | null
}

interface Given extends DiscoverySettings {
  readonly id?: unknown
  readonly servers?: unknown
  readonly listen?: unknown
  readonly bootstrap?: unknown
  readonly join?: unknown
  readonly joinToken?: unknown
  readonly clusterId?: unknown
}

/** The address of a server without a port. The domain is reserved, and never has records. */
export const noAddress = 'alone.invalid:1'

const sizeMax = 9

/** Whether the settings name no other server and no port. */
export function isAlone({ id, servers, discover, listen, bootstrap, join }: Given): boolean {
  return [id, servers, discover, listen, bootstrap, join].every((one) => one === undefined)
}

/** Returns null without `discover`. `isProtected`: strangers cannot connect. */
export function discoverySetup(settings: Given, isProtected: boolean): DiscoverySetup | null {
  const { discover, size = 3, replaceAfterMs = 10_000, insecure } = settings
  checkSwitch('insecure', insecure)
  if (discover === undefined) {
    // A variable that is not set must not turn each instance into a cluster of its own.
    refuseAny(settings, ['size', 'advertise', 'replaceAfterMs'], 'needs discover')
    if (isProtected && 'discover' in settings && isAlone(settings)) {
      const remedy = 'give it a value, or leave it out for a server that is alone'
      throw new OptionError('discover', `must not be undefined with secret or tls; ${remedy}`)
    }
    return null
  }
  const withLists = ['servers', 'bootstrap', 'join', 'joinToken', 'clusterId'] as const
  refuseAny(settings, withLists, 'must not be set together with discover')
  if (!Number.isInteger(size) || size < 1 || size > sizeMax) {
    throw new OptionError(
      'size',
      `must be a whole number from 1 to ${sizeMax}; it is ${shown(size)}`,
    )
  }
  // After a shorter time, the leader would add the member again because of its last report.
  if (replaceAfterMs !== Infinity) checkNumber('replaceAfterMs', replaceAfterMs, runningMs)
  const source = addressSource(discover)
  const listen = listenOf(settings.listen, source)
  const advertise = settings.advertise === undefined ? null : plainAddress(`${settings.advertise}`)
  if (advertise !== null && isWildcard(parsed('advertise', advertise, 1).host)) {
    throw new OptionError('advertise', `must be the address of one machine; it is ${advertise}`)
  }
  if (!isLoopback(listen.host) && !isProtected && insecure !== true) {
    const problem = `every machine that reaches port ${listen.port} could join and read all data`
    throw new OptionError('discover', `needs secret, tls or insecure, because ${problem}`)
  }
  return { source, size, replaceAfterMs, listen, advertise }
}

function refuseAny(settings: Given, names: readonly (keyof Given)[], problem: string): void {
  const name = names.find((one) => settings[one] !== undefined && settings[one] !== false)
  if (name !== undefined) throw new OptionError(name, problem)
}

function listenOf(listen: unknown, { port }: AddressSource): HostAndPort {
  if (listen !== undefined) return parsed('listen', String(listen), 0)
  if (port !== null) return { host: '', port }
  throw new OptionError('listen', 'must be given, because discover names no port')
}

function parsed(option: string, address: string, portMin: number): HostAndPort {
  const parts = hostAndPort(address, portMin)
  if (parts !== null) return parts
  throw new OptionError(option, `must be an address; ${addressProblem(address)}`)
}

function isLoopback(host: string): boolean {
  return /^(localhost|127(\.\d+){3}|::1)$/.test(host)
}

function isWildcard(host: string): boolean {
  return ['', '0.0.0.0', '::'].includes(host)
}

/** Returns the name in a data directory. For a new one, it makes a unique name. */
export function ownName(dataDir: string | null): string {
  if (dataDir !== null && existsSync(join(dataDir, identityName))) {
    try {
      return storedName(new ReadOnlyDisk(dataDir), crc32) as string
    } catch (error) {
      throw (error as { syscall?: string }).syscall ? directoryProblem(dataDir, error) : error
    }
  }
  const machine = /^[\w-]{1,40}/.exec(hostname())?.[0] ?? 'server'
  return `${machine}-${randomBytes(4).toString('hex')}`
}

/** Returns the address at which the others reach this instance. Its port may still be 0. */
export async function ownAddress({ listen, advertise, source }: DiscoverySetup): Promise<string> {
  if (advertise !== null) return advertise
  if (!isWildcard(listen.host)) return formatAddress(listen.host, listen.port)
  const found = await source.lookUp().catch(() => [])
  const hosts = found.map((address) => hostAndPort(address)?.host ?? '')
  const all = Object.values(networkInterfaces()).flatMap((some) => some ?? [])
  const usable = all.filter(({ family, scopeid }) => {
    return family === 'IPv4' || (listen.host !== '0.0.0.0' && !scopeid)
  })
  return formatAddress(nearestHost(usable, hosts), listen.port)
}

/**
 * Selects the interface that is among the hosts, or in a network with one of them. Otherwise it
 * selects the first that leads to other machines.
 */
export function nearestHost(
  interfaces: readonly Pick<NetworkInterfaceInfo, 'address' | 'cidr' | 'internal'>[],
  hosts: readonly string[],
): string {
  const ips = hosts.map((host) => (host === 'localhost' ? '127.0.0.1' : host)).filter(isIP)
  const familyOf = (ip: string) => (isIP(ip) === 6 ? 'ipv6' : 'ipv4')
  const external = interfaces.filter(({ internal }) => !internal)
  const nearest =
    interfaces.find(({ address }) => ips.includes(address)) ??
    interfaces.find(({ address, cidr }) => {
      const network = new BlockList()
      network.addSubnet(address, Number(cidr?.split('/')[1] ?? 32), familyOf(address))
      return ips.some((ip) => network.check(ip, familyOf(ip)))
    }) ??
    external.find(({ address }) => familyOf(address) === familyOf(ips[0] ?? '')) ??
    external[0]
  return nearest?.address ?? '127.0.0.1'
}
