/**
 * Sends the client's operations: decides which ones wait, which are sent and to which server, and
 * what happens after a timeout or a lost connection. Responses are handled in
 * packages/kontiki/src/consensus/client/answers.ts.
 */

import type { KontikiError, KontikiErrorCode, Outcome } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../ports/index.ts'
import { type Milliseconds, slowestBytesPerMs } from '../raft/index.ts'
import type { ClientMethod, LeaderHint } from '../wire/index.ts'
import { Answers } from './answers.ts'
import type { OpenChannel } from './channel.ts'
import { CommandQueue } from './command-queue.ts'
import { LeaderQueue } from './leader-queue.ts'
import { type GivenServer, LeaderSearch, Servers } from './leader-search.ts'
import { type ClientOperation, OperationList, type ResultOf, type Submit } from './operation.ts'
import { backoff, type ClientOptions } from './options.ts'
import { Requests } from './requests.ts'
import type { ServerLink } from './server-link.ts'
import { type ClientSession, SessionKeeper } from './sessions.ts'
import { type TimerWheel, unsetTick } from './timer-wheel.ts'
import type { Trace } from './trace.ts'
import { WatchPacer } from './watch-pacer.ts'

interface SendingParts {
  readonly openChannel: OpenChannel
  readonly clock: Clock
  readonly random: Random
  readonly servers: readonly GivenServer[]
  readonly options: ClientOptions
  readonly preferred: string | null
  readonly trace: Trace | null
  readonly losesMessages?: boolean
  readonly onWatchRefused?: () => void
  readonly wheel: TimerWheel
  readonly submit: Submit
  readonly succeed: (operation: ClientOperation, result: ResultOf<ClientMethod>) => void
  /** Fails the operation. `outcome` overrides the outcome that follows from its attempts. */
  readonly fail: (
    operation: ClientOperation,
    code: KontikiErrorCode,
    problem: string,
    outcome?: Outcome,
  ) => void
  readonly failWithError: (operation: ClientOperation, error: KontikiError) => void
}

/** The timeout of an attempt grows to at most `attemptTimeoutMs` times two to this power. */
const timeoutDoublingsMax = 3

/** A long query is resent after this many attempt timeouts, in case its response was lost. */
const longQueryTimeoutFactor = 20

export class OperationSender {
  readonly commands: CommandQueue
  readonly #parts: SendingParts
  readonly #servers: Servers
  readonly #leaderSearch: LeaderSearch
  readonly #sessions: SessionKeeper
  readonly #directOperations: DirectOperations
  readonly #answerHandler: Answers
  readonly #requests = new Requests()
  readonly #queue: LeaderQueue
  readonly #delayedOperations: DelayedOperations
  /** The current time, cached while an operation starts to save a clock read; otherwise null. */
  #cachedNow: Milliseconds | null = null
  /** The number of queries that went to the failed leader during the current search. */
  #hedgedQueries = 0
  #takenSession: ClientSession | null = null

  constructor(parts: SendingParts) {
    const { openChannel, clock, random, wheel, options, trace } = parts
    this.#parts = parts
    this.commands = new CommandQueue({ clock, options, send: (command) => this.#start(command) })
    this.#servers = new Servers(
      {
        openChannel,
        clock,
        random,
        wheel,
        options,
        trace,
        opened: (link) => this.#sendWaiting(link),
        resumed: (link) => {
          this.#leaderSearch.resumed()
          this.#sendWaiting(link)
        },
        drained: (link) => this.#sendWaiting(link),
        message: (link, message) => {
          this.#directOperations.watchPacer.answered(message.requestId)
          this.#answerHandler.heard(link, message)
          this.#queue.pump()
        },
        lost: (link) => this.#onConnectionLost(link),
      },
      parts.servers,
    )
    const preferred = parts.preferred === null ? null : this.#servers.at(parts.preferred)
    const first = preferred ?? random.pick(this.#servers.all)
    const moved = (): void => this.#queue.pump()
    this.#leaderSearch = new LeaderSearch({ ...parts, servers: this.#servers, first, moved })
    this.#queue = new LeaderQueue({
      search: this.#leaderSearch,
      requests: this.#requests,
      options,
      send: (operation, link) => this.#send(operation, link),
      leaveSession: (operation) => this.#route(operation),
    })
    this.#sessions = new SessionKeeper({
      ...parts,
      ready: (operation) => this.#queue.add(operation),
      fail: parts.failWithError,
    })
    this.#delayedOperations = new DelayedOperations({
      ...parts,
      setTimer: (operation) => this.setTimer(operation),
      route: (operation) => this.#route(operation),
    })
    this.#directOperations = new DirectOperations({
      servers: this.#servers,
      preferred,
      clock,
      wheel,
      probe: (link) => this.#requests.probe(link),
      send: (operation, link) => this.#send(operation, link),
      delay: (operation) => this.#delayedOperations.delay(operation),
      fail: parts.fail,
    })
    this.#answerHandler = this.#createAnswerHandler(parts)
  }

  #createAnswerHandler(parts: SendingParts): Answers {
    return new Answers({
      servers: this.#servers,
      search: this.#leaderSearch,
      sessions: this.#sessions,
      commands: this.commands,
      directOperations: this.#directOperations,
      requests: this.#requests,
      trace: parts.trace,
      again: (operation) => this.#route(operation),
      delay: (operation) => {
        if (operation.kind === 'watch') parts.onWatchRefused?.()
        this.commands.release(operation)
        this.#delayedOperations.delay(operation)
      },
      waitForRoom: (operation) => this.#delayedOperations.waitForRoom(operation),
      recallProbe: () => this.#queue.recallProbe(),
      recovered: () => this.#onRecovered(),
      succeed: parts.succeed,
      fail: parts.fail,
    })
  }

  get servers(): readonly ServerLink[] {
    return this.#servers.all
  }

  /** True if the presumed leader is connected, and the leader search is not backing off. */
  get isConnected(): boolean {
    return this.#leaderSearch.target.isOpen && !this.#leaderSearch.isPaused
  }

  get presumedLeader(): ServerLink {
    return this.#leaderSearch.target
  }

  serverAt(address: string): ServerLink {
    return this.#servers.at(address)
  }

  follow(hint: LeaderHint): void {
    const leader = this.#servers.resolve(hint, this.#parts.clock.now())
    if (leader !== null) this.#leaderSearch.followLeader(leader)
    this.#queue.pump()
  }

  useServers(addresses: readonly string[]): void {
    this.#servers.use(addresses, this.#leaderSearch.target)
  }

  /** Returns the session and stops maintaining it. The caller closes it. */
  takeSession(): ClientSession | null {
    this.#takenSession = this.#sessions.current
    this.#sessions.stop()
    return this.#takenSession
  }

  /** Treats the session as expired, so that the next command registers a new one. */
  expireSession(): void {
    const session = this.#sessions.current ?? this.#takenSession
    if (session !== null) this.#sessions.isOver(session)
  }

  /** Returns all pending operations. */
  all(): ClientOperation[] {
    const lists = [
      this.#queue.again,
      this.#queue.ready,
      this.#delayedOperations.list,
      this.#delayedOperations.watches,
      this.#directOperations.watchPacer.firstAttempts,
      this.#directOperations.watchPacer.repeats,
      this.#sessions.waiting,
      this.commands.skipped,
      this.commands.waiting,
    ]
    for (const link of this.#servers.all) lists.push(link.waiting, link.inFlight)
    return lists.flatMap((list) => list.toArray())
  }

  begin(operation: ClientOperation): void {
    this.#cachedNow = operation.startedAt
    if (operation.kind === 'query' && !operation.isDirect) this.#hedge(operation)
    if (operation.kind === 'command' && !operation.isUrgent) this.commands.add(operation)
    else this.#start(operation)
    this.#cachedNow = null
    // An operation that was sent at once already has its timer.
    if (operation.tick === unsetTick && !operation.isSettled) this.setTimer(operation)
  }

  /**
   * During a search, sends a query to the silent leader too. If that leader has only paused, the
   * renewal of a lease then loses no time.
   */
  #hedge(query: ClientOperation): void {
    const leader = this.#leaderSearch.failedLeader
    if (leader === null || this.#hedgedQueries >= this.#parts.options.inFlightMax) return
    const isPassedOver = leader.isOpen && leader !== this.#leaderSearch.target
    if (!leader.isSilent && !isPassedOver) return
    this.#hedgedQueries += 1
    if (this.#send(query, leader)) this.#requests.leave(query)
  }

  #start(operation: ClientOperation): void {
    this.#route(operation)
    this.#queue.pump()
  }

  /** Sets the operation's timer to its deadline, or to its next check if that is earlier. */
  setTimer(operation: ClientOperation): void {
    this.#parts.wheel.set(operation, Math.min(operation.deadline, operation.nextCheckAt))
  }

  /** Handles the operation's timer: the current attempt has timed out, or the next one is due. */
  handleTimer(operation: ClientOperation): void {
    operation.nextCheckAt = Number.POSITIVE_INFINITY
    this.setTimer(operation)
    const { server } = operation
    if (!this.#requests.isInFlight(operation) || server === null) this.#route(operation)
    else if (!this.#extendAttempt(operation, server)) this.#onAttemptTimeout(operation, server)
    this.#queue.pump()
  }

  /**
   * Extends the attempt's timeout for a long query or a slow link, if the server still responds.
   * Sending the request again would only add load. Returns false if the attempt has timed out.
   */
  #extendAttempt(operation: ClientOperation, link: ServerLink): boolean {
    const { clock, options } = this.#parts
    const now = clock.now()
    const { sentAt } = operation
    const timeoutMs = this.#attemptTimeoutMs(operation)
    const aliveAt = Math.max(link.heardAt, link.arrivingAt.there)
    const busyUntil = Math.min(sentAt + this.#longestWorkMs(operation, link), aliveAt + timeoutMs)
    const waitsInLine = operation.kind === 'query' && link.lastQuery.requestId < operation.requestId
    const progressAt = Math.max(
      link.arrivingAt.here,
      waitsInLine ? link.lastQuery.answeredAt : sentAt,
    )
    const until = Math.max(sentAt + timeoutMs, progressAt + timeoutMs, busyUntil)
    if (now >= until) return false
    if (this.#isLongQuery(operation)) this.#requests.markOverdue(operation)
    // A server sends nothing while it runs a query or forwards a command. Check that it is alive.
    if (now >= Math.max(aliveAt, link.probedAt) + options.attemptTimeoutMs / 4) {
      link.probedAt = now
      this.#requests.probe(link)
    }
    operation.nextCheckAt = Math.min(until, now + options.attemptTimeoutMs / 4)
    this.setTimer(operation)
    return true
  }

  /**
   * Whether a query is treated as long-running, which it is after its first timeout. The first
   * timeout is blamed on the server, which may be a lagging follower.
   */
  #isLongQuery({ kind, timeouts }: ClientOperation): boolean {
    return kind === 'query' && timeouts > 0 && this.#parts.losesMessages !== true
  }

  /** The longest time that a healthy server may need for the attempt, including a slow transfer. */
  #longestWorkMs(operation: ClientOperation, link: ServerLink): Milliseconds {
    const timeouts = this.#isLongQuery(operation) ? longQueryTimeoutFactor : 0
    const transferMs = link.inFlightBytes / slowestBytesPerMs
    const commandsMs = this.#parts.losesMessages === true ? 0 : this.commands.longestWorkMs
    return timeouts * this.#attemptTimeoutMs(operation) + transferMs + commandsMs
  }

  #attemptTimeoutMs({ timeouts }: ClientOperation): Milliseconds {
    return this.#parts.options.attemptTimeoutMs * 2 ** Math.min(timeouts, timeoutDoublingsMax)
  }

  #onAttemptTimeout(operation: ClientOperation, server: ServerLink): void {
    const silentMs = this.#parts.clock.now() - server.heardAt
    const ignoresProbes =
      server.probedAt > operation.sentAt && silentMs >= this.#attemptTimeoutMs(operation)
    operation.timeouts += 1
    if (server.heardAt < operation.sentAt || ignoresProbes) this.#onServerSilent(server)
    else if (operation.isRepeatable) {
      // The server is alive, so the response was lost or the leader is slow. Send it again.
      this.#requests.leave(operation)
      this.#route(operation)
    }
    if (operation.isRepeatable) return
    // An operation that cannot be sent again keeps waiting, if its connection still exists.
    this.#requests.markOverdue(operation)
    this.commands.release(operation)
  }

  /** Frees the place of a watch on its server, which would otherwise keep it until a change. */
  cancelIfWatch(operation: ClientOperation): void {
    if (operation.kind !== 'watch' || !this.#requests.isInFlight(operation)) return
    operation.server?.cancelWatch(operation.requestId)
    // An answer that is already on its way must not pass for the result of the moved watch.
    this.#requests.hadNoEffect(operation, operation.requestId)
  }

  /** Removes a completed operation from all lists, and sends operations that waited for it. */
  forget(operation: ClientOperation): void {
    this.#requests.forget(operation)
    operation.list?.remove(operation)
    this.commands.forget(operation)
    this.#sessions.settled(operation)
    this.#delayedOperations.resendLowestPending()
    this.#queue.pump()
  }

  stop(): void {
    for (const link of this.#servers.all) link.close()
  }

  /** Puts the operation into the queue that it must wait in. */
  #route(operation: ClientOperation): void {
    if (operation.isDirect) {
      this.#directOperations.route(operation)
      return
    }
    if (operation.session?.isOver === true) this.#leaveSession(operation)
    if (operation.isSettled) return
    if (operation.needsSession && operation.session === null) this.#sessions.number(operation)
    else this.#queue.add(operation)
  }

  /**
   * Removes a command from an expired session. If all its attempts are known to have had no effect,
   * it continues in the next session. Otherwise it fails.
   */
  #leaveSession(operation: ClientOperation): void {
    if (operation.kind === 'command' && operation.openAttempts === 0) {
      operation.session = null
      operation.sequenceNum = 0
      return
    }
    const problem = 'the session expired before the answer, so the outcome is unknown'
    this.#parts.fail(operation, 'SESSION_EXPIRED', problem)
  }

  #send(operation: ClientOperation, link: ServerLink): boolean {
    if (link.isFull) return false
    const { clock, trace } = this.#parts
    const now = this.#cachedNow ?? clock.now()
    if (!this.#requests.send(operation, link, now)) return false
    if (operation.onlyServer === null && !operation.hasNoAttemptTimeout) {
      const timeoutMs = this.#attemptTimeoutMs(operation)
      // Probe halfway through a slow attempt, so that a dead server is noticed without delay.
      const mayBeSlow = this.#longestWorkMs(operation, link) > timeoutMs
      operation.nextCheckAt = now + (mayBeSlow ? timeoutMs / 2 : timeoutMs)
      this.setTimer(operation)
    }
    trace?.({
      kind: 'sent',
      operation: operation.number,
      what: operation.kind,
      attempt: operation.attempts,
      server: link.address,
    })
    return true
  }

  #sendWaiting(link: ServerLink): void {
    this.#directOperations.sendWaiting(link)
    this.#queue.pump()
  }

  #onServerSilent(link: ServerLink): void {
    // An operation that cannot be sent again needs this connection, however long the silence lasts.
    if (link.inFlight.toArray().some(({ isRepeatable }) => !isRepeatable)) link.markSilent('keep')
    else if (this.#parts.losesMessages === true) {
      link.markSilent('close')
      return
    } else {
      link.markSilent('suspend')
      this.#requests.probe(link)
    }
    this.#leaderSearch.failed(link)
    // Watches stay for now. Otherwise each pause would leave a copy of them on the server.
    this.#moveOperations(link, ({ kind }) => kind !== 'watch' || !link.isSilent)
  }

  /** Stops waiting for other servers, because one has answered. */
  #onRecovered(): void {
    const { failedLeader } = this.#leaderSearch
    if (failedLeader === null) this.#hedgedQueries = 0
    for (const link of this.#servers.all) {
      if (!link.isSilent) continue
      if (link === failedLeader) this.#moveOperations(link, () => true)
      else link.markSilent('close')
    }
  }

  /** Sends operations to other servers. A late answer on `link` still completes them. */
  #moveOperations(link: ServerLink, moves: (operation: ClientOperation) => boolean): void {
    for (const operation of [
      ...inOrderOfUrgency(link.inFlight.toArray()),
      ...link.waiting.toArray(),
    ]) {
      if (operation.list !== link.inFlight && operation.list !== link.waiting) continue
      if (!operation.isRepeatable || operation.onlyServer !== null || !moves(operation)) continue
      this.cancelIfWatch(operation)
      this.#requests.leave(operation)
      this.#route(operation)
    }
  }

  #onConnectionLost(link: ServerLink): void {
    this.#leaderSearch.failed(link)
    for (const operation of inOrderOfUrgency(link.inFlight.toArray())) {
      if (operation.list !== link.inFlight) continue // Completed while another was handled.
      this.#requests.leave(operation)
      if (operation.isDirect) this.#directOperations.onUnanswered(operation, link)
      else if (operation.isRepeatable) this.#route(operation)
      else {
        const problem = `the connection to ${link.address} was lost before its answer`
        this.#parts.fail(operation, 'ANSWER_LOST', problem)
      }
    }
    for (const operation of link.waiting.toArray()) {
      if (operation.list === link.waiting) this.#directOperations.onUnanswered(operation, link)
    }
    this.#queue.pump()
  }
}

/** Puts ordinary watches last, and the newest of them first: the oldest ones are the quietest. */
function inOrderOfUrgency(operations: readonly ClientOperation[]): ClientOperation[] {
  const watches = operations.filter(({ isOrdinaryWatch }) => isOrdinaryWatch)
  return [...operations.filter(({ isOrdinaryWatch }) => !isOrdinaryWatch), ...watches.reverse()]
}

/*
 * Operations that do not need the leader: stale queries, which any server answers, and requests for
 * one particular server.
 */

interface DirectOperationsParts {
  readonly servers: Servers
  readonly preferred: ServerLink | null
  readonly clock: Clock
  readonly wheel: TimerWheel
  readonly probe: (link: ServerLink) => number
  /** Sends the operation. Returns false if the connection's buffer is full. */
  readonly send: (operation: ClientOperation, link: ServerLink) => boolean
  readonly delay: (operation: ClientOperation) => void
  readonly fail: (operation: ClientOperation, code: KontikiErrorCode, problem: string) => void
}

export class DirectOperations {
  readonly watchPacer: WatchPacer
  readonly #parts: DirectOperationsParts

  constructor(parts: DirectOperationsParts) {
    this.#parts = parts
    this.watchPacer = new WatchPacer({ ...parts, route: (watch) => this.#routeNow(watch) })
  }

  /**
   * Sends the operation, or lets it wait for a connection. If all servers have failed to answer it,
   * it is delayed.
   */
  route(operation: ClientOperation): void {
    if (operation.isOrdinaryWatch) this.watchPacer.add(operation)
    else this.#routeNow(operation)
  }

  /** Returns the chosen server; null if the operation is delayed. */
  #routeNow(operation: ClientOperation): ServerLink | null {
    const link = operation.onlyServer ?? this.#chooseServer(operation.asked)
    if (link === null) {
      operation.asked = null
      this.#parts.delay(operation)
      return null
    }
    link.waiting.add(operation)
    if (link.isOpen) this.sendWaiting(link)
    else link.connect()
    return link
  }

  /** Sends waiting operations after the connection has opened or has buffer space again. */
  sendWaiting(link: ServerLink): void {
    if (!link.isOpen) return
    for (let next = link.waiting.first; next !== null; next = link.waiting.first) {
      if (!this.#parts.send(next, link)) return
    }
  }

  /** Handles an operation that the server could not answer. The operation is in no list. */
  onUnanswered(operation: ClientOperation, link: ServerLink): void {
    if (operation.onlyServer !== null) {
      this.#parts.fail(
        operation,
        'UNREACHABLE',
        link.lastProblem ?? `${link.address} did not answer`,
      )
      return
    }
    operation.asked ??= new Set()
    operation.asked.add(link)
    this.route(operation)
  }

  /**
   * Chooses a server for a stale query: the preferred one, else a connected one, else any. Skips
   * servers that were already asked or have recently failed.
   */
  #chooseServer(asked: ReadonlySet<ServerLink> | null): ServerLink | null {
    const { servers, preferred, clock } = this.#parts
    const now = clock.now()
    const mayAsk = (link: ServerLink): boolean =>
      link.isAvailableAt(now) && (asked === null || !asked.has(link))
    if (preferred !== null && mayAsk(preferred)) return preferred
    const able = servers.all.filter(mayAsk)
    return able.find(({ isOpen }) => isOpen) ?? able[0] ?? null
  }
}

/* Operations that wait before their next attempt, after a refusal that may be temporary. */

interface DelayedOperationsParts {
  readonly clock: Clock
  readonly random: Random
  readonly options: ClientOptions
  readonly setTimer: (operation: ClientOperation) => void
  /** Sends the operation before its delay has ended. */
  readonly route: (operation: ClientOperation) => void
}

class DelayedOperations {
  readonly list: OperationList = new OperationList()
  /** Watches are kept apart, because there can be too many to search after each operation. */
  readonly watches: OperationList = new OperationList()
  readonly #parts: DelayedOperationsParts

  constructor(parts: DelayedOperationsParts) {
    this.#parts = parts
  }

  /** Sends the operation again after a random, growing wait. */
  delay(operation: ClientOperation): void {
    const { clock, random, options, setTimer } = this.#parts
    const limits = { firstMs: options.backoffFirstMs, mostMs: options.backoffMostMs }
    // A backup is refused until the server has copied its files, and should then begin at once.
    const failures = operation.kind === 'readSnapshot' ? 2 : Math.max(1, operation.attempts)
    operation.nextCheckAt = clock.now() + backoff(random, limits, failures)
    const list = operation.kind === 'watch' ? this.watches : this.list
    list.add(operation)
    setTimer(operation)
  }

  /**
   * Handles a command that was refused because its session stores too many responses. The servers
   * always accept the command with the lowest pending sequence number, and its completion makes
   * room. So that command is sent again at once.
   */
  waitForRoom(operation: ClientOperation): void {
    operation.foundSessionFull = true
    if (operation.hasLowestSequenceNum && !operation.wasSentAsLowest) this.#parts.route(operation)
    else this.delay(operation)
  }

  /** Resends the delayed command that now has the lowest pending sequence number, if any. */
  resendLowestPending(): void {
    const { setTimer, route } = this.#parts
    for (let next = this.list.first; next !== null; next = next.next) {
      if (!next.foundSessionFull || !next.hasLowestSequenceNum || next.wasSentAsLowest) continue
      next.nextCheckAt = Number.POSITIVE_INFINITY
      setTimer(next)
      route(next)
      return
    }
  }
}
