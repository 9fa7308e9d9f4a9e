/** The scope that begins with empty logs, and is limited only by numbers of events. */
import { configuration, type ServerId } from 'kontiki/internal/consensus/raft/index.js'
import type { ScopeDefinition, ScopeEvent } from './scope.ts'

/** Within these bounds, servers time out, crash and receive commands at any moment. */
export interface Scope {
  /** Number of servers, from 1 to 5. */
  readonly servers: number
  /** Highest term. No server starts an election that would lead to a later one. */
  readonly terms: number
  /** Number of servers that may start elections, from 1 to `servers`. The others only vote. */
  readonly candidates: number
  /**
   * Maximum number of entries in a message; 0 for no limit. A limit of 1 exposes bugs that larger
   * messages hide.
   */
  readonly entriesMax: 0 | 1
  /** Total number of commands that clients propose. */
  readonly commands: number
  /**
   * If 1, commands reach the leader through a follower, which may commit them before the leader
   * does. Saving a command is then a separate action, and a crash before it loses the command.
   */
  readonly offers: 0 | 1
  /** Total number of crashes, each followed by a restart. */
  readonly crashes: number
  /** Total number of heartbeats, except those that a new leader sends at once. */
  readonly heartbeats: number
  /**
   * Number of states after which the exploration stops, to limit memory. The scope is then not
   * exhausted.
   */
  readonly statesMax: number
}

/**
 * The default scope, which is exhausted within a minute. Every server votes, and two may start
 * elections.
 */
export const defaultScope: Scope = {
  servers: 3,
  terms: 2,
  candidates: 2,
  entriesMax: 0,
  commands: 2,
  offers: 0,
  crashes: 1,
  heartbeats: 0,
  statesMax: 4_000_000,
}

/** Translates the bounds into events. The search begins when server 1 starts an election. */
export function definitionOf(scope: Scope): ScopeDefinition {
  const servers = Array.from({ length: scope.servers }, (_, at) => String(at + 1))
  const heartbeat: ScopeEvent = { at: servers, action: { kind: 'heartbeat' } }
  const restart: ScopeEvent = {
    at: servers,
    action: { kind: 'restart' },
    // The named scopes also restart followers that have saved everything.
    when: ({ role, isSaving }) => role !== 'follower' || isSaving,
  }
  return {
    configuration: configuration(servers),
    options: {
      inflightMessagesMax: 1,
      ...(scope.entriesMax === 1 ? { appendEntriesBytesMax: 1 } : {}),
    },
    termMax: scope.terms,
    slowDisks: scope.offers === 1 ? servers : [],
    delaysOnlyCommands: true,
    preparation: [{ at: '1', action: { kind: 'timeout' }, among: [], staysInNetwork: true }],
    repeatedEvents: [{ at: servers.slice(0, scope.candidates), action: { kind: 'timeout' } }],
    events: [
      Array.from({ length: scope.commands }, (_, number) => commandEvent(scope, servers, number)),
      Array.from({ length: scope.crashes }, () => restart),
      Array.from({ length: scope.heartbeats }, () => heartbeat),
    ],
  }
}

/** The commands are `a`, `b` and so on. With offers, the followers forward them in turn. */
function commandEvent(scope: Scope, servers: readonly ServerId[], number: number): ScopeEvent {
  const command = String.fromCharCode('a'.charCodeAt(0) + number)
  if (scope.offers === 0 || servers.length === 1) {
    return { at: servers, action: { kind: 'write', command } }
  }
  const distance = 1 + (number % (servers.length - 1))
  return {
    at: servers,
    action(leader) {
      const via = servers[(servers.indexOf(leader) + distance) % servers.length]
      return { kind: 'write', command, via }
    },
  }
}
