/** Finds the changes of users and roles that are in a member's log, but not applied yet. */
import type { Entry, LogIndex, RaftState } from '../../consensus/raft/index.ts'
import { decodeSessionCommand } from '../../consensus/state-machine/index.ts'
import { decodeStoreCommand, splitPrincipal } from '../machine/index.ts'

export class PendingUserChanges {
  #log: RaftState['log'] | null = null
  #epoch = 0
  /** No entry before this index has an unapplied change, so the next search continues here. */
  #nextIndex: LogIndex = 0

  /** Whether an entry after `lastApplied` and up to `lastIndex` may change the users. */
  existIn(log: RaftState['log'], lastApplied: LogIndex, lastIndex: LogIndex): boolean {
    // A repair replaces the log, and a truncation replaces entries that were searched.
    const isSameLog = log === this.#log && log.epoch === this.#epoch
    this.#log = log
    this.#epoch = log.epoch
    let index = Math.max(isSameLog ? this.#nextIndex : 0, lastApplied + 1)
    // An entry that is not in memory counts as a change, to be safe.
    while (index <= lastIndex && index >= log.tailIndex && !changesUsers(log.entryAt(index)))
      index++
    this.#nextIndex = index
    return index <= lastIndex
  }
}

function changesUsers({ kind, command }: Entry): boolean {
  const session = kind === 'session' ? decodeSessionCommand(command) : null
  const [, bytes] = splitPrincipal(session?.kind === 'request' ? session.command : command)
  return decodeStoreCommand(bytes)?.kind === 'access'
}
