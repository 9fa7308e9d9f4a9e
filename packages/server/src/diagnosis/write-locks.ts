/** The holders of the databases' write locks, from the leader's status. */
import { counted } from 'kontiki/internal/base/counted.js'
import { printable } from 'kontiki/internal/base/printable.js'
import type { ClusterView } from './cluster-view.ts'

export interface WriteLockSummary {
  readonly holder: string
  readonly purpose: string
  readonly heldMs: number
  readonly waiting: number
  readonly longestWaitMs: number
}

/** Shorter holds and waits are usual, and are no finding. */
const reportedMsMin = 1000

/** Returns undefined if the lock is free. `name` is null for a database without a store. */
export function writeLockOf(
  { leader }: ClusterView,
  name: string | null,
): WriteLockSummary | undefined {
  const stat = (key: string) => leader?.machine[name === null ? key : `${name}.${key}`]
  if (stat('writeLockHolder') === undefined) return undefined
  return {
    holder: String(stat('writeLockHolder')),
    purpose: String(stat('writeLockPurpose')),
    heldMs: Number(stat('writeLockHeldMs')),
    waiting: Number(stat('writeLockWaiting')),
    longestWaitMs: Number(stat('writeLockLongestWaitMs')),
  }
}

export function isSlow({ heldMs, longestWaitMs }: WriteLockSummary): boolean {
  return Math.max(heldMs, longestWaitMs) >= reportedMsMin
}

export function writeLockLine(name: string | null, lock: WriteLockSummary): string {
  const { holder, purpose, heldMs, waiting, longestWaitMs } = lock
  const held = `${holder} has held the write lock of ${name ?? 'the database'} for ${heldMs} ms`
  const calls = `${counted(waiting, 'call has', 'calls have')} waited for up to ${longestWaitMs} ms`
  return printable(`${held} (${purpose}); ${waiting === 0 ? 'no call waits' : calls}`)
}
