/**
 * Entries that were committed, and that a later leader lacks. Raft rules this out, but only while
 * no server loses data: a server with a stale data directory can help to elect such a leader. A
 * server that has applied the entries rejects that leader's requests (append-entries.ts). After a
 * restart it has applied nothing, and follows the leader. It then reports what it drops.
 */
import { notice } from './outbox.ts'
import { leaderIdOf } from './role.ts'
import type { Snapshot } from './snapshot.ts'
import type { RaftState } from './state.ts'
import type { LogIndex } from './types.ts'

/** Reports the entries from `from` on that were committed. Called before they are deleted. */
export function reportLossByTruncation(raft: RaftState, from: LogIndex): void {
  const { committedBeforeStart: through } = raft
  raft.committedBeforeStart = Math.min(through, from - 1)
  if (from > through) return
  notice(raft, { kind: 'committedEntriesLost', leaderId: leaderIdOf(raft), from, through })
}

/**
 * Like `reportLossByTruncation`, before a snapshot replaces the log. A snapshot does not show its
 * entries, so the loss is certain only if its last entry contradicts a committed one. The report
 * then names all entries that may be lost.
 */
export function reportLossBySnapshot(raft: RaftState, { lastIndex, lastTerm }: Snapshot): void {
  const { log, commitIndex, committedBeforeStart: known } = raft
  const isLost = known > commitIndex && (lastIndex <= known || lastTerm < log.termAt(known))
  if (isLost) reportLossByTruncation(raft, commitIndex + 1)
  raft.committedBeforeStart = 0
}
