/** The guarantees that concern several servers: those of Figure 3.2, and what they rest on. */
import type { Configuration, LogIndex } from 'kontiki/internal/consensus/raft/index.js'
import { isQuorum } from '../checkers/index.ts'
import {
  agreedIndex,
  configurationsIn,
  endOf,
  isUpToDate,
  newestConfiguration,
} from './definitions.ts'
import type { History } from './history.ts'
import type { ServerView } from './server-view.ts'
import { Violation } from './violation.ts'

/** Checks one state of the cluster. Throws a {@link Violation} for the first broken guarantee. */
export function checkCluster(history: History, servers: readonly ServerView[]): void {
  for (const [at, server] of servers.entries()) {
    for (const other of servers.slice(at + 1)) checkLogMatching(server, other)
    checkStateMachineSafety(history, server)
    checkNextElection(history, server, servers)
    if (server.role !== 'leader') continue
    checkLeaderCompleteness(history, server)
    checkReadIndex(history, server)
    for (const peer of servers) checkMatchIndex(server, peer)
  }
}

function checkLogMatching(a: ServerView, b: ServerView): void {
  const agreed = agreedIndex(a.log, b.log)
  const shared = a.log.findLast(({ index, term }) => b.log[index - 1]?.term === term)
  if (shared === undefined || shared.index <= agreed) return
  const both = `servers ${a.id} and ${b.id} both have ${shared.index}@${shared.term}`
  throw new Violation('Log Matching', `${both}, but differ at index ${agreed + 1}`)
}

function checkStateMachineSafety({ committed }: History, server: ServerView): void {
  const agreed = agreedIndex(server.log, committed)
  if (agreed >= server.commitIndex) return
  const detail = `server ${server.id} has committed a different entry at index ${agreed + 1}`
  throw new Violation('State Machine Safety', detail)
}

function checkLeaderCompleteness({ committed, commitTerms }: History, leader: ServerView): void {
  // A leader of an old term may lack entries that a later leader has committed.
  const neededIndex = commitTerms.findLastIndex((term) => term <= leader.currentTerm) + 1
  if (agreedIndex(leader.log, committed) >= neededIndex) return
  const detail = `leader ${leader.id} lacks the committed entry ${neededIndex}`
  throw new Violation('Leader Completeness', detail)
}

/**
 * Checks Leader Completeness one election ahead: if all servers crashed now, a server that lacks a
 * committed entry could not win. So a scope needs neither those crashes nor that election.
 */
function checkNextElection(
  { committed }: History,
  candidate: ServerView,
  servers: readonly ServerView[],
): void {
  const { log } = candidate.disk
  const agreed = agreedIndex(log, committed)
  if (agreed === committed.length) return
  const configuration = newestConfiguration(log, candidate.initialConfiguration)
  const voters = servers
    .filter((voter) => hasListedDisk(configuration, voter))
    .filter(({ disk }) => endOf(disk.log).term >= disk.rebuildTerm)
    .filter(({ disk }) => isUpToDate(endOf(log), endOf(disk.log)))
    .map(({ id }) => id)
  if (!voters.includes(candidate.id) || !isQuorum(configuration, new Set(voters))) return
  const lack = `the disk of server ${candidate.id} lacks the committed entry ${agreed + 1}`
  throw new Violation('Leader Completeness', `${lack}, but ${voters.join(', ')} could elect it`)
}

/** Checks that a leader's read index covers every entry that any server committed in its term. */
function checkReadIndex({ commitTerms }: History, leader: ServerView): void {
  const { id, readIndex, currentTerm } = leader
  const neededIndex = commitTerms.lastIndexOf(currentTerm) + 1
  if (readIndex === null || readIndex >= neededIndex) return
  const detail = `leader ${id} would read at index ${readIndex}, before entry ${neededIndex}`
  throw new Violation('Reads see all commits', detail)
}

/** Checks that the entries which a leader counts for a peer are on that peer's disk. */
function checkMatchIndex(leader: ServerView, peer: ServerView): void {
  const index = leader.heldIndexes.get(peer.id) ?? 0
  // A later leader may have replaced the entries.
  if (peer.disk.currentTerm > leader.currentTerm || countsAsCopy(leader, peer, index)) return
  if (!hasListedDisk(newestConfiguration(leader.log, leader.initialConfiguration), peer)) return
  const detail = `leader ${leader.id} counts entry ${index} for ${peer.id}, whose disk lacks it`
  throw new Violation('Acknowledged entries are durable', detail)
}

/** Checks that a new leader has the durable votes of a quorum. */
export function checkElection(leader: ServerView, servers: readonly ServerView[]): void {
  const { id, currentTerm, log, initialConfiguration } = leader
  // The disk of a server in a later term no longer shows its vote.
  const voters = servers
    .filter(({ disk }) => disk.currentTerm >= currentTerm)
    .filter(({ disk }) => disk.currentTerm > currentTerm || disk.votedFor === id)
    .map((voter) => voter.id)
  const logAsCandidate = log.filter(({ term }) => term < currentTerm)
  if (isQuorum(newestConfiguration(logAsCandidate, initialConfiguration), new Set(voters))) return
  const detail = `server ${id} leads term ${currentTerm} without the durable votes of a quorum`
  throw new Violation('Election Safety', detail)
}

/**
 * Checks that an entry is on the disks of a quorum when the first server commits it. The quorum may
 * belong to the entry's own configuration, or to a later one in the log.
 */
export function checkFirstCommit(
  server: ServerView,
  index: LogIndex,
  servers: readonly ServerView[],
): void {
  const { id, log, initialConfiguration } = server
  const holders = servers.filter((peer) => countsAsCopy(server, peer, index)).map((peer) => peer.id)
  const own = newestConfiguration(log.slice(0, index), initialConfiguration)
  // The commit of a joint configuration appends the final one, which must not justify that commit.
  const later = log[index - 1]?.kind === 'configuration' ? [] : configurationsIn(log.slice(index))
  if ([own, ...later].some((configuration) => isQuorum(configuration, new Set(holders)))) return
  const detail = `server ${id} commits entry ${index}, which is only on the disks [${holders}]`
  throw new Violation('Committed entries are on a majority', detail)
}

/** Whether the peer's disk has the server's entries through `index`, or has lost them unnoticed. */
function countsAsCopy(server: ServerView, peer: ServerView, index: LogIndex): boolean {
  if (agreedIndex(peer.disk.log, server.log) >= index) return true
  return peer.disk.rebuildTerm > server.currentTerm && !server.forgetfulPeers.includes(peer.id)
}

/** Whether the server has the data directory that the configuration lists, if it lists one. */
function hasListedDisk({ incarnations }: Configuration, { id, disk }: ServerView): boolean {
  return (incarnations?.get(id) ?? disk.incarnation) === disk.incarnation
}
