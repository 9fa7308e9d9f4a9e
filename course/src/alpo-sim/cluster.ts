/**
 * Runs a scenario on ALPO, with the same commands as on Raft where they apply. A violated guarantee
 * is written to the transcript and the scenario continues, so that it can show the consequences. A
 * violation that no `expect` names fails the scenario at its end.
 */
import type { Breach, InvariantError } from '@kontiki/testing/internal/sim/portable.js'
import {
  type Actions,
  addProtocol,
  type Expectation,
  type ExpectedField,
  formatTerms,
  impossible,
  type LogOutline,
  ManualClock,
  ManualCluster,
  type ManualServer,
  type MessageSort,
  type SetupCommand,
  type Sight,
  setupOf,
  type Tasks,
  unobserved,
} from '@kontiki/testing/internal/sim/portable.js'
import { assert } from 'kontiki/internal/base/assert.js'
import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import type { Random } from 'kontiki/internal/base/random.js'
import type { Entry, Milliseconds, ServerId } from 'kontiki/internal/consensus/raft/index.js'
import {
  type AlpoOptions,
  type AlpoState,
  defaultOptions,
  describeEntry,
  describeMessage,
  describeNotice,
  type Message,
  type Notice,
  type ProposalAnswer,
} from '../alpo/index.ts'
import { AlpoCheckers } from './checkers.ts'
import { electable, isStuck, lastEntries, statesOf } from './liveness.ts'
import { AlpoServer } from './server.ts'

export class AlpoCluster extends ManualCluster<Message, AlpoPlayServer> {
  protected readonly ownActions: Actions<AlpoCluster> = {}
  readonly options: Partial<AlpoOptions>
  readonly checkers: AlpoCheckers

  constructor({ ids, seed, logs, options }: AlpoSetup) {
    super({ ids, seed }, isOfSort, describeMessage)
    this.options = options
    for (const id of ids) {
      this.servers.set(id, new AlpoPlayServer(this, this.tasks, id, logs.get(id) ?? []))
    }
    this.checkers = new AlpoCheckers([...this.servers.values()], (error) => this.#broken(error))
    for (const id of ids) this.startServer(id)
  }

  /** A liveness violation if no server can be elected any more. */
  override get stuck(): Breach | null {
    const { states } = this
    if (!isStuck(states)) return null
    return { invariant: 'liveness', detail: `no server can be elected: ${lastEntries(states)}` }
  }

  get states(): AlpoState[] {
    return statesOf([...this.servers.values()])
  }

  electable(): readonly ServerId[] {
    return electable(this.states)
  }

  expectationFailure({ kind }: Expectation): never {
    throw impossible(`this cannot be expected on ALPO: ${kind}`)
  }

  protected receive(server: AlpoPlayServer, message: Message): void {
    server.step({ kind: 'receive', message })
  }

  protected afterEvent(): void {
    for (const server of this.servers.values()) server.tellApplied()
    for (const id of this.ids) this.checkers.afterEvent(id)
  }

  /**
   * Reports a violation, but only the first one of each guarantee. Later ones usually follow from
   * it.
   */
  #broken({ invariant, detail }: InvariantError): void {
    if (this.breaches.some((breach) => breach.invariant === invariant)) return
    this.breaches.push({ invariant, detail })
    this.transcript.say('**', `${invariant} is violated: ${detail}`)
  }
}

/** A server whose clock is moved by commands, and whose disk saves at once. */
class AlpoPlayServer extends AlpoServer implements ManualServer {
  readonly clock: ManualClock
  readonly #cluster: AlpoCluster
  readonly #tasks: Tasks
  readonly #proposals: string[] = []
  /** Entries applied since the last {@link tellApplied}. */
  #applied: Entry[] = []

  constructor(cluster: AlpoCluster, tasks: Tasks, id: ServerId, entries: readonly Entry[]) {
    super(id, entries)
    this.#cluster = cluster
    this.#tasks = tasks
    this.clock = new ManualClock(tasks)
  }

  get isDown(): boolean {
    return !this.isUp
  }

  get #running(): AlpoState {
    if (this.state === null) throw impossible(`${this.id} is down`)
    return this.state
  }

  /** ALPO's passive server corresponds to a follower. */
  get roleName(): string {
    const kind = this.state?.role.kind ?? 'down'
    return kind === 'passive' ? 'follower' : kind
  }

  get nextDeadline(): Milliseconds {
    const { role, electionDeadline } = this.#running
    return role.kind === 'leader' ? role.heartbeatDeadline : electionDeadline
  }

  field(name: ExpectedField): number | string | null {
    const { currentTerm, vote, fullyReplicated } = this.#running
    if (name === 'term') return currentTerm
    if (name === 'vote') return vote?.serverId ?? null
    if (name === 'commitIndex') return fullyReplicated
    throw impossible(`ALPO has no ${name}`)
  }

  outline(isSaved: boolean): LogOutline {
    const entries = isSaved ? this.saved : entriesOf(this.#running)
    return { terms: entries.map(({ term }) => term), after: 0 }
  }

  show(sight: Sight): readonly string[] {
    if (sight !== 'state' && sight !== 'log') throw impossible(`ALPO cannot show ${sight}`)
    const { state } = this
    if (state === null) return ['down']
    const { role, currentTerm, vote, fullyReplicated } = state
    if (sight === 'log') return [entriesOf(state).map(describeEntry).join(', ') || 'empty']
    const votes = role.kind === 'candidate' ? ` with ${role.votes.size} votes` : ''
    return [
      `${role.kind}${votes}, term ${currentTerm}, vote ${vote?.serverId ?? 'none'}, ` +
        `log ${formatTerms(this.outline(false).terms)}, fullyReplicated ${fullyReplicated}`,
    ]
  }

  start(random: Random): void {
    if (this.isUp) throw impossible(`${this.id} is running already`)
    const { ids: clusterMap, options } = this.#cluster
    this.boot({ clusterMap, options, random })
  }

  describeStart(): string {
    const { currentTerm, log } = this.#running
    const last = log.lastIndex === 0 ? 'its log is empty' : 'that of its last entry'
    return `restarts in term ${currentTerm}, ${last}, with no vote`
  }

  /** No save is in progress between two commands, so only unsaved state is lost. */
  crash(): void {
    const { currentTerm, vote } = this.#running
    this.clock.cancel()
    this.end((saves) => saves)
    const before = `term ${currentTerm}, vote ${vote?.serverId ?? 'none'}`
    const known = formatTerms(this.outline(true).terms)
    this.#say(`crashes; lost: ${before}; saved: log ${known}`)
  }

  propose(command: string): void {
    assert(this.#running !== null, 'a server that is down takes no proposals')
    const proposalId = this.#proposals.push(command) - 1
    this.step({ kind: 'propose', proposalId, command: utf8Encode(command) })
  }

  /** Writes one line for all entries applied in a turn. */
  tellApplied(): void {
    const applied = this.#applied.splice(0)
    if (applied.length > 0) this.#say(`commits ${applied.map(describeEntry).join(', ')}`)
  }

  protected save(done: () => void): void {
    this.#tasks.add(done)
  }

  protected send(message: Message): void {
    this.#cluster.checkers.sent(message)
    this.#cluster.network.send(message, false)
  }

  protected applied(entry: Entry): void {
    this.#cluster.checkers.applied(this.id, entry)
    this.#applied.push(entry)
  }

  protected answered({ kind, proposalId }: ProposalAnswer): void {
    if (kind === 'accepted') return
    this.#say(`refuses "${this.#proposals[proposalId]}": not the leader`)
  }

  protected noticed(notice: Notice): void {
    this.#say(describeNotice(notice))
  }

  #say(what: string): void {
    this.#cluster.transcript.say(this.id, what)
  }
}

function entriesOf({ log }: AlpoState): readonly Entry[] {
  return log.slice(1, log.lastIndex + 1)
}

/**
 * The kinds of messages that Raft's names select, so that one scenario works for both protocols.
 */
const counterparts: Readonly<Partial<Record<MessageSort, readonly Message['kind'][]>>> = {
  request: ['requestVote', 'appendEntry', 'heartbeat'],
  response: ['requestVoteAnswer', 'appendEntryAnswer', 'heartbeatAnswer', 'rejection'],
  requestVoteRequest: ['requestVote'],
  requestVoteResponse: ['requestVoteAnswer'],
  appendEntriesRequest: ['appendEntry', 'heartbeat'],
  appendEntriesResponse: ['appendEntryAnswer', 'heartbeatAnswer'],
}

function isOfSort(sort: MessageSort, kind: Message['kind']): boolean {
  return sort === 'message' || counterparts[sort]?.includes(kind) === true
}

interface AlpoSetup {
  readonly ids: readonly ServerId[]
  /** Initial contents of the disks. */
  readonly logs: ReadonlyMap<ServerId, readonly Entry[]>
  readonly options: Partial<AlpoOptions>
  readonly seed: string
}

/** Builds the initial state from the same commands as on Raft, as far as ALPO supports them. */
function alpoSetupOf(commands: readonly SetupCommand[]): AlpoSetup {
  const known = ['servers', 'log', 'options', 'seed']
  const unknown = commands.find(({ kind }) => !known.includes(kind))
  if (unknown !== undefined) {
    throw impossible(`ALPO keeps no ${unknown.kind} on disk: it begins with that of its log`)
  }
  const { ids, disks, options, seed } = setupOf(commands, () => unobserved)
  for (const name of Object.keys(options)) {
    if (!Object.hasOwn(defaultOptions, name)) throw impossible(`ALPO has no option "${name}"`)
  }
  const logs = new Map([...disks].map(([id, { entries }]) => [id, entries]))
  return { ids, logs, options, seed }
}

/** Creates the cluster that the setup commands of a scenario describe, with all servers running. */
export function openAlpoCluster(setup: readonly SetupCommand[]): AlpoCluster {
  return new AlpoCluster(alpoSetupOf(setup))
}

/** Makes scenarios with `protocol alpo` available. */
export function addAlpo(): void {
  addProtocol('alpo', openAlpoCluster)
}
