/**
 * Answers the `watch` requests of clients: queries that wait until the state machine has something
 * new. Every server answers them, from the entries that it has applied. A server that finds no
 * leader for some time sends these clients to another one, because it may be cut off.
 */
import { Fifo } from '../../base/fifo.ts'
import type { Clock } from '../ports/index.ts'
import type { Milliseconds, Notice } from '../raft/index.ts'
import { type SessionMachine, textOf, type WaitingQuery } from '../state-machine/index.ts'
import {
  type ClientRequestMessage,
  type Failure,
  type RequestOf,
  responseTo,
} from '../wire/index.ts'
import type { ServiceOptions } from './client-service.ts'
import type { RaftDriver } from './driver.ts'
import { failure, type Reply, tooLongText } from './responses.ts'
import { WatchPool } from './watch-pool.ts'

/** A waiting request. It does not keep the request's bytes, which belong to a larger buffer. */
interface Watcher {
  readonly kind: 'watchRequest'
  readonly requestId: number
  readonly queryBytes: number
  readonly isUrgent: boolean
  readonly reply: Reply
  /** The open watch; null if the state machine supports no watches. */
  readonly query: WaitingQuery | null
  isReady: boolean
}

/** Requests that no longer wait, and whose watches are still to be closed. */
interface EndedWatchers {
  readonly watchers: Iterator<Watcher>
  /** Their reply; null for none. */
  readonly why: Failure | null
}

type WatchResult = { readonly changes: Uint8Array } | Failure

interface WatchServiceParts {
  readonly server: Pick<RaftDriver, 'soon'>
  readonly machine: Pick<SessionMachine, 'openWatch'>
  readonly clock: Pick<Clock, 'now'>
  readonly options: ServiceOptions
  readonly warn?: (code: string, text: string) => void
}

/** Time for answering watches in one turn of the event loop, well below a heartbeat interval. */
const turnBudgetMs: Milliseconds = 10

/** This many watches are closed in the turn in which their connection ends. */
const closedAtOnceMax = 1000

/** Enough steps for the store to read one answer, for a request that cannot wait for a turn. */
const immediateStepsMax = 32

/** Watches fail after this many role changes without a leader. A normal election needs fewer. */
const leaderlessRoleChangesMax = 4

const warningIntervalMs: Milliseconds = 10_000

const noLeader: Failure = failure('unavailable', 'this server finds no leader')

const tooManyWatches: Failure = failure('overloaded', 'too many watches wait (service.watchesMax)')

/** Whether a request ends the waiting watch with the same id. */
export function isWatchCancellation(request: ClientRequestMessage): boolean {
  return request.kind === 'watchRequest' && request.query.length === 0
}

export class WatchService {
  readonly #parts: WatchServiceParts
  /** The waiting requests of each connection, by their ids. */
  readonly #watchers = new Map<Reply, Map<number, Watcher>>()
  /** Urgent watches have their own limit and queue, so that the others cannot stall them. */
  readonly #urgent: WatchPool
  readonly #ordinary: WatchPool
  readonly #readyUrgent = new Fifo<Watcher>()
  readonly #readyOrdinary = new Fifo<Watcher>()
  /** One connection can have so many watches that closing them takes several turns. */
  readonly #ended = new Fifo<EndedWatchers>()
  #isWorkScheduled = false
  #nextWarningAt: Milliseconds = Number.NEGATIVE_INFINITY
  /** Changes of this server's role since it last had a leader. */
  #leaderlessRoleChanges = 0

  constructor(parts: WatchServiceParts) {
    this.#parts = parts
    this.#urgent = new WatchPool(parts.options)
    this.#ordinary = new WatchPool(parts.options)
  }

  /** The number of waiting requests. */
  get count(): number {
    return this.#urgent.count + this.#ordinary.count
  }

  /** A request replaces the waiting one with the same id. A cancellation gets no reply. */
  ask(request: RequestOf<'watch'>, reply: Reply): void {
    const replaced = this.#watchers.get(reply)?.get(request.requestId)
    if (replaced !== undefined) this.#remove(replaced)
    if (isWatchCancellation(request)) return
    const isUrgent = request.isUrgent === true
    const isFirst = request.isFirst === true
    const mayUseReserve = !isFirst && !isUrgent
    if (this.#leaderlessRoleChanges > leaderlessRoleChangesMax) {
      reply(responseTo(request, noLeader))
    } else if (this.#poolOf(isUrgent).hasRoom(request.query.length, mayUseReserve)) {
      this.#answer(this.#add(request, reply))
    } else {
      // A watch that has begun asks again and again. So it gets its changes even without a place.
      const result = isFirst ? null : this.#resultWithoutWaiting(request.query)
      reply(responseTo(request, result ?? { ...tooManyWatches, isFinal: isFirst }))
      this.#warnOfRefusal()
    }
  }

  /** Forgets the requests of a connection that has ended. */
  forget(reply: Reply): void {
    this.#detach(reply, null)
    this.#closeEndedSoon()
  }

  notice(notice: Notice): void {
    if (notice.kind === 'removed') this.#leaderlessRoleChanges = leaderlessRoleChangesMax
    else if (notice.kind !== 'roleChanged') return
    else if (notice.leaderId !== null) {
      this.#leaderlessRoleChanges = 0
      return
    }
    this.#leaderlessRoleChanges += 1
    if (this.#leaderlessRoleChanges > leaderlessRoleChangesMax) this.refuseAll(noLeader)
  }

  /** Makes all waiting requests fail, over as many turns as that takes. */
  refuseAll(why: Failure): void {
    for (const reply of [...this.#watchers.keys()]) this.#detach(reply, why)
    this.#closeEndedSoon()
  }

  /** Removes all requests at once. They fail with `why`, or get no reply if it is null. */
  end(why: Failure | null): void {
    if (why === null) {
      for (const { watchers } of this.#ended.takeAll()) this.#ended.push({ watchers, why })
    }
    for (const reply of [...this.#watchers.keys()]) this.#detach(reply, why)
    while (this.#ended.length > 0) this.#closeNextEnded()
  }

  #detach(reply: Reply, why: Failure | null): void {
    const watchers = this.#watchers.get(reply)?.values()
    this.#watchers.delete(reply)
    if (watchers !== undefined) this.#ended.push({ watchers, why })
  }

  #closeEndedSoon(): void {
    for (let left = closedAtOnceMax; left > 0 && this.#ended.length > 0; left--) {
      this.#closeNextEnded()
    }
    if (this.#ended.length > 0) this.#scheduleWork()
  }

  #closeNextEnded(): void {
    const ended = this.#ended.first
    if (ended === undefined) return
    const next = ended.watchers.next()
    if (next.done === true) {
      this.#ended.shift()
      return
    }
    const watcher = next.value
    this.#release(watcher)
    if (ended.why !== null) watcher.reply(responseTo(watcher, ended.why))
  }

  #poolOf(isUrgent: boolean): WatchPool {
    return isUrgent ? this.#urgent : this.#ordinary
  }

  #warnOfRefusal(): void {
    const { clock, options, warn } = this.#parts
    if (clock.now() < this.#nextWarningAt) return
    this.#nextWarningAt = clock.now() + warningIntervalMs
    const problem = `this server refuses new watches and subscriptions, because ${this.count} wait`
    const remedy = `end some, or raise service.watchesMax (${options.watchesMax})`
    warn?.('WATCH_REFUSED', `${problem}: ${remedy}`)
  }

  #add(request: RequestOf<'watch'>, reply: Reply): Watcher {
    const { kind, requestId } = request
    const bytes = new Uint8Array(request.query)
    const watcher: Watcher = {
      kind,
      requestId,
      queryBytes: bytes.length,
      isUrgent: request.isUrgent === true,
      reply,
      query: this.#parts.machine.openWatch(bytes, () => this.#queueAnswer(watcher)),
      isReady: false,
    }
    const watchers = this.#watchers.get(reply) ?? new Map<number, Watcher>()
    this.#watchers.set(reply, watchers.set(requestId, watcher))
    this.#poolOf(watcher.isUrgent).add(watcher.queryBytes)
    return watcher
  }

  #isWaiting(watcher: Watcher): boolean {
    return this.#watchers.get(watcher.reply)?.get(watcher.requestId) === watcher
  }

  #remove(watcher: Watcher): void {
    if (!this.#isWaiting(watcher)) return
    const watchers = this.#watchers.get(watcher.reply)
    watchers?.delete(watcher.requestId)
    if (watchers?.size === 0) this.#watchers.delete(watcher.reply)
    this.#release(watcher)
  }

  #release(watcher: Watcher): void {
    this.#poolOf(watcher.isUrgent).remove(watcher.queryBytes)
    watcher.query?.close()
  }

  /** Queues the answer of a watch for a later turn, because an entry is being applied now. */
  #queueAnswer(watcher: Watcher): void {
    if (watcher.isReady) return
    watcher.isReady = true
    const queue = watcher.isUrgent ? this.#readyUrgent : this.#readyOrdinary
    queue.push(watcher)
    this.#scheduleWork()
  }

  #scheduleWork(): void {
    if (this.#isWorkScheduled) return
    this.#isWorkScheduled = true
    this.#parts.server.soon(() => this.#work())
  }

  /** Takes from all queues in turn, so that none waits for the whole of another. */
  #work(): void {
    const { clock, server } = this.#parts
    const end = clock.now() + turnBudgetMs
    while (this.#readyUrgent.length + this.#readyOrdinary.length + this.#ended.length > 0) {
      if (clock.now() >= end) {
        server.soon(() => this.#work())
        return
      }
      this.#answerFirstOf(this.#readyUrgent)
      this.#answerFirstOf(this.#readyOrdinary)
      this.#closeNextEnded()
    }
    this.#isWorkScheduled = false
  }

  #answerFirstOf(queue: Fifo<Watcher>): void {
    const watcher = queue.shift()
    if (watcher === undefined) return
    watcher.isReady = false
    this.#answer(watcher)
  }

  /** Answers the request, if it still waits and there is an answer. */
  #answer(watcher: Watcher): void {
    if (!this.#isWaiting(watcher)) return
    const result = this.#resultOf(watcher.query)
    if (result === null) return
    this.#remove(watcher)
    watcher.reply(responseTo(watcher, result))
  }

  #resultWithoutWaiting(bytes: Uint8Array): WatchResult | null {
    let hasMoreSteps = true
    const query = this.#parts.machine.openWatch(bytes, () => {
      hasMoreSteps = true
    })
    let result: WatchResult | null = null
    for (let step = 0; result === null && hasMoreSteps && step < immediateStepsMax; step++) {
      hasMoreSteps = false
      result = this.#resultOf(query)
    }
    query?.close()
    return result
  }

  #resultOf(query: WaitingQuery | null): WatchResult | null {
    const { responseBytesMax } = this.#parts.options
    if (query === null) return failure('badRequest', 'this state machine has no watches')
    try {
      const changes = query.take()
      if (changes === null) return null
      return changes.length <= responseBytesMax
        ? { changes }
        : failure('tooLarge', tooLongText(changes, responseBytesMax))
    } catch (error) {
      return failure('badRequest', textOf(error))
    }
  }
}
