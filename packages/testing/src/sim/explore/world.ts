/**
 * A state of the whole cluster, and the actions possible in it. The network is the set of all
 * messages ever sent, and each of them may arrive at any time. This covers lost messages, repeated
 * ones, and every order. A state keeps only as much history as the checks need.
 */

import { assert } from 'kontiki/internal/base/assert.js'
import { utf8Encode } from 'kontiki/internal/base/bytes.js'
import { Random } from 'kontiki/internal/base/random.js'
import type { Recovered } from 'kontiki/internal/ports'
import {
  describeMessage,
  type Entry,
  isSameEntry,
  type Message,
  majorityOf,
  type Peer,
  Raft,
  type RaftState,
  type Role,
  readIndexOf,
  type Save,
  type ServerId,
  type Term,
} from 'kontiki/internal/raft'
import { CoreWithDisk } from './driven-core.ts'
import type { Scope } from './explore.ts'

export interface ClusterState {
  readonly servers: readonly LocalState[]
  /** The ids of the messages sent so far, in ascending order. */
  readonly messages: readonly number[]
  readonly commandsLeft: number
  readonly crashesLeft: number
  readonly heartbeatsLeft: number
  /** The servers that have led a term so far. */
  readonly leaders: readonly Leadership[]
  /** Every entry committed by any server, from index 1. */
  readonly committed: readonly Entry[]
}

interface Leadership {
  readonly term: Term
  readonly server: ServerId
}

/** An action of one server. */
export interface ServerAction {
  readonly at: number
  readonly what: LocalAction
}

/** Called with each action that changes a state, and the resulting state. */
type SuccessorVisitor = (what: LocalAction, next: ClusterState) => void

export class StateSpace {
  readonly #scope: Scope
  readonly #localStates: LocalStates
  readonly messages: MessageTable
  readonly voters: readonly ServerId[]
  /** Number of transitions computed, including those that change nothing. */
  transitions = 0

  constructor(scope: Scope) {
    this.#scope = scope
    this.voters = Array.from({ length: scope.servers }, (_, i) => String(i + 1))
    this.messages = new MessageTable(this.voters)
    this.#localStates = new LocalStates(this.voters, this.messages, scope)
  }

  get localStates(): number {
    return this.#localStates.size
  }

  initial(): ClusterState {
    const { commands, crashes, heartbeats } = this.#scope
    const empty = { currentTerm: 0, votedFor: null, entries: [] }
    return {
      servers: this.voters.map((voter) => this.#localStates.started(voter, empty)),
      messages: [],
      commandsLeft: commands,
      crashesLeft: crashes,
      heartbeatsLeft: heartbeats,
      leaders: [],
      committed: [],
    }
  }

  /** Visits every state that one action of the server at `at` can lead to. */
  successors(world: ClusterState, at: number, visit: SuccessorVisitor): void {
    const server = world.servers[at] as LocalState
    const isLeader = server.role === 'leader'
    if (!isLeader && at < this.#scope.candidates && server.currentTerm < this.#scope.terms) {
      this.#tryAction(world, at, timeoutAction, visit)
    }
    if (isLeader && world.commandsLeft > 0) {
      const used = this.#scope.commands - world.commandsLeft
      this.#tryAction(world, at, proposeAction - used, visit)
    }
    if (isLeader && world.heartbeatsLeft > 0) this.#tryAction(world, at, heartbeatAction, visit)
    const isSaving = server.durableIndex < server.log.length
    if (isSaving) this.#tryAction(world, at, saveAction, visit)
    // A follower without unsaved entries does not crash here. It would only lose what it has
    // applied and its leader's id, and learn both again. That is not worth the additional states.
    const mayCrash = world.crashesLeft > 0 && (server.role !== 'follower' || isSaving)
    if (mayCrash) this.#tryAction(world, at, crashAction, visit)
    for (const id of world.messages) {
      if (this.messages.to[id] === at) this.#tryAction(world, at, id, visit)
    }
  }

  #tryAction(world: ClusterState, at: number, what: LocalAction, visit: SuccessorVisitor): void {
    this.transitions += 1
    const before = world.servers[at] as LocalState
    const { next, sent } = this.#localStates.transition(before, what)
    if (next === before && what >= 0 && this.#areAllKnownOrObsolete(world, sent)) return
    const servers = world.servers.with(at, next)
    // Messages become obsolete only with a new term or role.
    const known =
      next.currentTerm === before.currentTerm && next.role === before.role
        ? world.messages
        : world.messages.filter((id) => this.#isRelevant(id, servers))
    visit(what, {
      servers,
      messages: this.#withSentMessages(known, sent, servers),
      commandsLeft: world.commandsLeft - (what <= proposeAction ? 1 : 0),
      crashesLeft: world.crashesLeft - (what === crashAction ? 1 : 0),
      heartbeatsLeft: world.heartbeatsLeft - (what === heartbeatAction ? 1 : 0),
      leaders: withLeader(world.leaders, next),
      committed: withCommitted(world.committed, next),
    })
  }

  /** Whether each of these messages is already in the state, or is obsolete. */
  #areAllKnownOrObsolete(world: ClusterState, sent: readonly number[]): boolean {
    for (const id of sent) {
      if (!world.messages.includes(id) && this.#isRelevant(id, world.servers)) return false
    }
    return true
  }

  #withSentMessages(
    known: readonly number[],
    sent: readonly number[],
    servers: readonly LocalState[],
  ): readonly number[] {
    let messages = known
    for (const id of sent) {
      if (known.includes(id) || !this.#isRelevant(id, servers)) continue
      messages = messages.toSpliced(messages.findLastIndex((other) => other < id) + 1, 0, id)
    }
    return messages
  }

  /**
   * Whether a message can still change something. Obsolete messages are dropped from the state:
   * responses that the receiver no longer waits for, and requests of an old term whose rejection
   * could not show the sender a later term within the scope.
   *
   * An obsolete message stays obsolete, because terms never go back, and no server becomes
   * candidate or leader of the same term again.
   */
  #isRelevant(id: number, servers: readonly LocalState[]): boolean {
    const message = this.messages.get(id)
    const to = servers[this.messages.to[id] as number] as LocalState
    if (message.term > to.currentTerm) return true
    const role = receiverRoleByKind[message.kind]
    if (role !== undefined) return message.term === to.currentTerm && to.role === role
    if (message.term === to.currentTerm) return true
    const from = servers[this.messages.from[id] as number] as LocalState
    return from.currentTerm < this.#scope.terms
  }
}

/**
 * The role in which a server can still use a response of its own term. The scope has no pre-votes,
 * reads, transfers or snapshots.
 */
const receiverRoleByKind: Partial<Record<Message['kind'], Role['kind']>> = {
  requestVoteResponse: 'candidate',
  appendEntriesResponse: 'leader',
}

function withLeader(leaders: readonly Leadership[], server: LocalState): readonly Leadership[] {
  if (server.role !== 'leader') return leaders
  const { currentTerm: term } = server
  if (leaders.some((one) => one.term === term && one.server === server.server)) return leaders
  return [...leaders, { term, server: server.server }].sort(
    (a, b) => a.term - b.term || (a.server < b.server ? -1 : 1),
  )
}

function withCommitted(committed: readonly Entry[], server: LocalState): readonly Entry[] {
  if (server.commitIndex <= committed.length) return committed
  return [...committed, ...server.log.slice(committed.length, server.commitIndex)]
}

/** Whether a majority of the servers has saved the entry. */
export function isSavedOnMajority(world: ClusterState, entry: Entry): boolean {
  const holders = world.servers.filter(({ log, durableIndex }) => {
    return entry.index <= durableIndex && existAndAreEqual(log[entry.index - 1], entry)
  })
  return holders.length >= majorityOf(world.servers.length)
}

/** Whether both entries exist and are equal. */
export function existAndAreEqual(a: Entry | undefined, b: Entry | undefined): boolean {
  return a !== undefined && b !== undefined && isSameEntry(a, b)
}

// The state of a single server. The core is a function of its recovered data and the inputs since
// then, so a local state is stored as this history. A transition is computed once, by replaying the
// history. Many global states share few local states. Saves are durable at once, except those of
// commands if `Scope.offers` is 1.

/** An action of one server: one of the constants below, or the number of a message that arrives. */
export type LocalAction = number
export const timeoutAction: LocalAction = -1
export const heartbeatAction: LocalAction = -2
export const crashAction: LocalAction = -3
export const saveAction: LocalAction = -4
/** The action that proposes the first command. Later commands use -6, -7 and so on. */
export const proposeAction: LocalAction = -5

/** Returns the command that a propose action sends: `x` for the first, then `y` and so on. */
export function commandOf(action: LocalAction): string {
  return String.fromCharCode('x'.charCodeAt(0) + proposeAction - action)
}

/** A local state that the exploration has found. */
export interface LocalState {
  /** A unique id. Equal local states have equal ids. */
  readonly id: number
  readonly server: ServerId
  readonly currentTerm: Term
  readonly role: Role['kind']
  readonly log: readonly Entry[]
  readonly commitIndex: number
  readonly durableIndex: number
  /** The index at which the server would serve a read; null unless it leads. */
  readonly readIndex: number | null
  /** The data with which the server started, and its actions since then. */
  readonly recovered: Recovered
  readonly history: readonly LocalAction[]
  /** The transitions computed so far, by action. */
  readonly transitions: Map<LocalAction, Transition>
}

interface Transition {
  readonly next: LocalState
  /** The ids of the messages that the transition sends. */
  readonly sent: readonly number[]
}

/** Long enough that a leader's quorum check never fails, as a heartbeat takes only 1 ms. */
const electionTimeoutMs = 1_000_000

class LocalStates {
  readonly #voters: readonly ServerId[]
  readonly #messages: MessageTable
  readonly #scope: Scope
  readonly #statesByKey = new Map<string, LocalState>()

  constructor(voters: readonly ServerId[], messages: MessageTable, scope: Scope) {
    this.#scope = scope
    this.#voters = voters
    this.#messages = messages
  }

  get size(): number {
    return this.#statesByKey.size
  }

  /** The state of a server that starts with this data. */
  started(server: ServerId, recovered: Recovered): LocalState {
    return this.#intern(server, this.#boot(server, recovered), recovered, [])
  }

  /** Returns the result of an action, which is computed only once. */
  transition(state: LocalState, action: LocalAction): Transition {
    const known = state.transitions.get(action)
    if (known !== undefined) return known
    const transition = this.#computeTransition(state, action)
    state.transitions.set(action, transition)
    return transition
  }

  #computeTransition(state: LocalState, action: LocalAction): Transition {
    const core = this.#boot(state.server, state.recovered)
    for (const earlier of state.history) this.#performAction(core, earlier)
    if (action === crashAction) {
      const recovered = core.durable.reduce(diskAfterSave, state.recovered)
      return { next: this.started(state.server, recovered), sent: [] }
    }
    const sent = this.#performAction(core, action).map((message) => this.#messages.idOf(message))
    const history = [...state.history, action]
    return { next: this.#intern(state.server, core, state.recovered, history), sent }
  }

  /** Performs an action and everything that follows immediately. Returns the messages sent. */
  #performAction(core: CoreWithDisk, action: LocalAction): Message[] {
    const { id, role, electionDeadline } = core.raft.state
    if (action === saveAction) return core.save()
    if (action === timeoutAction) return core.step({ kind: 'tick' }, electionDeadline)
    if (action === heartbeatAction) {
      assert(role.kind === 'leader', 'heartbeats come from leaders')
      return core.step({ kind: 'tick' }, role.heartbeatDeadline)
    }
    if (action <= proposeAction) {
      const command = utf8Encode(commandOf(action))
      const followers = this.#scope.offers === 1 ? this.#votersStartingAt(id).slice(1) : []
      const follower = followers[(proposeAction - action) % followers.length]
      const origin = follower === undefined ? undefined : { id: follower, ticket: 1 }
      return core.step({ kind: 'propose', proposalId: 0, entryKind: 'command', command, origin })
    }
    assert(action >= 0, 'a crash is not a step')
    return core.step({ kind: 'receive', message: this.#messages.get(action) })
  }

  #boot(server: ServerId, recovered: Recovered): CoreWithDisk {
    const raft = new Raft({
      id: server,
      voters: this.#votersStartingAt(server),
      options: {
        electionTimeoutMinMs: electionTimeoutMs,
        electionTimeoutMaxMs: electionTimeoutMs,
        heartbeatIntervalMs: 1,
        inflightMessagesMax: 1,
        ...(this.#scope.entriesMax === 1 ? { appendEntriesBytesMax: 1 } : {}),
        verify: true,
      },
      random: new Random(server),
      now: 0,
      recovered,
    })
    return new CoreWithDisk(raft, this.#scope.offers === 1)
  }

  /** Lists the voters in cyclic order from `server`, which makes all servers interchangeable. */
  #votersStartingAt(server: ServerId): ServerId[] {
    const at = this.#voters.indexOf(server)
    return [...this.#voters.slice(at), ...this.#voters.slice(0, at)]
  }

  #intern(
    server: ServerId,
    { raft, pending }: CoreWithDisk,
    recovered: Recovered,
    history: readonly LocalAction[],
  ): LocalState {
    const held = pending.map(({ thenSend }) => thenSend.map((one) => this.#messages.idOf(one)))
    const key = `${server} ${stateKey(raft.state)} ${held.join(';')}`
    const known = this.#statesByKey.get(key)
    if (known !== undefined) return known
    const { state } = raft
    const local: LocalState = {
      id: this.#statesByKey.size,
      server,
      currentTerm: state.currentTerm,
      role: state.role.kind,
      log: state.log.slice(1, state.log.lastIndex + 1),
      commitIndex: state.commitIndex,
      durableIndex: state.durableIndex,
      readIndex: state.role.kind === 'leader' ? readIndexOf(state, state.role) : null,
      recovered,
      history,
      transitions: new Map(),
    }
    this.#statesByKey.set(key, local)
    return local
  }
}

/** Applies a save to the content of the disk. */
function diskAfterSave(before: Recovered, save: Save): Recovered {
  const { currentTerm, votedFor, truncateFrom, entries } = save
  const kept = truncateFrom === null ? before.entries : before.entries.slice(0, truncateFrom - 1)
  return { currentTerm, votedFor, entries: [...kept, ...entries] }
}

/**
 * Describes everything in a server's state that can make a difference later. Times are left out,
 * because deadlines pass when the explorer decides. The state for peers that do not echo request
 * ids is left out too, because no such peer exists here.
 */
function stateKey(raft: RaftState): string {
  const { log, outbox, role } = raft
  const entries = log
    .slice(1, log.lastIndex + 1)
    .map(entryKey)
    .join(',')
  const disk = `${raft.durableIndex}/${raft.durableTerm}/${outbox.savedIndex}/${outbox.savedTerm}`
  const place = `${raft.currentTerm} ${raft.votedFor} [${entries}] ${raft.commitIndex}`
  const head = `${place} ${disk} ${raft.lastApplied} ${role.kind}`
  switch (role.kind) {
    case 'follower':
      return `${head} ${role.leaderId} ${role.offeredIndex}`
    case 'preCandidate':
    case 'candidate':
      return `${head} ${[...role.votesGranted].sort().join(',')}`
    case 'leader': {
      const peers = [...role.peers.values()].map(peerKey).join(';')
      return `${head} ${role.firstIndexOfTerm} ${role.offeredIndex} ${peers}`
    }
  }
}

function entryKey(entry: Entry): string {
  return `${entry.term}${entry.kind === 'noop' ? '-' : String.fromCharCode(...entry.command)}`
}

function peerKey(peer: Peer): string {
  const inflight = peer.inflight.map(({ requestId, cover }) => `${requestId}:${cover}`).join(',')
  const flags = [peer.echoes, peer.streaming, peer.probing, peer.forgetful].join()
  const { nextRequestId, refusalsFrom, matchKnownFrom, unanswered } = peer
  const ids = [nextRequestId, refusalsFrom, matchKnownFrom, Math.min(unanswered, 3)].join()
  const offers = peer.awaitedIndex === 0 ? '' : `${peer.awaitedIndex}/${peer.sentCommit}`
  return `${peer.id} ${peer.nextIndex} ${peer.matchIndex} ${flags} ${ids} [${inflight}] ${offers}`
}

// The messages of an exploration. Each one is stored once, and states refer to it by number.

class MessageTable {
  readonly #messagesById: Message[] = []
  readonly #ids = new Map<string, number>()
  /** For each message, the indexes of its receiver and its sender among the servers. */
  readonly to: number[] = []
  readonly from: number[] = []
  readonly #voters: readonly ServerId[]

  constructor(voters: readonly ServerId[]) {
    this.#voters = voters
  }

  get size(): number {
    return this.#messagesById.length
  }

  /** Returns the message's number. Equal messages have the same number. */
  idOf(message: Message): number {
    const { from, to } = message
    const requestId = 'requestId' in message ? message.requestId : 0
    const key = `${from} ${to} ${requestId} ${describeMessage(message)}`
    let id = this.#ids.get(key)
    if (id === undefined) {
      id = this.#messagesById.length
      this.#messagesById.push(message)
      this.to.push(this.#voters.indexOf(to))
      this.from.push(this.#voters.indexOf(from))
      this.#ids.set(key, id)
    }
    return id
  }

  get(id: number): Message {
    return this.#messagesById[id] as Message
  }

  text(id: number): string {
    const message = this.get(id)
    return `${message.from}→${message.to} ${describeMessage(message)}`
  }
}
