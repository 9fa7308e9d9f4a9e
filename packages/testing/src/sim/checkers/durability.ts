/**
 * Tracks what each server's disk certainly holds, from the saves that the storage has acknowledged,
 * not from the server's own state. A restart must recover at least this data, and nothing that was
 * never saved. This file also checks that messages and match indexes claim only what is durable.
 */
import type { Recovered, SaveBatch } from 'kontiki/internal/consensus/ports/index.js'
import {
  type Entry,
  isSameEntry,
  type Leader,
  type LogIndex,
  type Message,
  type RaftState,
  type ServerId,
  type Term,
} from 'kontiki/internal/consensus/raft/index.js'
import { type CheckedState, CommittedLedger, type LogView, requireCommitted } from './figure-3-2.ts'
import { checking, InvariantError, verify } from './invariant-error.ts'

export class DurabilityTracker {
  readonly id: ServerId
  currentTerm: Term = 0
  votedFor: ServerId | null = null
  /** The last entry covered by a durable snapshot that the storage has acknowledged. */
  snapshotIndex: LogIndex = 0
  readonly #committedLedger: CommittedLedger
  /** All entries after the ledger's offset, including those that a snapshot covers. */
  #entries: Entry[] = []
  /** The votes that have been durable on this disk: the candidate for each term. */
  readonly #votes = new Map<Term, ServerId>()
  /** The entries that the disk held when its log was discarded. */
  readonly #discardedEntries = new Set<string>()
  #rebuildTerm: Term = 0
  #termBeforeRebuild: Term = 0
  #previousDirectory: DurabilityTracker | null = null
  /** Batches passed to the storage but not acknowledged. A crash keeps any prefix of them. */
  #pendingBatches: readonly SaveBatch[] = []
  /**
   * Entries that were made durable and truncated again within this event. They still count as
   * acknowledged.
   */
  #truncatedInThisEvent: Entry[] = []

  constructor(id: ServerId, ledger: CommittedLedger = new CommittedLedger()) {
    this.id = id
    this.#committedLedger = ledger
  }

  /** Returns a new tracker for the empty data directory that replaces this one. */
  emptied(): DurabilityTracker {
    const disk = new DurabilityTracker(this.id, this.#committedLedger)
    disk.#previousDirectory = this
    return disk
  }

  /** Whether an earlier directory of the server held this entry when it was emptied. */
  heldBeforeDataLoss(index: LogIndex, term: Term): boolean {
    const former = this.#previousDirectory
    return former !== null && (former.holds(index, term) || former.heldBeforeDataLoss(index, term))
  }

  /** Records what the storage is asked to save. */
  saving(batches: readonly SaveBatch[]): void {
    this.#pendingBatches = batches
  }

  /** Records that the storage has acknowledged the last save. */
  saved(): void {
    for (const batch of this.#pendingBatches) this.#recordSave(batch)
    this.#pendingBatches = []
  }

  /** Whether the disk holds this entry, or held it during this event. */
  holds(index: LogIndex, term: Term): boolean {
    if (index === 0) return true
    if (this.#entries[this.#positionOf(index)]?.term === term) return true
    return this.#truncatedInThisEvent.some((entry) => entry.index === index && entry.term === term)
  }

  /**
   * Whether this server counts toward the entry's quorum. That includes entries of a log that was
   * discarded for a rebuild, because the server does not vote until it has been rebuilt.
   */
  counts(index: LogIndex, term: Term): boolean {
    return this.holds(index, term) || this.#discardedEntries.has(`${index}@${term}`)
  }

  /**
   * Whether the durable state prevents a vote for any other candidate in `term`: the server has
   * voted for `candidate`, or is already in a later term.
   */
  preventsOtherVote(term: Term, candidate: ServerId): boolean {
    return term < this.currentTerm || this.#votes.get(term) === candidate
  }

  /**
   * Handles a restart after which the server discarded its log; returns false if it did not. The
   * lost entries still count for commitment, because they restrict the server's votes
   * (packages/kontiki/src/consensus/raft/election.ts).
   */
  startsNewLog(recovered: Recovered): boolean {
    const { rebuildTerm = 0, currentTerm, entries, snapshot } = recovered
    // A rebuilding server does not vote until a leader has contacted it. Until then, it may begin
    // the rebuild again, in any term above those in which it may have voted.
    const lastTerm = this.#entries.at(-1)?.term ?? 0
    const isUnused = this.currentTerm === this.#rebuildTerm && lastTerm < this.#rebuildTerm
    const isRepeated =
      isUnused && rebuildTerm > this.#termBeforeRebuild && currentTerm === rebuildTerm
    if (!checking('rebuild', rebuildTerm > this.#rebuildTerm || isRepeated)) return false
    if (currentTerm !== rebuildTerm || (rebuildTerm <= this.currentTerm && !isRepeated)) {
      const what = `${this.id} begins a new log in term ${rebuildTerm}, after ${this.currentTerm}`
      throw new InvariantError('durable data is kept', what)
    }
    if (!isUnused) this.#termBeforeRebuild = this.currentTerm
    this.#rebuildTerm = rebuildTerm
    this.#pendingBatches = []
    this.settle()
    for (const entry of this.#entries.splice(0))
      this.#discardedEntries.add(`${entry.index}@${entry.term}`)
    this.snapshotIndex = 0
    this.currentTerm = currentTerm
    this.votedFor = null
    // The server may have kept its snapshot, or the log of a stale data directory.
    if (snapshot != null) {
      requireCommitted(this.id, snapshot.lastIndex, snapshot.lastTerm, this.#committedLedger)
      this.#appendSnapshotEntries(snapshot.lastIndex)
    }
    for (const entry of entries) this.#entries.push(entry)
    return true
  }

  /** Called at the end of an event. Entries truncated during the event stop counting as durable. */
  settle(): void {
    if (this.#truncatedInThisEvent.length > 0) this.#truncatedInThisEvent = []
  }

  /**
   * Compares a restarted server's data with these records. The disk must hold everything
   * acknowledged, and may also hold some of the first unacknowledged batches. If the data is valid,
   * updates the records and returns null. Otherwise returns the problem.
   */
  restarted(recovered: Recovered): string | null {
    const wrong = this.#describeMismatch(recovered)
    const batches = this.#pendingBatches
    this.#pendingBatches = []
    const { currentTerm, votedFor, snapshotIndex } = this
    const entries = [...this.#entries]
    for (const batch of [null, ...batches]) {
      if (batch !== null) this.#recordSave(batch)
      if (this.#describeMismatch(recovered) !== null) continue
      this.#adoptRecovered(recovered)
      this.settle()
      return null
    }
    this.currentTerm = currentTerm
    this.votedFor = votedFor
    this.snapshotIndex = snapshotIndex
    this.#entries = entries
    this.settle()
    return wrong
  }

  #positionOf(index: LogIndex): number {
    return index - this.#committedLedger.offset - 1
  }

  #recordSave(batch: SaveBatch): void {
    const { currentTerm, votedFor } = batch
    if (currentTerm < this.currentTerm) {
      throw new InvariantError(
        'never backwards',
        `the disk of ${this.id} goes back from term ${this.currentTerm} to ${currentTerm}`,
      )
    }
    const vote = this.#votes.get(currentTerm)
    if (vote !== undefined && vote !== votedFor) {
      throw new InvariantError(
        'one vote per term',
        `in term ${currentTerm}, ${this.id} saved a vote for ${vote}, and then for ${votedFor}`,
      )
    }
    if (votedFor !== null && vote === undefined) this.#votes.set(currentTerm, votedFor)
    this.currentTerm = currentTerm
    this.votedFor = votedFor
    const truncate = (from: LogIndex): void => {
      for (const entry of this.#entries.splice(Math.max(0, this.#positionOf(from))))
        this.#truncatedInThisEvent.push(entry)
    }
    if (batch.snapshot != null) {
      truncate(1)
      this.#appendSnapshotEntries(batch.snapshot.lastIndex)
    }
    if (batch.truncateFrom !== null) truncate(batch.truncateFrom)
    for (const entry of batch.entries) {
      const last = this.#committedLedger.offset + this.#entries.length
      const gap = entry.index !== last + 1 && `saves entry ${entry.index} after entry ${last}`
      verify('durable data is kept', gap && `${this.id} ${gap}`)
      this.#entries.push(entry)
    }
  }

  #appendSnapshotEntries(lastIndex: LogIndex): void {
    for (let index = this.#committedLedger.offset + 1; index <= lastIndex; index++) {
      this.#entries.push(this.#committedLedger.at(index).entry)
    }
    this.snapshotIndex = Math.max(this.snapshotIndex, lastIndex)
  }

  /** Updates the records to the data that a restart has recovered. */
  #adoptRecovered({ currentTerm, votedFor, entries, snapshot }: Recovered): void {
    this.currentTerm = currentTerm
    this.votedFor = votedFor
    if (snapshot == null) return
    this.#entries.length = 0
    this.#appendSnapshotEntries(snapshot.lastIndex)
    for (const entry of entries) this.#entries.push(entry)
  }

  #describeMismatch(recovered: Recovered): string | null {
    const { entries } = recovered
    const snapshot = recovered.snapshot ?? null
    const covered = snapshot?.lastIndex ?? 0
    if (covered < this.snapshotIndex) {
      const durable = this.snapshotIndex
      return `a snapshot to ${durable} was durable, but only one to ${covered} was recovered`
    }
    if (snapshot !== null) {
      requireCommitted(this.id, covered, snapshot.lastTerm, this.#committedLedger)
    }
    // If the snapshot is later than the log, or conflicts with it, it replaces the whole log.
    const isLater =
      snapshot !== null && this.#entries[this.#positionOf(covered)]?.term !== snapshot.lastTerm
    const wrong = this.#describeTermOrVoteMismatch(recovered, isLater ? snapshot.lastTerm : 0)
    if (wrong !== null) return wrong
    const rest = isLater ? [] : this.#entries.filter(({ index }) => index > covered)
    if (entries.length !== rest.length) {
      const where = covered === 0 ? '' : ` after ${covered}`
      return `${rest.length} entries${where} were durable, but ${entries.length} were recovered`
    }
    for (const [i, entry] of entries.entries()) {
      if (!isSameEntry(entry, rest[i] as Entry)) return `entry ${covered + i + 1} has changed`
    }
    return null
  }

  /** Describes a wrong term or vote, if any. A snapshot may have raised the term to `raisedTo`. */
  #describeTermOrVoteMismatch({ currentTerm, votedFor }: Recovered, raisedTo: Term): string | null {
    if (currentTerm === this.currentTerm && votedFor === this.votedFor) return null
    if (currentTerm === raisedTo && raisedTo > this.currentTerm && votedFor === null) return null
    return (
      `term ${this.currentTerm} with vote ${this.votedFor ?? 'none'} was durable, but term ` +
      `${currentTerm} with vote ${votedFor ?? 'none'} was recovered`
    )
  }
}

// Nothing is sent before it is durable (§3.8): everything that a message promises must already be
// on the sender's disk. The check uses what the storage has acknowledged, not the driver's state.

/**
 * Checks a message when it is sent. `leaderLogOf` returns the log of the leader of a term, if it
 * still leads.
 */
export function checkDurableBeforeSent(
  message: Message,
  disk: DurabilityTracker,
  leaderLogOf: (leaderId: ServerId, term: number) => LogView | null,
): void {
  const { kind, from, to, term } = message
  const notDurable = (why: string): InvariantError => {
    const what = `${from} sends ${to} a ${kind} of term ${term}, but ${why}`
    return new InvariantError('nothing sent before it is durable', what)
  }
  // These requests promise nothing about the sender's state.
  if (message.kind === 'preVoteRequest' || message.kind === 'readIndexRequest') return
  if (checking('nothing sent before it is durable') && term > disk.currentTerm) {
    throw notDurable(`its disk is in term ${disk.currentTerm}`)
  }
  switch (message.kind) {
    case 'requestVoteRequest': {
      if (!disk.preventsOtherVote(term, from)) throw notDurable('its disk has no vote for itself')
      const { lastLogIndex, lastLogTerm } = message
      if (disk.currentTerm > term || disk.holds(lastLogIndex, lastLogTerm)) return
      throw notDurable(`its disk does not hold ${lastLogIndex}@${lastLogTerm}`)
    }
    case 'requestVoteResponse':
      if (!message.voteGranted || disk.preventsOtherVote(term, to)) return
      throw notDurable(`its disk has no vote for ${to} in term ${term}`)
    case 'appendEntriesRequest':
    case 'installSnapshotRequest':
      if (disk.preventsOtherVote(term, from)) return
      throw notDurable(`its disk has no vote for itself in term ${term}`)
    case 'installSnapshotResponse':
    case 'appendEntriesResponse': {
      const proves = message.kind === 'appendEntriesResponse' ? message.success : true
      if (!proves || message.matchIndex === 0) return
      // Skip the check if the receiver no longer leads: it will ignore this response.
      const log = leaderLogOf(to, term)
      const { matchIndex } = message
      if (log === null || disk.currentTerm > term) return
      if (matchIndex <= log.lastIndex && disk.holds(matchIndex, log.termAt(matchIndex))) return
      throw notDurable(`its disk does not hold entry ${matchIndex} as the leader has it`)
    }
  }
}

// Checks that a leader counts only durable entries: neither a peer's matchIndex nor its own
// durableIndex may exceed what that server's disk holds of the leader's log (§3.5, §10.2.1).

/** Checks a server's own durableIndex, and updates `seen.durableIndex`. */
export function checkOwnDurableIndex(
  seen: CheckedState,
  { durableIndex }: RaftState,
  log: LogView,
  disk: DurabilityTracker,
): void {
  if (durableIndex === seen.durableIndex) return
  seen.durableIndex = durableIndex
  if (disk.holds(durableIndex, log.termAt(durableIndex))) return
  throw new InvariantError(
    'true durable match',
    `${seen.id} regards its log as durable through ${durableIndex}@${log.termAt(durableIndex)}, ` +
      'which is not on its disk',
  )
}

/** Checks that a follower commits ahead of its leader only in the entry's own term (§3.6.2). */
export function checkEarlyCommit(
  { id, role, currentTerm, commitIndex }: RaftState,
  log: LogView,
): void {
  // `offeredIndex` may be missing in a state that a user's test has built by hand.
  const index = role.kind === 'follower' ? (role.offeredIndex ?? 0) : 0
  if (!checking('commit offer', index > commitIndex)) return
  if (index <= log.lastIndex && log.termAt(index) === currentTerm) return
  throw new InvariantError(
    'true durable match',
    `${id} holds an offer of entry ${index} in term ${currentTerm}, which is not the entry's term`,
  )
}

/** Checks a leader's matchIndex for each peer, and updates `seen.matchIndex`. */
export function checkMatchIndex(
  seen: CheckedState,
  state: RaftState,
  leader: Leader,
  log: LogView,
  diskOf: (id: ServerId, incarnation: number | null) => DurabilityTracker,
): void {
  for (const peer of leader.peers.values()) {
    const { id, matchIndex } = peer
    const before = seen.matchIndex.get(peer) ?? 0
    if (matchIndex !== before) seen.matchIndex.set(peer, matchIndex)
    if (matchIndex === before) continue
    if (matchIndex < before) {
      throw new InvariantError(
        'never backwards',
        `${seen.id}, leader of term ${state.currentTerm}, lowers matchIndex of ${id} from ` +
          `${before} to ${matchIndex}`,
      )
    }
    // The peer has been removed and no longer counts. A new server of the same name may answer.
    if (peer.departsAt !== null) continue
    const disk = diskOf(id, peer.incarnation)
    // A peer that has moved to a later term may have truncated entries that it had correctly
    // acknowledged to this leader.
    if (disk.currentTerm > state.currentTerm) continue
    const term = log.termAt(matchIndex)
    checking('true durable match')
    if (disk.holds(matchIndex, term)) continue
    // Without incarnations, a leader cannot detect an answer sent before the peer lost its data.
    if (peer.incarnation === null && disk.heldBeforeDataLoss(matchIndex, term)) continue
    throw new InvariantError(
      'true durable match',
      `${seen.id}, leader of term ${state.currentTerm}, has matchIndex ${matchIndex} for ${id}, ` +
        `but ${matchIndex}@${term} is not on its disk`,
    )
  }
}
