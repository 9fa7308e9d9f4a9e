/** Debian's PostgreSQL with two standbys, of which one must have each commit on its disk. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, existsSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { freePorts, waitFor } from '@kontiki/testing/internal/process/index.js'
import pg from 'pg'
import { type Delayed, makeDirectory } from '../load/group.mjs'
import { MissingPeer } from '../peers/line-process.mjs'

const versions = '/usr/lib/postgresql'

export interface Postgres {
  readonly version: string
  /** The port of the primary, for a program on the same host. */
  readonly localPort: number
  /** The port of the primary, for a program on another host. */
  readonly remotePort: number
  /** Connects through `remotePort`. */
  readonly pool: pg.Pool
}

export function clientOptions(port: number): pg.ClientConfig {
  return { host: '127.0.0.1', port, user: 'bench', database: 'postgres' }
}

/** Starts the three servers, runs an action, and stops them. */
export async function withPostgres<Result>(
  delayed: Delayed,
  action: (postgres: Postgres) => Promise<Result>,
): Promise<Result> {
  if (!existsSync(versions)) throw new MissingPeer("it needs Debian's package postgresql")
  const major = Math.max(...readdirSync(versions).map(Number))
  const bin = join(versions, String(major), 'bin')
  const cwd = makeDirectory('postgres')
  // PostgreSQL refuses to run as root.
  const idOf = (flag: string): number => Number(execFileSync('id', [flag, 'postgres']))
  const user = process.getuid?.() === 0 ? { uid: idOf('-u'), gid: idOf('-g') } : undefined
  if (user !== undefined) chownSync(cwd, user.uid, user.gid)
  const options = { cwd, ...user, stdio: 'ignore' } as const
  const [localPort = 0, ...standbyPorts] = await freePorts(3)
  const [remotePort = 0] = await delayed([localPort])
  const pool = new pg.Pool({ ...clientOptions(remotePort), max: 64, idleTimeoutMillis: 0 })
  const stops: (() => Promise<unknown>)[] = []
  const serve = (folder: string, port: number): void => {
    const flags = ['-D', folder, '-p', String(port), '-h', '127.0.0.1', '-k', '']
    // The default cost of a page suits a rotating disk: it favours scans of a whole table.
    const tuning = ['--synchronous_standby_names=ANY 1 (*)', '--random_page_cost=1.1']
    const server = spawn(join(bin, 'postgres'), [...flags, ...tuning], options)
    const ended = once(server, 'exit')
    stops.push(() => (server.kill('SIGQUIT') ? ended : Promise.resolve()))
  }
  try {
    execFileSync(join(bin, 'initdb'), ['-D', 'primary', '-U', 'bench', '-A', 'trust'], options)
    serve('primary', localPort)
    await waitFor('PostgreSQL answers', () => pool.query('SELECT 1'))
    for (const port of standbyPorts) {
      const source = ['-h', '127.0.0.1', '-p', String(remotePort), '-U', 'bench', '-c', 'fast']
      execFileSync(join(bin, 'pg_basebackup'), [...source, '-R', '-D', `standby${port}`], options)
      serve(`standby${port}`, port)
    }
    const standbys = "SELECT FROM pg_stat_replication WHERE sync_state = 'quorum'"
    await waitFor('two standbys follow', async () => (await pool.query(standbys)).rowCount === 2)
    return await action({ version: `PostgreSQL ${major}`, localPort, remotePort, pool })
  } finally {
    pool.on('error', () => {})
    await pool.end()
    await Promise.all(stops.map((stop) => stop()))
    rmSync(cwd, { recursive: true })
  }
}
