/** Reads the entries that have left the core's memory, as the core requests. */
import type { Recovered } from '../ports/index.ts'
import type { EntriesRead, ReadEntries } from '../raft/index.ts'
import type { RaftDriver } from './driver.ts'

/**
 * Reads entries from disk for the core. If an applied entry is lost, a snapshot is taken to replace
 * it, and followers get that snapshot. If an unapplied entry is lost, the replica stops, and the
 * server recovers its data from the other servers.
 */
export function readEntries(
  read: Required<Recovered>['stored']['read'] | undefined,
  driver: RaftDriver,
  first: ReadEntries,
  step: (input: EntriesRead) => void,
): void {
  read?.(first, (error, entries) => {
    // The process has too many open files. The core asks again later.
    if (error !== null && 'code' in error && error.code === 'FULL') return
    const { index, term } = first
    const { log, lastApplied } = driver.state
    if (error !== null && index < log.tailIndex && log.matches(index, term)) {
      if (index > lastApplied) driver.fail(error)
      else driver.takeSnapshot(index)
    }
    step({ kind: 'entriesRead', index, term, entries })
  })
}
