/**
 * A cluster of `raftserver` processes in its own folder, and a client's socket. Everything is
 * removed when the test ends.
 */
import { createSocket, type Socket } from 'node:dgram'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { encodeCommand } from 'kontiki/internal/consensus/wire/index.js'
import { type Ended, Program } from '../../../test/harness/running.ts'
import { freePorts, waitFor } from '../../../test/harness/waiting.ts'
import { courseCommand, fieldsOf, RaftserverProgram } from '../../src/programs/child-server.ts'

export interface ClusterOptions {
  /** The host of each server. */
  readonly hosts: readonly string[]
  /** Arguments for every server. */
  readonly args?: readonly string[]
  /**
   * Server 0 becomes leader and remains so on a busy machine: the others wait long before they
   * start an election.
   */
  readonly isSteady?: boolean
  /** Returns the text of the list of servers. Default: one name per line. */
  readonly list?: (ids: readonly string[]) => string
}

/** Timeouts for machines that are busy with other tests: elections are rarer, and still short. */
export const calmArgs: readonly string[] = [
  ...['--election-timeout-ms', '400-800'],
  ...['--heartbeat-ms', '80'],
]

function steadyArgs(i: number): readonly string[] {
  return ['--election-timeout-ms', i === 0 ? '1000-1500' : '10000-15000']
}

/** Time after which a command that is in no log file is sent again. */
const sendAgainMs = 2000

export function hosts(count: number, host = '127.0.0.1'): string[] {
  return Array.from({ length: count }, () => host)
}

/** Runs `body` with a cluster whose servers have not been started. */
export async function withCluster(
  options: ClusterOptions,
  body: (cluster: Cluster) => Promise<void>,
): Promise<void> {
  const ports = await freePorts(options.hosts.length)
  const cluster = new Cluster(options, ports)
  try {
    await body(cluster)
  } finally {
    await cluster.close()
  }
}

export class Cluster {
  readonly folder: string
  readonly ids: readonly string[]
  readonly ports: readonly number[]
  readonly listFile: string
  readonly #options: ClusterOptions
  readonly #servers = new Map<number, RaftserverProgram>()
  /** All processes that were started, including those that were replaced. */
  readonly #programs: Program[] = []
  readonly #sockets = new Map<'udp4' | 'udp6', Socket>()

  constructor(options: ClusterOptions, ports: readonly number[]) {
    this.folder = mkdtempSync(join(tmpdir(), 'kontiki-cluster-'))
    this.#options = options
    this.ports = ports
    this.ids = options.hosts.map((host, i) => `${host}:${ports[i]}`)
    this.listFile = join(this.folder, 'servers.txt')
    writeFileSync(
      this.listFile,
      options.list?.(this.ids) ?? this.ids.map((id) => `${id}\n`).join(''),
    )
  }

  id(i: number): string {
    return this.ids[i] as string
  }

  server(i: number): RaftserverProgram {
    const server = this.#servers.get(i)
    if (server === undefined) throw new Error(`server ${i} was never started`)
    return server
  }

  /** The running servers. */
  get running(): number[] {
    return [...this.#servers].filter(([, server]) => server.isRunning).map(([i]) => i)
  }

  /**
   * Starts a server without waiting for it. `shell`: a command for the shell that then runs the
   * server, such as `ulimit -f 10`.
   */
  spawn(
    i: number,
    { args = [], shell }: { args?: readonly string[]; shell?: string } = {},
  ): RaftserverProgram {
    const { isSteady = false, args: common = calmArgs } = this.#options
    const timing = isSteady ? steadyArgs(i) : []
    const all = [this.id(i), this.listFile, ...common, ...timing, ...args]
    const command = courseCommand('raftserver', ...all)
    const limited = shell === undefined ? [] : ['bash', '-c', `${shell}; exec "$@"`, 'bash']
    const server = new RaftserverProgram([...limited, ...command], { cwd: this.folder })
    this.#servers.set(i, server)
    this.#programs.push(server)
    return server
  }

  /** Starts servers, by default all, and waits until they listen. */
  async start(...which: number[]): Promise<void> {
    const started = which.length > 0 ? which : this.ids.map((_, i) => i)
    await Promise.all(started.map((i) => this.spawn(i).listens()))
  }

  async kill(...which: number[]): Promise<void> {
    await Promise.all(which.map((i) => this.server(i).kill()))
  }

  /** Returns the fields of `print`. */
  async print(i: number): Promise<ReadonlyMap<string, string>> {
    return fieldsOf(await this.server(i).ask('print'))
  }

  log(i: number): Promise<string[]> {
    return this.server(i).log()
  }

  async counters(i: number): Promise<ReadonlyMap<string, number>> {
    const fields = fieldsOf(await this.server(i).ask('counters'))
    return new Map([...fields].map(([name, value]) => [name, Number(value)]))
  }

  /** Waits until one of `which` leads, and all of them report it. Default: all that run. */
  async leader(which: readonly number[] = this.running): Promise<number> {
    return await waitFor('one leads, and all know it', async () => {
      const printed = await Promise.all(which.map((i) => this.print(i)))
      const leaders = new Set(printed.map((fields) => fields.get('leaderId')))
      const leads = which.filter((_, at) => printed[at]?.get('state') === 'leader')
      const [leader] = leads
      return leads.length === 1 && leader !== undefined && leaders.size === 1 ? { leader } : null
    }).then(({ leader }) => leader)
  }

  /** Sends a command to a server in one datagram, which may be lost. */
  send(i: number, command: string): void {
    this.sendBytes(i, encodeCommand(new TextEncoder().encode(command), 0))
  }

  sendBytes(i: number, bytes: Uint8Array): void {
    const host = (this.#options.hosts[i] as string).replace(/^\[|\]$/g, '')
    const family = host.includes(':') ? 'udp6' : 'udp4'
    let socket = this.#sockets.get(family)
    if (socket === undefined) {
      socket = createSocket(family)
      // A server that is down refuses the datagram, and the command is lost.
      socket.on('error', () => {})
      this.#sockets.set(family, socket)
    }
    socket.send(bytes, this.ports[i] as number, host)
  }

  /** Returns the path of a server's file with this ending, such as `log`. */
  path(i: number, ending: string): string {
    const host = (this.#options.hosts[i] as string).replace(/^\[|\]$/g, '').replaceAll(':', '_')
    return join(this.folder, `${host}-${this.ports[i]}.${ending}`)
  }

  /** Returns the text of a server's log file, or an empty text if there is none yet. */
  logFile(i: number): string {
    try {
      return readFileSync(this.path(i, 'log'), 'utf8')
    } catch {
      return ''
    }
  }

  /** Returns the commands in a server's log file, in order. */
  commands(i: number): string[] {
    const lines = this.logFile(i).split('\n').slice(0, -1)
    return lines.map((line) => line.slice(line.indexOf(',', line.indexOf(',') + 1) + 1))
  }

  /**
   * Waits until the log files of `which` are equal and their commands complete. Resolves to the
   * commands. Default: all servers that run.
   */
  async agreement(
    isComplete: (commands: string[]) => boolean,
    which: readonly number[] = this.running,
  ): Promise<string[]> {
    return await waitFor('the log files agree and are complete', () => {
      const texts = which.map((i) => this.logFile(i))
      if (new Set(texts).size !== 1) {
        throw new Error(`the log files have ${texts.map((text) => text.length).join(', ')} bytes`)
      }
      const commands = this.commands(which[0] as number)
      if (!isComplete(commands)) throw new Error(`they have ${commands.length} commands`)
      return commands
    })
  }

  /**
   * Sends a command until it is in the log file of each of `which`, by default of all that run. The
   * command may be lost, or written more than once.
   */
  async commit(
    command: string,
    via: number = this.running[0] as number,
    which: readonly number[] = this.running,
  ): Promise<void> {
    let sentAt = Number.NEGATIVE_INFINITY
    await waitFor(`${command} is in every log file`, () => {
      const isThere = which.every((i) => this.commands(i).includes(command))
      if (!isThere && performance.now() - sentAt > sendAgainMs) {
        this.send(via, command)
        sentAt = performance.now()
      }
      return isThere
    })
  }

  /** Runs a `raftclient` with this input to its end. */
  async client(i: number, input: string, ...args: string[]): Promise<Ended> {
    const client = new Program(courseCommand('raftclient', this.id(i), ...args))
    client.child.stdin?.end(input)
    return await client.end()
  }

  async close(): Promise<void> {
    await Promise.all(this.#programs.map((program) => program.kill()))
    for (const socket of this.#sockets.values()) socket.close()
    rmSync(this.folder, { recursive: true, force: true })
  }
}
