/**
 * Measures how long committed entries wait for the state machine. Responses report that time, and
 * clients send fewer commands when it grows (client/congestion-window.ts).
 */
import { Fifo } from '../../base/fifo.ts'
import type { LogIndex, Milliseconds } from '../raft/index.ts'
import { type Backlog, noBacklog } from '../wire/index.ts'
import { ClientShares } from './client-shares.ts'

/** A shorter wait is reported as 0, which a response does not encode. */
const reportedMinMs: Milliseconds = 10

/**
 * Commits share a record if they are closer together than this fraction of the longest wait. So a
 * state machine that has stalled for days causes only a few hundred records.
 */
const precision = 1 / 16

/** A short wait says little about a long log: it may come from one pause, or from one batch. */
const extrapolationMax = 8

/** Entries that were committed at about the same time. */
interface Commit {
  lastIndex: LogIndex
  readonly at: Milliseconds
  /** The last entry that was applied at that time. */
  readonly lastApplied: LogIndex
}

export class CommitTimes {
  /** When the state machine last finished an entry. */
  appliedAt: Milliseconds = 0
  readonly #shares = new ClientShares()
  readonly #commits = new Fifo<Commit>()
  #newest: Commit = { lastIndex: 0, at: 0, lastApplied: 0 }

  /** Records the time at which entries up to `commitIndex` began to wait for the state machine. */
  record(nextToApply: LogIndex, commitIndex: LogIndex, now: Milliseconds): void {
    const oldest = this.#commitOf(nextToApply)
    if (commitIndex <= this.#newest.lastIndex) return
    if (oldest !== undefined && now - this.#newest.at < precision * (now - oldest.at)) {
      this.#newest.lastIndex = commitIndex
      return
    }
    this.#newest = { lastIndex: commitIndex, at: now, lastApplied: nextToApply - 1 }
    this.#commits.push(this.#newest)
  }

  /**
   * Charges the entry that was just applied to its client, and returns the time since its commit.
   * If the rest of the log will take longer at the same speed, it returns that time, so that
   * clients react early.
   */
  charge(index: LogIndex, clientId: number, lastLogIndex: LogIndex, now: Milliseconds): Backlog {
    const commit = this.#commitOf(index)
    if (commit === undefined || now < commit.at + reportedMinMs) return noBacklog
    const appliedEntries = Math.max(1, index - commit.lastApplied)
    const factor = Math.min((lastLogIndex - index) / appliedEntries, extrapolationMax)
    const backlogMs = Math.round((now - commit.at) * Math.max(1, factor))
    const startedAt = Math.max(commit.at, this.appliedAt)
    const share = this.#shares.charge({ clientId, startedAt, endedAt: now }, commit.at)
    return { backlogMs, othersBacklogMs: Math.round((1 - share) * backlogMs) }
  }

  /** Returns the record of an entry, and drops the records of earlier entries. */
  #commitOf(index: LogIndex): Commit | undefined {
    while ((this.#commits.first?.lastIndex ?? Infinity) < index) this.#commits.shift()
    return this.#commits.first
  }
}
