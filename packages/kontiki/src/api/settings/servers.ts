/** Parsers for names, addresses and lists of servers. Their errors name the setting. */
import { OptionError, plainText } from '../../base/options.ts'
import {
  addressesIn,
  addressProblem,
  type HostAndPort,
  hostAndPort,
  isServerName,
  listedServers,
  nameBytesMax,
  plainAddress,
  quoted,
  ServerListError,
} from '../../base/server-address.ts'
import type { GivenServer } from '../../consensus/client/index.ts'

/** A list of servers: `'a=host:1,b=host:2'`, `['host:1', 'host:2']` or `{ a: 'host:1' }`. */
export type ServerList = string | readonly string[] | Readonly<Record<string, string>>

/**
 * Splits `host:port` or `[address]:port`. Port 0 is accepted; callers that need a fixed port reject
 * it.
 */
export function parseAddress(option: string, address: unknown): HostAndPort {
  const parts = typeof address === 'string' ? hostAndPort(address, 0) : null
  if (parts !== null) return parts
  throw new OptionError(option, `must be an address; ${addressProblem(String(address))}`)
}

/** Parses a list of servers, and keeps its order. A server without a name has the id null. */
export function parseServers(option: string, list: unknown): GivenServer[] {
  try {
    return listedServers([entriesOf(list)], {
      file: null,
      serversMax: Number.POSITIVE_INFINITY,
      nameProblem: (name) => (isServerName(name) ? null : `servers ${nameRule(name)}`),
      addressProblem: (address) => (hostAndPort(address, 0) ? null : addressProblem(address)),
    })
  } catch (error) {
    if (!(error instanceof ServerListError)) throw error
    throw new OptionError(option, `must be a list such as a=host:1,b=host:2; ${error.message}`)
  }
}

function entriesOf(list: unknown): string[] {
  if (typeof list === 'string') return addressesIn(list)
  if (Array.isArray(list)) return list.map(String).map(plainAddress)
  if (typeof list !== 'object' || list === null) {
    throw new ServerListError(`it is ${String(list)}`)
  }
  return Object.entries(list).map(([id, address]) => `${id}=${plainAddress(String(address))}`)
}

/** Parses a list of servers in which each must have a name. */
export function parseNamedServers(option: string, list: unknown): Map<string, string> {
  return new Map(
    parseServers(option, list).map(({ id, address }) => {
      if (id !== null && id !== undefined) return [id, address]
      throw new OptionError(option, `must name each server, as in a=${address}`)
    }),
  )
}

/** Returns the name if it is a valid server name. Throws an {@link OptionError} otherwise. */
export function checkName(option: string, name: unknown): string {
  if (typeof name === 'string' && isServerName(name)) return name
  throw new OptionError(option, name === undefined ? 'must be given' : `must ${nameRule(name)}`)
}

function nameRule(name: unknown): string {
  const rule = `have names of 1 to ${nameBytesMax} bytes without spaces, commas and '='`
  return `${rule}; ${quoted(plainText(name))} is none`
}
