/**
 * The words in which the named scopes are written. Servers are named by digits, and a string such
 * as '23' stands for the servers 2 and 3.
 */
import { replicaOptions } from 'kontiki/internal/api/calls/index.js'
import {
  type Configuration,
  makeConfiguration,
  type RaftOptions,
  type ReadId,
  type ServerId,
  type Term,
} from 'kontiki/internal/consensus/raft/index.js'
import type { Action, Change, Packet, SimpleActionKind } from '../actions.ts'
import type { PreparationStep, ScopeDefinition, ScopeEvent } from '../scope.ts'

/** The options of `openServer`: pre-votes, commit offers, announcements and slow disks. */
export const libraryOptions: Partial<RaftOptions> = replicaOptions({}).raft

/** The core's own defaults, which `raftserver` uses. */
export const courseOptions: Partial<RaftOptions> = {}

/** Lets a follower receive the entries of an earlier term without the leader's own entry. */
export const oneEntryPerMessage: Partial<RaftOptions> = { appendEntriesBytesMax: 1 }

/** Returns a configuration in which each server has its first data directory. */
export function members(voters: string, learners = ''): Configuration {
  const incarnations = new Map([...voters, ...learners].map((id) => [id, 1]))
  return makeConfiguration([...voters], null, [...learners], new Map(), incarnations)
}

function actionOf(action: Action | SimpleActionKind): Action {
  return typeof action === 'string' ? { kind: action } : action
}

/** An event that happens on one of the servers. */
export function on(servers: string, action: Action | SimpleActionKind): ScopeEvent {
  return { at: [...servers], action: actionOf(action) }
}

/** A step of a preparation, after which the servers in `among` receive their messages. */
export function step(at: ServerId, action: Action | SimpleActionKind, among = ''): PreparationStep {
  return { at, action: actionOf(action), among: [...among] }
}

/** Elects a leader, which then replicates its log to the servers in `among`. */
export function elect(leader: ServerId, among: string): PreparationStep {
  return step(leader, 'timeout', among)
}

/** Elects a leader, whose entries reach no other server. */
export function electWithoutEntries(leader: ServerId, among: string): PreparationStep {
  return { ...elect(leader, among), delivers: ({ kind }) => kind !== 'appendEntriesRequest' }
}

/** Lets the messages of a preparation step arrive, or arrive again, during the search. */
export function lingering(prepared: PreparationStep): PreparationStep {
  return { ...prepared, staysInNetwork: true }
}

export function write(command: string): Action {
  return { kind: 'write', command }
}

/** A command that a follower has forwarded, so that the leader sends it a commit offer. */
export function writeVia(via: ServerId, command: string): Action {
  return { kind: 'write', command, via }
}

export function read(readId: ReadId): Action {
  return { kind: 'read', readId, consistency: 'linearizable' }
}

export function queryTo(to: ServerId, readId: ReadId): Action {
  return { kind: 'forwardQuery', readId, to }
}

export function transferTo(to: ServerId): Action {
  return { kind: 'transfer', to }
}

export function changeTo(voters: string, learners = ''): Change {
  return { kind: 'change', voters: [...voters], learners: [...learners] }
}

type PacketFilter = (packet: Packet) => boolean

/** The refusals of entries in a term. Each one begins a new probe, which multiplies the states. */
export function refusalsIn(term: Term): PacketFilter {
  return (packet) =>
    packet.kind === 'appendEntriesResponse' && !packet.success && packet.term === term
}

/** The packets between two groups of servers, in both directions. */
export function between(some: string, others: string): PacketFilter {
  return ({ from, to }) =>
    (some.includes(from) && others.includes(to)) || (some.includes(to) && others.includes(from))
}

export function anyOf(...filters: readonly PacketFilter[]): PacketFilter {
  return (packet) => filters.some((filter) => filter(packet))
}

/** The usual beginning: server 1 leads three voters in term 1, and one more term may follow. */
export const ledByServer1: Omit<ScopeDefinition, 'events'> = {
  configuration: members('123'),
  options: libraryOptions,
  termMax: 2,
  preparation: [elect('1', '12345')],
}

/**
 * Figure 3.7: only server 1 has entry 2 of term 1, and only server 3 has entry 2 of term 2.
 * Server 1 has just won term 3. Server 3 can still win term 4, until an entry of term 3 is on a
 * majority.
 */
export const figure37: readonly PreparationStep[] = [
  elect('1', '123'),
  step('1', write('a')),
  electWithoutEntries('3', '123'),
  step('1', 'restart'),
  step('3', 'restart'),
  lingering(electWithoutEntries('1', '12')),
]
