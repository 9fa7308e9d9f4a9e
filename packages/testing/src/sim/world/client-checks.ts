/**
 * Checks the results of clients: every command happens exactly once, answers are correct, and
 * leases last for their TTL. This file also checks that an entry has the same outcome on all
 * servers, and defines the state machine that the simulated servers run.
 */

import { bytesEqual } from 'kontiki/internal/base/bytes.js'
import type { Steps } from 'kontiki/internal/base/steps.js'
import type { Entry, LogIndex, Milliseconds, Term } from 'kontiki/internal/raft'
import type { ApplyContext, Outcome } from 'kontiki/internal/state-machine'
import {
  encodeStoreRequest,
  encodeStoreResult,
  type StoreCommand,
  StoreMachine,
  type StoreQuery,
  type StoreSizes,
} from 'kontiki/internal/store'
import type { Consistency } from 'kontiki/internal/wire'
import {
  emptyStore,
  executeInModel,
  requestText,
  StoreHistory,
  type StoreState,
} from '../../linearizability/index.ts'

/** Reports a violation. */
export type ReportViolation = (what: string) => void

const serialBytes = 4

/** A write's status. `unknown`: it may or may not be applied. `failed`: the state machine threw. */
type WriteStatus = 'asked' | 'acknowledged' | 'notApplied' | 'unknown' | 'failed'

/** A command that a client or the leader has sent, with its outcome so far. */
interface Write {
  /** Serial number, from 1. */
  readonly serial: number
  readonly request: StoreCommand
  readonly askedAt: Milliseconds
  /** Whether the state machine throws after it has applied the command. */
  readonly throws: boolean
  status: WriteStatus
  /** Index at which it was applied; 0 if no server has applied it yet. */
  index: LogIndex
  response: Uint8Array | null
}

export interface ClientRead {
  readonly query: StoreQuery
  readonly consistency: Consistency
  /**
   * The highest index acknowledged to any client before the read. A linearizable read must not be
   * older.
   */
  readonly floor: LogIndex
}

/** The state of the store after an entry that changed it. */
interface StateAtIndex {
  readonly index: LogIndex
  readonly state: StoreState
}

/**
 * Checks writes and reads. Every write has its own serial number. Expected answers come from a
 * model of the store, which applies each command at the moment when the first server applies it.
 *
 * - A write is applied at one index or at none, and at the same one on every server.
 * - An acknowledged write was applied, and its client got the right response.
 * - A write reported as not applied is never applied, neither before nor later.
 * - A write reported as failed was applied, and was meant to make the state machine throw.
 * - A read returns what the store held at the index that it names. Unless the read is stale, this
 *   index is not older than anything acknowledged to any client before the read.
 */
export class SerialOracle {
  /** The store after each revision. */
  readonly history: StoreHistory = new StoreHistory()
  readonly #writes: Write[] = []
  readonly #states: StateAtIndex[] = [{ index: 0, state: emptyStore }]
  readonly #leases: LeaseExpiryCheck
  readonly #reportViolation: ReportViolation
  /** The highest index reported to any client by a write or an up-to-date read. */
  highestAcknowledgedIndex: LogIndex = 0

  constructor(leases: LeaseExpiryCheck, complain: ReportViolation) {
    this.#leases = leases
    this.#reportViolation = complain
  }

  get nextSerial(): number {
    return this.#writes.length + 1
  }

  /** Registers a write that is about to be sent, and returns it with its command. */
  ask(
    request: StoreCommand,
    askedAt: Milliseconds,
    throws: boolean,
  ): { write: Write; command: Uint8Array } {
    const serial = this.nextSerial
    const nothing = { status: 'asked', index: 0, response: null } as const
    const write: Write = { serial, request, askedAt, throws, ...nothing }
    this.#writes.push(write)
    return { write, command: numbered(serial, request, throws) }
  }

  /** Checks a command that a server applies. */
  execute(
    server: string,
    serial: number,
    { index, term }: ApplyContext,
    response: Uint8Array,
  ): void {
    const write = this.#writes[serial - 1]
    if (write === undefined) {
      this.#reportViolation(`${server} executes a command at ${index} that no client sent`)
    } else if (write.index === 0) {
      this.#checkFirstExecution(server, write, index, term, response)
    } else if (write.index !== index) {
      this.#reportViolation(
        `${server} executes write ${serial} at ${index}, but it was executed at ${write.index}`,
      )
    } else if (!bytesEqual(write.response as Uint8Array, response)) {
      this.#reportViolation(
        `${server} has another response to write ${serial} at ${index} than the other servers`,
      )
    }
  }

  acknowledged(write: Write, index: LogIndex, response: Uint8Array): void {
    write.status = 'acknowledged'
    if (write.throws) {
      this.#reportViolation(
        `write ${write.serial} is acknowledged, but the state machine threw an error`,
      )
    } else if (write.index === 0) {
      this.#reportViolation(`write ${write.serial} is acknowledged, but no server has executed it`)
    } else if (write.index !== index) {
      this.#reportViolation(
        `write ${write.serial} is acknowledged at ${index}, but was executed at ${write.index}`,
      )
    } else if (!bytesEqual(write.response as Uint8Array, response)) {
      this.#reportViolation(`write ${write.serial} is acknowledged with another write's response`)
    }
    this.highestAcknowledgedIndex = Math.max(this.highestAcknowledgedIndex, index)
  }

  /** Checks a write for which the client got an error thrown by the state machine. */
  failed(write: Write): void {
    write.status = 'failed'
    if (!write.throws || write.index === 0) {
      this.#reportViolation(
        `write ${write.serial} is reported as failed in the state machine, but did not fail there`,
      )
    }
    this.highestAcknowledgedIndex = Math.max(this.highestAcknowledgedIndex, write.index)
  }

  /** Checks a write whose client got the answer that it was not applied and never will be. */
  notApplied(write: Write): void {
    write.status = 'notApplied'
    if (write.index > 0) {
      this.#reportViolation(
        `write ${write.serial} is reported as not applied, but was executed at ${write.index}`,
      )
    }
  }

  /** Checks the answer to a read. */
  read({ query, consistency, floor }: ClientRead, index: LogIndex, answer: Uint8Array): void {
    const { state } = this.#states.findLast((moment) => moment.index <= index) as StateAtIndex
    const { result } = executeInModel(state, query, 0)
    if (!bytesEqual(encodeStoreResult(result), answer)) {
      this.#reportViolation(
        `a ${consistency} read got an answer that is wrong after ${index}: ${requestText(query)}`,
      )
    }
    if (consistency === 'stale') return
    if (index < floor) {
      this.#reportViolation(
        `a ${consistency} read got the state at ${index}, but ${floor} was acknowledged before`,
      )
    }
    this.highestAcknowledgedIndex = Math.max(this.highestAcknowledgedIndex, index)
  }

  #checkFirstExecution(
    server: string,
    write: Write,
    index: LogIndex,
    term: Term,
    response: Uint8Array,
  ): void {
    const { serial, request } = write
    const before = (this.#states.at(-1) as StateAtIndex).state
    const { state, result } = executeInModel(before, request, term)
    if (state !== before) {
      this.#states.push({ index, state })
      this.history.add(state)
    }
    write.index = index
    write.response = encodeStoreResult(result)
    if (!bytesEqual(write.response, response)) {
      this.#reportViolation(
        `${server} has a wrong response to write ${serial} at ${index}: ${requestText(request)}`,
      )
    }
    if (write.status === 'notApplied') {
      this.#reportViolation(
        `write ${serial} was reported as not applied, but is executed at ${index}`,
      )
    }
    if (result.kind === 'done') this.#leases.executed(write, term)
  }
}

/**
 * Checks that no lease expires early. The TTL starts again when the lease is granted, when a client
 * requests a renewal that is then confirmed, and when the revoking leader is elected.
 */
export class LeaseExpiryCheck {
  readonly #now: () => Milliseconds
  /** How much faster than the world's time a server's clock may run; null if clocks jump. */
  readonly #clockRateMax: number | null
  readonly #reportViolation: ReportViolation
  readonly #electedAt = new Map<Term, Milliseconds>()
  /** For each existing lease, the earliest time at which it may expire. */
  readonly #earliestExpiry = new Map<bigint, Milliseconds>()
  readonly #ttlMs = new Map<bigint, Milliseconds>()
  /** For each expired lease, the time at which the leader revoked it. */
  readonly #expiredAt = new Map<bigint, Milliseconds>()

  constructor(now: () => Milliseconds, rateMax: number | null, complain: ReportViolation) {
    this.#now = now
    this.#clockRateMax = rateMax
    this.#reportViolation = complain
  }

  /** The leases that exist. */
  get existing(): readonly bigint[] {
    return [...this.#earliestExpiry.keys()]
  }

  elected(term: Term): void {
    this.#electedAt.set(term, this.#now())
  }

  /** Records a command that was executed for the first time, without an error. */
  executed({ request, askedAt }: Write, term: Term): void {
    if (request.kind === 'grantLease') {
      this.#ttlMs.set(request.leaseId, request.ttlSeconds * 1000)
      this.#earliestExpiry.set(request.leaseId, this.#endOfTtl(request.leaseId, this.#now()))
    }
    if (request.kind !== 'revokeLease') return
    const { leaseId } = request
    const until = this.#earliestExpiry.get(leaseId) ?? 0
    this.#earliestExpiry.delete(leaseId)
    if (request.term === null) return
    this.#expiredAt.set(leaseId, askedAt)
    this.#checkNoEarlyExpiry(leaseId, until)
    this.#checkNoEarlyExpiry(leaseId, this.#endOfTtl(leaseId, this.#electedAt.get(term) ?? 0))
  }

  /** Records a confirmed renewal. `askedAt` is when the client requested it. */
  renewed(leaseId: bigint, askedAt: Milliseconds): void {
    const until = this.#endOfTtl(leaseId, askedAt)
    const before = this.#earliestExpiry.get(leaseId)
    if (before !== undefined) this.#earliestExpiry.set(leaseId, Math.max(before, until))
    else this.#checkNoEarlyExpiry(leaseId, until)
  }

  #endOfTtl(leaseId: bigint, time: Milliseconds): Milliseconds {
    return time + (this.#ttlMs.get(leaseId) ?? 0) / (this.#clockRateMax ?? 1)
  }

  #checkNoEarlyExpiry(leaseId: bigint, until: Milliseconds): void {
    const expiredAt = this.#expiredAt.get(leaseId) ?? until
    if (expiredAt >= until || this.#clockRateMax === null) return
    this.#reportViolation(
      `lease ${leaseId} was ended at ${expiredAt.toFixed(0)} ms, but it lasts at least until ` +
        `${until.toFixed(0)} ms`,
    )
  }
}

/**
 * Checks that each entry has the same outcome on every server, for example "repeated request" or
 * "session expired". The first server that applies an entry sets the expected outcome.
 */
export class OutcomeComparison {
  readonly #outcomes: { readonly outcome: Outcome; readonly by: string }[] = []

  /** Whether no server has applied this entry before. */
  isFirst({ index }: Entry): boolean {
    return index > this.#outcomes.length
  }

  /** Compares an outcome. Returns what is wrong, or null. */
  applied(server: string, { index }: Entry, outcome: Outcome): string | null {
    const first = this.#outcomes[index - 1]
    if (first === undefined) {
      this.#outcomes.push({ outcome, by: server })
      return null
    }
    if (isSameOutcome(first.outcome, outcome)) return null
    return (
      `the outcome of entry ${index} is ${describeOutcome(outcome)} on ${server}, but ` +
      `${describeOutcome(first.outcome)} on ${first.by}`
    )
  }
}

function isSameOutcome(a: Outcome, b: Outcome): boolean {
  if (a.kind === 'applied' && b.kind === 'applied') {
    return a.index === b.index && bytesEqual(a.response, b.response)
  }
  return describeOutcome(a) === describeOutcome(b)
}

function describeOutcome(outcome: Outcome): string {
  switch (outcome.kind) {
    case 'applied':
      return `applied at ${outcome.index}`
    case 'refused':
    case 'failed':
      return `${outcome.kind} at ${outcome.index}: ${outcome.message}`
    case 'registered':
      return `session ${outcome.clientId}`
    case 'sessionExpired':
      return `an expired session (${outcome.why})`
    case 'overloaded':
    case 'badRequest':
      return `${outcome.kind}: ${outcome.message}`
    default:
      return outcome.kind
  }
}

// The store's state machine, with a serial number in front of every command. The numbers show the
// checks which commands a server has applied, and how often. To test error handling, the state
// machine throws after applying certain commands.

/** Called for every applied command with its response. */
type ApplyObserver = (serial: number, context: ApplyContext, response: Uint8Array) => void

/** The bit of a serial number that makes the state machine throw after applying the command. */
const throwsBit = 0x8000_0000

export class NumberedStoreMachine extends StoreMachine {
  /** The number of queries that have begun, and need further steps. */
  queriesInProgress = 0
  readonly #observer: ApplyObserver

  constructor(observer: ApplyObserver, sizes?: StoreSizes) {
    super(sizes)
    this.#observer = observer
  }

  override *queryInSteps(query: Uint8Array, bytesMax: number): Steps<Uint8Array> {
    this.queriesInProgress += 1
    try {
      return yield* super.queryInSteps(query, bytesMax)
    } finally {
      this.queriesInProgress -= 1
    }
  }

  override *applyInSteps(command: Uint8Array, context: ApplyContext): Steps<Uint8Array> {
    const response = yield* super.applyInSteps(command.subarray(serialBytes), context)
    const number = serialOf(command)
    const serial = number % throwsBit
    this.#observer(serial, context, response)
    if (number > serial) throw new Error(`write ${serial} has changed the state before this`)
    return response
  }
}

export function numbered(serial: number, request: StoreCommand, throws: boolean): Uint8Array {
  const bytes = encodeStoreRequest(request)
  const whole = new Uint8Array(serialBytes + bytes.length)
  new DataView(whole.buffer).setUint32(0, serial + (throws ? throwsBit : 0))
  whole.set(bytes, serialBytes)
  return whole
}

function serialOf({ buffer, byteOffset, length }: Uint8Array): number {
  return length < serialBytes ? 0 : new DataView(buffer, byteOffset, serialBytes).getUint32(0)
}
