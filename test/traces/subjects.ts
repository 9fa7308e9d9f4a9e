/** Each way to open a store, a database or a server. Threads need the build, so all use it. */
import { onTestFinished } from 'vitest'
import type { Telemetry } from '../../packages/kontiki/src/index.ts'
import { alias, directory, kontiki } from '../harness/built-stores.ts'
import { timeoutMs } from './sdk.ts'

export { kontiki }

export const sqlite = (await import(
  new URL('../../packages/sqlite/dist/index.js', import.meta.url).href
)) as typeof import('../../packages/sqlite/src/index.ts')

/** A worker reaches the member through the socket of its data directory, as under pm2. */
export const ways = ['member', 'thread', 'worker', 'client'] as const
export type Way = (typeof ways)[number]

export function closing<Open extends { close(): Promise<void> }>(open: Open): Open {
  onTestFinished(() => open.close())
  return open
}

export function newPlace() {
  const cluster = { id: 'a', servers: 'a=127.0.0.1:0', bootstrap: true }
  const raft = { electionTimeoutMinMs: 150, electionTimeoutMaxMs: 200, heartbeatIntervalMs: 30 }
  return { ...cluster, raft, dataDir: directory(), segmentBytes: 1 << 20, timeoutMs }
}

type Machines = NonNullable<Parameters<typeof kontiki.openStore>[0]['machines']>

export async function storeAs<Own extends Machines>(
  way: Way,
  telemetry: Telemetry | undefined,
  machines: Own,
) {
  const settings = { ...newPlace(), machines, telemetry, thread: way === 'thread' }
  const member = closing(await kontiki.openStore<unknown, Own>(settings))
  await member.ready()
  if (way === 'member' || way === 'thread') return member
  const servers = member.server.address
  const store =
    way === 'client'
      ? kontiki.connectStore<unknown, Own>({ servers, machines, telemetry, timeoutMs })
      : await kontiki.openStore<unknown, Own>({ ...settings, dataDir: alias(settings.dataDir) })
  await closing(store).ready()
  return store
}

export async function databaseAs(way: Way, telemetry: Telemetry | undefined, migrations: string[]) {
  const settings = { ...newPlace(), migrations, telemetry, thread: way === 'thread' }
  const member = closing(await sqlite.openDatabase(settings))
  await member.ready()
  if (way === 'member' || way === 'thread') return member
  const db =
    way === 'client'
      ? sqlite.connectDatabase({ servers: member.server.address, telemetry, timeoutMs })
      : await sqlite.openDatabase({ ...settings, dataDir: alias(settings.dataDir) })
  await closing(db).ready()
  return db
}
