/**
 * Answers ClientQuery without the log (§6.4). The core returns the read index, the query waits
 * until the log is applied up to it, and then the state machine answers. A long query takes one
 * step in each turn.
 */
import { assert } from '../../base/assert.ts'
import { noBytes } from '../../base/bytes.ts'
import { Fifo } from '../../base/fifo.ts'
import { StepQueue, type Steps } from '../../base/steps.ts'
import type { Clock } from '../ports/index.ts'
import type { LogIndex, Milliseconds, ProposalId, ReadAnswer } from '../raft/index.ts'
import { type Ended, isDamage, type SessionMachine } from '../state-machine/index.ts'
import {
  type ClientResponseMessage,
  type Failure,
  type RequestOf,
  responseTo,
} from '../wire/index.ts'
import { servesStaleReads } from './catch-up.ts'
import type { ClientServiceParts, ServiceOptions } from './client-service.ts'
import type { RaftDriver } from './driver.ts'
import {
  type Caller,
  callerOf,
  fail,
  failure,
  queryFailure,
  queryResponse,
  type RefusalResponses,
  type Reply,
} from './responses.ts'

interface PendingQuery {
  readonly caller: Caller
  readonly query: Uint8Array
  /** Whether the delay that the state machine has requested is over; see `delayQuery`. */
  readonly mayRead?: () => boolean
  /** When the query began to wait for its turn. */
  readyAt: Milliseconds
}

interface QueryServiceParts
  extends Pick<
    ClientServiceParts,
    'catchUp' | 'isAdmitted' | 'isUrgentQuery' | 'waitsForSnapshot'
  > {
  readonly server: Pick<RaftDriver, 'read' | 'soon' | 'state'>
  readonly machine: Pick<SessionMachine, 'query'> &
    Partial<Pick<SessionMachine, 'queryInSteps' | 'queryLater' | 'delayQuery'>>
  readonly clock: Pick<Clock, 'now'>
  /** Returns a new number for a read. No number is used twice. */
  readonly nextId: () => ProposalId
  readonly refusals: RefusalResponses
  readonly options: ServiceOptions
}

/** Time for queries in one turn of the event loop, well below a heartbeat interval. */
const turnBudgetMs: Milliseconds = 10

/** Urgent queries go first once a query has waited this long for its turn. */
const congestedMs: Milliseconds = 100

/**
 * A query that has waited this long for its turn is refused. The client sends it again only if its
 * caller still waits, so the server does not work through queries that have timed out.
 */
const turnWaitMaxMs: Milliseconds = 1000

/** The most multi-step queries in progress. Each holds the memory of its first step. */
const longQueriesMax = 1024

export const stillReplayingFailure: Failure = failure(
  'unavailable',
  'this server has not applied its log since its start',
)

/**
 * A special local query that only waits for the read index, and that followers always accept. It
 * never reaches the state machine. After its empty answer, the caller reads the state directly.
 */
export const readBarrier: Uint8Array = new Uint8Array(0)

export class QueryService {
  /** Number of queries that have reached the state machine. */
  served = 0
  readonly #parts: QueryServiceParts
  /** Queries that wait for the core's answer. */
  readonly #awaitingReadIndex = new Map<ProposalId, PendingQuery>()
  /** Queries that wait for their index to be applied, the lowest index last. */
  readonly #unapplied: { readonly index: LogIndex; readonly reader: PendingQuery }[] = []
  /** Queries that can be answered, and wait for their turn. */
  readonly #readyQueries = new Fifo<PendingQuery>()
  /** Queries that run over several turns. `#longCallers` has their callers. */
  readonly #longQueries: StepQueue
  readonly #longCallers = new Set<Caller>()
  #longBytes = 0
  /** Total bytes of the waiting queries. */
  #waitingBytes = 0
  #lastApplied: LogIndex = 0

  constructor(parts: QueryServiceParts) {
    this.#parts = parts
    this.#longQueries = new StepQueue((step) => parts.server.soon(step))
  }

  /** Whether this follower redirects clients, because its state machine has stalled. */
  get redirectsClients(): boolean {
    const { machineIsStalled, role } = this.#parts.server.state
    return machineIsStalled && role.kind === 'follower' && role.leaderId !== null
  }

  /** The refusal that redirects a client to the leader. */
  get stalled(): Failure {
    return this.#parts.refusals.notLeader('the state machine of this server has stalled')
  }

  /** Number of queries without an answer. */
  get count(): number {
    return (
      this.#awaitingReadIndex.size +
      this.#unapplied.length +
      this.#readyQueries.length +
      this.#longCallers.size
    )
  }

  ask(request: RequestOf<'query'>, reply: Reply): void {
    const { options, server, nextId, refusals } = this.#parts
    const { consistency, query } = request
    const caller = callerOf(request, reply)
    const reader: PendingQuery = { caller, query, readyAt: 0 }
    const needsLeader = !options.followerReads && query !== readBarrier
    // The copy of a snapshot delays all members, and leaves their states readable.
    const isOnlyDelayed = consistency === 'stale' && this.#parts.waitsForSnapshot?.() === true
    if (this.redirectsClients && !isOnlyDelayed) {
      fail([caller], this.stalled)
      return
    }
    if (consistency === 'stale') {
      if (servesStaleReads(this.#parts.catchUp.copy)) this.#runQuery(reader)
      else fail([caller], stillReplayingFailure)
    } else if (needsLeader && server.state.role.kind !== 'leader') {
      fail([caller], refusals.notLeader())
    } else if (
      this.count >= options.queriesMax ||
      this.#waitingBytes + query.length > options.queriesBytesMax
    ) {
      fail([caller], failure('overloaded', 'too many queries wait'))
    } else {
      this.#waitingBytes += query.length
      const readId = nextId()
      this.#awaitingReadIndex.set(readId, reader)
      const { origin: id, originTerm: term } = request
      const isForwarded = id !== '' && this.#parts.isAdmitted?.(id)
      server.read(readId, consistency, isForwarded ? { id, term } : undefined)
    }
  }

  /** Handles the core's answer to a read. Returns false if the read was not requested here. */
  answered(answer: ReadAnswer): boolean {
    const reader = this.#awaitingReadIndex.get(answer.readId)
    if (reader === undefined) return false
    this.#awaitingReadIndex.delete(answer.readId)
    if (answer.kind === 'readRefused') {
      fail(this.#remove([reader]), this.#parts.refusals.of(answer.refusal))
    } else if (answer.index <= this.#lastApplied) {
      this.#enqueueReady(reader)
    } else if (this.redirectsClients) {
      fail(this.#remove([reader]), this.stalled)
    } else {
      this.#waitForIndex(answer.index, reader)
    }
    return true
  }

  /** Called after each applied entry. Answers the queries whose read index is now applied. */
  applied(lastApplied: LogIndex): void {
    assert(lastApplied >= this.#lastApplied, 'lastApplied does not go back')
    this.#lastApplied = lastApplied
    for (let last = this.#unapplied.at(-1); last !== undefined; last = this.#unapplied.at(-1)) {
      if (last.index > lastApplied) break
      this.#unapplied.pop()
      this.#enqueueReady(last.reader)
    }
  }

  /**
   * Refuses the queries that wait for their index. This server may never apply the entries up to
   * it. The core itself refuses the reads that it has not answered.
   */
  refuseWaiting(why: Failure): void {
    const readers = this.#unapplied.splice(0).map(({ reader }) => reader)
    fail(this.#remove(readers.reverse()), why)
  }

  /** Removes all waiting queries. They fail with `why`, or get no reply if it is null. */
  end(why: Failure | null): void {
    const readable = this.#unapplied.splice(0).map(({ reader }) => reader)
    const callers = this.#remove([
      ...this.#readyQueries.takeAll(),
      ...readable,
      ...this.#awaitingReadIndex.values(),
    ])
    this.#awaitingReadIndex.clear()
    this.#longQueries.clear()
    this.#longBytes = 0
    if (why !== null) fail([...this.#longCallers, ...callers], why)
    this.#longCallers.clear()
  }

  #waitForIndex(index: LogIndex, reader: PendingQuery): void {
    // Indexes arrive almost in ascending order, so the position is near the front.
    let place = 0
    while ((this.#unapplied[place]?.index ?? 0) > index) place += 1
    this.#unapplied.splice(place, 0, { index, reader })
  }

  #enqueueReady(reader: PendingQuery): void {
    reader.readyAt = this.#parts.clock.now()
    const longestWaitMs = reader.readyAt - (this.#readyQueries.first ?? reader).readyAt
    if (longestWaitMs >= congestedMs && this.#isUrgent(reader)) {
      this.#answerReady(reader)
      return
    }
    this.#readyQueries.push(reader)
    // The budget counts from the start of the turn, so it includes the time spent applying entries.
    if (this.#readyQueries.length === 1)
      this.#answerUntil(this.#parts.server.state.now + turnBudgetMs)
  }

  /** Answers queries until `end`, and continues in a later turn. */
  #answerUntil(end: Milliseconds): void {
    const { server, clock } = this.#parts
    while (this.#readyQueries.first !== undefined) {
      const now = clock.now()
      if (now >= end) {
        server.soon(() => this.#answerUntil(clock.now() + turnBudgetMs))
        return
      }
      const reader = this.#readyQueries.shift() as PendingQuery
      if (now < reader.readyAt + turnWaitMaxMs || this.#isUrgent(reader)) this.#answerReady(reader)
      else fail(this.#remove([reader]), failure('overloaded', 'queries wait too long for a turn'))
    }
  }

  #isUrgent({ query }: PendingQuery): boolean {
    return query === readBarrier || this.#parts.isUrgentQuery?.(query) === true
  }

  #answerReady(reader: PendingQuery): void {
    if (this.#delayIfNeeded(reader)) return
    this.#waitingBytes -= reader.query.length
    this.#runQuery(reader)
  }

  /** Delays a query until the next entry if the state machine asks for that. Returns true if so. */
  #delayIfNeeded(reader: PendingQuery): boolean {
    if (reader.mayRead?.() === true) return false
    const mayRead = reader.mayRead ?? this.#parts.machine.delayQuery?.(reader.query) ?? null
    if (mayRead !== null) this.#waitForIndex(this.#lastApplied + 1, { ...reader, mayRead })
    return mayRead !== null
  }

  /** Removes the bytes of these queries from the total, and returns their callers. */
  #remove(readers: readonly PendingQuery[]): Caller[] {
    for (const { query } of readers) this.#waitingBytes -= query.length
    return readers.map(({ caller }) => caller)
  }

  #runQuery({ caller, query }: PendingQuery): void {
    const { machine, options } = this.#parts
    if (query === readBarrier) {
      caller.reply(queryResponse(caller, noBytes, this.#lastApplied, options.responseBytesMax))
      return
    }
    this.served += 1
    if (machine.queryLater !== undefined && this.#queryOnDiskMachine(caller, query)) return
    let answer: Uint8Array
    try {
      const steps = machine.queryInSteps?.(query, options.responseBytesMax) ?? null
      const step = steps?.next()
      if (steps !== null && step?.done !== true) {
        this.#continueQuery(caller, steps, query.length)
        return
      }
      answer = step?.done === true ? step.value : machine.query(query)
    } catch (error) {
      fail([caller], queryFailure(error))
      return
    }
    caller.reply(queryResponse(caller, answer, this.#lastApplied, options.responseBytesMax))
  }

  /** Passes a query to an on-disk state machine. Returns false if it is for one in memory. */
  #queryOnDiskMachine(caller: Caller, query: Uint8Array): boolean {
    const { machine, options } = this.#parts
    const index = this.#lastApplied
    const done = (ended: Ended<Uint8Array>): void => {
      if (!this.#longCallers.delete(caller)) return
      this.#longBytes -= query.length
      if ('error' in ended) fail([caller], this.#diskQueryFailure(ended.error))
      else caller.reply(queryResponse(caller, ended.value, index, options.responseBytesMax))
    }
    if (!this.#admitLong(caller, query.length) || machine.queryLater?.(query, done)) return true
    this.#longCallers.delete(caller)
    this.#longBytes -= query.length
    return false
  }

  /** Damaged files are a fault of this server, so the client asks another voter if one exists. */
  #diskQueryFailure(error: unknown): Failure {
    const hasOthers = this.#parts.server.state.configurations.newest.voters.length > 1
    const refusal = queryFailure(error)
    return hasOthers && isDamage(error) ? { ...refusal, status: 'unavailable' } : refusal
  }

  /** Registers a query that is answered later. Refuses it and returns false above the limits. */
  #admitLong(caller: Caller, bytes: number): boolean {
    const { queriesBytesMax } = this.#parts.options
    if (this.#longCallers.size >= longQueriesMax || this.#longBytes + bytes > queriesBytesMax) {
      fail([caller], failure('overloaded', 'too many long queries are in progress'))
      return false
    }
    this.#longCallers.add(caller)
    this.#longBytes += bytes
    return true
  }

  /** Runs the remaining steps of a query in later turns. */
  #continueQuery(caller: Caller, steps: Steps<Uint8Array>, bytes: number): void {
    const { responseBytesMax } = this.#parts.options
    if (!this.#admitLong(caller, bytes)) {
      steps.return(noBytes)
      return
    }
    const index = this.#lastApplied
    const reply = (response: ClientResponseMessage): void => {
      this.#longCallers.delete(caller)
      this.#longBytes -= bytes
      caller.reply(response)
    }
    this.#longQueries.add(
      steps,
      (answer) => reply(queryResponse(caller, answer, index, responseBytesMax)),
      (error) => reply(responseTo(caller, queryFailure(error))),
    )
  }
}
