/** A cluster of `kontiki serve` processes on this host, for tools, benchmarks and tests. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { kontikiPath } from '@kontiki/server/internal/cli/errors.js'
import { freePorts } from './ports.ts'
import { Program, type ProgramOptions } from './program.ts'
import { waitFor } from './waiting.ts'

/** How one server is started. */
export interface StartOptions extends Pick<ProgramOptions, 'cwd' | 'env' | 'hasGroup' | 'onLine'> {
  /** The initial members, which bootstrap the cluster. Default: all. Any other server joins. */
  readonly members?: readonly string[]
  /** Further flags of `serve`. */
  readonly flags?: readonly string[]
  /** The command line before `serve`, such as Node.js and another release. Default: this build. */
  readonly program?: readonly string[]
  /** The arguments to use instead of `serve`, for another program that accepts the same flags. */
  readonly subcommand?: readonly string[]
}

export class StoreProcesses {
  /** The address of each server that can be started. Further servers may be added. */
  readonly addresses: Record<string, string>
  /** The folder with the data of the servers. It is also their default working directory. */
  readonly folder: string
  /** The latest process of each server that has not been stopped or killed. */
  readonly running: Map<string, Program> = new Map()

  constructor(
    addresses: Readonly<Record<string, string>>,
    folder: string = mkdtempSync(join(tmpdir(), 'kontiki-store-')),
  ) {
    this.addresses = { ...addresses }
    this.folder = folder
  }

  /** Reserves a port of 127.0.0.1 for each server, and starts none. */
  static async onFreePorts(ids: readonly string[], folder?: string): Promise<StoreProcesses> {
    const ports = await freePorts(ids.length)
    const addresses = ids.map((id, at) => [id, `127.0.0.1:${ports[at]}`] as const)
    return new StoreProcesses(Object.fromEntries(addresses), folder)
  }

  /** Formats the servers as a value for `--servers`. */
  list(ids: readonly string[] = Object.keys(this.addresses)): string {
    return ids.map((id) => `${id}=${this.addresses[id]}`).join(',')
  }

  dataDir(id: string): string {
    return join(this.folder, `data-${id}`)
  }

  /** Returns the arguments of `kontiki` that start a server. */
  serveArguments(id: string, options: StartOptions = {}): string[] {
    const { members, flags = [], subcommand = ['serve'], cwd = this.folder } = options
    const joins = members?.includes(id) === false
    const servers = this.list(joins ? [id] : members)
    const place = ['--id', id, '--servers', servers, '--data-dir', relative(cwd, this.dataDir(id))]
    return [...subcommand, ...place, joins ? '--join' : '--bootstrap', ...flags]
  }

  /** Starts a server, or starts it again on its data. Does not wait for the server. */
  launch(id: string, options: StartOptions = {}): Program {
    const { program = [process.execPath, kontikiPath] } = options
    const command = [...program, ...this.serveArguments(id, options)]
    // Turn off the etcd port by default: a real etcd on this host may use port 2379.
    const env = { KONTIKI_ETCD_LISTEN: 'off', ...options.env }
    const server = new Program(command, { cwd: this.folder, ...options, env, name: id })
    this.running.set(id, server)
    return server
  }

  /** Like {@link launch}. Resolves when the server listens. */
  async start(id: string, options: StartOptions = {}): Promise<Program> {
    const server = this.launch(id, options)
    await server.listens()
    return server
  }

  /** Starts all initial members. */
  startAll(options: StartOptions = {}): Promise<Program[]> {
    const ids = options.members ?? Object.keys(this.addresses)
    return Promise.all(ids.map((id) => this.start(id, options)))
  }

  /** Waits until the log of a running server shows that it leads in the highest term. */
  leader(): Promise<string> {
    return waitFor('a server leads', () => {
      const roles = [...this.running].flatMap(([id, { stderr }]) => {
        const last = [...stderr.matchAll(/became (\w+) in term (\d+)/g)].at(-1)
        return last === undefined ? [] : [{ id, role: last[1], term: Number(last[2]) }]
      })
      const highest = Math.max(...roles.map(({ term }) => term))
      return roles.find(({ role, term }) => role === 'leader' && term === highest)?.id
    })
  }

  /** Ends a server with a signal, and resolves when it has ended. */
  async stop(id: string, signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    const server = this.running.get(id)
    this.running.delete(id)
    server?.signal(signal)
    await server?.ended
  }

  /** Kills all servers, and deletes the folder. */
  async remove(): Promise<void> {
    await Promise.all([...this.running.keys()].map((id) => this.stop(id, 'SIGKILL')))
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 })
  }
}
