/** The settings of `openReplica`, their checks, and the limits that follow from them. */
import { utf8Length } from '../../base/bytes.ts'
import { checkNames, checkNumber, checkSwitch, OptionError, shown } from '../../base/options.ts'
import { printable } from '../../base/printable.ts'
import { isServerName, nameBytesMax } from '../../base/server-address.ts'
import type { ClientOptions } from '../../consensus/client/index.ts'
import { type Entry, type RaftOptions, raftOptions } from '../../consensus/raft/index.ts'
import type { GivenSnapshotOptions } from '../../consensus/replica/index.ts'
import type { FeatureStatus, StateMachine } from '../../consensus/state-machine/index.ts'
import {
  type CallClock,
  type CodecsForBytes,
  checkMethods,
  type GivenCodecs,
  type MachineCalls,
  ownClientOptions,
  replicaOptions,
  type Synchronous,
  stateMachineMethods,
} from '../calls/index.ts'
import type { KontikiReplica, ReplicaStorage, ReplicaTransport } from './interfaces.ts'

/** The settings of `openReplica`. `codecs` is required if the state machine uses `Uint8Array`. */
export type ReplicaSettings<
  Command = unknown,
  Query = unknown,
  Result = unknown,
  Answer = Result,
> = UncheckedSettings<Command, Query, Result, Answer> &
  CodecsForBytes<Command, Query, Result, Answer> &
  Synchronous<Result, Answer>

/** The settings of `openReplica` for a state machine from `defineMachine`. */
export type MachineReplicaSettings<Commands, Queries> = Omit<
  UncheckedSettings<unknown, unknown, unknown, unknown>,
  'stateMachine' | 'codecs'
> & {
  /** The result of `defineMachine`. Members can share it, because each creates its own state. */
  readonly machine: DefinedMachine<Commands, Queries>
}

/** The result of `defineMachine`. Its class is not imported, because that needs Node.js. */
interface DefinedMachine<Commands, Queries> {
  create(): StateMachine<unknown, unknown, unknown>
  callsOf(
    target: Pick<KontikiReplica, 'propose' | 'query'>,
    time: CallClock & { readonly timeoutMs: number },
  ): MachineCalls<Commands, Queries>
}

interface UncheckedSettings<Command, Query, Result, Answer> {
  /** The name of this member, which the transports of the others get as `to`. It can be a URL. */
  readonly id: string
  /**
   * The initial members of a new cluster, including this one, identical on each. The cluster starts
   * when all of them have been reachable once. After that, the setting has no effect.
   */
  readonly voters?: readonly string[] | undefined
  /** Instead of `voters`: waits until a running cluster adds this member with `addServer`. */
  readonly join?: boolean | undefined
  /** The state machine. It must be empty: the member restores it from its snapshot and log. */
  readonly stateMachine: StateMachine<Command, Query, Result, Answer>
  /** The durable data of this member. No other member may use it. */
  readonly storage: ReplicaStorage
  /** Carries messages to the other members and from them. */
  readonly transport: ReplicaTransport
  /** Converts commands, queries, results and answers to bytes and back. Default: JSON. */
  readonly codecs?: GivenCodecs<Command, Query, Result, Answer>
  /** A name that is identical on all members. Set it if several clusters share a transport. */
  readonly clusterId?: string | undefined
  /**
   * The longest message that the transport carries, identical on all members. Commands, queries and
   * their responses must be 2 KiB shorter. From 4,096 to 1,000,000, which is the default.
   */
  readonly messageBytesMax?: number | undefined
  /** Timeout of `propose` and `query` calls that set none themselves. Default: 5000. */
  readonly timeoutMs?: number | undefined
  /** Options of the Raft algorithm, such as the election timeout. Leases are not available. */
  readonly raft?: Partial<Omit<RaftOptions, 'sizeOfEntry' | 'leaseClockDriftMax'>>
  /** When this member takes a snapshot of the state machine and trims its log. */
  readonly snapshots?: GivenSnapshotOptions
}

const settingNames: readonly (keyof ReplicaSettings | 'machine')[] = [
  ...([
    'id',
    'voters',
    'join',
    'machine',
    'stateMachine',
    'storage',
    'transport',
    'codecs',
  ] as const),
  ...(['clusterId', 'messageBytesMax', 'timeoutMs', 'raft', 'snapshots'] as const),
]

export const storageMethods: readonly string[] = [
  ...['get', 'set', 'delete', 'readLog', 'appendLog', 'deleteLog'],
]

/** Room in each message for its header, and for the configuration in a chunk of a snapshot. */
const overheadBytes = 2048

/** The largest message size. It is below the default limits of NATS and Kafka, about 1 MiB. */
export const messageBytesLimit = 1_000_000

/** The checked settings, with defaults filled in. */
export interface Plan extends ReturnType<typeof replicaOptions> {
  readonly id: string
  /** The initial members, sorted; empty if this member joins an existing cluster. */
  readonly voters: readonly string[]
  readonly clusterId: string
  readonly messageBytesMax: number
  readonly hasCodecs: boolean
  readonly isDefinedMachine: boolean
  readonly client: ClientOptions
}

/** Whether the settings, which may be invalid, have the option `machine`. */
export function hasMachine(given: unknown): given is MachineReplicaSettings<unknown, unknown> {
  return Object(given).machine !== undefined
}

/** Checks the option `machine`, and returns the settings with a new state machine from it. */
export function withStateMachine(given: MachineReplicaSettings<unknown, unknown>): ReplicaSettings {
  const { create, callsOf, rawCallsOf } = Object(given.machine)
  if (rawCallsOf !== undefined) {
    throw new OptionError('machine', 'has its state on disk, which needs openServer or openStore')
  }
  if (typeof create !== 'function' || typeof callsOf !== 'function') {
    throw new OptionError('machine', 'must be the result of defineMachine')
  }
  for (const name of ['stateMachine', 'codecs']) {
    if (Reflect.get(given, name) === undefined) continue
    throw new OptionError(name, 'must not be set together with machine')
  }
  return { ...given, stateMachine: given.machine.create() }
}

/** Throws an {@link OptionError} if a setting is invalid. */
export function planOf(settings: UncheckedSettings<unknown, unknown, unknown, unknown>): Plan {
  checkNames('openReplica', settings, settingNames)
  const id = checkId('id', settings.id)
  for (const name of ['stateMachine', 'storage', 'transport'] as const) {
    if (settings[name] instanceof Promise) throw new OptionError(name, 'is a promise; await it')
  }
  if ('callsOf' in Object(settings.stateMachine)) {
    throw new OptionError('stateMachine', 'is the result of defineMachine; pass it as machine')
  }
  checkMethods('stateMachine', settings.stateMachine, stateMachineMethods)
  for (const name of stateMachineMethods) {
    if (!Reflect.get(settings.stateMachine, name)[Symbol.toStringTag]?.startsWith('Async')) continue
    throw new OptionError('stateMachine', `must be synchronous, but its method ${name} is async`)
  }
  checkMethods('storage', settings.storage, storageMethods)
  checkMethods('transport', settings.transport, ['send', 'listen'])
  const { clusterId, timeoutMs, messageBytesMax = messageBytesLimit } = settings
  checkNumber('messageBytesMax', messageBytesMax, 2 * overheadBytes)
  if (messageBytesMax > messageBytesLimit) {
    throw new OptionError('messageBytesMax', `must be ${messageBytesLimit} at most`)
  }
  const bytesMax = Math.floor(messageBytesMax) - overheadBytes
  const partBytes = Math.min(bytesMax, 64 * 1024)
  const sizes = {
    commandBytesMax: bytesMax,
    appendEntriesBytesMax: partBytes,
    snapshotChunkBytesMax: partBytes,
  }
  const service = { queryBytesMax: bytesMax, responseBytesMax: bytesMax }
  const options = replicaOptions({ ...settings, service }, { raft: sizes })
  const raft = raftOptions(options.raft)
  for (const name of Object.keys(sizes) as (keyof typeof sizes)[]) {
    if (raft[name] <= bytesMax) continue
    throw new OptionError(name, `must be ${bytesMax} at most, which fits into messageBytesMax`)
  }
  if (raft.leaseClockDriftMax !== null) {
    const why = 'openReplica cannot detect that its clock has stopped, so it has no leases'
    throw new OptionError('leaseClockDriftMax', `must be left out: ${why}`)
  }
  const time = timeoutMs === undefined ? {} : { timeoutMs }
  return {
    ...options,
    id,
    voters: checkVoters(id, settings.voters, settings.join),
    clusterId: clusterId === undefined ? '' : checkId('clusterId', clusterId),
    messageBytesMax,
    hasCodecs: settings.codecs !== undefined,
    isDefinedMachine: hasMachine(settings),
    client: ownClientOptions({ requestBytesMax: bytesMax, ...time }),
  }
}

/** Throws if an entry exceeds `messageBytesMax`. A leader could never replicate that entry. */
export function checkLogFits({ messageBytesMax }: Plan, entries: readonly Entry[]): void {
  const long = entries.find(({ command }) => command.length > messageBytesMax)
  if (long === undefined) return
  const problem = `is too low for entry ${long.index} of the log, with ${long.command.length} bytes`
  const remedy = 'keep the former value on this member until its log no longer has that entry'
  throw new OptionError(
    'messageBytesMax',
    `${problem}; start the other members first, and ${remedy}`,
  )
}

/** Throws unless one message can carry the features, which an activation needs. */
export function checkFeaturesFit({ messageBytesMax }: Plan, features: FeatureStatus): void {
  const { known, initialStates } = features
  // A status can list each name three times: as known, as active and as unused.
  const largest = { known, active: known, unused: known.names, initialStates }
  const neededBytes = utf8Length(JSON.stringify(largest)) + overheadBytes
  if (neededBytes <= messageBytesMax) return
  const why = 'one message carries the initial state and the names of the commands and queries'
  const remedy = 'raise it, or return a smaller state from state() and fill it with commands'
  throw new OptionError('messageBytesMax', `must be ${neededBytes} at least: ${why}; ${remedy}`)
}

export function checkId(option: string, id: unknown): string {
  if (typeof id === 'string' && isServerName(id)) return id
  const rule = `a name of 1 to ${nameBytesMax} bytes without spaces, commas and '='`
  throw new OptionError(option, `must be ${rule}; it is ${printable(shown(id))}`)
}

function checkVoters(id: string, voters: unknown, join: unknown): string[] {
  checkSwitch('join', join)
  if (join === true) {
    if (voters === undefined) return []
    throw new OptionError('join', 'must not be set together with voters')
  }
  if (!Array.isArray(voters)) {
    throw new OptionError('voters', 'must be an array of the initial members, unless join is set')
  }
  const ids = voters.map((voter) => checkId('each of voters', voter)).sort()
  if (new Set(ids).size < ids.length) throw new OptionError('voters', 'must not repeat a name')
  if (ids.includes(id)) return ids
  throw new OptionError('id', `must be one of the voters (${ids.join(', ')}); it is ${id}`)
}
