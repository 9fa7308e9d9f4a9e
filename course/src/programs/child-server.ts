/**
 * `raftserver` and `raftclient` as child processes, clusters of such servers, and readers of a
 * server's log file and diagnostics.
 */
import { closeSync, mkdirSync, openSync, readSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import {
  freePorts,
  Program,
  ProgramError,
  type ProgramOptions,
} from '@kontiki/testing/internal/process/index.js'
import { parseAddress, type ServerAddress } from 'kontiki/internal/base/server-address.js'
import type { Observation } from 'kontiki/internal/consensus/replica/index.js'
import { fileNameFor } from '../server/index.ts'

/** Returns the command that runs one of the course's programs. */
export function courseCommand(
  name: 'raftserver' | 'raftclient',
  ...args: readonly string[]
): string[] {
  const path = fileURLToPath(new URL(`../../../bin/${name}.js`, import.meta.url))
  return [process.execPath, path, ...args]
}

/** How long a server may take to answer a request before it counts as stuck. */
const answerTimeoutMs = 30_000

/** How long a server may take to exit before it is killed. It allows its disk 5 s. */
const exitTimeoutMs = 8_000

/** A running `raftserver`. It ends by itself if this process is killed. */
export class RaftserverProgram extends Program {
  constructor(command: readonly string[], options: ProgramOptions) {
    super(command, { ...options, hasGroup: true, hasChannel: true })
  }

  /** Sends commands, the last of which must be one that answers. Resolves to its lines. */
  ask(...commands: readonly string[]): Promise<string[]> {
    this.type(...commands)
    return this.answer()
  }

  /** Resolves to the lines of the next answer, which ends with an empty line. */
  answer(): Promise<string[]> {
    const take = (): string[] | null => {
      const end = this.stdout.indexOf('\n\n')
      if (end === -1) return null
      const lines = this.stdout.slice(0, end).split('\n')
      this.stdout = this.stdout.slice(end + 2)
      return lines
    }
    return this.find('an answer', take, answerTimeoutMs)
  }

  /** Resolves to the `term,index,command` lines of the log. */
  async log(): Promise<string[]> {
    // The answer has no end of its own, so the answer to `print` follows it.
    const lines = await this.ask('log', 'print')
    return lines.slice(
      0,
      lines.findIndex((line) => line.startsWith('server: ')),
    )
  }
}

/** Returns the values of the `name: value` lines that `print` and `counters` answer. */
export function fieldsOf(lines: readonly string[]): Map<string, string> {
  return new Map(lines.map((line) => line.split(': ', 2) as [string, string]))
}

/** The state of a server. `ended`: the process ended by itself, which is an error. */
export type ServerCondition = 'down' | 'starting' | 'up' | 'suspended' | 'killed' | 'ended'

export interface ClusterEvents {
  /** Called with each diagnostic of a server, before it changes {@link ClusterServer.role}. */
  readonly said: (server: ClusterServer, line: string) => void
  /** Called when a server that has listened ends by itself. */
  readonly died: (server: ClusterServer, how: string) => void
}

/** One server of a cluster, which may be started several times. */
export class ClusterServer {
  readonly id: string
  readonly port: number
  /** The position in the list of servers, from 1. */
  readonly number: number
  readonly logPath: string
  /** The folder with its term, its vote and its log. */
  readonly dataPath: string
  readonly tail: LogTail
  condition: ServerCondition = 'down'
  /** The role that the server has last reported since its start. */
  role: RoleChange | null = null
  readonly #folder: string
  readonly #events: ClusterEvents
  #program: RaftserverProgram | null = null
  #observer: ((observation: Observation) => void) | null = null

  constructor(folder: string, address: ServerAddress, number: number, events: ClusterEvents) {
    this.id = address.id
    this.port = address.port
    this.number = number
    this.logPath = join(folder, fileNameFor(address, 'log'))
    this.dataPath = join(folder, fileNameFor(address, 'data'))
    this.tail = new LogTail(this.logPath)
    this.#folder = folder
    this.#events = events
  }

  get isRunning(): boolean {
    return this.#program?.isRunning === true
  }

  /** Starts the process. Resolves when the server listens. */
  async start(): Promise<void> {
    this.condition = 'starting'
    this.role = null
    const program = new RaftserverProgram(courseCommand('raftserver', this.id, listName), {
      name: this.id,
      cwd: this.#folder,
      onLine: (line) => this.#hear(line.replace(/^raftserver: /, '')),
    })
    this.#program = program
    program.child.on('message', (report: Observation | null) => {
      // A preloaded module can use the same channel.
      if (report?.changed !== undefined) this.#observer?.(report)
    })
    if (this.#observer !== null) this.observe(this.#observer)
    void program.ended.then(() => {
      // If the server ends before it listens, the error below reports that.
      if (this.condition !== 'up' && this.condition !== 'suspended') return
      this.condition = 'ended'
      this.#events.died(this, program.death ?? '')
    })
    try {
      await program.listens()
      this.condition = 'up'
    } catch (error) {
      this.condition = 'ended'
      throw error
    }
  }

  #hear(line: string): void {
    this.#events.said(this, line)
    this.role = readRoleChange(line) ?? this.role
  }

  /**
   * Calls `observer` with what the server does from now on, also after a restart. Null ends that.
   */
  observe(observer: ((observation: Observation) => void) | null): void {
    this.#observer = observer
    // A server that has ended cannot be asked, which is no error.
    this.#program?.child.send(observer === null ? 'ignore' : 'observe', () => {})
  }

  async suspend(): Promise<void> {
    await this.#running().ask('suspend', 'print')
    this.condition = 'suspended'
  }

  async resume(): Promise<void> {
    await this.#running().ask('resume', 'print')
    this.condition = 'up'
  }

  /** Runs `print` at the server, and resolves to its `name: value` lines. */
  async print(): Promise<string[]> {
    return await this.#running().ask('print')
  }

  async log(): Promise<string[]> {
    return await this.#running().log()
  }

  #running(): RaftserverProgram {
    if (this.#program?.isRunning === true) return this.#program
    throw new ProgramError(`${this.id} is not running`)
  }

  async kill(): Promise<void> {
    this.condition = 'killed'
    await this.#program?.kill()
  }

  /** Asks the server to exit. Resolves to false if it had to be killed. */
  async exit(): Promise<boolean> {
    if (this.#program?.isRunning !== true) return true
    this.condition = 'down'
    this.#program.type('exit')
    const { signal } = await this.#program.end(exitTimeoutMs)
    return signal === null
  }
}

/** The file in a cluster's folder with the list of its servers. */
export const listName = 'servers.txt'

/** Creates the folder of a cluster, with a list of servers on free ports. */
export async function prepareFolder(folder: string, servers: number): Promise<ServerAddress[]> {
  const ids = (await freePorts(servers)).map((port) => `127.0.0.1:${port}`)
  mkdirSync(folder, { recursive: true })
  writeFileSync(join(folder, listName), `${ids.join('\n')}\n`)
  return ids.map(parseAddress)
}

/** Servers in one folder, with their data, their log files, and the list of them. */
export class ServerCluster {
  readonly servers: readonly ClusterServer[]

  constructor(folder: string, addresses: readonly ServerAddress[], events: ClusterEvents) {
    this.servers = addresses.map((address, i) => new ClusterServer(folder, address, i + 1, events))
  }

  /** Returns the servers that are running and not suspended. */
  active(): ClusterServer[] {
    return this.servers.filter(({ condition }) => condition === 'up')
  }

  /** Returns the active server that has reported itself as leader of the latest term, or null. */
  leader(): ClusterServer | null {
    let leader: ClusterServer | null = null
    for (const server of this.active()) {
      if (server.role?.role !== 'leader') continue
      if (server.role.term > (leader?.role?.term ?? 0)) leader = server
    }
    return leader
  }

  async startAll(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.start()))
  }

  /** Asks all servers to exit. Resolves to the servers that had to be killed. */
  async exitAll(): Promise<ClusterServer[]> {
    const exits = await Promise.all(this.servers.map((server) => server.exit()))
    return this.servers.filter((_, i) => !exits[i])
  }

  async killAll(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.kill()))
  }
}

/*
 * Following a server's log file while the server writes it. Each complete line is returned once.
 * Only new text is read, so that following a long file is cheap.
 */

const chunkBytes = 64 * 1024

export class LogTail {
  readonly #path: string
  readonly #chunk = Buffer.allocUnsafe(chunkBytes)
  #offset = 0
  /** The beginning of a line that is not complete yet. */
  #rest = ''
  #lines = 0
  #lastLine: string | null = null

  constructor(path: string) {
    this.#path = path
  }

  /** Number of complete lines read so far. */
  get lines(): number {
    return this.#lines
  }

  get lastLine(): string | null {
    return this.#lastLine
  }

  /** Returns the lines completed since the last call, or none if the file does not exist yet. */
  read(): string[] {
    const lines = (this.#rest + this.#newText()).split('\n')
    this.#rest = lines.pop() ?? ''
    this.#lines += lines.length
    this.#lastLine = lines[lines.length - 1] ?? this.#lastLine
    return lines
  }

  #newText(): string {
    let file: number
    try {
      file = openSync(this.#path, 'r')
    } catch {
      return ''
    }
    try {
      let text = ''
      for (;;) {
        const length = readSync(file, this.#chunk, 0, chunkBytes, this.#offset)
        if (length === 0) return text
        this.#offset += length
        // Commands are ASCII, so no character is split between two chunks.
        text += this.#chunk.toString('latin1', 0, length)
      }
    } finally {
      closeSync(file)
    }
  }
}

/* Role changes, read from the diagnostics of the servers. */

export interface RoleChange {
  readonly role: 'follower' | 'preCandidate' | 'candidate' | 'leader'
  readonly term: number
}

/** Parses lines such as `became leader in term 3: votes of …`. Returns null for any other line. */
export function readRoleChange(line: string): RoleChange | null {
  const match = /^became (follower|preCandidate|candidate|leader)\b.*? in term (\d+)\b/.exec(line)
  if (match === null) return null
  return { role: match[1] as RoleChange['role'], term: Number(match[2]) }
}
