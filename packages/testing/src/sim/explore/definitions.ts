/**
 * Raft's definitions for logs and configurations. The checks deliberately do not call
 * the core's own functions, since a bug in those would then hide itself.
 */
import {
  type Configuration,
  decodeConfiguration,
  type Entry,
  isSameEntry,
  type LogIndex,
  type Term,
} from 'kontiki/internal/consensus/raft/index.js'

/** The position of a log's last entry. */
export interface LogEnd {
  readonly index: LogIndex
  readonly term: Term
}

export function endOf(log: readonly Entry[]): LogEnd {
  return log.at(-1) ?? { index: 0, term: 0 }
}

/** Whether the candidate's log is at least as up to date as the voter's (§3.6.1). */
export function isUpToDate(candidate: LogEnd, voter: LogEnd): boolean {
  if (candidate.term !== voter.term) return candidate.term > voter.term
  return candidate.index >= voter.index
}

/** Returns the last index through which two logs have the same entries. */
export function agreedIndex(a: readonly Entry[], b: readonly Entry[]): LogIndex {
  const length = Math.min(a.length, b.length)
  let index = 0
  while (index < length && isSameEntry(a[index] as Entry, b[index] as Entry)) index += 1
  return index
}

/** Returns the configurations among the entries, oldest first. */
export function configurationsIn(entries: readonly Entry[]): Configuration[] {
  return entries
    .filter(({ kind }) => kind === 'configuration')
    .flatMap(({ command }) => decodeConfiguration(command) ?? [])
}

/** Returns the configuration of a server with this log (§4.1). */
export function newestConfiguration(log: readonly Entry[], initial: Configuration): Configuration {
  return configurationsIn(log).at(-1) ?? initial
}
