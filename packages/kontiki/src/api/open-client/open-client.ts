/**
 * `openClient`: a client of a cluster over TCP, with promises. It connects when the first operation
 * is started.
 */

import { KontikiError } from '../../base/errors.ts'
import { knownOptions, OptionError } from '../../base/options.ts'
import {
  type Cancel,
  type ClientCore,
  type ClientEvent,
  type ClientOptions,
  clientOptions,
  type GivenServer,
  noticeClusterChange,
} from '../../consensus/client/index.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'
import type { WatchFlags } from '../../consensus/wire/index.ts'
import {
  type CodecsForBytes,
  call,
  checkFunction,
  codecsOf,
  Deadline,
  type GivenCodecs,
  type MachineCalls,
  type OperationSettings,
  onAbort,
  operationOptions,
  type ProposeSettings,
  type QuerySettings,
  sendWatch,
  type WatchDone,
} from '../calls/index.ts'
import {
  DiskMachine,
  diskCodecs,
  hasMachine,
  type Machine,
  machineOf,
  realTime,
} from '../machines/index.ts'
import {
  bindAsyncContext,
  checkTelemetry,
  Operations,
  paceMethods,
  realClock,
  reportOperations,
  type Telemetry,
} from '../runtime/index.ts'
import {
  channelsOf,
  checkName,
  type Login,
  parseSettings,
  type SecretSetting,
  type TlsSetting,
  tlsOf,
  warnOnce,
} from '../settings/index.ts'
import { type ClusterLocation, ClusterLocator } from './discovering-client.ts'

/**
 * The settings of `openClient`. `codecs` is required if the state machine uses `Uint8Array` for
 * commands, queries, results or answers.
 */
export type ClientSettings<
  Command = unknown,
  Query = unknown,
  Result = unknown,
  Answer = Result,
> = UncheckedClientSettings<Command, Query, Result, Answer> &
  CodecsForBytes<Command, Query, Result, Answer>

/** The settings of `openClient` for servers whose state machine is from `defineDiskMachine`. */
export type DiskClientSettings = Omit<ClientSettings, 'codecs'> & {
  readonly machine: DiskMachine<unknown>
}

/** The settings of `openClient` for servers whose state machine is from `defineMachine`. */
export type MachineClientSettings<Commands, Queries> = Omit<
  UncheckedClientSettings<unknown, unknown, unknown, unknown>,
  'codecs'
> & {
  /** The state machine of the servers. */
  readonly machine: Machine<Commands, Queries>
}

interface UncheckedClientSettings<Command, Query, Result, Answer> extends ClusterLocation {
  /** The certificate of this client, if the servers use TLS. */
  readonly tls?: TlsSetting | undefined
  /** The secret, if the servers have one. */
  readonly secret?: SecretSetting | undefined
  /** The user, if a store has access control. Default: the name in the certificate. */
  readonly login?: Login | undefined
  /**
   * Converts commands, queries, results and answers to bytes and back. Must match the servers'
   * codecs. Default: JSON.
   */
  readonly codecs?: GivenCodecs<Command, Query, Result, Answer> | undefined
  /** Timeout of operations that set none themselves. Default: 5000. Infinity: no timeout. */
  readonly timeoutMs?: number | undefined
  /**
   * Sends commands in a session, so that each is applied exactly once even if it is sent again.
   * Default: true. `propose` can override it for one command.
   */
  readonly session?: boolean | undefined
  /** Name or address of the server that is contacted first, and that answers `stale` queries. */
  readonly preferred?: string | undefined
  /** Closes the client when the signal is aborted. */
  readonly signal?: AbortSignal | undefined
  /**
   * Receives an event for each step of the client. `describeClientEvent` turns an event into text.
   */
  readonly trace?: ((event: ClientEvent) => void) | undefined
  /** Reports traces and metrics to OpenTelemetry. */
  readonly telemetry?: Telemetry | undefined
  /** Further timeouts and limits of the client. */
  readonly limits?: Partial<Omit<ClientOptions, 'timeoutMs'>> | undefined
}

/** The status of one server, or the error if it did not answer. */
export interface ServerReport {
  /** The server's name in the `servers` setting; null if that has only its address. */
  readonly id: string | null
  /** The server's address, `host:port`. */
  readonly address: string
  /** What the server reported; null if there was an error. */
  readonly status: ServerStatus | null
  /** Why there is no status; null if there is one. */
  readonly error: KontikiError | null
}

/**
 * A client of a cluster, returned by `openClient`. It finds the leader by itself, and sends
 * operations again when a connection or a leader is lost.
 */
export interface Client<Command = unknown, Query = unknown, Result = unknown, Answer = Result> {
  /** Replicates a command and applies it exactly once. Resolves with the state machine's result. */
  propose(command: Command, settings?: ProposeSettings): Promise<Result>
  /** Reads from the state machine. Linearizable by default. */
  query(query: Query, settings?: QuerySettings): Promise<Answer>
  /**
   * Asks each server of the `servers` setting for its status, and returns the reports in that
   * order. A server that does not answer has an `error` in its report; the promise does not reject.
   * With `discover`, it asks the servers that are looked up, and rejects if that fails.
   */
  status(settings?: OperationSettings): Promise<ServerReport[]>
  /** Closes the client. Operations in progress fail with the code `CLOSED`. */
  close(): Promise<void>
  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>
}

/** A client of servers whose state machine was defined with `defineMachine`. */
export type MachineClient<Commands, Queries> = Omit<Client, 'propose' | 'query'> &
  MachineCalls<Commands, Queries>

/**
 * Creates a client of a cluster. It connects when the first operation is started.
 *
 * Throws an {@link OptionError} if a setting is invalid.
 *
 * @example
 * ```ts
 * const servers = '10.0.0.1:4000,10.0.0.2:4000,10.0.0.3:4000'
 * const client = openClient({ servers, machine: seats }) // see defineMachine
 * const owner = await client.commands.take({ seat: '12A', name: 'Ada' })
 * await client.close()
 * ```
 */
export function openClient<Commands, Queries>(
  settings: MachineClientSettings<Commands, Queries>,
): MachineClient<Commands, Queries>
/** Creates a client of servers with a state machine from `defineDiskMachine`. */
export function openClient(settings: DiskClientSettings): Client<Uint8Array, Uint8Array, Uint8Array>
/** Creates a client of servers whose state machine implements the unversioned `StateMachine`. */
export function openClient<Command = unknown, Query = unknown, Result = unknown, Answer = Result>(
  settings: ClientSettings<Command, Query, Result, Answer>,
): Client<Command, Query, Result, Answer>
export function openClient(
  given: ClientSettings | MachineClientSettings<unknown, unknown> | DiskClientSettings,
): unknown {
  const settings = parseSettings('openClient', given, ['machine'])
  if (!hasMachine(settings)) return new TcpClient(settings)
  const { machine, ...others } = settings
  const time = realTime(settings.timeoutMs)
  if (machine instanceof DiskMachine) {
    const client = new TcpClient<unknown, unknown, unknown, unknown>({
      ...others,
      codecs: diskCodecs,
    })
    return Object.assign(client, machine.rawCallsOf(client, time))
  }
  const client = new TcpClient(others)
  return Object.assign(client, machineOf(machine).callsOf(client, time))
}

/** The client of `openClient`. The store also uses its `watch`. */
export class TcpClient<Command, Query, Result, Answer>
  implements Client<Command, Query, Result, Answer>
{
  /** The timeout of operations that set none themselves. */
  readonly timeoutMs: number
  readonly #core: ClientCore
  readonly #operations: Operations<Command, Query, Result, Answer>
  readonly #cluster: ClusterLocator
  #closed: Promise<void> | null = null
  readonly #removeAbortListener: () => void = () => {}

  static {
    paceMethods(TcpClient.prototype, () => realClock)
  }

  constructor(
    settings: ClientSettings<Command, Query, Result, Answer>,
    onConnected?: (isOtherCluster: boolean, core: ClientCore) => void,
  ) {
    checkTelemetry(settings.telemetry)
    checkFunction('trace', settings.trace)
    this.#cluster = new ClusterLocator(settings)
    const { timeoutMs, limits, signal, session = true, trace = null } = settings
    const options = clientOptions(timeoutMs === undefined ? limits : { ...limits, timeoutMs })
    this.timeoutMs = options.timeoutMs
    this.#core = this.#cluster.core({
      openChannel: noticeClusterChange(channelsOf(tlsOf(settings), settings.login), (isOther) => {
        if (isOther) this.#core.expireSession()
        onConnected?.(isOther, this.#core)
      }),
      preferred: preferredAddress(this.#cluster.listed, settings.preferred),
      options,
      trace: trace && bindAsyncContext(trace),
      onOverload: (text) => warnOnce('KONTIKI_OVERLOADED', text),
      onWatchRefused: () => {
        const problem = 'a server has too many watches, so a watch, a lock or a worker has to wait'
        warnOnce('KONTIKI_WATCH_REFUSED', `${problem}: close watches, or raise watchesMax`)
      },
    })
    this.#operations = new Operations(this.#core, codecsOf(settings.codecs), session)
    reportOperations(this, settings.telemetry)
    this.#removeAbortListener = onAbort(signal, () => void this.close())
  }

  propose(command: Command, settings?: ProposeSettings): Promise<Result> {
    return this.#operations.propose(command, settings)
  }

  query(query: Query, settings?: QuerySettings): Promise<Answer> {
    return this.#operations.query(query, settings)
  }

  /**
   * Sends a query that waits until the state machine has something new. Any server can answer it.
   */
  watch(query: Uint8Array, flags: WatchFlags, done: WatchDone): Cancel {
    return sendWatch(this.#core, query, flags, done)
  }

  async status(given: OperationSettings = {}): Promise<ServerReport[]> {
    const known = knownOptions('status', given, operationOptions)
    const deadline = Deadline.startLeniently(known, realClock, this.timeoutMs)
    const servers = await this.#cluster.servers()
    const reports = servers.map(async ({ id = null, address }): Promise<ServerReport> => {
      try {
        return { id, address, status: await this.statusAt(address, deadline.settings), error: null }
      } catch (error) {
        if (!(error instanceof KontikiError)) throw error
        return { id, address, status: null, error }
      }
    })
    return Promise.all(reports)
  }

  async statusAt(address: string, settings: OperationSettings): Promise<ServerStatus> {
    const { timeoutMs = this.timeoutMs, signal } = settings
    const { json } = await call(this.#core, 'status', {}, { timeoutMs, signal, address })
    return parseStatus(address, json)
  }

  /** The address of the presumed leader; null if the client has no connection to it. */
  get connectedLeader(): string | null {
    return this.#core.connectedLeader
  }

  close(): Promise<void> {
    this.#removeAbortListener()
    this.#closed ??= new Promise((resolve) => this.#core.close(resolve))
    return this.#closed
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }
}

function preferredAddress(servers: readonly GivenServer[], preferred?: string): string | null {
  if (preferred === undefined) return null
  checkName('preferred', preferred)
  const found = servers.find(({ id, address }) => id === preferred || address === preferred)
  if (found !== undefined) return found.address
  throw new OptionError('preferred', `must be one of the servers; it is ${preferred}`)
}

function parseStatus(address: string, json: string): ServerStatus {
  try {
    return JSON.parse(json) as ServerStatus
  } catch (cause) {
    const problem = `${address}: its status is not JSON`
    throw new KontikiError('BAD_ANSWER', 'notApplied', problem, cause)
  }
}
