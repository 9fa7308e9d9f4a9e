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
import type { CatchUpRounds } from './catch-up-rounds.ts'
import { CourseReplication } from './course-peer.ts'
import { InflightWindow } from './inflight.ts'
import type { Install } from './install-snapshot.ts'
import type { FollowerCondition, Receipt } from './message.ts'
import type { LogIndex, Milliseconds, RequestId, ServerId } from './types.ts'

/** The ids of the requests to a peer. Invariant: none of the others is above `nextId`. */
interface RequestIds {
  /** The id of the next request. Ids are unique for one peer and term. */
  nextId: RequestId
  /**
   * Answers with a lower id are ignored. They come from a former peer of the same name, or from
   * before the peer lost its log.
   */
  firstId: RequestId
  /** Refusals of requests with a lower id are out of date, because nextIndex was changed later. */
  refusalsFrom: RequestId
  /** The id of the first request that was sent after `matchIndex` last changed. */
  matchKnownFrom: RequestId
  /**
   * The highest id that the peer has certainly reached in its answers. If it echoes ids, this is
   * the latest echoed id. Otherwise it is the number n of its successes: n distinct requests were
   * answered, so the latest of them is at least the n-th. (course-peer.ts explains this argument
   * and its limit.)
   */
  answeredThrough: RequestId
}

/** When the leader has heard from a peer. Invariant: `provenAt` is not after `at`. */
interface Contact {
  /** The send time of the latest request that the peer has answered in this term (§6.2). */
  at: Milliseconds
  /** Like `at`, but only if it is certain which request was answered. Leases use it. */
  provenAt: Milliseconds
  /** When the peer last closed its connection. */
  disconnectedAt: Milliseconds
  /** The peer's matchIndex, and the time since which it has not advanced: see slow-link.ts. */
  progress: { readonly index: LogIndex; readonly at: Milliseconds }
  /** Requests with a lower id may have been delayed behind large messages. */
  delayedBefore: RequestId
}

/**
 * What a peer knows about commitment, and may commit on its own: see offers.ts. Invariant: `known`
 * and `sent` are not above the leader's commitIndex.
 */
interface CommitProgress {
  /** The last entry that the peer certainly knows to be committed. */
  known: LogIndex
  /** The highest commit index that was sent to the peer. */
  sent: LogIndex
  /** The index through which the leader last let the peer commit on its own. */
  offered: LogIndex
  /** The index of the latest proposal that the peer has forwarded; 0 if there was none. */
  awaited: LogIndex
  /** The log positions of the peer's forwarded proposals, to be sent in the next commit offer. */
  readonly receipts: Fifo<Receipt>
  /** The last entry on the peer's disk, as the peer has last reported it. */
  durableIndex: LogIndex
  /** The request whose answer reported `durableIndex`; 0 if there was none. */
  durableAsOf: RequestId
}

/** Whether a peer would be a good leader. */
interface Health {
  /** The peer's disk is full. It is sent little, and leadership is not transferred to it. */
  diskIsFull: boolean
  /** How long the peer took to acknowledge the latest new entries; infinity before the first. */
  saveMs: Milliseconds
  /** What the peer has last reported about its state machine; null if it has reported nothing. */
  condition: FollowerCondition | null
  /** The earliest time for the next leadership transfer to the peer: see transfer.ts. */
  nextTransferAt: Milliseconds
}

/** invariants.ts checks the invariants of this class and of its groups of fields. */
export class Peer {
  readonly id: ServerId

  // The peer's log. Invariant: nextIndex is after matchIndex, unless the peer is `forgetful`.

  /** As in Figure 3.1. `nextIndex` is a guess and may decrease; `matchIndex` never does. */
  nextIndex: LogIndex
  matchIndex: LogIndex = 0
  /** The peer has lost entries that it had acknowledged. */
  forgetful = false

  // How entries are sent.

  /** Whether the peer's answers contain our request id; null until it answers in this term. */
  echoes: boolean | null = null
  /** Whether requests are pipelined. If false, the leader sends one probe at a time. */
  streaming = false
  /** Whether a probe is in flight. The next probe waits for the answer or a heartbeat. */
  probing = false
  readonly requests: RequestIds
  readonly inflight: InflightWindow = new InflightWindow()
  /** Used only while the peer does not echo request ids. */
  readonly course: CourseReplication = new CourseReplication()

  // What the peer's answers show.

  readonly contact: Contact
  readonly commit: CommitProgress = {
    known: 0,
    sent: 0,
    offered: 0,
    awaited: 0,
    receipts: new Fifo(),
    durableIndex: 0,
    durableAsOf: 0,
  }
  readonly health: Health = {
    diskIsFull: false,
    saveMs: Number.POSITIVE_INFINITY,
    condition: null,
    nextTransferAt: Number.NEGATIVE_INFINITY,
  }

  // Snapshots.

  /** The snapshot transfer to the peer; null if none is in progress. */
  install: Install | null = null
  /**
   * When the peer finished installing a snapshot; null before that, and once it has caught up or is
   * down. While this is set, the log keeps the entries after that snapshot.
   */
  installedAt: Milliseconds | null = null
  /** The size of the latest snapshot whose transfer to the peer has begun; 0 if there was none. */
  installBytes = 0

  // Membership. Invariant: `departsAt` is null exactly for members of the configuration.

  /** The progress of a learner; null for voters and for servers that were removed. */
  catchUp: CatchUpRounds | null = null
  /** The incarnation that the configuration requires of the peer; null if any is accepted. */
  incarnation: number | null = null
  /** The deadline after which a removed server is sent nothing more. */
  departsAt: Milliseconds | null = null

  constructor(id: ServerId, nextIndex: LogIndex, now: Milliseconds, firstRequestId: RequestId) {
    this.id = id
    this.nextIndex = nextIndex
    this.requests = {
      nextId: firstRequestId,
      firstId: firstRequestId,
      refusalsFrom: 0,
      matchKnownFrom: 0,
      answeredThrough: 0,
    }
    this.contact = {
      at: now,
      provenAt: Number.NEGATIVE_INFINITY,
      disconnectedAt: Number.NEGATIVE_INFINITY,
      progress: { index: 0, at: now },
      delayedBefore: 0,
    }
  }

  /** The `matchIndex`, or 0 while the peer is known to have lost entries. */
  get heldIndex(): LogIndex {
    return this.forgetful ? 0 : this.matchIndex
  }

  /** The commitIndex that the peer will have once it receives everything that was sent to it. */
  get toldCommit(): LogIndex {
    return Math.max(this.commit.sent, Math.min(this.commit.offered, this.matchIndex))
  }

  /** Records an answer to a request that was certainly sent at `sentAt`. */
  heardSince(sentAt: Milliseconds): void {
    this.contact.at = Math.max(this.contact.at, sentAt)
    this.contact.provenAt = Math.max(this.contact.provenAt, sentAt)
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
      this.requests.matchKnownFrom = this.requests.nextId
    }
    this.inflight.removeThrough(this.matchIndex, answeredId)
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
    this.inflight.removeAfter(this.matchIndex)
  }

  /** Returns to one probe at a time, from `nextIndex`. Forgets all unanswered requests. */
  probeFrom(nextIndex: LogIndex): void {
    assert(nextIndex >= 1, 'nextIndex is at least 1')
    this.nextIndex = nextIndex
    this.streaming = false
    this.probing = false
    this.requests.refusalsFrom = this.requests.nextId
    this.inflight.clear()
  }

  /**
   * Records that the peer has lost acknowledged entries, because it has no disk or has lost it.
   * `matchIndex` keeps its value, since commits cannot be undone, but does not count until the peer
   * has been sent the log again. Returns false if the loss was already recorded.
   */
  hasForgotten(): boolean {
    const isNews = !this.forgetful
    this.forgetful = true
    this.requests.firstId = this.requests.nextId
    return isNews
  }
}
