/**
 * Replication to another implementation of the course's protocol, whose answers contain nothing but
 * `Success`. Such a peer is sent one message at a time. Its nextIndex is a guess, and a wrong guess
 * costs only time. Its matchIndex is certain.
 */
import { assert } from '../../base/assert.ts'
import { notice } from './outbox.ts'
import type { Peer } from './peer.ts'
import { sendAppendEntries } from './replication.ts'
import type { RaftState } from './state.ts'
import type { LogIndex, Milliseconds } from './types.ts'

/** After this many consecutive refusals of acknowledged entries, a peer's log counts as lost. */
const refusalsAtMatchMax = 3

/** A peer counts as silent after this many requests without an answer. */
const silentAfterRequests = 2

/** What the leader remembers in place of the request ids that such a peer does not echo. */
export class CourseReplication {
  /** Requests sent since the peer last answered. */
  unanswered = 0
  /** The last log index of the latest request. */
  latestCover: LogIndex = 0
  /** When the latest request was sent. */
  latestSentAt: Milliseconds = Number.NEGATIVE_INFINITY
  /** Whether the latest request was a `courseHeartbeat`, whose answer must not move nextIndex. */
  latestWasHeartbeat = false
  /** How far the next refusal moves nextIndex back. Doubles each time. */
  backUpStep = 1
  /** Consecutive refusals of acknowledged entries. */
  refusalsAtMatch = 0
  readonly credit: CourseCredit = new CourseCredit()
}

/**
 * Whether to send a request now. Only one is on its way at a time. Requests continue until the
 * whole log is acknowledged, since each success can raise matchIndex.
 */
export function wantsCourseRequest(raft: RaftState, peer: Peer): boolean {
  return !peer.probing && peer.matchIndex < raft.log.lastIndex
}

/**
 * Whether to skip a course peer's heartbeat, because it was sent a request within half an interval.
 * This also limits the requests in flight: under constant load each answer causes another request,
 * so each extra heartbeat would permanently add one more.
 */
export function wasSentRecently(raft: RaftState, peer: Peer): boolean {
  if (peer.echoes !== false) return false
  return raft.now - peer.course.latestSentAt < raft.options.heartbeatIntervalMs / 2
}

/**
 * Sends a silent peer a heartbeat about the leader's last entry. Repeating the last probe instead
 * would accumulate requests with a low `cover` (defined below), and each of them would cost one
 * more answer before matchIndex can rise. Returns false if a normal heartbeat should be sent.
 */
export function courseHeartbeat(raft: RaftState, peer: Peer): boolean {
  if (peer.course.unanswered < silentAfterRequests || peer.nextIndex > raft.log.lastIndex)
    return false
  sendAppendEntries(raft, peer, raft.log.lastIndex, [])
  peer.course.latestWasHeartbeat = true
  peer.probing = true
  return true
}

/** Handles an answer without a request id. It is not known which request it answers. */
export function handleCourseResponse(raft: RaftState, peer: Peer, success: boolean): void {
  if (peer.echoes === true) return // A late answer from a peer that now echoes ids.
  peer.echoes = false
  peer.streaming = false
  peer.probing = false
  // The send time is unknown, so the answer counts as contact, but does not extend a lease.
  peer.contact.at = raft.now
  if (success) {
    // Only a success confirms reads. A refusal may answer a request of an earlier term, which this
    // leader has not counted. If there are more successes than requests, some were duplicates.
    if (peer.requests.answeredThrough < peer.requests.nextId - 1) peer.requests.answeredThrough += 1
    peer.course.backUpStep = 1
    peer.course.refusalsAtMatch = 0
    peer.matched(peer.course.credit.succeeded(), peer.requests.nextId)
    // This is probably the answer to the latest request. If not, the next request is refused.
    peer.skipTo(peer.course.latestWasHeartbeat ? peer.nextIndex : peer.course.latestCover + 1)
  } else if (!peer.course.latestWasHeartbeat) {
    backUp(raft, peer)
  }
}

/**
 * Moves nextIndex back after a refusal without a hint: by 1, 2, 4 entries and so on. Going back by
 * a whole term, as for Kontiki servers, could mean the whole log for a peer that lacks a few
 * entries.
 */
function backUp(raft: RaftState, peer: Peer): void {
  if (peer.nextIndex <= peer.matchIndex + 1 && !peer.forgetful) {
    peer.course.refusalsAtMatch += 1
    if (peer.course.refusalsAtMatch < refusalsAtMatchMax || peer.matchIndex === 0) {
      // nextIndex cannot go lower. Wait for the next heartbeat before asking again.
      peer.probing = true
      return
    }
    peer.hasForgotten()
    notice(raft, { kind: 'forgetfulPeer', peer: peer.id, matchIndex: peer.matchIndex })
  }
  const floor = peer.forgetful ? 1 : peer.matchIndex + 1
  peer.probeFrom(Math.max(floor, peer.nextIndex - peer.course.backUpStep))
  peer.course.backUpStep *= 2
}

/*
 * What an answer with nothing but `Success` proves. (Listing 1 of the course's task has no index,
 * and other implementations do not echo our request ids.)
 *
 * Let D be the AppendEntries that this leader has sent to one peer in its term. Let cover(d) =
 * prevLogIndex + number of entries: a success in answer to d proves that the peer's log agrees with
 * the leader's through cover(d). Suppose that m success answers of this term have arrived, and that
 * each request is answered at most once.
 *
 * Then m different requests were successful, though we do not know which. At most m - 1 requests
 * cover less than the m-th smallest cover of D. So at least one of the successful requests covers
 * that much, and the logs agree at least through the m-th smallest cover. Nothing more is certain,
 * since the m requests with the smallest covers may have been the successful ones.
 *
 * Lost answers only make m smaller. Late answers are counted when they arrive, and their order does
 * not matter. Answers from other terms are not counted. The rule fails if the network duplicates an
 * answer, and Listing 1 has no protection against that. Kontiki servers echo the request id, and
 * are never credited by this rule.
 *
 * The rule also makes progress if messages are lost. Once the leader stops appending, only finitely
 * many requests cover less than its last index. Each further successful answer adds one to m, until
 * m exceeds their number. The leader therefore continues to send until the whole log is credited.
 */

/** The most distinct request end indexes (covers) kept. Beyond it, the closest two are merged. */
const coversMax = 4096

/** Derives a safe matchIndex for a peer without request ids, by counting its successes. */
export class CourseCredit {
  /** The distinct end indexes (covers) of the requests beyond `#provenIndex`, ascending. */
  readonly #covers: LogIndex[] = []
  readonly #requestCounts: number[] = []
  /** The number of sent requests that end at or before `#provenIndex`. */
  #coveredRequestCount = 0
  #sentCount = 0
  #successCount = 0
  #provenIndex: LogIndex = 0

  /** The peer's log certainly agrees with the leader's through here. Never decreases. */
  get certain(): LogIndex {
    return this.#provenIndex
  }

  /**
   * The counts that determine all later results. The explorer compares states by them.
   *
   * @internal
   */
  get counts(): readonly number[] {
    const uncreditedCount = this.#coveredRequestCount - this.#successCount
    return [this.#provenIndex, uncreditedCount, ...this.#covers, ...this.#requestCounts]
  }

  /** Records a request that covers the log through `cover`. */
  sent(cover: LogIndex): void {
    this.#sentCount += 1
    if (cover <= this.#provenIndex) {
      this.#coveredRequestCount += 1
      return
    }
    const at = this.#positionOf(cover)
    if (this.#covers[at] === cover) {
      this.#requestCounts[at] = (this.#requestCounts[at] as number) + 1
    } else {
      this.#covers.splice(at, 0, cover)
      this.#requestCounts.splice(at, 0, 1)
      if (this.#covers.length > coversMax) this.#mergeClosestCovers()
    }
  }

  /** Records a success answer of this term. Returns the index through which the logs agree. */
  succeeded(): LogIndex {
    // If there are more successes than requests, some were duplicates. The surplus must not be
    // credited to later requests.
    if (this.#successCount === this.#sentCount) return this.#provenIndex
    this.#successCount += 1
    while (this.#successCount > this.#coveredRequestCount && this.#covers.length > 0) {
      this.#provenIndex = this.#covers.shift() as LogIndex
      this.#coveredRequestCount += this.#requestCounts.shift() as number
    }
    return this.#provenIndex
  }

  /** Returns the sorted position of `cover`. Searches from the end, since covers mostly grow. */
  #positionOf(cover: LogIndex): number {
    let at = this.#covers.length
    while (at > 0 && (this.#covers[at - 1] as LogIndex) >= cover) at -= 1
    return at
  }

  /**
   * Merges the two closest covers into the lower one. This can only lower the m-th smallest cover,
   * so that the result remains certain.
   */
  #mergeClosestCovers(): void {
    let best = 1
    for (let i = 2; i < this.#covers.length; i++)
      if (this.#gapBefore(i) < this.#gapBefore(best)) best = i
    this.#requestCounts[best - 1] =
      (this.#requestCounts[best - 1] as number) + (this.#requestCounts[best] as number)
    this.#covers.splice(best, 1)
    this.#requestCounts.splice(best, 1)
    assert(this.#covers.length === this.#requestCounts.length, 'each cover has a count')
  }

  #gapBefore(i: number): number {
    return (this.#covers[i] as LogIndex) - (this.#covers[i - 1] as LogIndex)
  }
}
