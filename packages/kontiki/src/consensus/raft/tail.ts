/**
 * Keeps only the tail of the log in memory, if the driver can read entries from its disk. The
 * readers of older entries are the state machine and the followers. The core asks the driver for
 * the page at each reader's position, and for the next page, so that a reader seldom waits.
 *
 * A log that is all in memory would need a snapshot at a fixed size, so each write would cost more
 * as the state grows. With only the tail there, the log can be as large as the state, and a restart
 * applies all of it. Reads are not synchronous, because a slow disk would delay heartbeats.
 */

import { recordApplyBacklog } from './impairment.ts'
import type { RaftState } from './state.ts'
import { type EntriesRead, estimateEntryMemory, type StoredEntries } from './stored-entries.ts'
import type { Entry, LogIndex } from './types.ts'

/** Unapplied entries stay in memory until the tail takes this many times `tailBytes`. */
const unappliedToTailRatio = 4

/** A read without an answer is repeated after this many configured maximum election timeouts. */
const readRetryTimeouts = 4

/** Releases old entries and pages, and requests the missing pages. Called once per batch. */
export function manageLogTail(raft: RaftState): void {
  const { log, role } = raft
  const { stored } = log
  if (stored === null) return
  releaseOldEntries(raft, stored)
  const needed: (readonly Entry[])[] = []
  requirePages(raft, stored, raft.lastApplied + 1, needed)
  // A read that hangs stalls the state machine, and no save may be pending to reveal the bad disk.
  const waitsForRead = raft.lastApplied < raft.commitIndex && !log.isLoaded(raft.lastApplied + 1)
  if (waitsForRead) recordApplyBacklog(raft)
  if (role.kind === 'leader') {
    for (const peer of role.peers.values()) requirePages(raft, stored, peer.nextIndex, needed)
  }
  if (stored.pages.length > 0) stored.pages = stored.pages.filter((page) => needed.includes(page))
}

/**
 * Lets the oldest entries leave memory. An entry must be durable, so that it can be read back. It
 * must also be committed, so that a leader can count the size of its uncommitted entries.
 */
function releaseOldEntries(raft: RaftState, { tailBytes }: StoredEntries): void {
  const { log, durableIndex, commitIndex, lastApplied } = raft
  let bytes = estimateEntryMemory(log.lastIndex + 1 - log.tailIndex, log.bytes)
  if (bytes <= tailBytes) return
  const isBacklog = bytes > unappliedToTailRatio * tailBytes
  const last = Math.min(durableIndex, isBacklog ? commitIndex : lastApplied)
  // Removing entries copies the remaining list, so free a quarter of the tail at a time.
  let index = log.tailIndex
  for (; index <= last && bytes > 0.75 * tailBytes; index++) {
    bytes -= estimateEntryMemory(1, log.entryAt(index).command.length)
  }
  if (index > log.tailIndex) log.release(index - 1)
}

/** Adds the page with entry `from` and the next page to `needed`; requests one that is missing. */
function requirePages(
  raft: RaftState,
  stored: StoredEntries,
  from: LogIndex,
  needed: (readonly Entry[])[],
): void {
  const { log } = raft
  let index = from
  for (let pages = 0; pages < 2 && index > log.baseIndex && index < log.tailIndex; pages++) {
    const page = stored.pageOf(index)
    if (page === undefined) {
      requestPage(raft, stored, index)
      return
    }
    needed.push(page)
    index = (page.at(-1) as Entry).index + 1
  }
}

function requestPage(raft: RaftState, { askedAt }: StoredEntries, index: LogIndex): void {
  const { log, now, configured, outbox } = raft
  for (const [asked, at] of askedAt) {
    if (now >= at + readRetryTimeouts * configured.electionTimeoutMaxMs) askedAt.delete(asked)
  }
  if (askedAt.has(index)) return
  askedAt.set(index, now)
  outbox.reads.push({ index, term: log.termAt(index) })
}

/**
 * Caches the entries that the driver has read, but only those still in the log: the disk also holds
 * entries that were truncated. An entry is identified by its index and term (Log Matching).
 */
export function entriesRead({ log }: RaftState, { index, term, entries }: EntriesRead): void {
  const { stored } = log
  const isStored = (at: LogIndex): boolean => at > log.baseIndex && at < log.tailIndex
  if (stored === null) return
  if (entries.length === 0) {
    // The request stays in `askedAt`, so that it is not repeated at once.
    if (isStored(index) && log.matches(index, term)) {
      stored.lostIndex = Math.min(stored.lostIndex, index)
    }
    return
  }
  stored.askedAt.delete(index)
  const end = entries.findIndex((one) => !isStored(one.index) || !log.matches(one.index, one.term))
  if (end !== 0) stored.pages.push(end === -1 ? entries : entries.slice(0, end))
}
