/**
 * Reads the file with the list of all servers, one `host:port` per line, and finds a server in it.
 * A server's name is exactly the text in the file. Whether two hosts are the same machine is
 * determined by the transport.
 */
import {
  addressProblem,
  linesWithoutComments,
  listedServers,
  parseAddress,
  type ServerAddress,
  ServerListError,
  serversMax,
} from 'kontiki/internal/base/server-address.js'

/** A line of the file. */
export interface ServerLine extends ServerAddress {
  /** Line number, from 1. */
  readonly line: number
}

/** Parses a list of servers. `file` is its name for messages. Throws {@link ServerListError}. */
export function parseServerList(text: string, file: string): readonly ServerLine[] {
  const lines = linesWithoutComments(text).map((line) => [line])
  const nameProblem = (name: string): string =>
    `an address has the form host:port, without ${name}=`
  const servers = listedServers(lines, { file, serversMax, nameProblem, addressProblem })
  return servers.map(({ address, line }) => ({ ...parseAddress(address), line }))
}

/** Returns the line of this server. Throws {@link ServerListError} if it is not listed (C3). */
export function findServer(
  servers: readonly ServerLine[],
  identity: ServerAddress,
  file: string,
): ServerLine {
  const found = servers.find((server) => server.id === identity.id)
  if (found !== undefined) return found
  const near = nearest(servers, identity)
  const hint = near === null ? '' : `; did you mean ${near.id}, in line ${near.line}?`
  throw new ServerListError(`${identity.id} is not one of the servers in ${file}${hint}`)
}

/**
 * Returns the server that was probably meant: one with the same host and port in another notation,
 * otherwise one with the same port or the same host.
 */
function nearest(servers: readonly ServerLine[], { host, port }: ServerAddress): ServerLine | null {
  const samePort = servers.filter((server) => server.port === port)
  const sameHost = servers.filter((server) => plainHost(server.host) === plainHost(host))
  return samePort.find((server) => sameHost.includes(server)) ?? samePort[0] ?? sameHost[0] ?? null
}

/** Returns the same text for all usual names of the local machine. */
function plainHost(host: string): string {
  const plain = host.toLowerCase()
  return plain === '127.0.0.1' || plain === '::1' ? 'localhost' : plain
}

/**
 * Returns `host-port` with this ending, the name of the log file or the data directory. Characters
 * of an IPv6 address that do not belong into a file name (colons and the percent sign of a zone)
 * become underscores: `__1-2000.log`.
 */
export function fileNameFor(server: ServerAddress, ending: string): string {
  return `${server.host.replace(/[:%]/g, '_')}-${server.port}.${ending}`
}
