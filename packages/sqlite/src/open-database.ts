/** The ways to a real database: as a member, as a client, and beside the store. */
import { resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import {
  type DiskCalls,
  type DiskMachine,
  defineDiskMachine,
  type KontikiServer,
  type MachineClientSettings,
  type MachineServerSettings,
  type OperationSettings,
  openClient,
  openServer,
} from 'kontiki'
import { checkNames } from 'kontiki/internal/base/options.js'
import { defaultClientOptions } from 'kontiki/internal/client'
import { withParsedText } from 'kontiki/internal/library'
import type { Position } from './checksum.ts'
import {
  activationPauseMs,
  catchUp,
  comparePart,
  Database,
  propose,
  type Route,
} from './database.ts'
import { DatabaseFile } from './database-file.ts'
import { checkDefinition, type DatabaseDefinition, definitionNames } from './definition.ts'
import { refusal } from './errors.ts'
import { featuresOf } from './procedures.ts'

/** The settings of `openDatabase`: those of `openServer`, and the definition. */
export type DatabaseSettings = Omit<MachineServerSettings<unknown, unknown>, 'machine'> &
  DatabaseDefinition

/** The settings of `connectDatabase`: those of `openClient`, and the migrations. */
export type DatabaseClientSettings = Omit<MachineClientSettings<unknown, unknown>, 'machine'> &
  Pick<DatabaseDefinition, 'migrations'>

/** A database without a copy of its own, returned by `connectDatabase`. */
export interface DatabaseClient extends Database {
  /** Operations in progress fail with the code `CLOSED`. */
  close(): Promise<void>
  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>
}

/** A database with a member of its cluster, returned by `openDatabase`. */
export interface DatabaseMember extends DatabaseClient {
  /** The member, for its address, status and events. */
  readonly server: Pick<KontikiServer, 'id' | 'address' | 'status' | 'on' | 'off'>
  /**
   * Writes a plain SQLite file with every write that was completed before. Writes go on. The
   * timeout applies only to the wait for those writes.
   */
  backup(path: string, settings?: OperationSettings): Promise<void>
}

/** The size of a result that a member reads from its own copy. */
const ownResultBytesMax = 32 * 1024 * 1024

/** Interval at which the leader lets the servers compare the next part of the content. */
const compareEveryMs = 10_000

/**
 * Starts a member of a replicated SQLite database in this process. Resolves when it is running,
 * like `openServer`. Statements wait for a leader, and for the migrations.
 *
 * @example
 * ```ts
 * const db = await openDatabase({
 *   id: 'a',
 *   servers: { a: '10.0.0.1:4000', b: '10.0.0.2:4000', c: '10.0.0.3:4000' },
 *   dataDir: './data',
 *   bootstrap: true,
 *   migrations: ['CREATE TABLE seats (seat TEXT PRIMARY KEY, name TEXT)'],
 * })
 * await db.run('INSERT INTO seats VALUES (?, ?)', ['12A', 'Ada'])
 * ```
 */
export async function openDatabase(settings: DatabaseSettings): Promise<DatabaseMember> {
  const { migrations = [], procedures, skipEntry, ...others } = settings ?? {}
  const definition = { migrations, procedures, skipEntry }
  // Of several processes with the same settings, one has the file. The others can take over later.
  let file: DatabaseFile | undefined
  let announce = (): void => {}
  const opened = (own: DatabaseFile): void => {
    file = own
    announce()
  }
  const server = await openServer({
    ...others,
    machine: machineOf(definition, (raw) => raw, opened),
  })
  const read: Route['read'] = (query, signal) =>
    (file as DatabaseFile).read(query, ownResultBytesMax, signal)
  try {
    const route: Route = {
      ...routeOf(server, definition, withParsedText(others).timeoutMs),
      get read() {
        return file && read
      },
      reaching: (index) => file?.reaching(index) ?? null,
      ready: (given) => server.ready(given),
      migrated: file?.migrations() ?? [],
    }
    const db = new Database(route, migrations)
    // The next statement reports a failure.
    db.ready().catch(() => {})
    announce = () => file && keepComparing(server, file.version)
    announce()
    const backup = async (path: string, given?: OperationSettings): Promise<void> => {
      if (file === undefined) throw refusal('a backup', 'another process has the data directory')
      await catchUp(route, given)
      await file.backup(resolve(path), given?.signal)
    }
    return Object.assign(closing(db, server), { server, backup })
  } catch (error) {
    await server.close()
    throw error
  }
}

/**
 * Creates a client of a database. It needs no driver for SQLite, and connects at its first use.
 *
 * @example
 * ```ts
 * const db = connectDatabase({ servers: '10.0.0.1:4000,10.0.0.2:4000,10.0.0.3:4000' })
 * await db.all('SELECT * FROM seats')
 * await db.close()
 * ```
 */
export function connectDatabase(settings: DatabaseClientSettings): DatabaseClient {
  const { migrations = [], ...others } = settings ?? {}
  const client = openClient({ ...others, machine: machineOf({ migrations }, (raw) => raw) })
  const route = routeOf(client, {}, withParsedText(others).timeoutMs)
  return closing(new Database(route, migrations), client)
}

/**
 * Defines a database that runs beside the store, in its cluster.
 *
 * @example
 * ```ts
 * const store = await openStore({ ...settings, machines: { db: defineDatabase({ migrations }) } })
 * await store.machines.db.run('INSERT INTO seats VALUES (?, ?)', ['12A', 'Ada'])
 * ```
 */
export function defineDatabase(definition: DatabaseDefinition = {}): DiskMachine<Database> {
  checkNames('defineDatabase', definition, definitionNames)
  const { migrations = [] } = definition
  return machineOf(definition, (raw) => new Database(routeOf(raw, definition), migrations))
}

function machineOf<Calls>(
  definition: DatabaseDefinition,
  calls: (raw: DiskCalls) => Calls,
  opened?: (file: DatabaseFile) => void,
): DiskMachine<Calls> {
  checkDefinition(definition)
  return defineDiskMachine({
    version: 1,
    features: featuresOf(definition.procedures ?? {}),
    open(directory) {
      const file = new DatabaseFile(directory, definition)
      opened?.(file)
      return file
    },
    calls,
  })
}

function routeOf(
  calls: DiskCalls,
  { procedures = {} }: DatabaseDefinition,
  timeoutMs: number = defaultClientOptions.timeoutMs,
): Route {
  return {
    propose: (command, settings) => calls.propose(command, settings),
    query: (query, settings) => calls.query(query, settings),
    pauseFor: (name) => (Object.hasOwn(procedures, name) ? delay(activationPauseMs) : undefined),
    timeoutMs,
  }
}

function closing(db: Database, owner: { close(): Promise<void> }): DatabaseClient {
  const close = (): Promise<void> => owner.close()
  return Object.assign(db, { close, [Symbol.asyncDispose]: close })
}

/** Announces this member's SQLite. While it leads, it has the content compared, part by part. */
function keepComparing(
  server: KontikiServer<Uint8Array, Uint8Array, Uint8Array>,
  version: string,
): void {
  propose(server, ['version', version], { timeoutMs: Number.POSITIVE_INFINITY }).catch(() => {})
  let position: Position = ['']
  const timer = setInterval(async () => {
    if (server.status().role !== 'leader') return
    position = (await comparePart(server, position).catch(() => position)) ?? ['']
  }, compareEveryMs)
  server.on('closed', () => clearInterval(timer))
}
