/**
 * Decides which server receives the operations for the leader. A hint from a server is followed at
 * once, but in one round no server is asked twice, so that circular hints end. Then the other
 * servers are asked in turn, and after a full round follows a pause. A server that has just failed
 * is skipped while there are others, even if a hint names it.
 */
import { assert } from '../../base/assert.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../ports/index.ts'
import type { Milliseconds, ServerId } from '../raft/index.ts'
import type { LeaderHint } from '../wire/index.ts'
import { backoff, type ClientOptions, learnedServersMax } from './options.ts'
import { type LinkParts, ServerLink } from './server-link.ts'
import { Alarm, type TimerWheel } from './timer-wheel.ts'
import type { Trace } from './trace.ts'

interface SearchParts {
  readonly servers: Servers
  readonly first: ServerLink
  readonly clock: Clock
  readonly random: Random
  readonly wheel: TimerWheel
  readonly options: ClientOptions
  readonly trace: Trace | null
  /** Called when a pause is over and the next server can be asked. */
  readonly moved: () => void
}

/**
 * The number of search rounds with short pauses, about a second in total. An election takes a few
 * hundred milliseconds, and exponential backoff could double the client's wait for it.
 */
const shortPauseRounds = 40
const shortPauseMaxMs = 60

export class LeaderSearch {
  readonly #parts: SearchParts
  #target: ServerLink
  /** The target has completed an operation since it became the target. */
  #isConfirmed = false
  #isTargetFromHint = false
  readonly #askedServers = new Set<ServerLink>()
  /** Consecutive rounds that found no leader. */
  #failedRounds = 0
  /** The server that the last leader hint named. The next round of the search begins with it. */
  #lastHint: ServerLink | null = null
  #failedLeader: ServerLink | null = null
  readonly #pauseAlarm: Alarm

  constructor(parts: SearchParts) {
    this.#parts = parts
    this.#target = parts.first
    this.#pauseAlarm = new Alarm(() => this.#beginRound())
  }

  get target(): ServerLink {
    return this.#target
  }

  /** True during the pause between two rounds. */
  get isPaused(): boolean {
    return this.#pauseAlarm.isSet
  }

  /** True if nothing indicates that the target is the leader, so it gets one request at a time. */
  get isTargetUncertain(): boolean {
    return !this.#isConfirmed && !this.#isTargetFromHint
  }

  /** The presumed leader that has stopped answering, as long as no other leader is known. */
  get failedLeader(): ServerLink | null {
    return this.isTargetUncertain ? this.#failedLeader : null
  }

  /**
   * Records that the server has completed an operation, which confirms it as the leader. Returns
   * true if that ends a search.
   */
  answered(server: ServerLink): boolean {
    if (server === this.failedLeader) this.followLeader(server)
    if (server !== this.#target || this.#isConfirmed) return false
    this.#failedLeader = null
    this.#isConfirmed = true
    this.#failedRounds = 0
    this.#lastHint = null
    this.#askedServers.clear()
    this.#parts.wheel.unset(this.#pauseAlarm)
    return true
  }

  /** Ends a pause early, because a silent server has resumed. */
  resumed(): void {
    if (!this.isPaused) return
    this.#parts.wheel.unset(this.#pauseAlarm)
    this.#beginRound()
  }

  /** Handles a refusal from a server that is not the leader. `hint` is the leader that it names. */
  refused(server: ServerLink, hint: ServerLink | null): void {
    if (server === this.#failedLeader) this.#failedLeader = null
    if (hint !== null && hint !== server) this.#lastHint = hint
    if (server !== this.#target || this.isPaused) return
    this.#askedServers.add(server)
    if (hint !== null && this.#mayAsk(hint)) this.#setTarget(hint, true)
    else this.#advance()
  }

  /** Switches to a leader that the client's own server has reported. */
  followLeader(leader: ServerLink): void {
    if (leader === this.#target && !this.isPaused) return
    this.#askedServers.clear()
    this.#parts.wheel.unset(this.#pauseAlarm)
    this.#setTarget(leader, true)
  }

  /** Handles a server that is unreachable or does not respond, usually by trying the next. */
  failed(server: ServerLink): void {
    if (server !== this.#target || this.isPaused) return
    if (!this.isTargetUncertain) this.#failedLeader = server
    this.#isConfirmed = false
    // Stay with this server if its connection had worked, and so may be reopened at once.
    if (server.isAvailableAt(this.#parts.clock.now())) this.#isTargetFromHint = false
    else {
      this.#askedServers.add(server)
      this.#advance()
    }
  }

  #mayAsk(server: ServerLink): boolean {
    return !this.#askedServers.has(server) && server.isAvailableAt(this.#parts.clock.now())
  }

  #setTarget(server: ServerLink, isHinted: boolean): void {
    // Look the address up again, because the hinted server may have been dropped from the list.
    this.#target = this.#parts.servers.at(server.address)
    this.#isTargetFromHint = isHinted
    this.#isConfirmed = false
    const reason = isHinted ? 'hint' : 'turn'
    this.#parts.trace?.({ kind: 'target', server: server.address, reason })
  }

  #advance(): void {
    const next = this.#nextServerToAsk()
    if (next !== null) this.#setTarget(next, false)
    else this.#endRound()
  }

  #nextServerToAsk(): ServerLink | null {
    const { all } = this.#parts.servers
    const at = all.indexOf(this.#target)
    for (let i = 1; i <= all.length; i++) {
      const server = all[(at + i) % all.length] as ServerLink
      if (this.#mayAsk(server)) return server
    }
    return null
  }

  #endRound(): void {
    const { servers, clock, random, wheel, options, trace } = this.#parts
    this.#isConfirmed = false
    this.#isTargetFromHint = false
    this.#failedRounds += 1
    const firstRetryAt = Math.min(...servers.all.map(({ retryAt }) => retryAt))
    const isClose =
      this.#failedRounds <= shortPauseRounds && options.backoffFirstMs <= shortPauseMaxMs
    const mostMs = isClose
      ? Math.min(shortPauseMaxMs, options.backoffMostMs)
      : options.backoffMostMs
    const limits = { firstMs: options.backoffFirstMs, mostMs }
    const now = clock.now()
    const end = Math.max(now + backoff(random, limits, this.#failedRounds), firstRetryAt)
    trace?.({ kind: 'pause', ms: end - now })
    wheel.set(this.#pauseAlarm, end)
  }

  #beginRound(): void {
    this.#askedServers.clear()
    const hint = this.#lastHint
    this.#lastHint = null
    const next = hint !== null && this.#mayAsk(hint) ? hint : this.#nextServerToAsk()
    if (next === null) {
      this.#endRound()
      return
    }
    this.#setTarget(next, next === hint)
    this.#parts.moved()
  }
}

/*
 * The servers of a client: the configured ones, and those learned from hints, for example because a
 * server was added or has moved.
 */

/** A configured server: its address and, optionally, its name. */
export interface GivenServer {
  readonly address: string
  /**
   * The server's name. If a leader hint has this name, the client uses the configured address
   * instead of the address in the hint.
   */
  readonly id?: ServerId | null
}

export class Servers {
  readonly #parts: LinkParts
  readonly #configuredServers: readonly ServerLink[]
  /** The servers that were not configured, such as those from leader hints, oldest first. */
  #learnedServers: ServerLink[] = []

  constructor(parts: LinkParts, given: readonly GivenServer[]) {
    assert(given.length > 0, 'a client has at least one server')
    this.#parts = parts
    this.#configuredServers = given.map(
      ({ address, id }) => new ServerLink(parts, address, id ?? null),
    )
  }

  get all(): readonly ServerLink[] {
    return this.#learnedServers.length === 0
      ? this.#configuredServers
      : [...this.#configuredServers, ...this.#learnedServers]
  }

  byAddress(address: string): ServerLink | null {
    return this.all.find((link) => link.address === address) ?? null
  }

  /** Returns the link to the server at an address, and creates it if the address is new. */
  at(address: string): ServerLink {
    return this.byAddress(address) ?? this.#learn(address)
  }

  /**
   * Returns the server that a leader hint names. The address configured for that name is preferred,
   * because it may lead through a proxy. If that address has recently failed, the address in the
   * hint is used instead.
   */
  resolve(hint: LeaderHint | null, now: Milliseconds): ServerLink | null {
    if (hint === null) return null
    const named = this.#configuredServers.find(({ id }) => id === hint.id) ?? null
    if (named !== null && (named.isAvailableAt(now) || hint.address === '')) return named
    return hint.address === '' ? null : this.at(hint.address)
  }

  /** Adds these addresses, and drops other learned servers that are not in use. */
  use(addresses: readonly string[], target: ServerLink): void {
    this.#learnedServers = this.#learnedServers.filter((link) => {
      return link === target || !link.isUnused || addresses.includes(link.address)
    })
    for (const address of addresses)
      if (this.#learnedServers.length < learnedServersMax) this.at(address)
  }

  #learn(address: string): ServerLink {
    if (this.#learnedServers.length >= learnedServersMax) {
      const unused = this.#learnedServers.find(
        (link) => link.inFlight.size + link.waiting.size === 0,
      )
      // If every learned server is in use, the list temporarily exceeds its limit.
      if (unused !== undefined) {
        unused.close()
        this.#learnedServers = this.#learnedServers.filter((link) => link !== unused)
      }
    }
    const link = new ServerLink(this.#parts, address, null)
    this.#learnedServers.push(link)
    return link
  }
}
