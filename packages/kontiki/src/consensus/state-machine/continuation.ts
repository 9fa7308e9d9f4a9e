/**
 * Chooses the first log index and revision of a cluster that is restored from old data. Earlier
 * clusters have used the log indexes and revisions after that data: they are ids of sessions,
 * positions of watches, and fencing tokens in other systems. If they were used again, a client of
 * the old cluster could share a session with a new one, and a token could repeat. Skipping a fixed
 * number, as etcd does, would not separate two restores of one backup. Only the clock does.
 *
 * A restored directory has no members. Its servers bootstrap a cluster as usual, which makes them
 * agree on the members and directories, and they compare the checksums of their backups.
 */
import type { Checksum } from '../../base/crc32.ts'
import type { Entry, Milliseconds } from '../raft/index.ts'
import type { Runnable } from './runner.ts'
import { SessionMachine } from './session-machine.ts'

/** The indexes to skip if the clock is wrong: enough for 115 days at 100,000 changes a second. */
const defaultSkippedIndexes = 1e12

/** The highest index at which a restored cluster may begin: half of the safe integers. */
const continuationIndexMax = 2 ** 52 - 1

/**
 * Returns the first log index and revision of a restored cluster. `used` is the highest index or
 * revision in the old data, and `nowMs` counts from 1970.
 *
 * The result is the time in microseconds. No cluster counts that fast, so it exceeds the numbers of
 * all earlier clusters, even those restored from the same data. If the data is ahead of the clock,
 * a clock was wrong, and the result is `used` plus a large gap.
 */
export function indexAfterRestore(used: number, nowMs: Milliseconds): number {
  const now = Math.floor(nowMs * 1000)
  return checkedContinuation(
    now > used ? now : used + defaultSkippedIndexes + (now % defaultSkippedIndexes),
  )
}

/** Returns the first index or revision of a restored cluster. Throws if it is too high. */
export function checkedContinuation(continuation: number): number {
  if (continuation <= continuationIndexMax) return continuation
  throw new RangeError(
    `the new cluster would continue at ${continuation}, above ${continuationIndexMax}; ` +
      'check the clock of this machine, and --bump-revision',
  )
}

/** Applies a snapshot and the entries after it to a new state machine, and returns its snapshot. */
export function snapshotAfter(
  machine: Runnable,
  snapshot: Iterable<Uint8Array> | null,
  entries: readonly Entry[],
  checksum: Checksum,
): Iterable<Uint8Array> {
  const sessions = new SessionMachine(machine, checksum)
  if (snapshot !== null) sessions.restore(snapshot)
  for (const entry of entries) sessions.apply(entry)
  return sessions.snapshot()
}
