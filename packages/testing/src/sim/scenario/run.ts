/**
 * Runs a scenario from its first line to its last, without real time. The result has the text of
 * the scenario file with the new outputs, and the error that ended the run, if any.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import { OptionError } from 'kontiki/internal/base/options.js'
import type { Recovered } from 'kontiki/internal/consensus/ports/index.js'
import type { RaftOptions, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import type { Breach } from '../checkers/index.ts'
import { ScenarioCluster } from './cluster.ts'
import { type Command, placeholderEntry, type SetupCommand } from './commands.ts'
import type { ManualCluster, ManualServer } from './manual-cluster.ts'
import {
  impossible,
  Problem,
  type Protocol,
  rewrite,
  type Scenario,
  ScenarioError,
} from './scenario.ts'
import { forgeryCheckers, type Observe, underAllInvariants } from './transcript.ts'

export interface Result {
  /** The file with the outputs of this run. Blocks that did not run keep their old output. */
  readonly text: string
  /** Whether the outputs of this run equal those recorded in the scenario file. */
  readonly isAsRecorded: boolean
  /** The error that ended the run early; null if there was none. */
  readonly failure: ScenarioError | null
}

/**
 * Runs a scenario. The same scenario always gives the same result. `observe` creates the observer
 * that checks the run.
 *
 * @example
 * ```ts
 * const { text, failure } = runScenario(parseScenario(readFileSync('election.txt', 'utf8')))
 * if (failure === null) writeFileSync('election.txt', text) // records what the servers did
 * ```
 */
export function runScenario(
  scenario: Scenario,
  observe: Observe = hasForgeries(scenario) ? forgeryCheckers : underAllInvariants,
): Result {
  const played = new Map<Protocol, readonly string[][]>()
  let failure: ScenarioError | null = null
  for (const protocol of scenario.protocols) {
    const outputs: string[][] = []
    played.set(protocol, outputs)
    failure ??= runUnderProtocol(protocol, scenario, observe, outputs)
  }
  const text = rewrite(scenario, played)
  return { text, isAsRecorded: text === scenario.text, failure }
}

/** Adds the output of each paragraph to `outputs`. Returns the error, or null. */
function runUnderProtocol(
  protocol: Protocol,
  { file, blocks }: Scenario,
  observe: Observe,
  outputs: string[][],
): ScenarioError | null {
  const runner = new CommandRunner(observe, protocol)
  let lastLine = 1
  for (const block of blocks) {
    try {
      for (const { line, commands, only } of block.steps) {
        if (only !== null && only !== protocol) continue
        lastLine = line
        runner.perform(commands)
      }
    } catch (error) {
      return asScenarioError(error, file, lastLine)
    } finally {
      outputs.push(runner.takeOutput())
    }
  }
  const problem = runner.end()
  return problem === null ? null : asScenarioError(problem, file, lastLine)
}

function hasForgeries({ blocks }: Scenario): boolean {
  const steps = blocks.flatMap((block) => block.steps)
  return steps.some(({ commands }) => commands.some(({ kind }) => kind === 'forge'))
}

/**
 * Adds file and line to an error. Invalid options are `IMPOSSIBLE`; unexpected errors count as
 * `INVARIANT`.
 */
function asScenarioError(error: unknown, file: string, line: number): ScenarioError {
  if (error instanceof Problem) {
    return new ScenarioError(error.code, file, line, error.message, error.cause ?? null)
  }
  const message = error instanceof Error ? error.message : String(error)
  const code = error instanceof OptionError ? 'IMPOSSIBLE' : 'INVARIANT'
  return new ScenarioError(code, file, line, message, error)
}

/**
 * Carries out commands. Those that describe the initial cluster are collected until the first other
 * command, which starts the servers.
 */
export class CommandRunner {
  readonly #createCluster: () => RunnableCluster
  readonly #setup: SetupCommand[] = []
  #cluster: RunnableCluster | null = null

  /** `observe` creates the checkers for Raft servers. Other protocols bring their own. */
  constructor(observe: Observe, protocol: Protocol = 'raft') {
    this.#createCluster =
      protocol === 'raft'
        ? () => new ScenarioCluster(setupOf(this.#setup, observe))
        : () => createOtherCluster(protocol, this.#setup)
  }

  /** Carries out the commands of one step. Servers handle their inputs only after the last one. */
  perform(commands: readonly Command[]): void {
    const [first] = commands
    if (commands.length === 1 && first !== undefined) this.#performOne(first)
    else {
      this.#startedCluster().together(() => {
        for (const command of commands) this.#performOne(command)
      })
    }
  }

  /**
   * Returns the output since the last call, and resets the counters of delivered messages and
   * rounds.
   */
  takeOutput(): string[] {
    return this.#cluster?.takeOutput() ?? []
  }

  /** The violations that did not end the run, oldest first, followed by any deadlock. */
  get breaches(): readonly Breach[] {
    const { breaches = [], stuck = null } = this.#cluster ?? {}
    return stuck === null ? breaches : [...breaches, stuck]
  }

  /** Checks the run as a whole after the last command. Returns the problem, or null. */
  end(): Problem | null {
    return this.#cluster?.end() ?? null
  }

  #performOne(command: Command): void {
    if (!isSetup(command)) this.#startedCluster().act(command)
    else if (this.#cluster === null) this.#setup.push(command)
    else
      throw impossible(
        `"${command.kind}" must come before the first command that starts the servers`,
      )
  }

  #startedCluster(): RunnableCluster {
    this.#cluster ??= this.#createCluster()
    return this.#cluster
  }
}

// The initial cluster, as the setup commands describe it. Logs and terms default to empty.

/** The initial state of a cluster. */
export interface ClusterSetup {
  readonly ids: readonly ServerId[]
  /** Initial contents of the disks of all servers. */
  readonly disks: ReadonlyMap<ServerId, Recovered>
  readonly foreign: ReadonlySet<ServerId>
  /** Servers that start without a configuration and wait to be added. */
  readonly joining: ReadonlySet<ServerId>
  readonly options: Partial<RaftOptions>
  /** Seed of the random election timeouts. */
  readonly seed: string
  readonly observe: Observe
}

const defaultSeed = 'kontiki'

const setupKinds: ReadonlySet<Command['kind']> = new Set<SetupCommand['kind']>([
  ...(['servers', 'log', 'term', 'vote', 'foreign', 'joining', 'options', 'seed'] as const),
])

export function isSetup(command: Command): command is SetupCommand {
  return setupKinds.has(command.kind)
}

/** Builds the initial state. If several commands set the same thing, the last one counts. */
export function setupOf(commands: readonly SetupCommand[], observe: Observe): ClusterSetup {
  const all = <K extends SetupCommand['kind']>(kind: K): Extract<SetupCommand, { kind: K }>[] =>
    commands.filter((command): command is Extract<SetupCommand, { kind: K }> => {
      return command.kind === kind
    })
  const ids = all('servers').at(-1)?.ids ?? []
  const joining = new Set(all('joining').flatMap((command) => command.ids))
  assert(ids.length > 0, 'the servers were named')
  if (joining.size === ids.length) throw impossible('a server has to begin')
  // Without a `term` command, a server's term is that of its last entry.
  const diskOf = (id: ServerId): Recovered => {
    const isFor = (command: { readonly ids: readonly ServerId[] }) => command.ids.includes(id)
    const terms = all('log').findLast(isFor)?.terms ?? []
    const lastTerm = terms.at(-1) ?? 0
    const currentTerm = all('term').findLast(isFor)?.term ?? lastTerm
    const votedFor = all('vote').findLast(isFor)?.candidateId ?? null
    if (currentTerm < lastTerm) throw impossible(`${id} has an entry of a later term than its own`)
    if (votedFor !== null && currentTerm === 0) throw impossible(`${id} has a vote but no term`)
    return { currentTerm, votedFor, entries: terms.map((term, i) => placeholderEntry(i + 1, term)) }
  }
  return {
    ids,
    disks: new Map(ids.map((id) => [id, diskOf(id)])),
    foreign: new Set(all('foreign').flatMap((command) => command.ids)),
    joining,
    options: Object.fromEntries(all('options').flatMap(({ options }) => [...options])),
    seed: all('seed').at(-1)?.seed ?? defaultSeed,
    observe,
  }
}

// The interface between a run and the servers of one protocol.

type CreateCluster = (setup: readonly SetupCommand[]) => RunnableCluster

const clusterFactories = new Map<Protocol, CreateCluster>()

/** Makes scenarios of another protocol than Raft available. The course does this for ALPO. */
export function addProtocol(protocol: Protocol, createCluster: CreateCluster): void {
  clusterFactories.set(protocol, createCluster)
}

function createOtherCluster(protocol: Protocol, setup: readonly SetupCommand[]): RunnableCluster {
  const createCluster = clusterFactories.get(protocol)
  if (createCluster !== undefined) return createCluster(setup)
  throw impossible(`scenarios of ${protocol} need the course's programs, which are not installed`)
}

export type ActionCommand = Exclude<Command, SetupCommand>

/** The parts of a cluster that a run uses, whatever the protocol. */
type RunnableCluster = Pick<
  ManualCluster<never, ManualServer>,
  'act' | 'together' | 'takeOutput' | 'breaches' | 'stuck' | 'end'
>
