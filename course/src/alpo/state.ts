/**
 * The state of one server (A6), its initial value (A2) and its roles (A1). Only course/src/alpo
 * changes it. The log and its entries are those of Raft, so an entry's id is called its index.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import type { Random } from 'kontiki/internal/base/random.js'
import {
  type Entry,
  Log,
  type LogIndex,
  type Milliseconds,
  majorityOf as majority,
  type ServerId,
  type Term,
} from 'kontiki/internal/consensus/raft/index.js'
import { type AlpoOptions, alpoOptions, Outbox } from './alpo.ts'

/**
 * "The server id and log length of the candidate who has received this server's vote." Neither the
 * text nor this code uses the length. It is kept for inspection.
 */
interface Vote {
  readonly serverId: ServerId
  readonly logLength: LogIndex
}

export interface AlpoState {
  readonly serverId: ServerId
  /** The ids of all servers, running or not. The driver knows their addresses. */
  readonly clusterMap: readonly ServerId[]
  readonly options: AlpoOptions
  readonly random: Random
  /** The time of the current step. */
  now: Milliseconds

  role: Role
  /** The latest term seen. It is not saved. */
  currentTerm: Term
  /** The vote in currentTerm, if any. Not saved: the text lists it as state, but not on disk. */
  vote: Vote | null
  /** The accepted entries (A6), without gaps from id 1 on (A7). They are durable. */
  readonly log: Log
  /**
   * "Id of the most recent log entry that has been fully replicated." We take this to mean
   * committed: accepted by a majority (A7). If it meant every server, one failed server would stop
   * the cluster. None of the three requests contains it, so it only advances on a leader.
   */
  fullyReplicated: LogIndex
  /**
   * When the last request from the leader arrived, or the timer was restarted for another reason:
   * see restartTimer.
   */
  lastHeardAt: Milliseconds
  /** When a passive server or a candidate starts the next election. */
  electionDeadline: Milliseconds

  readonly outbox: Outbox
}

export interface AlpoSetup {
  readonly serverId: ServerId
  readonly clusterMap: readonly ServerId[]
  readonly options?: Partial<AlpoOptions>
  /** Chooses the election timeouts. */
  readonly random: Random
  readonly now: Milliseconds
  /** The data recovered from disk, which is only the log. */
  readonly accepted: readonly Entry[]
}

/**
 * Creates the state of a server that has just started. "It sets currentTerm to the term from the
 * last entry in its log; if the log is empty, currentTerm is initialized to 0." So the server
 * forgets all terms from which it has no entry, and its votes in them.
 */
export function initialState(setup: AlpoSetup): AlpoState {
  const { serverId, clusterMap, random, now, accepted } = setup
  assert(clusterMap.includes(serverId), `${serverId} is in its own cluster map`)
  const log = new Log(accepted)
  const alpo: AlpoState = {
    serverId,
    clusterMap,
    options: alpoOptions(setup.options),
    random,
    now,
    role: { kind: 'passive' },
    currentTerm: log.lastTerm,
    vote: null,
    log,
    fullyReplicated: 0,
    lastHeardAt: now,
    electionDeadline: 0,
    outbox: new Outbox(),
  }
  restartTimer(alpo)
  return alpo
}

export function othersOf({ serverId, clusterMap }: AlpoState): ServerId[] {
  return clusterMap.filter((id) => id !== serverId)
}

/** More than half of the servers in the cluster map, running or not. */
export function majorityOf({ clusterMap }: AlpoState): number {
  return majority(clusterMap.length)
}

/*
 * The roles (A1): passive, candidate and leader; the changes between them; and the election timer.
 */

export interface Leader {
  readonly kind: 'leader'
  heartbeatDeadline: Milliseconds
  /**
   * For each other server, the id up to which it has accepted the leader's entries in this term.
   * The text does not mention this state, but needs it to count acceptances (A7).
   */
  readonly accepted: Map<ServerId, LogIndex>
}

interface Candidate {
  readonly kind: 'candidate'
  readonly votes: Set<ServerId>
}

export type Role = { readonly kind: 'passive' } | Candidate | Leader

/**
 * Restarts the election timer. The text only mentions the time of the last request from the leader.
 * It does not say how long a server waits after it has voted, started an election or stopped
 * leading. We let it wait as if it had just heard a leader. An immediate election against the
 * candidate it voted for would help no server, and a badly chosen timer is not what we want to
 * demonstrate.
 */
export function restartTimer(alpo: AlpoState): void {
  const { electionTimeoutMinMs, electionTimeoutMaxMs } = alpo.options
  alpo.lastHeardAt = alpo.now
  alpo.electionDeadline = alpo.now + alpo.random.between(electionTimeoutMinMs, electionTimeoutMaxMs)
}

/** Enters a later term. The vote belonged to the earlier one. */
export function adoptTerm(alpo: AlpoState, term: Term): void {
  assert(term > alpo.currentTerm, `in one life a term only grows: ${alpo.currentTerm} to ${term}`)
  alpo.currentTerm = term
  alpo.vote = null
}

/** Steps down. "Passivate" is the text's word for it. */
export function passivate(alpo: AlpoState, why: string): void {
  if (alpo.role.kind === 'passive') return
  alpo.role = { kind: 'passive' }
  restartTimer(alpo)
  changed(alpo, why)
}

/**
 * Starts a new election. "When a server switches from passive to candidate, it increments
 * currentTerm to force a new election cycle" (A4). The text does not say what follows an election
 * without a winner. We start a new cycle, since a candidate that asked again in the same term would
 * be refused again. A candidate votes for itself.
 */
export function becomeCandidate(alpo: AlpoState): void {
  const why =
    alpo.role.kind === 'candidate' ? 'the election timed out' : 'no leader was heard in time'
  adoptTerm(alpo, alpo.currentTerm + 1)
  alpo.vote = { serverId: alpo.serverId, logLength: alpo.log.lastIndex }
  alpo.role = { kind: 'candidate', votes: new Set([alpo.serverId]) }
  restartTimer(alpo)
  changed(alpo, why)
}

export function becomeLeader(alpo: AlpoState, votes: ReadonlySet<ServerId>): void {
  alpo.role = { kind: 'leader', heartbeatDeadline: alpo.now, accepted: new Map() }
  changed(alpo, `votes of ${[...votes].sort().join(', ')}`)
}

function changed({ role, currentTerm, outbox }: AlpoState, why: string): void {
  outbox.notices.push({ kind: 'roleChanged', role: role.kind, term: currentTerm, why })
}
