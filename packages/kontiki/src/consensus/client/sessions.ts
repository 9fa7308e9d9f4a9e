/**
 * Sessions of a client (§6.3). The client opens a session for the first command that needs one,
 * keeps it alive while idle, and replaces it when the servers report that it has expired. Commands
 * wait here for their sequence numbers.
 */
import { broken } from '../../base/assert.ts'
import type { KontikiError } from '../../base/errors.ts'
import type { Clock } from '../ports/index.ts'
import type { Milliseconds } from '../raft/index.ts'
import { type ClientOperation, OperationList, type Submit } from './operation.ts'
import type { ClientOptions } from './options.ts'
import { Alarm, type TimerWheel } from './timer-wheel.ts'
import type { Trace } from './trace.ts'

interface SessionParts {
  readonly clock: Clock
  readonly wheel: TimerWheel
  readonly options: ClientOptions
  readonly trace: Trace | null
  readonly submit: Submit
  /** Called when the operation has its sequence number, and can be sent. */
  readonly ready: (operation: ClientOperation) => void
  /** Fails an operation for which no session could be opened. */
  readonly fail: (operation: ClientOperation, error: KontikiError) => void
}

export class SessionKeeper {
  readonly #parts: SessionParts
  readonly #waitingOperations = new OperationList()
  #currentSession: ClientSession | null = null
  #pendingRegistration: ClientOperation | null = null
  #pendingKeepAlive: ClientOperation | null = null
  readonly #keepAliveAlarm: Alarm

  constructor(parts: SessionParts) {
    this.#parts = parts
    this.#keepAliveAlarm = new Alarm(() => this.#keepAlive())
  }

  get current(): ClientSession | null {
    return this.#currentSession
  }

  /** Commands that wait for a sequence number. */
  get waiting(): OperationList {
    return this.#waitingOperations
  }

  /** Assigns a sequence number to the command, or queues it until a number is available. */
  number(operation: ClientOperation): void {
    const session = this.#currentSession
    if (session !== null && !session.numbers.isFull && this.#waitingOperations.first === null) {
      operation.session = session
      operation.sequenceNum = session.numbers.take()
      this.#parts.ready(operation)
      return
    }
    this.#waitingOperations.add(operation)
    if (session === null) this.#register()
  }

  /** Releases the sequence number of a completed operation. */
  settled(operation: ClientOperation): void {
    const { session, sequenceNum } = operation
    if (session !== null && sequenceNum !== 0) {
      operation.sequenceNum = 0
      session.numbers.settle(sequenceNum)
      if (session === this.#currentSession) this.#assignSequenceNumbers()
    }
    // If no command waits for a session any more, cancel a registration that is not yet sent.
    const registering = this.#pendingRegistration
    if (
      this.#waitingOperations.first === null &&
      registering !== null &&
      registering.attempts === 0
    ) {
      registering.cancel()
    }
  }

  /** Handles the expiry of a session. If commands are waiting, it opens the next one. */
  isOver(session: ClientSession): void {
    if (session.isOver) return
    session.isOver = true
    this.#parts.trace?.({ kind: 'sessionOver', clientId: session.clientId })
    if (session !== this.#currentSession) return
    this.#currentSession = null
    this.#parts.wheel.unset(this.#keepAliveAlarm)
    if (this.#waitingOperations.first !== null) this.#register()
  }

  stop(): void {
    this.#currentSession = null
    this.#parts.wheel.unset(this.#keepAliveAlarm)
  }

  #register(): void {
    if (this.#pendingRegistration !== null) return
    const { submit } = this.#parts
    this.#pendingRegistration = submit('register', null, Number.POSITIVE_INFINITY, (result) => {
      this.#pendingRegistration = null
      if (result.error === null) this.#onRegistered(result.clientId)
      else this.#onRegisterFailed(result.error)
    })
  }

  #onRegistered(clientId: number): void {
    const { clock, options, trace } = this.#parts
    trace?.({ kind: 'session', clientId })
    this.#currentSession = new ClientSession(clientId, options.sequenceSpanMax, clock.now())
    this.#setAlarm(this.#currentSession)
    this.#assignSequenceNumbers()
  }

  #onRegisterFailed(error: KontikiError): void {
    for (
      let first = this.#waitingOperations.first;
      first !== null;
      first = this.#waitingOperations.first
    ) {
      this.#parts.fail(first, error)
    }
  }

  #assignSequenceNumbers(): void {
    const session = this.#currentSession
    if (session === null) return
    while (!session.numbers.isFull && !session.isOver) {
      const operation = this.#waitingOperations.first
      if (operation === null) return
      this.#waitingOperations.remove(operation)
      operation.session = session
      operation.sequenceNum = session.numbers.take()
      this.#parts.ready(operation)
    }
  }

  #setAlarm(session: ClientSession): void {
    const { wheel, options } = this.#parts
    wheel.set(this.#keepAliveAlarm, session.touchedAt + options.keepAliveIntervalMs)
  }

  #keepAlive(): void {
    const session = this.#currentSession
    if (session === null) return
    const { clock, options, submit } = this.#parts
    const { keepAliveIntervalMs } = options
    if (clock.now() < session.touchedAt + keepAliveIntervalMs || this.#pendingKeepAlive !== null) {
      this.#setAlarm(session)
      return
    }
    this.#pendingKeepAlive = submit('keepAlive', session, keepAliveIntervalMs, ({ error }) => {
      this.#pendingKeepAlive = null
      // After a failed keep-alive, try again at the next interval, unless the session has expired.
      if (error !== null) session.touchedAt = clock.now()
      if (session === this.#currentSession) this.#setAlarm(session)
    })
  }
}

/* The client's view of its session (§6.3). */

export class ClientSession {
  readonly clientId: number
  readonly numbers: SequenceWindow
  /** The servers have reported that the session expired. No new command is sent in it. */
  isOver = false
  /** The time of the servers' last response to a request of this session. */
  touchedAt: Milliseconds

  constructor(clientId: number, sequenceSpanMax: number, now: Milliseconds) {
    this.clientId = clientId
    this.numbers = new SequenceWindow(sequenceSpanMax)
    this.touchedAt = now
  }
}

/*
 * The sequence numbers of a session (§6.3). They are assigned from 1 on, and completed in any
 * order. Each request carries the lowest number that is not complete, so that the servers can
 * discard the responses below it.
 */

const initialCapacity = 256

export class SequenceWindow {
  readonly #spanMax: number
  /** A ring with a flag per sequence number from `#lowestUnsettled` on: 1 if it is complete. */
  #settledFlags = new Uint8Array(initialCapacity)
  #lowestUnsettled = 1
  #nextSequenceNum = 1

  /** `spanMax` limits the distance between the lowest pending sequence number and the newest. */
  constructor(spanMax: number) {
    this.#spanMax = spanMax
  }

  /** The lowest pending sequence number, or the next number to assign if none is pending. */
  get lowestUnsettled(): number {
    return this.#lowestUnsettled
  }

  get isFull(): boolean {
    return this.#nextSequenceNum - this.#lowestUnsettled >= this.#spanMax
  }

  take(): number {
    if (this.isFull) broken(`a sequence number more than ${this.#spanMax} ahead of the lowest`)
    if (this.#nextSequenceNum - this.#lowestUnsettled >= this.#settledFlags.length) this.#grow()
    const number = this.#nextSequenceNum++
    this.#settledFlags[number % this.#settledFlags.length] = 0
    return number
  }

  settle(number: number): void {
    const settled = this.#settledFlags
    if (
      number < this.#lowestUnsettled ||
      number >= this.#nextSequenceNum ||
      settled[number % settled.length] === 1
    ) {
      broken(`sequence number ${number} is settled, and was not waiting`)
    }
    settled[number % settled.length] = 1
    while (
      this.#lowestUnsettled < this.#nextSequenceNum &&
      settled[this.#lowestUnsettled % settled.length] === 1
    ) {
      this.#lowestUnsettled += 1
    }
  }

  #grow(): void {
    const settled = new Uint8Array(2 * this.#settledFlags.length)
    for (let number = this.#lowestUnsettled; number < this.#nextSequenceNum; number++) {
      settled[number % settled.length] = this.#settledFlags[
        number % this.#settledFlags.length
      ] as number
    }
    this.#settledFlags = settled
  }
}
