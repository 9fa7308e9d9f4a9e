/** Valkey or Redis with two replicas, which syncs each write and waits for one replica. */
import { spawnSync } from 'node:child_process'
import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { freePorts, Program, waitFor } from '@kontiki/testing/internal/process/index.js'
import { Redis } from 'ioredis'
import { type Delayed, makeDirectory } from '../load/group.mjs'
import { MissingPeer } from '../peers/line-process.mjs'
import type { Calls } from './workloads.ts'

/** Deletes a lock only if the caller still holds it, as Redis's manual recommends. */
export const unlock =
  "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end"

/** Returns the name and the version of the installed server. */
export function findServer(): { program: string; version: string } {
  for (const program of ['valkey-server', 'redis-server']) {
    const { status, stdout } = spawnSync(program, ['--version'], { encoding: 'utf8' })
    if (status === 0) return { program, version: stdout.replace(/ sha=.*/s, '') }
  }
  throw new MissingPeer(
    'it needs valkey-server or redis-server in PATH; on Debian: apt-get install redis-server',
  )
}

/** Returns the command of a server that syncs each write. */
export function serverCommand(port: number): string[] {
  const durable = ['--appendonly', 'yes', '--appendfsync', 'always', '--save', '']
  return [findServer().program, '--bind', '127.0.0.1', '--port', String(port), ...durable]
}

/** The three servers. The first is the primary. */
export interface Servers {
  /** The port of the primary, for a program on the same host. */
  readonly localPort: number
  /** The port of the primary, for a program on another host. */
  readonly remotePort: number
  /** Connects a program on the host of a replica to a server. */
  connect(server: number): Redis
}

/** Runs an action with the calls of a program on the host of a replica. */
export function withValkey(
  delayed: Delayed,
  action: (calls: Calls, withoutWait: Calls) => Promise<void>,
): Promise<void> {
  return withServers(delayed, async ({ connect }) => {
    const unlockHash = (await connect(0).script('LOAD', unlock)) as string
    await action(callsOf(connect, unlockHash, true), callsOf(connect, unlockHash, false))
  })
}

/** Starts the three servers, runs an action, and stops them. */
export async function withServers(
  delayed: Delayed,
  action: (servers: Servers) => Promise<void>,
): Promise<void> {
  findServer()
  const directory = makeDirectory('valkey')
  const ports = await freePorts(3)
  const [primaryPort] = await delayed(ports.slice(0, 1))
  const servers = ports.map((port, at) => {
    const cwd = join(directory, String(at))
    mkdirSync(cwd)
    const source = at === 0 ? [] : ['--replicaof', '127.0.0.1', String(primaryPort)]
    const command = [...serverCommand(port), '--repl-diskless-sync-delay', '0', ...source]
    return new Program(command, { cwd })
  })
  const clients: Redis[] = []
  const connect = (at: number): Redis => {
    const port = at === 0 ? primaryPort : ports[at]
    // The first attempts fail while the server starts.
    clients.push(new Redis(port as number, '127.0.0.1').on('error', () => {}))
    return clients.at(-1) as Redis
  }
  const primary = connect(0)
  try {
    await waitFor('two replicas are online', async () => {
      return (await primary.info('replication')).match(/state=online/g)?.length === 2
    })
    await action({ localPort: ports[0] as number, remotePort: primaryPort as number, connect })
  } finally {
    for (const client of clients) client.disconnect()
    await Promise.all(servers.map((server) => server.kill()))
    rmSync(directory, { recursive: true, force: true })
  }
}

function callsOf(connect: (server: number) => Redis, unlockHash: string, waits: boolean): Calls {
  const [primary, replica] = [connect(0), connect(1)]
  const idle: Redis[] = []
  /** `WAIT` blocks its connection, so each concurrent write has a connection of its own. */
  const replicated = async (write: (client: Redis) => Promise<unknown>): Promise<unknown> => {
    if (!waits) return write(primary)
    const client = idle.pop() ?? connect(0)
    // `WAITAOF` would measure the timer with which a replica reports its syncs.
    const [result, replicas] = await Promise.all([write(client), client.wait(1, 5000)])
    idle.push(client)
    if (replicas === 0) throw new Error('no replica has confirmed the write')
    return result
  }
  const parse = (text: string | null): unknown => JSON.parse(text ?? 'null')
  let holders = 0
  return {
    put: (key, value) => replicated((to) => to.set(key, JSON.stringify(value))),
    putWithTtl: (key, value) => replicated((to) => to.set(key, JSON.stringify(value), 'EX', 60)),
    get: (key) => primary.get(key).then(parse),
    staleGet: (key) => replica.get(key).then(parse),
    increment: (key) => replicated((to) => to.incr(key)),
    async lock(name) {
      const holder = String(++holders)
      const taken = await replicated((to) => to.set(name, holder, 'EX', 10, 'NX'))
      if (taken === null) throw new Error(`the lock ${name} is busy`)
      await replicated((to) => to.evalsha(unlockHash, 1, name, holder))
    },
  }
}
