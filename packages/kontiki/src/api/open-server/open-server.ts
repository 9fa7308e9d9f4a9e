/**
 * `openServer`: runs one server of a cluster inside the current process, with TCP connections and
 * its log on disk. `Host` makes the server's decisions. This file adds only real I/O, measurements
 * and promises.
 */

import { createHash } from 'node:crypto'
import { inspect } from 'node:util'
import { knownOptions, OptionError } from '../../base/options.ts'
import { directoryProblem, hasCode } from '../../cluster/disk/index.ts'
import { Host, type ServerGuard } from '../../cluster/host/index.ts'
import { type ClusterMember, withStorage } from '../../cluster/member/index.ts'
import {
  NodeClock,
  type SharedSlots,
  TcpDialer,
  TcpListener,
} from '../../cluster/transport/index.ts'
import type { Sharing } from '../../cluster/worker-link/index.ts'
import type { Storage } from '../../consensus/ports/index.ts'
import { raftOptions, type ServerId } from '../../consensus/raft/index.ts'
import { clientListener, type ServerStatus } from '../../consensus/replica/index.ts'
import { type Runner, runnerOf, type StateMachine } from '../../consensus/state-machine/index.ts'
import {
  codecsOf,
  Deadline,
  type MachineCalls,
  migrationsTried,
  onAbort,
  type ProposeSettings,
  promised,
  type QuerySettings,
} from '../calls/index.ts'
import { DiskMachine, diskCodecs, hasMachine, machineOf, realTime } from '../machines/index.ts'
import {
  closeOnError,
  type EventLoopWatch,
  type KontikiServer,
  makeRandom,
  missingVoterMsOf,
  Operations,
  paceMethods,
  type ReadySettings,
  readyOptions,
  realClock,
  reportOperations,
  reportServer,
  ServerEmitter,
  watchEventLoop,
} from '../runtime/index.ts'
import { crc32, parseSettings } from '../settings/index.ts'
import { openOrAttach, RemoteServer, shareServer } from '../sharing/index.ts'
import { type Data, lockDataDirectory } from './data-directory.ts'
import { ownAddress } from './discovery-options.ts'
import { withDiskStates } from './disk-states.ts'
import { MachineRecord } from './machine-record.ts'
import { Measurements } from './measurements.ts'
import {
  type DiskServerSettings,
  forwardingLimits,
  type MachineServerSettings,
  type ServerPlan,
  type ServerSettings,
  serverPlan,
} from './options.ts'
import { discoveryOf } from './server-discovery.ts'
import { ThreadPoolWatch } from './thread-pool.ts'

/** A running server whose state machine was defined with `defineMachine`. */
export type MachineServer<Commands, Queries> = Omit<KontikiServer, 'propose' | 'query'> &
  MachineCalls<Commands, Queries>

/**
 * Starts a server of a cluster in this process. Resolves when the server is running. That may be
 * before it has joined the other servers, and before a leader is elected: `propose` and `query`
 * wait for both.
 *
 * Rejects with an {@link OptionError} if a setting is invalid, and with a one-line error if the
 * port or the data directory is not available, or if the directory has the data of another kind of
 * state machine.
 *
 * @example
 * ```ts
 * const server = await openServer({
 *   id: 'a',
 *   servers: { a: '10.0.0.1:4000', b: '10.0.0.2:4000', c: '10.0.0.3:4000' },
 *   secret: process.env.KONTIKI_SECRET,
 *   dataDir: './data',
 *   bootstrap: true,
 *   machine: seats, // see defineMachine
 * })
 * const owner = await server.commands.take({ seat: '12A', name: 'Ada' })
 * await server.close()
 * ```
 */
export function openServer<Commands, Queries>(
  settings: MachineServerSettings<Commands, Queries>,
): Promise<MachineServer<Commands, Queries>>
/** Starts a server with a state machine from `defineDiskMachine`. */
export function openServer(
  settings: DiskServerSettings,
): Promise<KontikiServer<Uint8Array, Uint8Array, Uint8Array>>
/** Starts a server whose state machine implements the unversioned `StateMachine` interface. */
export function openServer<Command = unknown, Query = unknown, Result = unknown, Answer = Result>(
  settings: ServerSettings<Command, Query, Result, Answer>,
): Promise<KontikiServer<Command, Query, Result, Answer>>
export async function openServer(
  given: ServerSettings | MachineServerSettings<unknown, unknown> | DiskServerSettings,
): Promise<unknown> {
  const settings = parseSettings('openServer', given, ['machine'])
  if (!hasMachine(settings)) return openGuardedServer(settings)
  const { machine, ...others } = settings
  refuseOverridden('machine', others, ['stateMachine'])
  const time = realTime(settings.timeoutMs)
  if (machine instanceof DiskMachine) {
    const server = await openSharedServer({ ...others, codecs: diskCodecs }, () => machine.create())
    return Object.assign(server, machine.rawCallsOf(server, { ...time, server }))
  }
  const server = await openSharedServer(others, () => machineOf(machine).create())
  return closeOnError(server, () =>
    Object.assign(server, machine.callsOf(server, { ...time, server })),
  )
}

/** Starts a server, or attaches to the server that another process runs with the same settings. */
async function openSharedServer(
  settings: Omit<ServerSettings, 'stateMachine'>,
  create: () => ServerSettings['stateMachine'] | Runner,
): Promise<KontikiServer> {
  const opened = await openOrAttach(
    'machine',
    settings,
    async (attempt, sharing) => {
      const all = { ...settings, ...attempt, stateMachine: create() }
      return { server: await openGuardedServer(all, undefined, sharing) }
    },
    create,
  )
  if (!(opened instanceof RemoteServer)) return opened.server
  await closeOnError(opened, () => reportOperations(opened, settings.telemetry))
  const forget = onAbort(settings.signal, () => void opened.close())
  opened.on('closed', forget)
  return opened
}

/** Throws if `settings` has one of `names`, which `what` would override. */
export function refuseOverridden(what: string, settings: object, names: readonly string[]): void {
  for (const [name, value] of Object.entries(settings)) {
    if (value === undefined || !names.includes(name)) continue
    throw new OptionError(name, `cannot be used with ${what}: remove it`)
  }
}

/** The view of a server that its access-control guard gets, before the server starts. */
export interface GuardedServer
  extends Pick<KontikiServer, 'propose' | 'query' | 'status' | 'on' | 'off'> {
  readonly member: ClusterMember
  readonly host: Host
  /** The connection slots, which the other ports of the server share. */
  readonly slots: SharedSlots
  /** Whether the server is the leader, but has not yet applied all entries of earlier terms. */
  readonly leadsWithOldState: boolean
  /** Emits the event `warning`. */
  warn(code: string, text: string): void
}

/** Inside the library, the setting `stateMachine` can also be a runner. */
type RunnerSettings<Command, Query, Result, Answer> = Omit<
  ServerSettings<Command, Query, Result, Answer>,
  'stateMachine'
> & { readonly stateMachine: StateMachine<Command, Query, Result, Answer> | Runner }

/**
 * Starts a server like `openServer`. Without a guard, every client may make every request. With
 * `sharing`, other processes with the same identifying settings can attach to the server.
 */
export async function openGuardedServer<Command, Query, Result, Answer>(
  given: RunnerSettings<Command, Query, Result, Answer>,
  guardOf?: (server: GuardedServer) => ServerGuard,
  sharing?: Sharing,
): Promise<KontikiServer<Command, Query, Result, Answer>> {
  const settings = given as ServerSettings<Command, Query, Result, Answer>
  const plan = serverPlan(settings)
  settings.signal?.throwIfAborted()
  const record = new MachineRecord(plan.machine, settings)
  const listener = new TcpListener({
    ...plan.connections,
    clientLimits: forwardingLimits(plan),
    tls: plan.tls,
  })
  const place = await lockDataDirectory(plan, record, !!sharing, settings.signal)
  let server: TcpServer<Command, Query, Result, Answer> | null = null
  let data: Data | null = null
  try {
    const address = plan.discovery && (await ownAddress(plan.discovery))
    if (plan.listen !== null) {
      await listener.start(plan.listen.host, plan.listen.port, {
        client: (connection) =>
          (server?.host.acceptClient ?? clientListener(() => null))(connection),
        server: (connection, hello) =>
          server?.host.acceptServer(connection, hello) ?? {
            code: 'STOPPING',
            text: `server ${plan.id} is starting`,
          },
      })
    }
    // Check after each `await`: no abort listener is installed yet, so an abort could be missed.
    settings.signal?.throwIfAborted()
    const servers = withBoundPort(plan, address, listener.port)
    const clock = new NodeClock({
      inputCount: () => server?.member.transport.inputCount ?? 0,
      // Stop if another host has taken the directory's lock, so that no stale read is answered.
      beforeWork: () => place.lock?.check(),
    })
    data = place.open(clock, (error) => server?.host.fail(error))
    data.machine.save()
    if (runnerOf(plan.machine).diskRunners().size > 0) {
      data = await withDiskStates(data, plan, settings.signal)
      settings.signal?.throwIfAborted()
    }
    server = new TcpServer(plan, settings, { servers, listener, clock, data, guardOf })
    server.start()
    if (server.host.failure !== null) throw server.host.failure
    reportOperations(server, settings.telemetry)
    reportServer(server, settings.telemetry)
    if (sharing) shareServer(server, sharing, plan, place.lock)
  } catch (error) {
    await listener.stop()
    if (server !== null) await server.close()
    else if (data === null) place.release()
    else await data.close()
    throw plan.dataDir && hasCode(error, 'EMFILE') ? directoryProblem(plan.dataDir, error) : error
  }
  const running = server
  const forget = onAbort(settings.signal, () => void running.close())
  running.on('closed', forget)
  return running
}

interface ServerParts {
  readonly servers: ReadonlyMap<string, string>
  readonly listener: TcpListener
  readonly clock: NodeClock
  readonly data: Data
  readonly guardOf: ((server: GuardedServer) => ServerGuard) | undefined
}

class TcpServer<Command, Query, Result, Answer>
  extends ServerEmitter
  implements KontikiServer<Command, Query, Result, Answer>
{
  readonly id: ServerId
  readonly host: Host
  readonly member: ClusterMember
  readonly slots: SharedSlots
  /** The timeout of operations that set none themselves. */
  readonly timeoutMs: number
  readonly #parts: ServerParts
  readonly #eventLoop: EventLoopWatch
  readonly #measurements: Measurements
  readonly #threadPool = new ThreadPoolWatch((text) => this.warn('THREAD_POOL', text))
  readonly #operations: Operations<Command, Query, Result, Answer>
  #closed: Promise<void> | null = null

  static {
    paceMethods(TcpServer.prototype, () => realClock)
  }

  constructor(
    plan: ServerPlan,
    settings: ServerSettings<Command, Query, Result, Answer>,
    parts: ServerParts,
  ) {
    super()
    this.id = plan.id
    this.#parts = parts
    this.slots = parts.listener.sharedSlots
    this.timeoutMs = plan.client.timeoutMs
    this.#eventLoop = watchEventLoop(plan.raft, (text) => this.warn('EVENT_LOOP', text))
    if (plan.tls !== null) plan.tls.warn = (text) => this.warn('CERTIFICATE', text)
    if (plan.tls !== null) this.on('closed', plan.tls.watchExpiry())
    this.#measurements = new Measurements(plan.tls)
    this.host = this.#createHost(plan)
    this.member = this.host.member
    this.#operations = new Operations(this.host.client, codecsOf(settings.codecs), true)
  }

  get address(): string {
    return this.host.address
  }

  get leadsWithOldState(): boolean {
    return this.host.leadsWithOldState
  }

  start(): void {
    this.#eventLoop.start()
    this.host.start()
    const { lowLimit } = this.#parts.listener
    // The caller can add listeners only after `openServer` has returned the server.
    if (lowLimit !== null) setImmediate(() => this.warn('OPEN_FILES', lowLimit))
  }

  propose(command: Command, settings?: ProposeSettings): Promise<Result> {
    return this.#operations.propose(command, settings)
  }

  query(query: Query, settings?: QuerySettings): Promise<Answer> {
    return this.#operations.query(query, settings)
  }

  async ready(settings: ReadySettings = {}): Promise<void> {
    const known = knownOptions('ready', settings, readyOptions)
    const missingVoterMs = missingVoterMsOf(known)
    const deadline = Deadline.startLeniently(known, realClock, Infinity)
    await promised(
      (done) => this.host.ready(deadline.timeoutMs, done, missingVoterMs),
      deadline.signal,
    )
    await migrationsTried(this, deadline)
  }

  status(): ServerStatus {
    return this.member.status()
  }

  close(): Promise<void> {
    this.#closed ??= new Promise((resolve) => this.host.close(resolve))
    return this.#closed
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  warn(code: string, text: string): void {
    this.emit('warning', { code, text })
  }

  #createHost(plan: ServerPlan): Host {
    const { servers, clock, data, guardOf } = this.#parts
    return new Host({
      plan,
      servers,
      clock,
      clientClock: new NodeClock(),
      dialer: TcpDialer.betweenServers(
        { tls: plan.tls },
        raftOptions(plan.raft).electionTimeoutMaxMs,
      ),
      clientDialer: new TcpDialer({ limits: forwardingLimits(plan), tls: plan.tls }),
      discovery: discoveryOf(plan),
      data: withStorage(data, (storage) => this.#withSaveTiming(storage)),
      migration: data.machine,
      storeFormats: data.machine.storeFormats,
      guard: guardOf?.(this),
      random: makeRandom(),
      checksum: crc32,
      hash: (text) => createHash('sha256').update(text).digest('hex'),
      inspect,
      defer: (callback) => queueMicrotask(callback),
      repeat: (everyMs, callback) => {
        const timer = setInterval(callback, everyMs).unref()
        return () => clearInterval(timer)
      },
      eventLoop: () => this.#eventLoop.status,
      measured: () => this.#measurements.status,
      release: (done) => void this.#release().then(done),
      emit: (name, event) => this.emit(name, event),
      observer: {
        applied: ({ index, term }) => {
          if (this.has('commit')) this.emit('commit', { index, term })
        },
      },
    })
  }

  /** Wraps the storage to measure the duration of each save. */
  #withSaveTiming(storage: Storage): Storage {
    return {
      space: storage.space ?? null,
      recover: () => storage.recover(),
      close: (closed) => storage.close(closed),
      save: (batches, done) => {
        this.#threadPool.writeBegan()
        const start = performance.now()
        storage.save(batches, (error) => {
          const durationMs = performance.now() - start
          this.#threadPool.writeEnded()
          if (error === null) this.#measurements.synced(durationMs)
          done(error)
          if (error === null && this.has('saved')) this.emit('saved', { durationMs })
        })
      },
    }
  }

  async #release(): Promise<void> {
    this.#eventLoop.stop()
    await this.#parts.listener.stop()
    // A disk error is ignored here, because no client waits for a write any more.
    await this.#parts.data.close().catch(() => {})
  }
}

/**
 * Replaces port 0 by the port that the system chose. Only a server that lists no others may use
 * port 0. `own` is the address that discovery has determined.
 */
function withBoundPort(
  plan: ServerPlan,
  own: string | null,
  port: number,
): ReadonlyMap<string, string> {
  const address = own ?? (plan.servers.get(plan.id) as string)
  return new Map(plan.servers).set(plan.id, address.replace(/:0$/, `:${port}`))
}
