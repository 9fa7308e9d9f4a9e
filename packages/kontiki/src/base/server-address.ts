/**
 * The format of server names, addresses, and lists of servers. It ensures that messages can carry
 * them, and that operators can type and read them.
 */

import { utf8Length } from './bytes.ts'
import { KontikiError } from './errors.ts'
import { printable } from './printable.ts'
import { unquoted } from './quantities.ts'

/** The length of the longest name or address, in bytes of UTF-8. */
export const nameBytesMax = 255

/** Whether `name` is short enough for the wire format. */
export function isName(name: string): boolean {
  return utf8Length(name) <= nameBytesMax
}

/**
 * Whether `name` is allowed as the name of a server. It must not be empty or too long, and must be
 * valid Unicode. It must not contain control characters, spaces, commas or '=', which have a
 * meaning in lists of servers.
 */
export function isServerName(name: string): boolean {
  return /^[^\s,=\p{Cc}\p{Cs}]+$/u.test(name) && isName(name)
}

export interface HostAndPort {
  readonly host: string
  readonly port: number
}

/**
 * Splits `host:port` or `[address]:port`. Returns null if the text has another form, or if the port
 * is not between `portMin` and 65535.
 */
export function hostAndPort(address: string, portMin = 1): HostAndPort | null {
  const match = /^(?:\[([\w.:%-]+)\]|([^\s:[\],=\p{Cc}\p{Cs}]+)):(\d{1,5})$/u.exec(address)
  const host = match?.[1] ?? match?.[2] ?? ''
  const port = Number(match?.[3])
  const isPort = port >= portMin && port <= 65_535
  return host !== '' && isPort && isName(address) ? { host, port } : null
}

/** Returns `host:port` for `http://host:port/`, and `a=host:port` for such an entry of a list. */
export function plainAddress(text: string): string {
  const nameEnd = text.indexOf('=') + 1
  const address = unquoted(text.slice(nameEnd)).replace(/^(?:http|tcp):\/\/(.*?)\/?$/i, '$1')
  return text.slice(0, nameEnd).trim() + address
}

/** Splits a list at commas, and at spaces or semicolons after a port. Omits empty entries. */
export function addressesIn(list: string): string[] {
  const entries = list.split(/,|(?<=:\d{1,5}\/?)[\s;]+(?![\s;=])/)
  return entries.map(plainAddress).filter((entry) => entry !== '')
}

/** Returns the lines of a file of servers, without their comments. */
export function linesWithoutComments(text: string): string[] {
  return text.split('\n').map((line) => line.replace(/#.*/s, ''))
}

/** Quotes, escapes and shortens untrusted text, so that it fits into one line of a message. */
export function quoted(text: string): string {
  const shown = text.length > 60 ? `${text.slice(0, 60)}…` : text
  return `'${printable(JSON.stringify(shown).slice(1, -1))}'`
}

/** A parsed server address. */
export interface ServerAddress {
  /** The complete address, `host:port`. */
  readonly id: string
  /** The host, without the brackets around an IPv6 address. */
  readonly host: string
  readonly port: number
}

/** The maximum cluster size. With more servers, heartbeats would keep the leader busy. */
export const serversMax = 100

/** The longest name that DNS allows. */
const hostCharactersMax = 253

/** Thrown for an invalid name or list. The message contains the position and the reason. */
export class ServerListError extends KontikiError<'INVALID_SERVER_LIST'> {
  static override readonly brand: string = 'kontiki.ServerListError'
  override readonly name = 'ServerListError'
  declare readonly code: 'INVALID_SERVER_LIST'

  constructor(message?: string, options?: ErrorOptions) {
    super('INVALID_SERVER_LIST', 'notApplied', message ?? '', options?.cause)
  }
}

/** Parses `host:port`. Throws {@link ServerListError}, whose message begins with the address. */
export function parseAddress(text: string): ServerAddress {
  const problem = addressProblem(text)
  if (problem !== null) throw new ServerListError(problem)
  return { id: text, ...(hostAndPort(text) as HostAndPort) }
}

/** Returns an error message that begins with the address; null if the address is valid. */
export function addressProblem(text: string): string | null {
  const isLong = !isName(text)
  const problem = syntaxProblem(text) ?? (isLong ? `it has more than ${nameBytesMax} bytes` : null)
  return problem === null ? null : `${addressForMessage(text)}: ${problem}`
}

/** Formats an address for an error message. The result always fits into one line. */
function addressForMessage(text: string): string {
  if (text === '') return 'an empty address'
  return text.length > hostCharactersMax || /\p{Cc}/u.test(text) ? quoted(text) : text
}

function syntaxProblem(text: string): string | null {
  if (/^https:\/\//i.test(text)) return 'write host:port, and turn on TLS with the option tls'
  const colon = text.lastIndexOf(':')
  if (colon === -1) return 'an address has the form host:port'
  const host = text.slice(0, colon)
  if (host === '') return 'there is no host before the port'
  if (/^\[[0-9A-Fa-f:.]+(%[\w.-]+)?\]$/.test(host)) return portProblem(text.slice(colon + 1))
  if (isIPv6(host)) return 'an IPv6 address is written in brackets, as in [::1]:2000'
  if (host.includes(':')) return 'an address has the form host:port'
  if (!/^[\w.-]+$/.test(host))
    return 'a host has letters, digits, dots, dashes and underscores only'
  if (host.length > hostCharactersMax) return `a host has at most ${hostCharactersMax} characters`
  return portProblem(text.slice(colon + 1))
}

/** A rough check of the format, because this file does not use Node's functions. */
function isIPv6(host: string): boolean {
  return /^[0-9A-Fa-f]*:[0-9A-Fa-f:.]*(%[\w.-]+)?$/.test(host)
}

function portProblem(port: string): string | null {
  const isPort = /^[1-9][0-9]{0,4}$/.test(port) && Number(port) <= 65_535
  return isPort ? null : 'a port is a number from 1 to 65535'
}

/** One server of a list. */
interface ListedServer {
  /** The server's name; null if the entry has only an address. */
  readonly id: string | null
  readonly address: string
  /** The number of the line that contains the entry, from 1. */
  readonly line: number
}

/** The rules for one kind of server list. Each function returns an error message, or null. */
interface ServerListRules {
  /** The file that contains the list, for error messages; null if it is not in a file. */
  readonly file: string | null
  readonly serversMax: number
  readonly nameProblem: (name: string) => string | null
  readonly addressProblem: (address: string) => string | null
}

/**
 * Parses a list of servers, which has one or more entries in each line: `host:port`, or with a name
 * `a=host:port`. Empty entries are ignored. Throws {@link ServerListError}.
 */
export function listedServers(
  lines: Iterable<readonly string[]>,
  rules: ServerListRules,
): ListedServer[] {
  const { file, serversMax } = rules
  const servers: ListedServer[] = []
  let line = 0
  for (const entries of lines) {
    line += 1
    for (const entry of entries.map((text) => text.trim())) {
      if (entry === '') continue
      const equals = entry.indexOf('=')
      const id = equals === -1 ? null : entry.slice(0, equals).trim()
      const server = { id, address: entry.slice(equals + 1).trim(), line }
      const problem =
        rules.addressProblem(server.address) ??
        (id === null ? null : rules.nameProblem(id)) ??
        duplicateProblem(server, servers) ??
        (servers.length < serversMax ? null : `there are more than ${serversMax} servers`)
      if (problem !== null) {
        throw new ServerListError(file === null ? problem : `${file}:${line}: ${problem}`)
      }
      servers.push(server)
    }
  }
  if (servers.length === 0) throw new ServerListError(`${file ?? 'the list'} lists no server`)
  return servers
}

/** Returns an error message if the list already has a server with this name or address. */
function duplicateProblem(server: ListedServer, others: readonly ListedServer[]): string | null {
  const nameOf = ({ id, address }: ListedServer): string => id ?? address
  const name = nameOf(server)
  const other = others.find((one) => nameOf(one) === name || one.address === server.address)
  if (other === undefined) return null
  if (nameOf(other) !== name) return `${name} and ${nameOf(other)} have the same address`
  if (other.line === server.line) return `${name} is listed twice`
  return `${name} is already listed in line ${other.line}`
}

/** The placeholder address of a server that listens on no port. `.invalid` never resolves. */
export const noAddress = 'alone.invalid:1'
