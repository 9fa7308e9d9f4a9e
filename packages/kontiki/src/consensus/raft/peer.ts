/**
 * The leader's view of one other server (§3.5, §10.2.2): what it holds, what to send next, and what
 * is on its way. The leader probes with one message at a time until the logs match. Then it streams
 * entries: it sends several messages without waiting for answers.
 *
 * `matchIndex` never falls, because entries that were committed with it stay committed. A peer that
 * refuses entries which it has acknowledged has lost its log, as a server of the course without a
 * disk does. Raft guarantees nothing then (§3.8), but the leader sends the entries again, and does
 * not count the peer until it has them.
 */

import { assert } from '../../base/assert.ts'
import { Fifo } from '../../base/fifo.ts'
import { LegacyCredit } from './course-peer.ts'
import type { Install } from './install-snapshot.ts'
import type { FollowerCondition, Receipt } from './message.ts'
import type { LogIndex, Milliseconds, RequestId, ServerId } from './types.ts'

/** An AppendEntries that has not been answered. */
export interface Inflight {
  readonly requestId: RequestId
  /** prevLogIndex + entries.length: a success proves that the logs agree through here. */
  readonly cover: LogIndex
  readonly bytes: number
  readonly sentAt: Milliseconds
  /** The commitIndex that was sent with it. */
  readonly leaderCommit: LogIndex
}

export class Peer {
  readonly id: ServerId
  /** As in Figure 3.1. `nextIndex` is a guess and may decrease; `matchIndex` never does. */
  nextIndex: LogIndex
  matchIndex: LogIndex
  /** Whether the peer's answers contain our request id; null until it answers in this term. */
  echoes: boolean | null
  /** Whether requests are pipelined. If false, the leader sends one probe at a time. */
  streaming: boolean
  /** The id of the next request. Ids are unique for one peer and term. */
  nextRequestId: RequestId
  /** Whether a probe is in flight. The next probe waits for the answer or a heartbeat. */
  probing: boolean
  /** Refusals of requests with a lower id are out of date, because nextIndex was changed later. */
  refusalsFrom: RequestId
  /** The id of the first request that was sent after `matchIndex` last changed. */
  matchKnownFrom: RequestId
  /** The send time of the latest request that the peer has answered in this term (§6.2). */
  contactAt: Milliseconds
  /** Like `contactAt`, but only if it is certain which request was answered. Leases use it. */
  provenContactAt: Milliseconds
  /**
   * The highest request id that the peer has certainly reached in its answers. If it echoes ids,
   * this is the latest echoed id. Otherwise it is the number n of its successes: n distinct
   * requests were answered, so the latest of them is at least the n-th. (legacy-peer.ts explains
   * this argument and its limit.)
   */
  answeredThrough: RequestId
  /** Requests sent since the peer last answered. */
  unanswered: number
  /** The last log index of the latest request. Used for peers that do not echo request ids. */
  latestCover: LogIndex
  /** When the latest request was sent. */
  latestSentAt: Milliseconds
  /** Whether the latest request was a `legacyHeartbeat`, whose answer must not move nextIndex. */
  latestWasHeartbeat: boolean
  /** How far the next refusal without a hint moves nextIndex back. Doubles each time. */
  backUpStep: number
  /** Consecutive refusals of acknowledged entries, by a peer that does not echo ids. */
  refusalsAtMatch: number
  /** The peer has lost entries that it had acknowledged. nextIndex may be below matchIndex. */
  forgetful: boolean
  /** The peer's disk is full. It is sent little, and leadership is not transferred to it. */
  diskIsFull: boolean
  /** How long the peer took to acknowledge the latest new entries; infinity before the first. */
  saveMs: Milliseconds
  /** What the peer has last reported about its state machine; null if it has reported nothing. */
  condition: FollowerCondition | null
  /** The peer's matchIndex, and the time since which it has not advanced: see slow-link.ts. */
  progress: { readonly index: LogIndex; readonly at: Milliseconds }
  /** Requests with a lower id may have been delayed behind large messages. */
  delayedBefore: RequestId
  /** When the peer last closed its connection. */
  disconnectedAt: Milliseconds
  /** The snapshot transfer to the peer; null if none is in progress. */
  install: Install | null
  /**
   * When the peer finished installing a snapshot; null before that, and once it has caught up or is
   * down. While this is set, the log keeps the entries after that snapshot.
   */
  installedAt: Milliseconds | null
  /** The size of the latest snapshot whose transfer to the peer has begun; 0 if there was none. */
  installBytes: number
  readonly credit: LegacyCredit
  /** The unanswered requests, oldest first. `remember` limits their number. */
  readonly #inflight: Inflight[]
  #inflightBytes: number
  /** The number of requests in `#inflight` that carry entries. */
  #inflightWithEntries: number

  /**
   * Answers with a lower request id are ignored. They come from a former peer of the same name, or
   * from before the peer lost its log.
   */
  firstRequestId: RequestId
  /** The last entry that the peer certainly knows to be committed. */
  knownCommit: LogIndex
  /** The highest commit index that was sent to the peer. */
  sentCommit: LogIndex
  /** The index through which the leader last let the peer commit on its own: see offers.ts. */
  offeredIndex: LogIndex
  /** The index of the latest proposal that the peer has forwarded; 0 if there was none. */
  awaitedIndex: LogIndex
  /** The log positions of the peer's forwarded proposals, to be sent in the next commit offer. */
  readonly receipts: Fifo<Receipt>
  /** The progress of a learner; null for voters and for servers that were removed. */
  catchUp: CatchUp | null
  /** The incarnation that the configuration requires of the peer; null if any is accepted. */
  incarnation: number | null
  /** The deadline after which a removed server is sent nothing more; null for members. */
  departsAt: Milliseconds | null
  /** The last entry on the peer's disk, as the peer has last reported it: see offers.ts. */
  durableIndex: LogIndex
  /** The request whose answer reported `durableIndex`; 0 if there was none. */
  durableAsOf: RequestId
  /** The earliest time for the next leadership transfer to the peer: see transfer.ts. */
  nextTransferAt: Milliseconds

  constructor(id: ServerId, nextIndex: LogIndex, now: Milliseconds, firstRequestId: RequestId) {
    this.id = id
    this.nextIndex = nextIndex
    this.matchIndex = 0
    this.echoes = null
    this.streaming = false
    this.nextRequestId = firstRequestId
    this.firstRequestId = firstRequestId
    this.knownCommit = 0
    this.sentCommit = 0
    this.offeredIndex = 0
    this.awaitedIndex = 0
    this.receipts = new Fifo()
    this.catchUp = null
    this.incarnation = null
    this.departsAt = null
    this.probing = false
    this.refusalsFrom = 0
    this.matchKnownFrom = 0
    this.contactAt = now
    this.provenContactAt = Number.NEGATIVE_INFINITY
    this.answeredThrough = 0
    this.unanswered = 0
    this.latestCover = 0
    this.latestSentAt = Number.NEGATIVE_INFINITY
    this.latestWasHeartbeat = false
    this.backUpStep = 1
    this.refusalsAtMatch = 0
    this.forgetful = false
    this.diskIsFull = false
    this.saveMs = Number.POSITIVE_INFINITY
    this.condition = null
    this.progress = { index: 0, at: now }
    this.delayedBefore = 0
    this.disconnectedAt = Number.NEGATIVE_INFINITY
    this.install = null
    this.installedAt = null
    this.installBytes = 0
    this.credit = new LegacyCredit()
    this.durableIndex = 0
    this.durableAsOf = 0
    this.nextTransferAt = Number.NEGATIVE_INFINITY
    this.#inflight = []
    this.#inflightBytes = 0
    this.#inflightWithEntries = 0
  }

  /** The `matchIndex`, or 0 while the peer is known to have lost entries. */
  get heldIndex(): LogIndex {
    return this.forgetful ? 0 : this.matchIndex
  }

  /** The commitIndex that the peer will have once it receives everything that was sent to it. */
  get toldCommit(): LogIndex {
    return Math.max(this.sentCommit, Math.min(this.offeredIndex, this.matchIndex))
  }

  get inflightMessages(): number {
    return this.#inflight.length
  }

  /** Records an answer to a request that was certainly sent at `sentAt`. */
  heardSince(sentAt: Milliseconds): void {
    this.contactAt = Math.max(this.contactAt, sentAt)
    this.provenContactAt = Math.max(this.provenContactAt, sentAt)
  }

  /** Returns when the oldest unanswered request that covers `index` was sent; null if none does. */
  sentAtOf(index: LogIndex): Milliseconds | null {
    return this.#inflight.find(({ cover }) => cover >= index)?.sentAt ?? null
  }

  /** The unanswered requests, oldest first. Callers must not change the list. */
  get inflight(): readonly Inflight[] {
    return this.#inflight
  }

  get inflightBytes(): number {
    return this.#inflightBytes
  }

  /**
   * The number of unanswered requests that carry entries. Only these fill the window. Heartbeats do
   * not, since some are always on their way if a round trip takes longer than their interval.
   */
  get inflightLoads(): number {
    return this.#inflightWithEntries
  }

  /**
   * Records a request that was sent. It keeps at most `messagesMax` requests with entries (only
   * repeated probes can exceed this), and as many heartbeats. Beyond that, the oldest of the same
   * kind is removed. The matchIndex for that request is then taken from its answer.
   */
  remember(inflight: Inflight, messagesMax: number): void {
    this.#inflight.push(inflight)
    this.#inflightBytes += inflight.bytes
    if (inflight.bytes > 0) this.#inflightWithEntries += 1
    const isLoad = inflight.bytes > 0
    const ofItsKind = isLoad
      ? this.#inflightWithEntries
      : this.#inflight.length - this.#inflightWithEntries
    if (ofItsKind <= messagesMax) return
    this.#removeInflight(this.#inflight.findIndex(({ bytes }) => bytes > 0 === isLoad))
  }

  /** Removes the request with this id and returns it; null if it is not recorded. */
  answered(requestId: RequestId): Inflight | null {
    const at = this.#inflight.findIndex((inflight) => inflight.requestId === requestId)
    return at === -1 ? null : this.#removeInflight(at)
  }

  /**
   * Records that the peer's log agrees through `index`, by the answer to request `answeredId`.
   * Earlier requests that cannot raise matchIndex are removed, since their answers may be lost.
   * Later ones remain, because their answers prove contact: if a round trip takes longer than the
   * heartbeat interval, an idle leader always has several heartbeats on their way.
   */
  matched(index: LogIndex, answeredId: RequestId): void {
    if (index > this.matchIndex) {
      this.matchIndex = index
      this.matchKnownFrom = this.nextRequestId
    }
    for (let i = this.#inflight.length - 1; i >= 0; i--) {
      const { cover, requestId } = this.#inflight[i] as Inflight
      if (cover <= this.matchIndex && requestId < answeredId) this.#removeInflight(i)
    }
  }

  /** Raises nextIndex past entries that the peer probably holds. Only `probeFrom` lowers it. */
  skipTo(nextIndex: LogIndex): void {
    this.nextIndex = Math.max(this.nextIndex, nextIndex, this.heldIndex + 1)
    if (nextIndex > this.matchIndex) this.forgetful = false
  }

  /**
   * Switches from probing to pipelining. Unanswered probes are forgotten, since their entries are
   * sent again. A lost probe would otherwise occupy the in-flight window for ever.
   */
  stream(): void {
    this.streaming = true
    for (let i = this.#inflight.length - 1; i >= 0; i--) {
      if ((this.#inflight[i] as Inflight).cover > this.matchIndex) this.#removeInflight(i)
    }
  }

  /** Returns to one probe at a time, from `nextIndex`. Forgets all unanswered requests. */
  probeFrom(nextIndex: LogIndex): void {
    assert(nextIndex >= 1, 'nextIndex is at least 1')
    this.nextIndex = nextIndex
    this.streaming = false
    this.probing = false
    this.refusalsFrom = this.nextRequestId
    this.#inflight.length = 0
    this.#inflightBytes = 0
    this.#inflightWithEntries = 0
  }

  /**
   * Records that the peer has lost acknowledged entries, because it has no disk or has lost it.
   * `matchIndex` keeps its value, since commits cannot be undone, but does not count until the peer
   * has been sent the log again. Returns false if the loss was already recorded.
   */
  hasForgotten(): boolean {
    const isNews = !this.forgetful
    this.forgetful = true
    this.firstRequestId = this.nextRequestId
    return isNews
  }

  #removeInflight(at: number): Inflight {
    const [inflight] = this.#inflight.splice(at, 1)
    assert(inflight !== undefined, 'the request is in flight')
    this.#inflightBytes -= inflight.bytes
    if (inflight.bytes > 0) this.#inflightWithEntries -= 1
    assert(this.#inflightBytes >= 0, 'inflightBytes is not negative')
    return inflight
  }
}

/**
 * Measures how far a learner is behind, in rounds (§4.2.1). In each round it receives the entries
 * that the log had when the round began. If a round is shorter than an election timeout, the
 * learner can become a voter: the cluster would not wait for it any longer than for an election.
 */
export class CatchUp {
  /** The number of the current round, from 1. */
  round: number
  /** The last index of the log when the round began. */
  goalIndex: LogIndex
  startedAt: Milliseconds
  /** How long the previous round took; infinity during the first. */
  lastRoundMs: Milliseconds

  constructor(goalIndex: LogIndex, now: Milliseconds) {
    this.round = 1
    this.goalIndex = goalIndex
    this.startedAt = now
    this.lastRoundMs = Number.POSITIVE_INFINITY
  }

  /** Records the learner's matchIndex. Begins the next round if the current one is complete. */
  heard(matchIndex: LogIndex, lastIndex: LogIndex, now: Milliseconds): void {
    if (matchIndex < this.goalIndex) return
    this.lastRoundMs = now - this.startedAt
    this.round += 1
    this.goalIndex = lastIndex
    this.startedAt = now
  }

  /**
   * Whether the last round was short enough, and the current one has not taken too long. So a
   * learner that stops answering, or falls behind, no longer counts as caught up.
   */
  isCaughtUp(now: Milliseconds, electionTimeoutMs: Milliseconds): boolean {
    return this.lastRoundMs < electionTimeoutMs && now - this.startedAt < electionTimeoutMs
  }
}
