/** Turns the setting `discover` into a function that returns the addresses of the instances. */

import { isIP } from 'node:net'
import { OptionError, shown } from '../../base/options.ts'
import { isError } from '../../base/realms.ts'
import {
  addressesIn,
  addressProblem,
  hostAndPort,
  plainAddress,
  quoted,
} from '../../base/server-address.ts'
import { addressesMax } from '../../cluster/discovery/index.ts'
import { resolveTarget } from './look-up-dns.ts'

/**
 * Where the instances of a cluster are:
 *
 * - `'dns://name:port'`: at the A and AAAA records of the name;
 * - `'dns://name'`: at its SRV records;
 * - `'dns://server:53/name:port'`: the same, from another name server than that of the system;
 * - a list of `host:port`, or a function that returns one.
 */
export type DiscoverSetting =
  | string
  | readonly string[]
  | (() => readonly string[] | Promise<readonly string[]>)

export interface AddressSource {
  /** The name of the source in error messages. */
  readonly name: string
  /** The port of all instances; null if the setting has no common port. */
  readonly port: number | null
  /** Returns the DNS name, in full once a look-up has completed it; '' for a list or function. */
  dnsName(): string
  /** Rejects with a one-line error, at the latest after five seconds. */
  lookUp(): Promise<readonly string[]>
}

const lookUpTimeoutMs = 5000

/** Throws an {@link OptionError} if the setting is invalid. */
export function addressSource(setting: DiscoverSetting): AddressSource {
  if (typeof setting === 'function') return timeLimitedSource('discover', null, setting)
  const text = typeof setting === 'string' ? setting.trim() : ''
  if (/^dns:/i.test(text)) return dnsSource(text)
  try {
    const addresses = checkedAddresses(typeof setting === 'string' ? addressesIn(text) : setting)
    if (addresses.length === 0) throw new Error('it is empty')
    return timeLimitedSource('discover', null, () => addresses)
  } catch (error) {
    throw discoverError((error as Error).message)
  }
}

function discoverError(problem: string): OptionError {
  const forms = 'dns://name:port, a list of host:port, or a function that returns one'
  return new OptionError('discover', `must be ${forms}; ${problem}`)
}

function checkedAddresses(list: unknown): string[] {
  if (!Array.isArray(list)) throw new Error(`${shown(list)} is no list`)
  const addresses = [...new Set(list.map((one) => plainAddress(String(one))))]
  if (addresses.length > addressesMax) throw new Error(`more than ${addressesMax} addresses`)
  const wrong = addresses.find((address) => hostAndPort(address) === null)
  if (wrong !== undefined) throw new Error(addressProblem(wrong) ?? `${quoted(wrong)} is invalid`)
  return addresses
}

function timeLimitedSource(name: string, port: number | null, find: () => unknown): AddressSource {
  const lookUp = async (): Promise<readonly string[]> => {
    let timer: NodeJS.Timeout | undefined
    const late = new Promise((_, reject) => {
      const error = new Error(`no answer within ${lookUpTimeoutMs / 1000} s`)
      timer = setTimeout(reject, lookUpTimeoutMs, error).unref()
    })
    try {
      return checkedAddresses(await Promise.race([find(), late]))
    } catch (cause) {
      const reason = isError(cause) ? cause.message : String(cause)
      throw new Error(`${name} has failed: ${reason.split('\n', 1)[0]}`, { cause })
    } finally {
      clearTimeout(timer)
    }
  }
  return { name, port, lookUp, dnsName: () => '' }
}

function dnsSource(url: string): AddressSource {
  const [, server, name, digits] =
    /^dns:\/\/(?:([^/]*)\/)?([\w.-]+)(?::(\d+))?\/?$/i.exec(url) ?? []
  const port = digits === undefined ? null : Number(digits)
  if (name === undefined || hostAndPort(`${name}:${port ?? 1}`) === null) {
    throw discoverError(`it is ${quoted(url)}`)
  }
  if (server && isIP(hostAndPort(server)?.host ?? server) === 0) {
    throw discoverError(`the name server ${quoted(server)} is no IP address`)
  }
  // A look-up replaces this by the full name, so that hosts with different short forms agree.
  let dnsName = clusterNameOf(name)
  const source = timeLimitedSource(url, port, async () => {
    const { addresses, fullName } = await resolveTarget({ server, name, port })
    if (fullName !== null) dnsName = clusterNameOf(fullName)
    return addresses
  })
  return { ...source, dnsName: () => dnsName }
}

/** Derives a cluster name from a DNS name: lowercase, without a final dot or an SRV prefix. */
function clusterNameOf(name: string): string {
  const plain = name.toLowerCase().replace(/^_[\w-]+\._tcp\.(?=.)|\.$/g, '')
  // An IP address identifies one instance, not the cluster, so it gives no cluster name.
  return isIP(plain) !== 0 || plain === 'localhost' ? '' : plain
}
