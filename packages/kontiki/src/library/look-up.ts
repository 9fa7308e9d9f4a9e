/** Turns the setting `discover` into a function that returns the addresses of the instances. */
import dns, { type LookupAddress } from 'node:dns'
import { isIP } from 'node:net'
import { OptionError, shown } from '../base/options.ts'
import {
  addressesIn,
  addressProblem,
  hostAndPort,
  plainAddress,
  quoted,
} from '../base/server-address.ts'
import { addressesMax } from '../discovery/index.ts'
import { formatAddress, lookup, systemCode } from '../transport/index.ts'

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
  /** For messages. */
  readonly name: string
  /** The port that all instances have; null if it is not known. */
  readonly port: number | null
  /** Rejects with a one-line error, at the latest after five seconds. */
  lookUp(): Promise<readonly string[]>
}

const lookUpTimeoutMs = 5000

/** Throws an {@link OptionError} if the setting is invalid. */
export function addressSource(setting: DiscoverSetting): AddressSource {
  if (typeof setting === 'function') return limited('discover', null, setting)
  const text = typeof setting === 'string' ? setting.trim() : ''
  if (/^dns:/i.test(text)) return dnsSource(text)
  try {
    const addresses = checked(typeof setting === 'string' ? addressesIn(text) : setting)
    if (addresses.length === 0) throw new Error('it is empty')
    return limited('discover', null, () => addresses)
  } catch (error) {
    throw refusal((error as Error).message)
  }
}

function refusal(problem: string): OptionError {
  const forms = 'dns://name:port, a list of host:port, or a function that returns one'
  return new OptionError('discover', `must be ${forms}; ${problem}`)
}

function checked(list: unknown): string[] {
  if (!Array.isArray(list)) throw new Error(`${shown(list)} is no list`)
  const addresses = [...new Set(list.map((one) => plainAddress(String(one))))]
  if (addresses.length > addressesMax) throw new Error(`more than ${addressesMax} addresses`)
  const wrong = addresses.find((address) => hostAndPort(address) === null)
  if (wrong !== undefined) throw new Error(addressProblem(wrong) ?? `${quoted(wrong)} is invalid`)
  return addresses
}

function limited(name: string, port: number | null, find: () => unknown): AddressSource {
  const lookUp = async (): Promise<readonly string[]> => {
    let timer: NodeJS.Timeout | undefined
    const late = new Promise((_, reject) => {
      const error = new Error(`no answer within ${lookUpTimeoutMs / 1000} s`)
      timer = setTimeout(reject, lookUpTimeoutMs, error).unref()
    })
    try {
      return checked(await Promise.race([find(), late]))
    } catch (cause) {
      const reason = cause instanceof Error ? cause.message : String(cause)
      throw new Error(`${name} has failed: ${reason.split('\n', 1)[0]}`, { cause })
    } finally {
      clearTimeout(timer)
    }
  }
  return { name, port, lookUp }
}

function dnsSource(url: string): AddressSource {
  const [, server, name, digits] =
    /^dns:\/\/(?:([^/]*)\/)?([\w.-]+)(?::(\d+))?\/?$/i.exec(url) ?? []
  const port = digits === undefined ? null : Number(digits)
  if (name === undefined || hostAndPort(`${name}:${port ?? 1}`) === null) {
    throw refusal(`it is ${quoted(url)}`)
  }
  if (server && isIP(hostAndPort(server)?.host ?? server) === 0) {
    throw refusal(`the name server ${quoted(server)} is no IP address`)
  }
  return limited(url, port, async () => {
    const resolver = new dns.promises.Resolver({ timeout: 1000, tries: 2 })
    resolver.setServers(server ? [server] : dns.getServers())
    const targets = port === null ? await records(resolver.resolveSrv(name)) : [{ name, port }]
    const found = targets.map(async (target) => {
      const hosts = await hostsOf(target.name, resolver, !server)
      return hosts.map((host) => formatAddress(host, target.port))
    })
    return (await Promise.all(found)).flat()
  })
}

/**
 * Asks the name server directly, which needs no thread of Node's pool. Only the system's resolver
 * knows the hosts file and the search domains, so it is asked if there is no record.
 */
async function hostsOf(
  name: string,
  resolver: dns.promises.Resolver,
  asksSystem: boolean,
): Promise<string[]> {
  if (isIP(name) !== 0) return [name]
  const questions = name === 'localhost' ? [] : [resolver.resolve4(name), resolver.resolve6(name)]
  const answers = await Promise.allSettled(questions.map(records))
  const hosts = answers.flatMap((answer) => (answer.status === 'fulfilled' ? answer.value : []))
  if (hosts.length > 0) return hosts
  if (asksSystem) return records(systemHosts(name))
  const failure = answers.find((answer) => answer.status === 'rejected')
  if (failure !== undefined) throw failure.reason
  return []
}

function systemHosts(name: string): Promise<string[]> {
  return new Promise((resolve, reject) => {
    lookup(name, { all: true }, (error, found) => {
      if (error) reject(error)
      else resolve((found as LookupAddress[]).map(({ address }) => address))
    })
  })
}

/** A name without records is an answer. A name server that fails is none. */
function records<Item>(answer: Promise<Item[]>): Promise<Item[]> {
  return answer.catch((error: unknown) => {
    if (['ENOTFOUND', 'ENODATA'].includes(systemCode(error))) return []
    throw error
  })
}
