/**
 * Checks when one server may answer a read (§6.4), and when it must. The evidence comes from the
 * messages, not from the server's own records. All times are those of the server's clock.
 */
import type {
  LogIndex,
  Message,
  Milliseconds,
  RaftState,
  Role,
  ServerId,
} from 'kontiki/internal/consensus/raft/index.js'
import { isQuorum } from '../checkers/index.ts'
import type { SimServer } from './machine.ts'
import { verify } from './rules.ts'
import type { World } from './world.ts'

/** Heartbeat round trips after which an unanswered read fails the run. A read needs up to 3. */
const stalledRoundsMax = 6

/** The minimum length of a round trip in event loop turns, so that confirmed reads can start. */
const roundTurnsMin = 50

/** The requests to one peer, and its answers. An answer has the time of its request. */
class Exchange {
  readonly sentAt = new Map<number, Milliseconds>()
  confirmedAt = -Infinity
  offeredIndex = 0
  /** For each durable index, the last answer that has reported it. */
  readonly reportedAt = new Map<LogIndex, Milliseconds>()

  /** Whether the peer had saved nothing beyond `index` at that time. */
  wasWithin(index: LogIndex, time: Milliseconds): boolean {
    return [...this.reportedAt].some(([durable, at]) => durable <= index && at >= time)
  }
}

export class ReadChecks {
  readonly #world: World
  readonly #server: SimServer
  #current = { role: null as Role | null, peers: new Map<ServerId, Exchange>(), mayLease: true }
  /** The checks for the answers to other servers' requests. */
  readonly #atAnswer = new Map<string, (index: LogIndex) => void>()
  /** The last acknowledged contact of a leader, which a restart must not erase. */
  #leaderContactAt = -Infinity
  #round = { startAt: -Infinity, progress: '', stalled: 0 }
  /** The server's own count of reads leaves out barriers, which never reach the state machine. */
  #answeredBarriers = 0

  constructor(world: World, server: SimServer) {
    this.#world = world
    this.#server = server
  }

  sent(message: Message): void {
    const { state, clock } = this.#server
    const { kind, to, term } = message
    if (term !== state?.currentTerm) return
    if (kind === 'timeoutNowRequest') this.#current.mayLease = false
    else if (kind === 'appendEntriesResponse') this.#leaderContactAt = state.leaderContactAt
    else if (kind === 'readIndexResponse' && message.success) {
      this.#atAnswer.get(`${to} ${term} ${message.requestId}`)?.(message.index)
    } else if (kind === 'preVoteResponse' && message.voteGranted) {
      this.#atAnswer.get(`${to} ${message.requestId}`)?.(0)
    } else if (kind.endsWith('Request') && !('lastLogTerm' in message)) {
      const peer = this.#exchangeWith(to)
      if (!peer.sentAt.has(message.requestId)) peer.sentAt.set(message.requestId, clock.now())
      if (kind === 'appendEntriesRequest' && message.offer) peer.offeredIndex = message.prevLogIndex
    }
  }

  received(message: Message): void {
    const { kind, from, term } = message
    if (kind === 'preVoteRequest') this.#beginPreVote(`${from} ${message.requestId}`)
    if (term !== this.#server.state?.currentTerm) return
    if (kind === 'readIndexRequest') {
      const key = `${from} ${term} ${message.requestId}`
      if (!this.#atAnswer.has(key)) this.#atAnswer.set(key, this.beginRead(from, false))
    }
    const isAppend = kind === 'appendEntriesResponse'
    if (!isAppend && kind !== 'installSnapshotResponse' && kind !== 'readIndexResponse') return
    const peer = this.#exchangeWith(from)
    const at = peer.sentAt.get(message.requestId) ?? -Infinity
    peer.confirmedAt = Math.max(peer.confirmedAt, at)
    const index = isAppend ? message.durableIndex : undefined
    if (index === undefined) return
    peer.reportedAt.set(index, Math.max(at, peer.reportedAt.get(index) ?? at))
  }

  /** Returns the check for a read's answer. `origin` has forwarded the read in this term. */
  beginRead(origin: ServerId, wantsLease: boolean): (index: LogIndex) => void {
    const { id, state, clock } = this.#server
    if (state === null) return () => {}
    const { role, configuration, commitIndex } = state
    const { peers } = this.#current
    const leaseMs = wantsLease && role.kind === 'leader' ? this.#leaseMs(state) : 0
    const rule = leaseMs
      ? 'a lease read is within the lease'
      : 'a read is confirmed after its arrival'
    const offers = [...peers.values()].map((peer) => [peer, peer.offeredIndex] as const)
    const arrivedAt = clock.now()
    return (index) => {
      // A read can be granted before such a change, and answered after it.
      if (state !== this.#server.state || state.role !== role) return
      if (state.configuration !== configuration) return
      const ids = this.#confirmedSince(arrivedAt - leaseMs)
      const hasQuorum = isQuorum(configuration, new Set([id, origin, ...ids]))
      const isConfirmed = role.kind === 'leader' ? hasQuorum : ids.length > 0
      verify(this.#world, rule, !isConfirmed && `${id} grants a read that only [${ids}] confirmed`)
      for (const [peer, offered] of offers.filter(([, offered]) => offered > commitIndex)) {
        const isSafe = offered <= index || peer.wasWithin(index, arrivedAt)
        const what = `${id} reads at ${index}, but a follower may have applied ${offered}`
        verify(this.#world, 'a read waits for open commit offers', !isSafe && what)
      }
    }
  }

  answeredBarrier(): void {
    this.#answeredBarriers += 1
  }

  /**
   * Checks that a leader answers reads, even if nothing can be committed. It counts round trips
   * instead of time, so it applies during faults. A round trip needs a quorum, and each follower
   * with an open commit offer must report that it lacks the entry.
   */
  afterEvent(): void {
    const { id, life, clock } = this.#server
    this.#followRole()
    if (life?.state.role.kind !== 'leader') return
    const { commitIndex, configuration, options, currentTerm } = life.state
    const prompt = this.#world.clients?.promptReads
    if (life.state.role.offeredIndex > commitIndex) prompt?.read(this.#server, 'open offer')
    if (options.leaseClockDriftMax !== null) {
      const ids = this.#confirmedSince(clock.now() - this.#leaseMs(life.state))
      if (!isQuorum(configuration, new Set([id, ...ids]))) prompt?.read(this.#server, 'no lease')
    }
    const { startAt, progress: before, stalled } = this.#round
    const turnsMs = roundTurnsMin * this.#world.options.turnMs
    if (clock.now() < startAt + Math.max(options.heartbeatIntervalMs, turnsMs)) return
    if (!isQuorum(configuration, new Set([id, ...this.#confirmedSince(startAt)]))) return
    for (const peer of this.#current.peers.values()) {
      if (peer.offeredIndex > commitIndex && !peer.wasWithin(commitIndex, startAt)) return
    }
    const { queriesWaiting, reads = 0 } = life.replica.status()
    // Queries that are already running wait only for the state machine.
    const waiting = queriesWaiting - (life.store?.queriesInProgress ?? 0)
    const isApplied = life.replica.lastApplied === commitIndex
    const mustAnswer = waiting > 0 && isApplied && commitIndex >= life.state.role.firstIndexOfTerm
    const answers = reads + this.#answeredBarriers
    const progress = mustAnswer ? `${currentTerm} ${commitIndex} ${answers}` : ''
    this.#round = { startAt: clock.now(), progress, stalled: progress === before ? stalled + 1 : 0 }
    const isStuck = this.#round.stalled >= stalledRoundsMax
    const what = `${id} answers none of ${waiting} reads, although a majority answers it`
    if (mustAnswer) verify(this.#world, 'a leader with a quorum answers reads', isStuck && what)
  }

  /** A leader's lease relies on this server's refusals for one election timeout (§6.4.1). */
  #beginPreVote(key: string): void {
    const { id, state, clock } = this.#server
    if (state?.options.leaseClockDriftMax == null || this.#atAnswer.has(key)) return
    const until = this.#leaderContactAt + state.options.electionTimeoutMinMs
    const what = `${id} grants a pre-vote while its leader may hold a lease`
    this.#atAnswer.set(key, () => {
      verify(this.#world, 'a voter respects the lease', clock.now() < until && what)
    })
  }

  #leaseMs({ options: { leaseClockDriftMax: drift, electionTimeoutMinMs } }: RaftState): number {
    return drift === null || !this.#current.mayLease ? 0 : electionTimeoutMinMs / (1 + drift)
  }

  #confirmedSince(time: Milliseconds): ServerId[] {
    return [...this.#current.peers].filter(([, peer]) => peer.confirmedAt >= time).map(([id]) => id)
  }

  #followRole(): void {
    const role = this.#server.state?.role ?? null
    if (role !== this.#current.role) this.#current = { role, peers: new Map(), mayLease: true }
  }

  #exchangeWith(id: ServerId): Exchange {
    this.#followRole()
    const { peers } = this.#current
    if (!peers.has(id)) peers.set(id, new Exchange())
    return peers.get(id) as Exchange
  }
}
