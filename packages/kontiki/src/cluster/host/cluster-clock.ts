/**
 * The wall-clock time of the cluster. Each member regularly reads the clocks of the voters, and
 * corrects its own time if a majority differs.
 *
 * The leader's timestamps delete keys, and any member can lead. A clock that is ahead would delete
 * all web sessions, and one that is behind would keep rate limits from ending. A member with a
 * wrong clock must still be able to lead, because it may be the only one with the whole log. State
 * machines, SQL and `every` use the clock of their own process.
 *
 * Timestamps in heartbeats would not be enough: followers do not hear each other, so a new leader
 * could not tell which of two clocks is wrong. Without a majority of agreeing clocks, a member can
 * choose one that is behind. Existing keys then last longer, and new ones end early once the time
 * is corrected.
 */
import type { ClientCore } from '../../consensus/client/index.ts'
import {
  hasQuorum,
  type Milliseconds,
  type ServerId,
  type Term,
  votersOf,
} from '../../consensus/raft/index.ts'
import { type Reply, readBarrier, type ServerStatus } from '../../consensus/replica/index.ts'
import type { ClientRequestMessage } from '../../consensus/wire/index.ts'
import type { ClusterMember } from '../member/index.ts'
import {
  type ClockReading,
  clockDistance,
  clockOfQuorum,
  clockWithoutQuorum,
  skewWarning,
  toleranceMs,
} from './clock-choice.ts'
import type { HostParts } from './parts.ts'

/** The timeout of a request for another member's clock. */
const requestMs = 1000

/** An answer is used for this long after its request was sent. */
const answerAgeMsMax = 5000

/** The limits for holding requests until the clocks are compared: the time, and their number. */
const holdTimeoutMs = 1500
const heldRequestsMax = 10_000

/** The state machine that uses the wall-clock time. Timestamps are in milliseconds since 1970. */
interface ClockUser {
  ownWallClock(): Milliseconds
  /** The last timestamp that was applied from the log; 0 if it is unknown. */
  loggedTimestamp(): Milliseconds
  /** Whether the state or this command needs wall-clock time. If not, no clocks are compared. */
  needsTimestamp(command: Uint8Array | null): boolean
}

interface ClockHost {
  readonly id: ServerId
  readonly member: ClusterMember
  readonly client: ClientCore
  warn(code: string, text: string): void
}

interface ClockAnswer {
  readonly askedAtMs: Milliseconds
  /** The member's clock; null if its status has no valid one. */
  readonly clock: ClockReading | null
  /** The offset from this server's clock to the other member's corrected time; null if unknown. */
  readonly correctionMs: Milliseconds | null
}

export class ClusterClock {
  readonly #host: ClockHost
  readonly #parts: HostParts
  readonly #answers = new Map<ServerId, ClockAnswer>()
  readonly #heldRequests: (readonly [ClientRequestMessage, Reply])[] = []
  readonly #warnedMembers = new Set<ServerId>()
  /** The members that have not answered their last request. */
  readonly #silentMembers = new Set<ServerId>()
  /** The members whose answers are awaited. Replacing the set discards pending answers. */
  #awaitedMembers = new Set<ServerId>()
  #clockUser: ClockUser | null = null
  /** The offset that `now` adds to this member's clock. */
  #correctionMs = 0
  /** This member's wall-clock time minus its monotonic time. It changes when the clock is set. */
  #wallClockOffsetMs = 0
  #hadQuorum = false
  #hasCompared = false
  /** The term in which requests gave up waiting for a clock comparison, and so wait no more. */
  #timedOutTerm: Term | null = null
  #cancelHold = (): void => {}

  constructor(host: ClockHost, parts: HostParts) {
    this.#host = host
    this.#parts = parts
  }

  start(user: ClockUser): void {
    this.#clockUser = user
    this.#wallClockOffsetMs = user.ownWallClock() - this.#parts.clock.now()
  }

  /** Returns the cluster's wall-clock time, in milliseconds since 1970. */
  now(): Milliseconds {
    return Math.floor(this.#ownWallClock() + this.#correctionMs)
  }

  get status(): Pick<ServerStatus, 'clock'> {
    if (this.#clockUser === null) return {}
    const dateMs = this.#ownWallClock()
    return {
      clock: { dateMs, aheadMs: this.#hadQuorum ? 0 - Math.round(this.#correctionMs) : null },
    }
  }

  /** Reads the other clocks, and warns once of each wrong one. Call it every second. */
  check(): void {
    if (this.#clockUser?.needsTimestamp(null) !== true) return
    const { clocks, chosen, isAgreed } = this.#compare()
    this.#requestClocks()
    if (clocks.length < 2) return
    for (const clock of clocks) {
      const distanceMs = clockDistance(clock, chosen)
      if (distanceMs <= toleranceMs) this.#warnedMembers.delete(clock.id)
      if (distanceMs <= 2 * toleranceMs || this.#warnedMembers.has(clock.id)) continue
      this.#warnedMembers.add(clock.id)
      this.#host.warn('CLOCK_SKEW', skewWarning(clock, chosen, isAgreed))
    }
  }

  /**
   * Holds a command or a query until the clocks are compared, after a start or a jump of this
   * member's clock. Returns false if the server may handle the request now. Requests keep their
   * order.
   */
  holds(request: ClientRequestMessage, reply: Reply): boolean {
    const isQuery = request.kind === 'clientQueryRequest' && request.consistency !== 'stale'
    if (!isQuery && request.kind !== 'clientRequest') return false
    if (this.#heldRequests.length === 0) {
      if (!this.#mustWait(request)) return false
      this.#cancelHold = this.#parts.dialer.later(holdTimeoutMs, () => this.release())
      this.#parts.defer(() => this.#requestClocks())
    }
    if (this.#heldRequests.push([request, reply]) === heldRequestsMax) this.release()
    return true
  }

  /** Passes the waiting requests to the server. */
  release(): void {
    const { member } = this.#host
    this.#cancelHold()
    this.#timedOutTerm = this.#hasCompared ? null : (member.replica?.state.currentTerm ?? null)
    for (const [request, reply] of this.#heldRequests.splice(0)) member.handleClient(request, reply)
  }

  #mustWait(request: ClientRequestMessage): boolean {
    const state = this.#host.member.replica?.state
    const command = request.kind === 'clientRequest' ? request.command : null
    if (state === undefined || this.#clockUser?.needsTimestamp(command) !== true) return false
    this.#ownWallClock()
    if (this.#hasCompared || this.#timedOutTerm === state.currentTerm) return false
    // A follower needs the wall-clock time only for local reads of its own program.
    const isLocalRead = 'query' in request && request.query === readBarrier
    if (state.role.kind !== 'leader' && !isLocalRead) return false
    this.#compare()
    return !this.#hasCompared
  }

  /** Reads the local clock. After a jump, `now` ignores the jump until other clocks confirm it. */
  #ownWallClock(): Milliseconds {
    const dateMs = this.#clockUser?.ownWallClock() ?? 0
    const jumpMs = dateMs - this.#parts.clock.now() - this.#wallClockOffsetMs
    this.#wallClockOffsetMs += jumpMs
    if (Math.abs(jumpMs) > toleranceMs) {
      this.#correctionMs -= jumpMs
      this.#answers.clear()
      this.#silentMembers.clear()
      this.#awaitedMembers = new Set()
      this.#hasCompared = false
      this.#timedOutTerm = null
    }
    return dateMs
  }

  #otherVoters(): ServerId[] {
    const configuration = this.#host.member.replica?.state.configuration
    return configuration ? votersOf(configuration).filter((id) => id !== this.#host.id) : []
  }

  #requestClocks(): void {
    const { member, client } = this.#host
    const [ownDateMs, askedAtMs] = [this.#ownWallClock(), this.#parts.clock.now()]
    const asked = this.#awaitedMembers
    for (const id of this.#otherVoters()) {
      const address = member.addressOf(id)
      if (asked.has(id) || address === '') continue
      asked.add(id)
      client.call('status', { isBrief: true }, { address, timeoutMs: requestMs }, (result) => {
        const answeredAt = this.#ownWallClock()
        asked.delete(id)
        if (asked !== this.#awaitedMembers) return
        if (result.error === null) {
          this.#silentMembers.delete(id)
          this.#answers.set(id, {
            askedAtMs,
            ...readClock(id, result.json, ownDateMs, answeredAt),
          })
        } else this.#silentMembers.add(id)
        this.#parts.defer(() => {
          this.#compare()
          if (this.#hasCompared) this.release()
        })
      })
    }
  }

  /** Chooses a clock by the recent answers, and corrects this member's time by it. */
  #compare() {
    const loggedMs = (this.#clockUser?.loggedTimestamp() ?? 0) - this.#ownWallClock()
    const configuration = this.#host.member.replica?.state.configuration
    const [others, oldestMs] = [this.#otherVoters(), this.#parts.clock.now() - answerAgeMsMax]
    for (const [id, { askedAtMs }] of this.#answers) {
      if (askedAtMs < oldestMs || !others.includes(id)) this.#answers.delete(id)
    }
    const answers = [...this.#answers.values()]
    const own = { id: this.#host.id, minMs: 0, maxMs: 0 }
    const clocks = [own, ...answers.flatMap(({ clock }) => clock ?? [])]
    const agreed = configuration && clockOfQuorum(clocks, (ids) => hasQuorum(configuration, ids))
    const reported = answers.find(({ correctionMs }) => correctionMs !== null)?.correctionMs
    const earlierMs = this.#hadQuorum ? this.#correctionMs : (reported ?? null)
    const chosen = agreed ?? clockWithoutQuorum(clocks, earlierMs, loggedMs) ?? own
    // A member that is being repaired does not know the voters yet.
    const isComplete = (configuration?.voters.length ?? 0) > 0 && answers.length === others.length
    if (agreed || isComplete || clocks.length > 1 || !this.#hadQuorum) {
      // Keep the current correction if it lies within the measurement's error bounds.
      const isWithin = chosen.minMs <= this.#correctionMs && this.#correctionMs <= chosen.maxMs
      if (!isWithin) this.#correctionMs = chosen.minMs
    }
    this.#hadQuorum ||= agreed !== undefined
    const isDecided = earlierMs !== null && clocks.length > 1
    this.#hasCompared = agreed !== undefined || isComplete || isDecided
    return { clocks, chosen, isAgreed: agreed !== undefined }
  }
}

/** Reads the clock in a status, which was written between two readings of this member's clock. */
function readClock(id: ServerId, json: string, askedAt: number, answeredAt: number) {
  const none = { clock: null, correctionMs: null }
  try {
    const { dateMs, aheadMs } = JSON.parse(json).clock ?? {}
    if (!Number.isFinite(dateMs)) return none
    const clock = { id, minMs: dateMs - answeredAt, maxMs: dateMs - askedAt }
    return { clock, correctionMs: Number.isFinite(aheadMs) ? clock.minMs - aheadMs : null }
  } catch {
    return none
  }
}
