/** What has happened in a cluster, as far as the guarantees depend on it. */
import type {
  Entry,
  LogIndex,
  ReadId,
  ServerId,
  Term,
} from 'kontiki/internal/consensus/raft/index.js'
import type { Action } from './actions.ts'
import { checkElection, checkFirstCommit } from './guarantees.ts'
import type { GrantedRead } from './local-states.ts'
import type { ServerView } from './server-view.ts'
import { Violation } from './violation.ts'

export interface History {
  /** The leader of each term that has had one. */
  readonly leaders: Readonly<Record<Term, ServerId>>
  /** Every entry that any server has committed, from index 1 on. */
  readonly committed: readonly Entry[]
  /** For each of those entries, the term in which it was first committed. */
  readonly commitTerms: readonly Term[]
  /** For each unanswered read, the last entry that any server had committed when it began. */
  readonly openReads: Readonly<Record<ReadId, LogIndex>>
}

export const emptyHistory: History = { leaders: {}, committed: [], commitTerms: [], openReads: {} }

/** An action of one server, as an observer of the whole cluster sees it. */
export interface Observation {
  readonly action: Action
  /** The acting server, after the action. */
  readonly server: ServerView
  readonly grantedReads: readonly GrantedRead[]
  /** All servers, after the action. */
  readonly servers: readonly ServerView[]
}

/** Records and checks an election, a commit or a read. Returns `history` if there was none. */
export function record(history: History, observation: Observation): History {
  const { action, server, grantedReads, servers } = observation
  let next = history
  if (action.kind === 'read' || action.kind === 'forwardQuery') {
    next = { ...next, openReads: { ...next.openReads, [action.readId]: next.committed.length } }
  }
  next = withLeader(next, server, servers)
  next = withCommits(next, server, servers)
  for (const read of grantedReads) next = withGrantedRead(next, server, read)
  return next
}

function withLeader(history: History, server: ServerView, all: readonly ServerView[]): History {
  const { id, role, currentTerm } = server
  const known = history.leaders[currentTerm]
  if (role !== 'leader' || known === id) return history
  if (known !== undefined) {
    throw new Violation(
      'Election Safety',
      `servers ${known} and ${id} both led term ${currentTerm}`,
    )
  }
  checkElection(server, all)
  return { ...history, leaders: { ...history.leaders, [currentTerm]: id } }
}

function withCommits(history: History, server: ServerView, all: readonly ServerView[]): History {
  const { committed, commitTerms } = history
  if (server.commitIndex <= committed.length) return history
  const entries = server.log.slice(committed.length, server.commitIndex)
  for (const { index } of entries) checkFirstCommit(server, index, all)
  return {
    ...history,
    committed: [...committed, ...entries],
    commitTerms: [...commitTerms, ...entries.map(() => server.currentTerm)],
  }
}

/** A read must see every entry that was committed before it began, and no uncommitted one. */
function withGrantedRead(history: History, server: ServerView, read: GrantedRead): History {
  const { [read.readId]: neededIndex, ...openReads } = history.openReads
  const grant = `server ${server.id} grants read ${read.readId} at index ${read.index}`
  if (neededIndex === undefined) {
    throw new Violation('Reads are linearizable', `${grant}, but that read is not waiting`)
  }
  if (read.index < neededIndex) {
    const detail = `${grant}, but entry ${neededIndex} was committed before the read began`
    throw new Violation('Reads are linearizable', detail)
  }
  if (read.index > history.committed.length) {
    throw new Violation('Reads are linearizable', `${grant}, which is not committed`)
  }
  return { ...history, openReads }
}
