/** Parsers for command-line arguments: numbers, times, addresses and lists of servers. */

import { randomInt } from 'node:crypto'
import { existsSync } from 'node:fs'
import { type Argument, type Command, InvalidArgumentError, Option } from 'commander'
import type { ClientSettings, Login, TlsFiles, TlsSetting } from 'kontiki'
import {
  parseDuration,
  parseSize,
  parseWholeNumber,
  unquoted,
} from 'kontiki/internal/base/quantities.js'
import {
  addressesIn,
  addressProblem,
  type HostAndPort,
  hostAndPort,
  linesWithoutComments,
  listedServers,
  parseAddress,
  plainAddress,
  ServerListError,
  serversMax,
} from 'kontiki/internal/base/server-address.js'
import { readTextFile, UndecodableText, userPath } from 'kontiki/internal/cluster/disk/index.js'
import { tlsForSecrets } from 'kontiki/internal/cluster/transport/index.js'
import { systemReason } from './errors.ts'

/** Lets a command accept choices in any case, and `~` in each `<dir>`, `<file>` and `<path>`. */
export function normalizeInputs(command: Command): void {
  for (const option of command.options) {
    prepareInput(option, /<(dir|file|path)>/.test(option.flags))
  }
  for (const argument of command.registeredArguments) {
    prepareInput(argument, /^(dir|files?|path)$/.test(argument.name()))
  }
}

function prepareInput(input: Option | Argument, isPath: boolean): void {
  const { argChoices, variadic } = input
  if (!isPath && argChoices === undefined) return
  const asGiven = (text: string, earlier: string[] = []) => (variadic ? [...earlier, text] : text)
  const parse = (input.parseArg ?? asGiven) as typeof asGiven
  input.argParser((text: string, earlier: unknown) => {
    const choice = argChoices?.find((one) => one.toLowerCase() === unquoted(text).toLowerCase())
    return parse(isPath ? userPath(text) : (choice ?? text), earlier as string[])
  })
}

/** Returns an error message if a value was not valid UTF-8, and null otherwise. */
export function encodingProblem(value: string): string | null {
  // Accept the name of an existing directory, because it may hold a server's data.
  if (!value.includes('\ufffd') || existsSync(value)) return null
  return 'It is not valid UTF-8; save the file as UTF-8.'
}

/** Returns a parser for commander that accepts integers in [low, high]. */
export function wholeNumber(low: number, high: number): (text: string) => number {
  return (text) => {
    const value = parseWholeNumber(text) ?? Number.NaN
    if (value >= low && value <= high) return value
    throw new InvalidArgumentError(`It must be a whole number from ${low} to ${high}.`)
  }
}

/** Returns a parser for commander that accepts sizes in [low, high] and returns bytes. */
export function byteSize(low: number, high: number): (text: string) => number {
  return (text) => {
    const bytes = parseSize(text) ?? Number.NaN
    if (bytes >= low && bytes <= high) return bytes
    const bounds = `from ${low} to ${high} bytes`
    throw new InvalidArgumentError(`It must be a size such as 64MiB or 1.5GB, ${bounds}.`)
  }
}

/** Creates an option for an integer, whose help names its limits. */
export function numberOption(flags: string, what: string, low: number, high: number): Option {
  return new Option(flags, `${what}, ${low} to ${high}`).argParser(wholeNumber(low, high))
}

/** Creates the option `--seed` of the tests with real processes. */
export function seedOption(): Option {
  const option = new Option('--seed <text>', 'repeat the plan of another run')
  return option.default(String(randomInt(1_000_000_000)), 'a random one')
}

/* Times: `5s`, `250ms`, `1h30m`, or a number of seconds. */

/** Returns a parser for commander that accepts times in [low, high] and returns milliseconds. */
export function duration(lowMs: number, highMs: number): (text: string) => number {
  return (text) => {
    const ms = parseDuration(text, 1000) ?? Number.NaN
    if (ms >= lowMs && ms <= highMs) return ms
    const bounds = `from ${durationText(lowMs)} to ${durationText(highMs)}`
    const unit = /^\s*[1-9]\d*\s*$/.test(text) ? ' A number alone means seconds.' : ''
    throw new InvalidArgumentError(`It must be a time such as 5s or 250ms, ${bounds}.${unit}`)
  }
}

/** Formats a time as on the command line, in the largest unit that gives an integer. */
export function durationText(ms: number): string {
  if (ms % 60_000 === 0) return `${ms / 60_000}m`
  return ms % 1000 === 0 ? `${ms / 1000}s` : `${ms}ms`
}

/*
 * The servers of a store: a list, `a=host:port,b=host:port`, or a file with one such entry per
 * line. If a server has no name, its address is its name.
 */

export interface StoreServer {
  readonly id: string
  /** `host:port`. */
  readonly address: string
}

const serversHint = 'give a file, or a list such as a=host:5001,b=host:5002,c=host:5003'

/** Matches server names that are safe to use in a list, a file name and a table. */
const namePattern = /^[A-Za-z0-9][\w.:[\]-]{0,99}$/

/**
 * Reads the servers from a list or a file. Text with a `/` that is not in a URL, or with neither
 * `=` nor a port, is the path of a file.
 * Throws {@link ServerListError} with the position and the problem.
 */
export function readServers(given: string): readonly StoreServer[] {
  if (given.trim() === '') throw new ServerListError(`--servers is empty; ${serversHint}`)
  const file = isServerList(given) ? null : given
  const text = file === null ? unquoted(given) : readFile(file)
  const lines = linesWithoutComments(text).map(addressesIn)
  const servers = listedServers(lines, { file, serversMax, nameProblem, addressProblem })
  return servers.map(({ id, address }) => ({ id: id ?? address, address }))
}

function isServerList(given: string): boolean {
  if (given.includes('://')) return true
  return !given.includes('/') && /=|:\d+\s*(,|$)/.test(unquoted(given))
}

function readFile(file: string): string {
  try {
    return readTextFile(file)
  } catch (error) {
    throw new ServerListError(`cannot read ${file}: ${systemReason(error)}; ${serversHint}`)
  }
}

/** Returns the problem with a server's name, or null if it is valid. */
function nameProblem(id: string): string | null {
  if (namePattern.test(id)) return null
  const rule =
    'a name starts with a letter or digit, and has at most 100 letters, digits, dots, dashes and ' +
    'underscores'
  return `${JSON.stringify(id)} is not a valid server name; ${rule}`
}

/** Parses and validates a server name, without looking it up in a list of servers. */
export function serverName(given: string): string {
  const text = given.trim()
  const problem = nameProblem(text)
  if (problem !== null) throw new InvalidArgumentError(`${problem}.`)
  return text
}

/** Returns the server with this name. Throws {@link ServerListError} if there is none. */
export function findStoreServer(servers: readonly StoreServer[], id: string): StoreServer {
  const found = servers.find((server) => server.id === id)
  if (found !== undefined) return found
  const names = servers.map((server) => server.id).join(', ')
  throw new ServerListError(`${id} is not one of the servers: ${names}`)
}

/**
 * Requires a name for each server. An address may change but a name never does, so an address
 * cannot serve as a name.
 */
export function requireNames(servers: readonly StoreServer[]): void {
  const unnamed = servers.find(({ id, address }) => id === address)
  if (unnamed === undefined) return
  const { address } = unnamed
  throw new ServerListError(`${address} has no name; give each server one, as in a=${address}`)
}

/** Creates the option `--servers`, for the commands that use a cluster. */
export function serversOption(): Option {
  return new Option(
    '--servers <list>',
    'all servers: a=host:port,b=host:port,... or a file with one server per line',
  )
    .env('KONTIKI_SERVERS')
    .argParser(serverList)
}

/** Validates a list of servers. If the value is a file's path, the file is read later. */
export function serverList(given: string): string {
  if (isServerList(given)) withUsageError(() => readServers(given))
  return given
}

/** Creates the option `--tls`, for the clients of a cluster. See also {@link acceptSecret}. */
export function tlsOption(): Option {
  return new Option('--tls <dir>', 'use TLS, with this folder of kontiki certs')
    .env('KONTIKI_TLS')
    .argParser(tlsFolder)
}

/** Adds the options with which a command reaches a cluster and logs in. */
export function withClusterOptions(command: Command): Command {
  const servers = serversOption().makeOptionMandatory()
  return command.addOption(servers).addOption(tlsOption()).addOption(userOption())
}

/** Returns the option for a time limit of up to `maxMs`, with the default `ms`. */
export function timeoutOption(description: string, ms: number, maxMs: number): Option {
  const option = new Option('--timeout <time>', description).argParser(duration(1, maxMs))
  return option.default(ms, durationText(ms))
}

/** Adds `--discover` to a client command. It looks up the servers once, and sets `--servers`. */
export function acceptDiscover(command: Command): void {
  const has = (flag: string): boolean => command.options.some(({ long }) => long === flag)
  if (!has('--servers') || !has('--tls') || has('--discover')) return
  const help = 'without --servers: find the servers at dns://name:port'
  command.addOption(new Option('--discover <source>', help).env('KONTIKI_DISCOVER'))
  command.hook('preAction', async () => {
    const { discover, servers } = command.opts<{ discover?: string; servers?: string }>()
    if (discover === undefined || servers !== undefined) return
    const { addressSource } = await import('kontiki/internal/api/runtime/index.js')
    const addresses = await addressSource(discover).lookUp()
    if (addresses.length === 0) throw new Error('--discover gives no address')
    command.setOptionValue('servers', addresses.join(','))
  })
}

/** Adds `--data-dir` to a client command. It sets `--servers` from the member running there. */
export function acceptDataDir(command: Command): void {
  const has = (flag: string): boolean => command.options.some(({ long }) => long === flag)
  if (!has('--servers') || !has('--tls') || has('--data-dir')) return
  const help = 'without --servers: use the member that a program on this host runs in <dir>'
  command.addOption(new Option('--data-dir <dir>', help))
  command.hook('preAction', async () => {
    const { dataDir } = command.opts<{ dataDir?: string }>()
    if (dataDir === undefined) return
    for (const name of ['servers', 'discover', 'user']) {
      if (command.getOptionValueSource(name) !== 'cli') continue
      command.error(`error: use --data-dir or --${name}, not both`)
    }
    const { statusIn } = await import('kontiki/internal/api/sharing/index.js')
    const { addresses } = await statusIn(dataDir)
    const servers = Object.entries(addresses).map(([id, address]) => `${id}=${address}`)
    command.setOptionValue('servers', servers.join(','))
  })
}

/** Adds `--secret-file` to a command with `--tls`. It sets `--tls` from the secret. */
export function acceptSecret(command: Command): void {
  const has = (flag: string): boolean => command.options.some(({ long }) => long === flag)
  if (!has('--tls') || has('--secret-file')) return
  const help = 'use TLS, with the secret in this file, or else in KONTIKI_SECRET'
  command.addOption(new Option('--secret-file <file>', help).env('KONTIKI_SECRET_FILE'))
  command.hook('preAction', () => {
    const tls = tlsFromSecret(command.getOptionValue('secretFile'))
    if (tls === undefined) return
    if (command.getOptionValue('tls') === undefined) command.setOptionValue('tls', tls)
    else command.error('error: use --tls or a secret, not both')
  })
}

/**
 * Derives TLS files from the secret in a file, or else in `KONTIKI_SECRET`. The secret is never an
 * argument, because other users of the host could read arguments.
 */
export function tlsFromSecret(file: string | undefined): TlsFiles | undefined {
  let text = process.env.KONTIKI_SECRET
  try {
    if (file !== undefined) text = readTextFile(file)
  } catch (error) {
    // The path is not shown: it may be a secret that was given by mistake.
    const { code = 'its path is not valid', message } = error as NodeJS.ErrnoException
    const reason = error instanceof UndecodableText ? message : code
    throw new Error(`cannot read the file with the secret (${reason})`)
  }
  return text === undefined ? undefined : tlsForSecrets(text)
}

export function tlsFolder(given: string): string {
  if (given === '') throw new InvalidArgumentError('It must be a folder of kontiki certs.')
  return given
}

/** Creates the option `--user`. The password is in a variable, since arguments are not private. */
export function userOption(): Option {
  return new Option('--user <name>', 'log in as this user, with the password in KONTIKI_PASSWORD')
    .env('KONTIKI_USER')
    .argParser((user: string): Login => {
      const password = process.env.KONTIKI_PASSWORD
      if (user !== '' && password !== undefined) return { user, password }
      throw new InvalidArgumentError('It must be a name, with its password in KONTIKI_PASSWORD.')
    })
}

/** How a command reaches its cluster. */
export interface ClusterFlags {
  readonly servers: string
  readonly tls?: TlsSetting
  readonly user?: Login
  readonly dataDir?: string
}

/** Returns the settings with which a client gets access to the servers. */
export function accessSettings({
  tls,
  user,
  dataDir,
}: ClusterFlags): Pick<ClientSettings, 'tls' | 'login' | 'dataDir'> {
  return dataDir === undefined ? { tls, login: user } : { dataDir }
}

/** Parses an option or argument that is an address. */
export function addressText(given: string): string {
  const text = plainAddress(given)
  withUsageError(() => parseAddress(text))
  return text
}

/** Parses an address to listen on. Port 0 selects a free one. */
export function listeningAddress(given: string): string {
  const text = plainAddress(given)
  if (hostAndPort(text, 0) !== null) return text
  throw new InvalidArgumentError('It must be an address and a port, such as 127.0.0.1:8080.')
}

/** Parses `PORT`, `:PORT` or `HOST:PORT`. Without a host, the address is on loopback. */
export function loopbackByDefault(given: string): HostAndPort {
  const address = hostAndPort(plainAddress(given).replace(/^:?(?=\d+$)/, '127.0.0.1:'), 0)
  if (address !== null) return address
  throw new InvalidArgumentError('It must be a port, or an address such as 127.0.0.1:8080.')
}

/** Reports an invalid server list as wrong usage. */
function withUsageError(parse: () => void): void {
  try {
    parse()
  } catch (error) {
    if (!(error instanceof ServerListError)) throw error
    throw new InvalidArgumentError(`${error.message}.`)
  }
}

/** Returns the servers as a list for the client, which does not need their names. */
export function addressList(given: string): string[] {
  return readServers(given).map(({ id, address }) => (id === address ? id : `${id}=${address}`))
}

/** Returns the environment variable of an option: `KONTIKI_DATA_DIR` for `data-dir`. */
export function variableOf(name: string): string {
  return `KONTIKI_${name.toUpperCase().replaceAll('-', '_')}`
}
