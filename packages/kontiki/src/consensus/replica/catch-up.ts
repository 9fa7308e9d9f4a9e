/**
 * Decides whether a member is *current*: it belongs to the cluster, and since it started, lost data
 * or came to need a copy, it has applied an entry that a live leader has committed. Health,
 * readiness, stale reads and access control all ask here. The answer depends only on what the
 * member has done, so a new kind of repair or transfer needs no new case.
 */
import { assert } from '../../base/assert.ts'
import {
  type AppendEntriesRequest,
  isMember,
  isRebuilding,
  type LogIndex,
  leaderIdOf,
  type Message,
  type Milliseconds,
  type RaftState,
  type Term,
} from '../raft/index.ts'
import type { Applier } from '../state-machine/index.ts'

/** How far a member's copy of the state can be used. */
export const copyStates = [
  // The member has lost its state, or has not loaded it yet.
  'missing',
  // The member has begun without data, and lacks the cluster's history up to its own addition.
  'new',
  // The copy is intact, but may be older than it was before a restart.
  'replaying',
  // The copy is as new as it ever was, but may lack any number of later changes.
  'behind',
  'current',
] as const

export type CopyState = (typeof copyStates)[number]

interface CatchUpParts {
  readonly state: RaftState
  readonly applier: Pick<Applier, 'lastApplied' | 'lastAppliedTerm'>
  /** Whether the state machine's files are lost. */
  readonly lacksState: boolean
  readonly now: () => Milliseconds
  /** Called when the member has become current, or has ceased to be. */
  readonly changed: () => void
}

/**
 * What a leader has committed. A new leader's commit index can be too low, so the member must also
 * apply an entry of that leader's term (§6.4).
 */
interface LeaderCommit {
  readonly index: LogIndex
  readonly term: Term
}

/** One round of catching up, as for a new server (§4.2.1). */
interface Round {
  readonly goal: LeaderCommit
  readonly beganAt: Milliseconds
  readonly previousRoundMs: Milliseconds
}

/** After a round that is shorter than this, too few new entries are left to delay a query. */
const shortRoundMs: Milliseconds = 1000

/** The least time without a leader's entries that is no ordinary delay. Calls can wait as long. */
const graceMinMs: Milliseconds = 2000

/** A leader closes a gap of at most this many entries at once, however old the gap is. */
const smallGapEntriesMax = 100

/** Returns how long a member may be without a leader, or without its entries, and stay healthy. */
export function leaderGraceMs(electionTimeoutMaxMs: Milliseconds): Milliseconds {
  return Math.max(graceMinMs, 2 * electionTimeoutMaxMs)
}

export function noLeaderText(id: string, voters: readonly string[]): string {
  const names = voters.join(', ')
  return `server ${id} has no leader: a majority of ${names} must run and reach each other`
}

export class CatchUp {
  readonly #parts: CatchUpParts
  #isCurrent = false
  /** What the member had when it began to catch up. */
  #origin: 'ownData' | 'lostData' | 'noData'
  /** The last index of the snapshot from which the member has started. */
  readonly #startIndex: LogIndex
  /** The log's last index at the start. The replay is complete once it has been applied. */
  #replayIndex: LogIndex
  #latestCommit: LeaderCommit | null = null
  #round: Round | null = null
  /** When a leader's request last continued this member's log. */
  #matchedAt: Milliseconds = Number.NEGATIVE_INFINITY
  /** When a request has first shown the current gap; null if there is none. */
  #gapSeenAt: Milliseconds | null = null

  constructor(parts: CatchUpParts) {
    const { state, lacksState } = parts
    this.#parts = parts
    if (lacksState || isRebuilding(state)) this.#origin = 'lostData'
    else this.#origin = state.wasMember ? 'ownData' : 'noData'
    this.#startIndex = state.snapshot?.lastIndex ?? 0
    this.#replayIndex = state.log.lastIndex
  }

  get copy(): CopyState {
    if (this.#isCurrent) return 'current'
    const { state, applier } = this.#parts
    if (this.#origin === 'lostData' || applier.lastApplied < this.#startIndex) return 'missing'
    const hasHistory = state.wasMember && applier.lastApplied >= state.log.baseIndex
    if (this.#origin === 'noData' && !hasHistory) return this.#isReplaying ? 'missing' : 'new'
    return this.#isReplaying ? 'replaying' : 'behind'
  }

  /** Why the member is not current; null if it is. */
  get problem(): string | null {
    if (this.#isCurrent) return null
    const { state, applier } = this.#parts
    const { id, configuration } = state
    if (!this.#belongsToCluster) return `server ${id} is not a member`
    if (leaderIdOf(state) === null) return noLeaderText(id, configuration.voters)
    const progress =
      state.receiving !== null || applier.lastApplied < state.log.baseIndex
        ? 'it receives a copy of the data'
        : `it has applied ${applier.lastApplied} of ${this.#knownIndex} entries`
    return `server ${id} has not caught up with its leader yet: ${progress}`
  }

  /** Must be called for each message of another server, before the core handles it. */
  received(message: Message): void {
    const { currentTerm, log } = this.#parts.state
    if (message.term < currentTerm) return
    if (message.kind === 'appendEntriesRequest') {
      if (this.#showsLastingGap(message)) this.#fallBehind()
      if (this.#isCurrent) return
      this.#latestCommit = { index: message.leaderCommit, term: message.term }
      this.update()
    } else if (message.kind === 'installSnapshotRequest') {
      const { lastIndex, lastTerm } = message.snapshot
      if (lastIndex > log.baseIndex && !log.matches(lastIndex, lastTerm)) this.#fallBehind()
    }
  }

  /** Must be called when the member finds that it has lost data which it has acknowledged. */
  lostData(): void {
    this.#origin = 'lostData'
    this.#fallBehind()
    this.#latestCommit = null
    this.#round = null
  }

  /** Must be called after an entry is applied, a snapshot is restored, or the core has a notice. */
  update(): void {
    // A leader may have truncated the log since the start. Truncated entries need no replay.
    this.#replayIndex = Math.min(this.#replayIndex, this.#parts.state.log.lastIndex)
    if (!this.#belongsToCluster) {
      this.#fallBehind()
      this.#round = null
    } else if (!this.#isCurrent && this.#finishRound()) {
      this.#isCurrent = true
      this.#origin = 'ownData'
      this.#parts.changed()
    }
  }

  /** A leader that removes itself leads until that change is committed (§4.2.2). */
  get #belongsToCluster(): boolean {
    const { id, role, configuration } = this.#parts.state
    return role.kind === 'leader' || isMember(configuration, id)
  }

  get #isReplaying(): boolean {
    const { applier, state } = this.#parts
    return applier.lastApplied < Math.min(this.#replayIndex, state.log.lastIndex)
  }

  get #knownIndex(): LogIndex {
    return Math.max(this.#parts.state.log.lastIndex, this.#latestCommit?.index ?? 0)
  }

  /**
   * Records whether a request continues the log, and returns whether none has done so for long. A
   * leader closes an ordinary gap within a round trip. While it prepares a copy, which can take
   * minutes, the gap is the only sign that this member needs one.
   */
  #showsLastingGap({ prevLogIndex, prevLogTerm, entries }: AppendEntriesRequest): boolean {
    const isPing = prevLogIndex === 0 && entries.length === 0
    if (isPing) return false
    const { log, options } = this.#parts.state
    const now = this.#parts.now()
    if (prevLogIndex < log.baseIndex || log.matches(prevLogIndex, prevLogTerm)) {
      this.#matchedAt = now
      this.#gapSeenAt = null
      return false
    }
    this.#gapSeenAt ??= now
    const isSmall = prevLogIndex - log.lastIndex <= smallGapEntriesMax
    const since = isSmall ? this.#gapSeenAt : this.#matchedAt
    return now - since > leaderGraceMs(options.electionTimeoutMaxMs)
  }

  #fallBehind(): void {
    if (!this.#isCurrent) return
    this.#isCurrent = false
    this.#latestCommit = null
    this.#round = null
    this.#parts.changed()
  }

  /**
   * Returns true if the member has caught up. A long round leaves new entries behind, so another
   * round follows, but only while the rounds get shorter: under overload, all members lag.
   */
  #finishRound(): boolean {
    const { state } = this.#parts
    const latest =
      state.role.kind === 'leader' ? { index: 0, term: state.currentTerm } : this.#latestCommit
    if (latest === null) return false
    const now = this.#parts.now()
    this.#round ??= { goal: latest, beganAt: now, previousRoundMs: Number.POSITIVE_INFINITY }
    const { goal, beganAt, previousRoundMs } = this.#round
    if (!this.#hasApplied(goal) || this.#isReplaying || isRebuilding(state)) return false
    assert(!this.#parts.lacksState, 'a member without its state applies no entries')
    const roundMs = now - beganAt
    const isLast = roundMs < shortRoundMs || roundMs > previousRoundMs / 2
    if (isLast || this.#hasApplied(latest)) return true
    this.#round = { goal: latest, beganAt: now, previousRoundMs: roundMs }
    return false
  }

  #hasApplied({ index, term }: LeaderCommit): boolean {
    const { lastApplied, lastAppliedTerm } = this.#parts.applier
    return lastApplied >= index && lastAppliedTerm >= term
  }
}

/** Whether a copy is at least as new as it has ever been, so that it can answer a stale read. */
export function servesStaleReads(copy: CopyState): boolean {
  return copy !== 'missing' && copy !== 'replaying'
}
