/** Reads the entries that have left the core's memory, as the core requests. */
import type { Recovered } from '../ports/index.ts'
import type { EntriesRead, ReadEntries } from '../raft/index.ts'
import type { RaftDriver } from './driver.ts'

/**
 * Performs one read. If the disk has lost an entry that is applied, a snapshot replaces the entry,
 * and the followers get that snapshot. If the entry is not applied, the replica stops, and its
 * member gets the data from the other servers.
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
