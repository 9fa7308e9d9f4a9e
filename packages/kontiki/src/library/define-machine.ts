/**
 * `defineMachine`: a state machine as a table of functions. It infers the types of all commands and
 * queries. During a rolling deploy, new ones are refused until all members have them, so servers
 * with different programs never compute different results.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { types } from 'node:util'
import { checkNames, OptionError } from '../base/options.ts'
import { finish, type Steps } from '../base/steps.ts'
import { defaultClientOptions, KontikiError } from '../client/index.ts'
import {
  ActiveFeatures,
  type ApplyContext,
  begun,
  type Features,
  jsonCodec,
  type StateDigest,
  type StateMachine,
  synchronous,
} from '../state-machine/index.ts'
import type { OperationSettings, ProposeSettings, QuerySettings } from './operations.ts'
import { decodeGraph } from './state-graph.ts'
import { StateHasher } from './state-hash.ts'
import { openSnapshot, StateEncoding } from './state-snapshot.ts'
import { decodeTree } from './state-tree.ts'
import { knownOptions, quoted, warnOfIgnored } from './warnings.ts'

/** Information about a command, the same on every server. */
export interface CommandContext extends ApplyContext {
  /**
   * The version that the cluster uses. It is at most that of this program, and lower until all
   * members run a program with the new version.
   */
  readonly version: number
}

/** Information about a query. */
export type QueryContext = Pick<CommandContext, 'version'>

type Functions<State, Context> = Readonly<
  Record<string, (state: State, input: never, context: Context) => unknown>
>

/** Accepts all functions, and infers `Promised` from those that return a promise. */
type Promising<Promised> = Readonly<
  // biome-ignore lint: like `unknown`, which would absorb the promise in this union.
  Record<string, (...given: never[]) => PromiseLike<Promised> | {} | null | undefined | void>
>

/**
 * Causes a type error if a command or query returns a promise. A condition on the results
 * themselves would also reject those whose type is a type parameter.
 */
type WithoutPromises<Promised> = {
  readonly commands: Promising<Promised>
  readonly queries: Promising<Promised>
} & ([Promised] extends [never]
  ? unknown
  : { readonly error: 'commands and queries must return values, not promises' })

/** The definition of a state machine; see {@link defineMachine}. */
export interface MachineDefinition<
  State,
  Commands extends Functions<State, CommandContext>,
  Queries extends Functions<State, QueryContext>,
> {
  /**
   * A whole number from 1. Increase it whenever an existing command or query would return another
   * result or make another change, and compare it with `context.version` there.
   */
  readonly version: number
  /** Returns the state before the first command. */
  readonly state: () => State
  /**
   * Functions that change the state. They must be deterministic, as {@link StateMachine.apply}.
   * Never remove one: the log may contain it. It can throw {@link CommandRefused} instead.
   */
  readonly commands: Commands
  /** Functions that read the state, and do not change it. */
  readonly queries: Queries
  /**
   * Returns the state in chunks, as {@link StateMachine.snapshot}. The default stores primitives,
   * plain objects, arrays, Maps, Sets and Dates. Use this and `restore` for other values, and if
   * commands must not wait while the state is encoded.
   */
  readonly snapshot?: (state: State) => Iterable<Uint8Array>
  /** Returns the state of a snapshot. */
  readonly restore?: (chunks: Iterable<Uint8Array>) => State
}

type AnyDefinition<State> = MachineDefinition<
  State,
  Functions<State, CommandContext>,
  Functions<State, QueryContext>
>

/** The name of a command or query, and its input. */
type Call = readonly [name: string, input?: unknown]

/**
 * `inactive`: not all members have the command or query. `starting`: nothing is active yet.
 * `absent`: the same for a machine beside the store, which waits for all members.
 */
export type Reply =
  | { readonly value: unknown }
  | { readonly refusal: 'inactive' | 'starting' | 'absent' }

type InputOf<Function> = Function extends (state: never, ...rest: infer Rest) => unknown
  ? Rest extends []
    ? undefined
    : Rest[0]
  : never

type Caller<Function, Settings> = Function extends (...given: never[]) => infer Result
  ? undefined extends InputOf<Function>
    ? (input?: InputOf<Function>, settings?: Settings) => Promise<Result>
    : (input: InputOf<Function>, settings?: Settings) => Promise<Result>
  : never

/** The commands and queries of a machine, as functions that return promises. */
export interface MachineCalls<Commands, Queries> {
  /** Each of these replicates a command and applies it exactly once. */
  readonly commands: {
    readonly [Name in keyof Commands]: Caller<Commands[Name], ProposeSettings>
  }
  /** Each of these reads from the state. Linearizable by default. */
  readonly queries: { readonly [Name in keyof Queries]: Caller<Queries[Name], QuerySettings> }
}

/** The functions that a machine's calls need: those of a server, a client or a test cluster. */
export interface Target {
  propose(command: unknown, settings?: ProposeSettings): Promise<unknown>
  query(query: unknown, settings?: QuerySettings): Promise<unknown>
}

export interface Time {
  /** Timeout of calls that set none. */
  readonly timeoutMs: number
  readonly now: () => number
  readonly pause: (ms: number) => Promise<unknown>
}

/**
 * Defines a state machine for `openServer`, `openClient` and `openCluster`, or for the `machines`
 * of a store.
 *
 * @example
 * ```ts
 * const seats = defineMachine({
 *   version: 1,
 *   state: () => new Map<string, string>(),
 *   commands: {
 *     take(taken, { seat, name }: { seat: string; name: string }) {
 *       if (!taken.has(seat)) taken.set(seat, name)
 *       return taken.get(seat)
 *     },
 *   },
 *   queries: { owner: (taken, seat: string) => taken.get(seat) ?? null },
 * })
 * const server = await openServer({ id, servers, dataDir, bootstrap: true, machine: seats })
 * const owner = await server.commands.take({ seat: '12A', name: 'Ada' })
 * ```
 */
export function defineMachine<
  State,
  Commands extends Functions<State, CommandContext>,
  Queries extends Functions<State, QueryContext>,
  Promised = never,
>(
  definition: MachineDefinition<State, Commands, Queries> & WithoutPromises<Promised>,
): Machine<Commands, Queries> {
  checkDefinition(definition)
  const names = [
    ...Object.keys(definition.commands).map((name) => `commands.${name}`),
    ...Object.keys(definition.queries).map((name) => `queries.${name}`),
  ]
  const features = { version: definition.version, names: names.sort() }
  return new Machine(features, () => new DefinedMachine(features, definition))
}

function checkDefinition(definition: object): void {
  const names = ['version', 'state', 'commands', 'queries', 'snapshot', 'restore']
  checkNames('defineMachine', definition, names)
  const { version, state, commands, queries, snapshot, restore } =
    definition as AnyDefinition<unknown>
  checkVersion(version)
  if (typeof state !== 'function') throw new OptionError('state', 'must be a function')
  if ((snapshot === undefined) !== (restore === undefined)) {
    throw new OptionError('snapshot', 'and restore must be set together')
  }
  for (const [option, functions] of Object.entries({ commands, queries })) {
    const given: readonly unknown[] = Object.values(functions ?? [null])
    if (!given.every((one) => typeof one === 'function')) {
      throw new OptionError(option, 'must be an object of functions')
    }
    warnOfInherited(option, functions)
    // After its first `await`, such a function would change the state outside of the log.
    const name = Object.entries(functions).find(([, one]) => types.isAsyncFunction(one))?.[0]
    if (name !== undefined) {
      throw new OptionError(
        `${option}.${name}`,
        'must not be async: a state machine is synchronous',
      )
    }
  }
}

export function checkVersion(version: number): void {
  if (Number.isSafeInteger(version) && version >= 1) return
  throw new OptionError('version', `must be a whole number from 1; it is ${String(version)}`)
}

/** Warns of functions that `Object.keys` does not list, such as the methods of a class. */
function warnOfInherited(option: string, functions: object): void {
  const listed = Object.keys(functions)
  const names = [functions, Object.getPrototypeOf(functions) ?? {}].flatMap(
    Object.getOwnPropertyNames,
  )
  for (const name of names) {
    if (listed.includes(name) || name in Object.prototype) continue
    warnOfIgnored(
      `defineMachine ignores ${quoted(name)} of ${option}: it must be an own, enumerable property`,
    )
  }
}

/** A state machine that was defined with {@link defineMachine}. */
export class Machine<Commands, Queries> {
  readonly #features: Features
  readonly #create: () => StateMachine<Call, Call, Reply>

  /** Use {@link defineMachine}. */
  constructor(features: Features, create: () => StateMachine<Call, Call, Reply>) {
    this.#features = features
    this.#create = create
  }

  /** Creates the state machine of one server, with the initial state. */
  create(): StateMachine<unknown, unknown, unknown> {
    return this.#create() as StateMachine<unknown, unknown, unknown>
  }

  /** Returns the commands and queries as functions that call a server or a client. */
  callsOf(target: Target, time: Time): MachineCalls<Commands, Queries> {
    const calls = { commands: {}, queries: {} } as Record<string, Record<string, unknown>>
    for (const path of this.#features.names) {
      const [kind, name] = path.split(/\.(.*)/s) as ['commands' | 'queries', string]
      const send = kind === 'commands' ? target.propose : target.query
      const known = [
        'timeoutMs',
        'signal',
        kind === 'commands' ? 'session' : 'consistency',
      ] as const
      const callers = calls[kind] as Record<string, unknown>
      callers[name] = (input: unknown, given?: ProposeSettings & QuerySettings) => {
        const settings = given === undefined ? given : knownOptions(path, given, known)
        const call: Call = input === undefined ? [name] : [name, input]
        return resultOf(path, (rest) => send.call(target, call, rest), settings, time)
      }
    }
    return calls as unknown as MachineCalls<Commands, Queries>
  }
}

/** Whether settings have the option `machine`. They have not been checked yet. */
export function hasMachine<Settings>(
  settings: Settings,
): settings is Extract<Settings, { readonly machine: unknown }> {
  return (settings as { readonly machine?: unknown } | null | undefined)?.machine !== undefined
}

/** Returns the value of the option `machine`. Throws if it is something else. */
export function machineOf<Commands, Queries>(
  machine: Machine<Commands, Queries>,
): Machine<Commands, Queries> {
  if (machine instanceof Machine) return machine
  throw new OptionError('machine', 'must be the result of defineMachine')
}

/** The time of calls outside of a simulation. */
export function realTime(timeoutMs: number = defaultClientOptions.timeoutMs): Time {
  return { timeoutMs, now: () => performance.now(), pause: sleep }
}

/** Pause before a call is repeated because the cluster is starting. */
const startingPauseMs = 20

/** A deploy can take long, and each attempt is an entry. So these pauses grow up to this length. */
const absentPauseMaxMs = 500

/** Sends a call, again if necessary, and returns its value. */
export async function resultOf(
  path: string,
  send: (settings?: OperationSettings) => Promise<unknown>,
  settings: OperationSettings | undefined,
  { timeoutMs: defaultTimeoutMs, now, pause }: Time,
): Promise<unknown> {
  const deadline = now() + (settings?.timeoutMs ?? defaultTimeoutMs)
  let reply = (await send(settings)) as Reply
  for (let pauseMs = startingPauseMs; 'refusal' in reply; ) {
    const isAbsent = reply.refusal === 'absent'
    if (reply.refusal === 'inactive' || (isAbsent && now() + 2 * pauseMs >= deadline)) {
      const problem = `${path} is not active yet: all members must run a program that has it`
      throw new KontikiError('NOT_ACTIVE', 'notApplied', problem)
    }
    if (now() >= deadline) {
      const problem = `${path} was not executed in time: the cluster is still starting`
      throw new KontikiError('TIMEOUT', 'notApplied', problem)
    }
    await pause(pauseMs)
    if (isAbsent) pauseMs = Math.min(2 * pauseMs, absentPauseMaxMs)
    reply = (await send({ ...settings, timeoutMs: Math.max(1, deadline - now()) })) as Reply
  }
  return reply.value
}

/** Commands and queries with these types can be called with any input. */
type AnyFunction = (state: unknown, input: unknown, context: unknown) => unknown

const json = jsonCodec()

class DefinedMachine<State> implements StateMachine<Call, Call, Reply> {
  readonly features: ActiveFeatures
  declare readonly digestState?: (isUnlimited?: boolean) => StateDigest | null
  readonly #definition: AnyDefinition<State>
  readonly #hasher: StateHasher | undefined
  #state: State
  /** The default snapshot that still reads the state; null if there is none. */
  #encoding: StateEncoding | null = null

  constructor(features: Features, definition: AnyDefinition<State>) {
    this.features = new ActiveFeatures(features)
    this.#definition = definition
    this.#state = definition.state()
    // A snapshot function may leave out parts of the state that differ between servers.
    if (definition.snapshot !== undefined) return
    const hasher = new StateHasher(features, this.#state)
    this.#hasher = hasher
    this.digestState = (isUnlimited) => hasher.hash(this.#state, isUnlimited)
  }

  apply(call: Call, context: ApplyContext): Reply {
    if (this.#encoding !== null) finish(this.#encoding.complete())
    return this.#execute('commands', call, context)
  }

  stepsBeforeApply(): Steps<void> | null {
    return this.#encoding?.complete() ?? null
  }

  query(call: Call): Reply {
    return this.#execute('queries', call, {})
  }

  snapshot(): Iterable<Uint8Array> {
    const { snapshot } = this.#definition
    const active = json.encode(this.features.active)
    // The state must be read now, before further commands change it.
    if (snapshot !== undefined) return joined(active, begun(snapshot(this.#state)))
    const encoding: StateEncoding =
      this.#encoding ??
      new StateEncoding(this.#state, () => {
        if (this.#encoding === encoding) this.#encoding = null
      })
    this.#encoding = encoding
    return begun(encoding.chunks(active))
  }

  restore(chunks: Iterable<Uint8Array>): void {
    finish(this.restoreInSteps(chunks))
  }

  *restoreInSteps(chunks: Iterable<Uint8Array>): Steps<void> {
    const { isGraph, active, rest } = openSnapshot(chunks)
    const features = json.decode(active) as Features | null
    // Throws if the program is too old.
    new ActiveFeatures(this.features.known).restore(features)
    const { restore } = this.#definition
    const read = this.#hasher?.restoring(rest) ?? rest
    if (isGraph) this.#state = (yield* decodeGraph(read)) as State
    else this.#state = restore === undefined ? ((yield* decodeTree(read)) as State) : restore(read)
    this.#encoding = null
    this.features.restore(features)
  }

  #execute(kind: 'commands' | 'queries', call: Call, context: object): Reply {
    const [name, input] = call
    const { active } = this.features
    if (active === null) return { refusal: 'starting' }
    if (!this.features.has(`${kind}.${name}`)) return { refusal: 'inactive' }
    const execute = this.#definition[kind][name] as AnyFunction
    const { version } = active
    const value = execute(this.#state, input, { ...context, version })
    return { value: synchronous(value, kind === 'commands' ? 'apply' : 'query') }
  }
}

function* joined(first: Uint8Array, rest: Iterable<Uint8Array>): Generator<Uint8Array> {
  yield first
  yield* rest
}
