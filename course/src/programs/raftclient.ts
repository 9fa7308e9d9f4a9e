/**
 * The `raftclient` program of the course: sends each line of its input to one server as a command.
 * Servers send no reply. The exit status is 1 if a command was lost because no server listened.
 */
import { createSocket, type Socket } from 'node:dgram'
import { isIPv6 } from 'node:net'
import { setTimeout as delay, setImmediate } from 'node:timers/promises'
import { systemReason } from '@kontiki/server/internal/cli/errors.js'
import { Terminal } from '@kontiki/testing/internal/process/index.js'
import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import type { ServerAddress } from 'kontiki/internal/base/server-address.js'
import { commandNameBytesMax, encodeCommand } from 'kontiki/internal/consensus/wire/index.js'
import { commandNameProblem } from '../server/index.ts'
import { defaultUdpOptions } from '../udp/udp-transport.ts'
import {
  addressArgument,
  datagramBytes,
  parseWords,
  runProgram,
  UsageError,
} from './command-line.ts'

const name = 'raftclient'

export async function main(args: readonly string[]): Promise<void> {
  await runProgram(name, usage, async () => {
    const settings = parseArguments(args)
    if (settings === null) process.stdout.write(help)
    else await sendLines(settings)
  })
}

async function sendLines({ server, datagramBytesMax }: RaftclientSettings): Promise<void> {
  const terminal = new Terminal({
    input: process.stdin,
    output: process.stdout,
    errors: process.stderr,
    prompt: '> ',
    words: ['exit'],
    interrupted: () => process.kill(process.pid, 'SIGINT'),
  })
  const say = (text: string): void => terminal.say(`${name}: ${text}`)
  let refusals = 0
  const sender = await CommandSender.open(server, () => {
    refusals += 1
    // With input from a file, only the first loss is reported: the others have the same cause.
    if (refusals > 1 && !terminal.isInteractive) return
    say(`no server listens at ${server.id}: commands sent there are lost`)
  })
  if (terminal.isInteractive) {
    say(`each line is sent to ${server.id}; there is no reply`)
    say('type "log" at a server to see the result, and "exit" here to leave')
  }
  // The client has only this server's name. The leader has all names, and makes the final check of
  // the length.
  const bytesMax = commandNameBytesMax(datagramBytesMax, [server.id])
  let lines = 0
  try {
    await terminal.run(async (line) => {
      lines += 1
      if (line === 'exit') return terminal.stopReading()
      const problem = commandNameProblem(line, bytesMax)
      if (problem === null) await sender.send(encodeCommand(utf8Encode(line), 0))
      else say(`line ${lines} was not sent: ${problem}`)
    })
  } finally {
    terminal.close()
  }
  await sender.close()
  // After "exit" standard input may still be open.
  process.exit(refusals === 0 ? 0 : 1)
}

/* The command line. */

interface RaftclientSettings {
  readonly server: ServerAddress
  readonly datagramBytesMax: number
}

export const usage = 'raftclient <host:port> [--datagram-bytes N]'

export const help: string = `${usage}

Sends each line of its input as a command to a server of the course project's Raft cluster. A
command has letters, digits, - and _. The line "exit" or the end of the input ends the program.
There is no reply; type "log" at a server to see the result.
Exit status: 1 if no server listened, so that commands were lost.

  --datagram-bytes N  the same value as at the servers (default 1372; 512 to 65507)
  --help              print this help
`

/** Returns the settings, or null if help is requested. Throws {@link UsageError}. */
export function parseArguments(args: readonly string[]): RaftclientSettings | null {
  const { values, positionals } = parseWords(args, {
    'datagram-bytes': { type: 'string' },
    help: { type: 'boolean' },
  })
  if (values.help === true) return null
  const [name, ...rest] = positionals
  if (name === undefined) throw new UsageError('the server is missing')
  if (rest.length > 0) throw new UsageError(`unexpected argument: ${rest[0]}`)
  return { server: addressArgument(name), datagramBytesMax: datagramBytes(values) }
}

/*
 * Sending commands: one socket and one datagram per command, no faster than a server can receive
 * them. Servers send no reply, and UDP does not report lost datagrams. It reports only that no
 * program listens at the address: always on this machine, and usually for a remote one.
 */

/**
 * The client sends 16 datagrams and then pauses for at least a millisecond: about 10,000 commands
 * per second. A receive buffer of Linux's default size holds about 270 small datagrams, so a server
 * may pause for about 20 ms without losing any. Our servers request a larger buffer.
 */
const burstMax = 16
const restMs = 1

/** How long to wait for a refusal where it decides the next step. */
const refusalTimeoutMs = 50

export class CommandSender {
  readonly #server: ServerAddress
  /** The addresses of the server's name; the first one is in use. */
  readonly #addresses: string[]
  readonly #refused: () => void
  #socket: Socket | null = null
  /** True if the address in use is the right one: it is the only one, or it accepted a datagram. */
  #isFound: boolean
  #wasRefused = false
  /** Datagrams sent in the current burst. */
  #burst = 0
  #failure: Error | null = null

  private constructor(server: ServerAddress, addresses: string[], refused: () => void) {
    this.#server = server
    this.#addresses = addresses
    this.#refused = refused
    this.#isFound = addresses.length === 1
  }

  /**
   * Resolves the server's name and opens a socket. Rejects with a one-line message for users. Calls
   * `refused` later, whenever a command is lost because no server listens at the address.
   */
  static async open(
    server: ServerAddress,
    refused: () => void,
    lookup: (host: string) => Promise<readonly string[]> = defaultUdpOptions.lookup,
  ): Promise<CommandSender> {
    let addresses: string[]
    try {
      addresses = [...(await lookup(server.host))]
    } catch (error) {
      const code = error instanceof Error && 'code' in error ? String(error.code) : String(error)
      throw new Error(`${server.id}: ${server.host} does not resolve (${code})`)
    }
    // Servers do the same: if a name has addresses of both families, they usually listen on IPv4.
    addresses.sort((one, other) => Number(isIPv6(one)) - Number(isIPv6(other)))
    const sender = new CommandSender(server, addresses, refused)
    await sender.#connect()
    return sender
  }

  /**
   * Sends one command. Resolves when the next one may be sent; rejects if sending is impossible.
   */
  async send(datagram: Uint8Array): Promise<void> {
    this.#wasRefused = false
    await this.#transmit(datagram)
    if (!this.#isFound) await this.#find(datagram)
    this.#burst += 1
    if (this.#burst < burstMax) return
    this.#burst = 0
    await delay(restMs)
  }

  /** Closes the socket after all datagrams have left and a refusal has had time to arrive. */
  async close(): Promise<void> {
    const socket = this.#socket
    if (socket === null) return
    this.#wasRefused = false
    await this.#settle()
    await new Promise<void>((closed) => socket.close(() => closed()))
  }

  /** Sends the datagram to one address after another, until one does not refuse it. */
  async #find(datagram: Uint8Array): Promise<void> {
    for (let tries = 1; ; tries++) {
      await this.#settle()
      if (!this.#wasRefused) break
      this.#addresses.push(this.#addresses.shift() as string)
      await this.#connect()
      if (tries === this.#addresses.length) return this.#refused()
      await this.#transmit(datagram)
    }
    this.#isFound = true
  }

  async #connect(): Promise<void> {
    const address = this.#addresses[0] as string
    this.#socket?.close()
    const socket = createSocket(isIPv6(address) ? 'udp6' : 'udp4')
    this.#socket = socket
    this.#wasRefused = false
    try {
      await new Promise<void>((connected, failed) => {
        socket.once('error', failed)
        socket.connect(this.#server.port, address, connected)
      })
    } catch (error) {
      throw new Error(`cannot send to ${this.#server.id}: ${systemReason(error)}`)
    }
    socket.removeAllListeners('error')
    socket.on('error', (error) => this.#onError(error))
  }

  async #transmit(datagram: Uint8Array): Promise<void> {
    // A connected socket may report the refusal of an earlier datagram by failing to send the next.
    if (!(await this.#try(datagram))) await this.#try(datagram)
    if (this.#failure === null) return
    throw new Error(`cannot send to ${this.#server.id}: ${systemReason(this.#failure)}`)
  }

  /** Sends the datagram once. Resolves to false if it did not leave this machine. */
  #try(datagram: Uint8Array): Promise<boolean> {
    return new Promise((tried) => {
      this.#socket?.send(datagram, (error) => {
        if (error !== null) this.#onError(error)
        tried(error === null)
      })
    })
  }

  /**
   * Handles a socket error. A refusal is not fatal: the server may be back for the next command.
   */
  #onError(error: Error): void {
    if (!('code' in error) || error.code !== 'ECONNREFUSED') {
      this.#failure = error
      return
    }
    this.#wasRefused = true
    if (!this.#isFound) return
    this.#refused()
    this.#isFound = this.#addresses.length === 1
  }

  async #settle(): Promise<void> {
    const deadline = performance.now() + refusalTimeoutMs
    while (!this.#wasRefused && performance.now() < deadline) {
      await delay(restMs)
      // Timers run before socket events. This turn of the event loop reads what has already
      // arrived.
      await setImmediate()
    }
  }
}
