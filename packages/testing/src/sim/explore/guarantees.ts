/**
 * Checks the guarantees of Figure 3.2, and the rule of one vote per term, in every state that the
 * explorer finds.
 */
import type { Entry, Message } from 'kontiki/internal/raft'
import type { Breach } from '../checkers/index.ts'
import {
  type ClusterState,
  existAndAreEqual,
  isSavedOnMajority,
  type LocalState,
  type StateSpace,
} from './world.ts'

/** Returns the first guarantee that `world` violates, or null. `before` is the previous state. */
export function findViolation(
  worlds: StateSpace,
  before: ClusterState,
  world: ClusterState,
): Breach | null {
  return (
    checkElectionSafety(world) ??
    checkOneVotePerTerm(worlds, before, world) ??
    checkLogMatching(world) ??
    checkLeaderAppendOnly(before, world) ??
    checkStateMachineSafety(world) ??
    checkLeaderCompleteness(world) ??
    checkCommittedOnMajority(before, world) ??
    checkReadsSeeCommits(world)
  )
}

function checkElectionSafety({ leaders }: ClusterState): Breach | null {
  for (let i = 1; i < leaders.length; i++) {
    const a = leaders[i - 1]
    const b = leaders[i]
    if (a === undefined || b === undefined || a.term !== b.term) continue
    const detail = `servers ${a.server} and ${b.server} both led term ${a.term}`
    return { invariant: 'Election Safety', detail }
  }
  return null
}

/** Checks that each server votes at most once in a term (§3.4), over all messages ever sent. */
function checkOneVotePerTerm(
  worlds: StateSpace,
  before: ClusterState,
  world: ClusterState,
): Breach | null {
  if (before.messages === world.messages) return null
  const given = new Map<string, string>()
  for (const id of world.messages) {
    const vote = voteProvedBy(worlds.messages.get(id))
    if (vote === null) continue
    const [voterAndTerm, candidate] = vote
    const other = given.get(voterAndTerm)
    if (other !== undefined && other !== candidate) {
      const detail = `${voterAndTerm} voted for ${other} and for ${candidate}`
      return { invariant: 'One vote per term', detail }
    }
    given.set(voterAndTerm, candidate)
  }
  return null
}

/** Returns the vote that a message proves: a granted one, or a candidate's vote for itself. */
function voteProvedBy(message: Message): [string, string] | null {
  if (message.kind === 'requestVoteResponse' && message.voteGranted) {
    return [`server ${message.from} in term ${message.term}`, message.to]
  }
  if (message.kind === 'requestVoteRequest') {
    return [`server ${message.from} in term ${message.term}`, message.from]
  }
  return null
}

function checkLogMatching({ servers }: ClusterState): Breach | null {
  for (const [i, a] of servers.entries()) {
    for (const b of servers.slice(i + 1)) {
      const index = mismatchIndex(a, b)
      if (index === null) continue
      const detail = `servers ${a.server} and ${b.server} agree at a later index, not at ${index}`
      return { invariant: 'Log Matching', detail }
    }
  }
  return null
}

/** Returns an index at which two logs violate Log Matching, or null if there is none. */
function mismatchIndex(a: LocalState, b: LocalState): number | null {
  let last = Math.min(a.log.length, b.log.length)
  while (last > 0 && a.log[last - 1]?.term !== b.log[last - 1]?.term) last -= 1
  for (let i = 0; i < last; i++) if (!existAndAreEqual(a.log[i], b.log[i])) return i + 1
  return null
}

function checkLeaderAppendOnly(before: ClusterState, world: ClusterState): Breach | null {
  for (const [i, server] of world.servers.entries()) {
    const old = before.servers[i] as LocalState
    if (old === server || old.role !== 'leader' || server.role !== 'leader') continue
    if (old.currentTerm !== server.currentTerm) continue
    if (old.log.every((entry, at) => existAndAreEqual(entry, server.log[at]))) continue
    return { invariant: 'Leader Append-Only', detail: `leader ${server.server} changed its log` }
  }
  return null
}

function checkStateMachineSafety({ servers, committed }: ClusterState): Breach | null {
  for (const server of servers) {
    for (let i = 0; i < server.commitIndex; i++) {
      if (existAndAreEqual(server.log[i], committed[i])) continue
      const detail = `server ${server.server} has committed another entry at index ${i + 1}`
      return { invariant: 'State Machine Safety', detail }
    }
  }
  return null
}

function checkLeaderCompleteness({ servers, committed, leaders }: ClusterState): Breach | null {
  const latest = leaders.at(-1)
  for (const server of servers) {
    // A leader of an old term may lack entries that a later one has committed.
    if (server.role !== 'leader' || server.currentTerm !== latest?.term) continue
    for (const entry of committed) {
      if (existAndAreEqual(server.log[entry.index - 1], entry)) continue
      const detail = `leader ${server.server} lacks committed entry ${entry.index}@${entry.term}`
      return { invariant: 'Leader Completeness', detail }
    }
  }
  return null
}

/** Checks that a majority holds an entry when it is first committed. */
function checkCommittedOnMajority(before: ClusterState, world: ClusterState): Breach | null {
  const fresh = world.committed.slice(before.committed.length)
  const missing = fresh.find((entry: Entry) => !isSavedOnMajority(world, entry))
  if (missing === undefined) return null
  const detail = `entry ${missing.index}@${missing.term} is committed, but no majority has it`
  return { invariant: 'Committed entries are on a majority', detail }
}

/** Checks that a leader's read index covers every entry of its term that any server committed. */
function checkReadsSeeCommits({ servers, committed }: ClusterState): Breach | null {
  for (const { server, readIndex, currentTerm } of servers) {
    if (readIndex === null || committed.at(-1)?.term !== currentTerm) continue
    if (readIndex >= committed.length) continue
    const detail = `leader ${server} would read at ${readIndex}, before entry ${committed.length}`
    return { invariant: 'Reads see all commits', detail }
  }
  return null
}
