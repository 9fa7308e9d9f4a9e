/**
 * Checks the five guarantees of Figure 3.2, and further rules about terms, votes and committed
 * entries. This file also has the records that these checks need.
 */
import {
  type Configuration,
  describeConfiguration,
  type Entry,
  isSameEntry,
  type Log,
  type LogIndex,
  type Peer,
  type RaftState,
  type Role,
  type ServerId,
  type Term,
} from 'kontiki/internal/consensus/raft/index.js'
import { checking, InvariantError, verify } from './invariant-error.ts'
import { isQuorum } from './membership.ts'

/** A won election, with the winner's last log index and term before it appended its no-op. */
interface WonElection {
  readonly term: Term
  readonly leaderId: ServerId
  readonly lastIndex: LogIndex
  readonly lastTerm: Term
}

/**
 * Election Safety (Figure 3.2): at most one leader can be elected in a given term, over the whole
 * run. No server may lead the same term twice either, because it could have lost what it wrote the
 * first time.
 */
export class ElectionSafety {
  readonly #elections = new Map<Term, WonElection>()
  /** All won elections in the order in which they happened, which is not always term order. */
  readonly all: WonElection[] = []
  maxTerm: Term = 0

  elected(election: WonElection): void {
    const { term, leaderId } = election
    const before = this.#elections.get(term)
    const who = before?.leaderId === leaderId ? `${leaderId} a second time` : `${leaderId} as well`
    const what = `term ${term} was won by ${before?.leaderId}, and now by ${who}`
    verify('election safety', before !== undefined && what)
    this.#elections.set(term, election)
    this.all.push(election)
    if (term > this.maxTerm) this.maxTerm = term
  }
}

/**
 * Checks that a quorum elected the leader. `voters` has all servers that voted for it in its term,
 * as seen in the messages, and the leader itself.
 */
export function requireQuorum(
  { term, leaderId }: WonElection,
  voters: ReadonlySet<ServerId>,
  configuration: Configuration,
): void {
  if (isQuorum(configuration, voters)) return
  throw new InvariantError(
    'election safety',
    `${leaderId} leads term ${term} with the votes of ${[...voters].sort().join(', ')}, ` +
      `which are not a majority of ${describeConfiguration(configuration)}`,
  )
}

// Leader Append-Only: a leader never overwrites or deletes entries in its log; it only appends.

/** Checks that a leader removed no entry. `leader` is null unless it led for the whole event. */
export function checkLeaderAppendOnly(
  seen: { readonly id: ServerId; readonly currentTerm: Term },
  leader: object | null,
  change: LogChange,
): void {
  if (!checking('leader append-only', leader !== null) || change.removed.length === 0) return
  throw new InvariantError(
    'leader append-only',
    `${seen.id} leads term ${seen.currentTerm} and cut its log from ${change.from} on ` +
      `(${change.removed.length} entries)`,
  )
}

/**
 * Log Matching (Figure 3.2): if two logs contain an entry with the same index and term, then the
 * logs are identical in all entries up through the given index.
 *
 * By induction it is enough that each (index, term) always has the same contents and the same term
 * before it. So each entry is compared once for each log that it is appended to, with all logs seen
 * so far.
 */
export function checkLogMatching(
  known: KnownEntries,
  seen: { readonly id: ServerId },
  log: LogView,
  change: LogChange,
): void {
  let prevTerm = log.termAt(change.from - 1)
  for (let index = change.from; index <= log.lastIndex; index++) {
    const entry = log.entryAt(index)
    known.see(seen.id, entry, prevTerm)
    prevTerm = entry.term
  }
}

/**
 * Leader Completeness (Figure 3.2): if a log entry is committed in a given term, then that entry
 * will be present in the logs of the leaders for all higher-numbered terms. Checked when a leader
 * is elected, and when an entry is committed in a term below one that was already won.
 */
export class LeaderCompleteness {
  readonly #knownEntries: KnownEntries
  readonly #committedLedger: CommittedLedger
  readonly #elections: ElectionSafety

  constructor(known: KnownEntries, ledger: CommittedLedger, elections: ElectionSafety) {
    this.#knownEntries = known
    this.#committedLedger = ledger
    this.#elections = elections
  }

  /** Checks a new leader's log. By log matching, checking the last committed entry suffices. */
  elected(election: WonElection): void {
    this.#requireEntry(election, this.#committedLedger.lastIndexCommittedBefore(election.term))
  }

  /** Checks the leaders of later terms after entries were committed in `commitTerm`. */
  committed(commitTerm: Term): void {
    if (this.#elections.maxTerm <= commitTerm) return
    for (const election of this.#elections.all) {
      if (election.term > commitTerm) this.#requireEntry(election, this.#committedLedger.lastIndex)
    }
  }

  #requireEntry(election: WonElection, index: number): void {
    if (!checking('leader completeness', index > 0)) return
    const { entry, commitTerm } = this.#committedLedger.at(index)
    const { term, leaderId, lastIndex, lastTerm } = election
    if (this.#knownEntries.isIn(index, entry.term, lastIndex, lastTerm)) return
    throw new InvariantError(
      'leader completeness',
      `${leaderId} was elected in term ${term} with a log that ends at ${lastIndex}@${lastTerm} ` +
        `and lacks ${entryLabel(entry)}, committed in term ${commitTerm}`,
    )
  }
}

// State Machine Safety (Figure 3.2): if a server has applied a log entry at a given index to its
// state machine, no other server will ever apply a different log entry for the same index.

interface AppliedEntry {
  readonly entry: Entry
  readonly by: ServerId
  /** The state machine's own digest; null if it was not computed. */
  machineDigest: number | null
}

/** The last index that a server has applied since its start. */
interface AppliedState {
  lastApplied: LogIndex
}

export class StateMachineSafety {
  /** For each log index, what the first server to reach that index has applied. */
  readonly #firstApplications = new Map<LogIndex, AppliedEntry>()

  /** `start` is the last entry of the snapshot with which the cluster begins, if it has one. */
  constructor(start?: Entry) {
    if (start === undefined) return
    this.#firstApplications.set(start.index, { entry: start, by: 'the start', machineDigest: null })
  }

  /** Checks an applied entry. `state` belongs to the server's running process and is updated. */
  applied(
    id: ServerId,
    state: AppliedState,
    entry: Entry,
    machineDigest: number | null = null,
  ): void {
    const isNext = entry.index === state.lastApplied + 1
    if (!isNext)
      throw stateError(`${id} applies ${entryLabel(entry)} after entry ${state.lastApplied}`)
    state.lastApplied = entry.index
    const first = this.#firstApplications.get(entry.index)
    checking('state machine safety', first !== undefined)
    if (first === undefined)
      this.#firstApplications.set(entry.index, { entry, by: id, machineDigest })
    else if (!isSameEntry(first.entry, entry)) {
      const contents = first.entry.term === entry.term ? ' with other contents' : ''
      const other = entryLabel(first.entry) + contents
      throw stateError(`${id} applies ${entryLabel(entry)}, but ${first.by} has applied ${other}`)
    } else if (digestsDiffer(first.machineDigest, machineDigest)) {
      const what = `the state of ${id} differs from that of ${first.by}`
      throw stateError(`after entry ${entry.index} ${what}`)
    } else first.machineDigest ??= machineDigest
  }

  /**
   * Checks a state loaded from a snapshot: it must equal the state of the other servers after that
   * entry.
   */
  restored(id: ServerId, state: AppliedState, index: LogIndex, machineDigest: number | null): void {
    const first = this.#firstApplications.get(index)
    if (first === undefined || index < state.lastApplied) {
      const what = `${id} restores the state after entry ${index}`
      throw stateError(`${what}, but has applied ${state.lastApplied}`)
    }
    if (checking('restored state') && digestsDiffer(first.machineDigest, machineDigest)) {
      const what = `${id} restores another state after entry ${index}`
      throw stateError(`${what} than ${first.by} had there`)
    }
    state.lastApplied = index
  }
}

function digestsDiffer(digest: number | null, other: number | null): boolean {
  return digest !== null && other !== null && digest !== other
}

function stateError(detail: string): InvariantError {
  return new InvariantError('state machine safety', detail)
}

// currentTerm, commitIndex and lastApplied only grow while a server runs. A restart may set the
// term back to the durable one, but no further; see durability.ts.

/** Checks that term and indexes have not decreased. Stores the term and lastApplied in `seen`. */
export function checkMonotonicState(seen: CheckedState, state: RaftState): void {
  requireNoDecrease(seen.id, 'currentTerm', seen.currentTerm, state.currentTerm)
  requireNoDecrease(seen.id, 'commitIndex', seen.commitIndex, state.commitIndex)
  requireNoDecrease(seen.id, 'lastApplied', seen.lastApplied, state.lastApplied)
  seen.currentTerm = state.currentTerm
  seen.lastApplied = state.lastApplied
}

export function requireNoDecrease(id: ServerId, what: string, before: number, now: number): void {
  if (now === before) return
  verify('never backwards', now < before && `${what} of ${id} went from ${before} to ${now}`)
}

/**
 * A server's whole log, including the entries that are no longer in its memory. Entries covered by
 * a snapshot come from `CommittedLedger`, and entries that are only on disk from `KnownEntries`.
 * The constructor checks that the snapshot covers only committed entries (§5.1).
 */
export class LogWithDroppedEntries implements LogView {
  readonly #log: Log
  readonly #committedLedger: CommittedLedger
  readonly #knownEntries: KnownEntries | undefined

  constructor(id: ServerId, log: Log, ledger: CommittedLedger, known?: KnownEntries) {
    this.#knownEntries = known
    this.#log = log
    this.#committedLedger = ledger
    requireCommitted(id, log.baseIndex, log.baseTerm, ledger)
  }

  get lastIndex(): LogIndex {
    return this.#log.lastIndex
  }

  get epoch(): number {
    return this.#log.epoch
  }

  has(index: LogIndex): boolean {
    return index > this.#committedLedger.offset && index <= this.lastIndex
  }

  termAt(index: LogIndex): Term {
    return index <= this.#committedLedger.offset ? 0 : this.entryAt(index).term
  }

  entryAt(index: LogIndex): Entry {
    const log = this.#log
    if (index < 1 || index >= log.tailIndex) return log.entryAt(index)
    if (index <= log.baseIndex) return this.#committedLedger.at(index).entry
    const known = this.#knownEntries?.get(index, log.termAt(index))
    if (known != null) return known.entry
    const what = `entry ${index} of term ${log.termAt(index)} is on a disk, but was in no log`
    throw new InvariantError('log matching', what)
  }

  matches(index: LogIndex, term: Term): boolean {
    return index <= this.lastIndex && this.termAt(index) === term
  }
}

/** Checks that a snapshot that ends with this entry covers only committed entries. */
export function requireCommitted(
  id: ServerId,
  lastIndex: LogIndex,
  lastTerm: Term,
  ledger: CommittedLedger,
): void {
  if (!checking('snapshots cover what is committed', lastIndex > 0)) return
  const isCommitted = lastIndex <= ledger.lastIndex
  if (isCommitted && ledger.at(lastIndex).entry.term === lastTerm) return
  const what = isCommitted ? `which is committed in another term` : 'which is not committed'
  throw new InvariantError(
    'snapshots cover what is committed',
    `${id} has a snapshot that ends with entry ${lastIndex} of term ${lastTerm}, ${what}`,
  )
}

/** A log as the checkers read it. Raft's log fits directly; other protocols use an adapter. */
export interface LogView {
  readonly lastIndex: LogIndex
  /** The number of times that the log was truncated. */
  readonly epoch: number
  has(index: LogIndex): boolean
  /** The term of an entry; 0 for index 0. */
  termAt(index: LogIndex): Term
  /** Returns the same object each time, as long as the entry stays in the log. */
  entryAt(index: LogIndex): Entry
  matches(index: LogIndex, term: Term): boolean
}

// Every entry ever seen in a log, with the term of the entry before it. Only the leader of a term
// creates entries in it, so (index, term) identifies an entry.

/** An entry as it was first seen. */
interface KnownEntry {
  readonly entry: Entry
  readonly prevTerm: Term
}

export class KnownEntries {
  /** For each index, the entries seen there. */
  readonly #entries = new Map<LogIndex, KnownEntry[]>()

  get(index: LogIndex, term: Term): KnownEntry | null {
    return this.#entries.get(index)?.find(({ entry }) => entry.term === term) ?? null
  }

  /** Records an entry. Throws if it contradicts the first record with its index and term. */
  see(id: string, entry: Entry, prevTerm: Term): void {
    const known = this.get(entry.index, entry.term)
    if (known === null) {
      this.#entries.set(entry.index, [
        { entry, prevTerm },
        ...(this.#entries.get(entry.index) ?? []),
      ])
      return
    }
    const isSame = isSameEntry(known.entry, entry)
    verify(
      'log matching',
      !isSame && `${id} has ${entryLabel(entry)} with other contents than before`,
    )
    if (known.prevTerm !== prevTerm) {
      throw new InvariantError(
        'log matching',
        `${id} has ${entryLabel(entry)} after an entry of term ${prevTerm}, but on another ` +
          `server it followed one of term ${known.prevTerm}`,
      )
    }
  }

  /** Whether a log that ends with (lastIndex, lastTerm) holds the entry (index, term). */
  isIn(index: LogIndex, term: Term, lastIndex: LogIndex, lastTerm: Term): boolean {
    if (index > lastIndex) return false
    let termAt = lastTerm
    for (let at = lastIndex; at > index; at--) {
      const known = this.get(at, termAt)
      if (known === null) return false
      termAt = known.prevTerm
    }
    return termAt === term
  }
}

/** Describes an entry: `entry 7 of term 2`. */
export function entryLabel(entry: Entry): string {
  return `entry ${entry.index} of term ${entry.term}`
}

// The last observed state of a server's process, so that each check looks only at changes. A
// restart resets it; durability.ts checks the state that must survive a restart.

/** A change of a log: the entries at index `from` and after were removed, replaced or added. */
export interface LogChange {
  readonly from: LogIndex
  /** The entries that were removed. */
  readonly removed: readonly Entry[]
}

export class CheckedState {
  readonly id: ServerId
  /** The state of the process; null before the first start and while the server is down. */
  readonly state: RaftState | null
  role: Role | null = null
  currentTerm: Term = 0
  commitIndex: LogIndex = 0
  snapshotIndex: LogIndex = 0
  lastApplied: LogIndex = 0
  durableIndex: LogIndex = 0
  /** The greatest matchIndex seen for each peer during the current leadership. */
  readonly matchIndex: Map<Peer, LogIndex> = new Map()
  readonly applied: AppliedState = { lastApplied: 0 }
  #epoch = 0
  /** The log at the last check. It shares its entry objects with the server's log. */
  readonly #log: Entry[] = []
  readonly #offset: LogIndex

  /** `offset` is that of the {@link CommittedLedger}. */
  constructor(id: ServerId, state: RaftState | null = null, offset: LogIndex = 0) {
    this.#offset = offset
    this.id = id
    this.state = state
  }

  /**
   * Returns how the log has changed since the last check; null if it has not. Entries through
   * `coveredIndex` may have been dropped from memory and read again as new objects, so they are
   * compared by index and term instead of by identity.
   */
  diffLog(log: LogView, coveredIndex: LogIndex = 0): LogChange | null {
    const before = this.#log
    const offset = this.#offset
    const length = Math.max(0, log.lastIndex - offset)
    if (log.epoch === this.#epoch && length === before.length) return null
    this.#epoch = log.epoch
    // Find the common prefix by searching backwards, since only a suffix can have changed.
    let from = Math.min(before.length, length)
    for (; from > 0; from--) {
      const [old, now] = [before[from - 1] as Entry, log.entryAt(offset + from)]
      if (old === now || (now.index <= coveredIndex && old.term === now.term)) break
    }
    const removed = before.splice(from)
    for (let index = offset + from + 1; index <= log.lastIndex; index++)
      before.push(log.entryAt(index))
    return { from: offset + from + 1, removed }
  }
}

// The committed entries: for each index the entry, and the term of the leader that committed it
// first. Each server's commitIndex is compared with this record as it advances. Servers may not
// discard committed entries, and a majority must have them on disk.

export interface Committed {
  readonly entry: Entry
  readonly commitTerm: Term
}

export class CommittedLedger {
  /** The number of entries that precede all records of the checkers; 0 for a new cluster. */
  readonly offset: LogIndex
  readonly #committedEntries: Committed[] = []

  /** `start` is the last entry of the snapshot with which the cluster begins, if it has one. */
  constructor(start?: Entry) {
    this.offset = start === undefined ? 0 : start.index - 1
    if (start !== undefined) this.#committedEntries.push({ entry: start, commitTerm: start.term })
  }

  get lastIndex(): LogIndex {
    return this.offset + this.#committedEntries.length
  }

  at(index: LogIndex): Committed {
    return this.#committedEntries[index - this.offset - 1] as Committed
  }

  /**
   * Records that `id` considers `entry` committed. Returns whether it is the first server to do so.
   */
  commit(id: ServerId, entry: Entry, commitTerm: Term): boolean {
    if (entry.index > this.lastIndex) {
      this.#committedEntries.push({ entry, commitTerm })
      return true
    }
    const before = this.at(entry.index)
    if (checking('committed for good') && before.entry.term !== entry.term) {
      throw new InvariantError(
        'committed for good',
        `${id} regards ${entryLabel(entry)} as committed, but ` +
          `${entryLabel(before.entry)} was committed`,
      )
    }
    return false
  }

  /**
   * Returns the index of the last entry that was committed in a term before `term`. The search
   * relies on commit terms never decreasing along the log.
   */
  lastIndexCommittedBefore(term: Term): LogIndex {
    const position = this.#committedEntries.findLastIndex(({ commitTerm }) => commitTerm < term)
    return position < 0 ? 0 : this.offset + position + 1
  }

  /**
   * Checks that server `id` was allowed to truncate this entry. Its log has changed at index
   * `from`.
   *
   * A committed entry may be truncated in one case: by a delayed message of a leader whose term is
   * before the entry's commit term, and who lacks the entry. A follower that still accepts that
   * message is not in the majority that committed the entry. Its log may now end before the entry,
   * if it has received only a part of the old leader's log.
   */
  removed(id: ServerId, entry: Entry, log: LogView, from: LogIndex): void {
    if (!checking('truncation', entry.index <= this.lastIndex)) return
    const { entry: committed, commitTerm } = this.at(entry.index)
    if (committed.term !== entry.term || log.matches(entry.index, entry.term)) return
    const replacedTo = Math.min(entry.index, log.lastIndex)
    if (replacedTo >= from && log.has(replacedTo) && log.termAt(replacedTo) < commitTerm) return
    throw new InvariantError(
      'committed for good',
      `${id} has truncated ${entryLabel(entry)}, which was committed`,
    )
  }
}

/**
 * Checks that a server votes once per term (§3.4), also across restarts, as seen in messages. A
 * candidate has voted for itself, and a granted vote counts for the candidate that requested it.
 */
export class VoteLedger {
  /** The candidate that each server voted for, by voter and term. */
  readonly #votes = new Map<ServerId, Map<Term, ServerId>>()
  /** The votes that servers cast before they lost their data. */
  readonly #votesBeforeDataLoss: [voter: ServerId, votes: Map<Term, ServerId>][] = []

  vote(voter: ServerId, term: Term, candidate: ServerId): void {
    const votes = this.#votes.get(voter) ?? new Map<Term, ServerId>()
    const before = votes.get(term) ?? candidate
    const what = `in term ${term}, ${voter} has voted for ${before} and now votes for ${candidate}`
    verify('one vote per term', before !== candidate && what)
    this.#votes.set(voter, votes.set(term, candidate))
  }

  /** Starts new records for a server that has lost its data. */
  emptied(voter: ServerId): void {
    const votes = this.#votes.get(voter)
    if (votes !== undefined) this.#votesBeforeDataLoss.push([voter, votes])
    this.#votes.delete(voter)
  }

  /**
   * The servers that voted for the candidate. A leader has voted for itself, even if no message
   * showed it.
   */
  votersFor(candidate: ServerId, term: Term): ReadonlySet<ServerId> {
    const voters = new Set<ServerId>([candidate])
    for (const [voter, votes] of [...this.#votes, ...this.#votesBeforeDataLoss]) {
      if (votes.get(term) === candidate) voters.add(voter)
    }
    return voters
  }
}
