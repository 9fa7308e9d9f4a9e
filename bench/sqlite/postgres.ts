/** Debian's PostgreSQL with two standbys, of which one must have each commit on its disk. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, existsSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { freePorts, waitFor } from '@kontiki/testing/internal/process'
import pg from 'pg'
import { type Delayed, makeDirectory } from '../load/group.mjs'
import { closedLoop } from '../load/loops.mjs'
import type { Times } from './sqlite.ts'
import { accountsSchema, nextAccounts } from './transfer.ts'

const versions = '/usr/lib/postgresql'

/** For both systems. Node compiles what runs once for a batch only after thousands of batches. */
export const warming: readonly (Times & { inFlight: number })[] = [
  { inFlight: 64, warmUpMs: 0, measureMs: 3000 },
  { inFlight: 1, warmUpMs: 0, measureMs: 5000 },
]

export const transferWarming: Times & { inFlight: number } = {
  inFlight: 1,
  warmUpMs: 0,
  measureMs: 5000,
}

export async function measurePostgres(
  levels: readonly number[],
  times: Times,
  delayed: Delayed,
): Promise<object[]> {
  if (!existsSync(versions)) {
    console.error('PostgreSQL is left out: install the package postgresql of Debian')
    return []
  }
  const bin = join(versions, String(Math.max(...readdirSync(versions).map(Number))), 'bin')
  const cwd = makeDirectory('postgres')
  // PostgreSQL refuses to run as root.
  const idOf = (flag: string): number => Number(execFileSync('id', [flag, 'postgres']))
  const user = process.getuid?.() === 0 ? { uid: idOf('-u'), gid: idOf('-g') } : undefined
  if (user !== undefined) chownSync(cwd, user.uid, user.gid)
  const options = { cwd, ...user, stdio: 'ignore' } as const
  const [primaryPort = 0, ...standbyPorts] = await freePorts(3)
  // The program and the standbys are on other hosts than the primary.
  const [port = 0] = await delayed([primaryPort])
  const pool = new pg.Pool({
    host: '127.0.0.1',
    port,
    user: 'bench',
    database: 'postgres',
    max: 64,
  })
  const stops: (() => Promise<unknown>)[] = []
  const serve = (folder: string, at: number): void => {
    const flags = ['-D', folder, '-p', String(at), '-h', '127.0.0.1', '-k', '']
    const synchronous = '--synchronous_standby_names=ANY 1 (*)'
    const server = spawn(join(bin, 'postgres'), [...flags, synchronous], options)
    const ended = once(server, 'exit')
    stops.push(() => (server.kill('SIGQUIT') ? ended : Promise.resolve()))
  }
  try {
    execFileSync(join(bin, 'initdb'), ['-D', 'primary', '-U', 'bench', '-A', 'trust'], options)
    serve('primary', primaryPort)
    await waitFor('PostgreSQL answers', () => pool.query('SELECT 1'))
    for (const at of standbyPorts) {
      const source = ['-h', '127.0.0.1', '-p', String(port), '-U', 'bench', '-c', 'fast']
      execFileSync(join(bin, 'pg_basebackup'), [...source, '-R', '-D', `standby${at}`], options)
      serve(`standby${at}`, at)
    }
    const standbys = "SELECT FROM pg_stat_replication WHERE sync_state = 'quorum'"
    await waitFor('two standbys follow', async () => (await pool.query(standbys)).rowCount === 2)
    await pool.query('CREATE TABLE items (id bigserial PRIMARY KEY, data text)')
    // With a name, each connection prepares the statement once.
    const insert = { name: 'insert', text: 'INSERT INTO items (data) VALUES ($1)' }
    const operation = () => pool.query({ ...insert, values: ['x'.repeat(200)] })
    for (const load of warming) await closedLoop({ ...load, operation })
    const rows = []
    for (const inFlight of levels) {
      const measured = await closedLoop({ inFlight, ...times, operation })
      rows.push({ what: 'postgres insert', unit: 'per s', inFlight, ...measured })
    }
    return [...rows, await measureTransfers(pool, times)]
  } finally {
    pool.on('error', () => {})
    await pool.end()
    await Promise.all(stops.map((stop) => stop()))
    rmSync(cwd, { recursive: true })
  }
}

/** One caller runs serializable transactions on a connection that it keeps. */
async function measureTransfers(pool: pg.Pool, times: Times): Promise<object> {
  await pool.query(accountsSchema)
  const client = await pool.connect()
  const run = (text: string, ...values: number[]) => client.query({ name: text, text, values })
  const operation = async (): Promise<void> => {
    const [from, to] = nextAccounts()
    await client.query('BEGIN ISOLATION LEVEL SERIALIZABLE')
    const { rows } = await run('SELECT balance FROM accounts WHERE id = $1', from)
    await run('UPDATE accounts SET balance = $1 WHERE id = $2', rows[0].balance - 1, from)
    await run('UPDATE accounts SET balance = balance + 1 WHERE id = $1', to)
    await client.query('COMMIT')
  }
  try {
    await closedLoop({ ...transferWarming, operation })
    const measured = await closedLoop({ inFlight: 1, ...times, operation })
    return { what: 'postgres transaction', unit: 'per s', inFlight: 1, ...measured }
  } finally {
    client.release()
  }
}
