/**
 * Checks that a leader serves reads while a majority responds, even if nothing can be committed. It
 * counts heartbeat round trips instead of time, so delays and losses cause no false alarm.
 */
import {
  hasQuorum,
  type Leader,
  type LogIndex,
  type Milliseconds,
  type Peer,
  type RaftState,
  type RequestId,
} from 'kontiki/internal/raft'
import type { SimServer } from './machine.ts'
import type { World } from './world.ts'

/** Heartbeat round trips after which an unanswered read fails the run. A read needs up to 3. */
const stalledRoundsMax = 6

/** The minimum length of a round trip in event loop turns, so that confirmed reads can start. */
const roundTurnsMin = 50

/** The leader's state at the start of a heartbeat round trip. */
interface HeartbeatRound {
  readonly leader: Leader
  readonly commitIndex: LogIndex
  readonly earliestEndAt: Milliseconds
  readonly peers: ReadonlyMap<Peer, { next: RequestId; condition: Peer['condition'] }>
  /** The number of queries that the leader had answered; null if none was waiting. */
  readonly reads: number | null
  /** The number of round trips in a row in which queries waited and none was answered. */
  readonly stalledRounds: number
}

export class ReadProgressCheck {
  readonly #world: World
  readonly #currentRounds = new Map<SimServer, HeartbeatRound>()

  constructor(world: World) {
    this.#world = world
  }

  afterEvent(owner: SimServer): void {
    const { life } = owner
    if (life?.state.role.kind !== 'leader') return
    const { state, replica } = life
    const leader = life.state.role
    const { commitIndex } = state
    const last = this.#currentRounds.get(owner)
    const isSameState = last?.leader === leader && last.commitIndex === commitIndex
    if (last !== undefined && this.#world.now < last.earliestEndAt) return
    if (isSameState && !this.#isRoundComplete(state, last)) return
    const { queriesWaiting: unanswered, reads = 0 } = replica.status()
    // Do not count queries that are already running: they wait only for the state machine.
    const queriesWaiting = unanswered - (life.store?.queriesInProgress ?? 0)
    const canRead = commitIndex >= leader.firstIndexOfTerm && replica.lastApplied === commitIndex
    const isStuck = canRead && queriesWaiting > 0
    const stalledRounds =
      isSameState && isStuck && last.reads === reads ? last.stalledRounds + 1 : 0
    if (stalledRounds >= stalledRoundsMax) {
      const what = `answers none of ${queriesWaiting} reads, although a majority answers it`
      this.#world.fail('liveness', `${owner.id} ${what}`)
    }
    const turnsMs = roundTurnsMin * this.#world.options.turnMs
    const earliestEndAt = this.#world.now + Math.max(state.options.heartbeatIntervalMs, turnsMs)
    const peers = new Map(
      [...leader.peers.values()].map((peer) => {
        return [peer, { next: peer.nextRequestId, condition: peer.condition }]
      }),
    )
    const began = {
      leader,
      commitIndex,
      earliestEndAt,
      peers,
      reads: isStuck ? reads : null,
      stalledRounds,
    }
    this.#currentRounds.set(owner, began)
  }

  /**
   * Whether a majority has answered requests sent since the round began. Reads may also wait for
   * an entry that a follower may have committed before the leader (decision 0060). Each such
   * follower must therefore have reported its disk's state, and must lack that entry.
   */
  #isRoundComplete(state: RaftState, { peers, leader }: HeartbeatRound): boolean {
    const answered = new Set([state.id])
    let offeredIndex = state.commitIndex
    for (const [peer, { next, condition }] of peers) {
      const hasAnswered = peer.answeredThrough >= next
      if (hasAnswered) answered.add(peer.id)
      if (peer.offeredIndex <= state.commitIndex) continue
      offeredIndex = Math.max(offeredIndex, peer.offeredIndex)
      const durableIndex = this.#world.serverNamed(peer.id).state?.durableIndex ?? Infinity
      const hasReported = hasAnswered && peer.condition !== condition && !peer.forgetful
      if (!hasReported || durableIndex > state.commitIndex) return false
    }
    return leader.offeredIndex <= offeredIndex && hasQuorum(state.configuration, answered)
  }
}
