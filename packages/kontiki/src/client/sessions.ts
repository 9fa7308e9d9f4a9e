/**
 * Sessions of a client (§6.3). The client opens a session for the first command that needs one,
 * keeps it alive while idle, and replaces it when the servers report that it has expired. Commands
 * wait here for their sequence numbers.
 */
import { broken } from '../base/assert.ts'
import type { KontikiError } from '../base/errors.ts'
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
  readonly #waiting = new OperationList()
  #current: ClientSession | null = null
  #registering: ClientOperation | null = null
  #keepingAlive: ClientOperation | null = null
  readonly #keepAliveAlarm: Alarm

  constructor(parts: SessionParts) {
    this.#parts = parts
    this.#keepAliveAlarm = new Alarm(() => this.#keepAlive())
  }

  get current(): ClientSession | null {
    return this.#current
  }

  /** Commands that wait for a sequence number. */
  get waiting(): OperationList {
    return this.#waiting
  }

  /** Assigns a sequence number to the command, now or as soon as the session has one. */
  number(operation: ClientOperation): void {
    const session = this.#current
    if (session !== null && !session.numbers.isFull && this.#waiting.first === null) {
      operation.session = session
      operation.sequenceNum = session.numbers.take()
      this.#parts.ready(operation)
      return
    }
    this.#waiting.add(operation)
    if (session === null) this.#register()
  }

  /** Releases the sequence number of a completed operation. */
  settled(operation: ClientOperation): void {
    const { session, sequenceNum } = operation
    if (session !== null && sequenceNum !== 0) {
      operation.sequenceNum = 0
      session.numbers.settle(sequenceNum)
      if (session === this.#current) this.#assignSequenceNumbers()
    }
    // If no command waits for a session any more, cancel a registration that is not yet sent.
    const registering = this.#registering
    if (this.#waiting.first === null && registering !== null && registering.attempts === 0) {
      registering.cancel()
    }
  }

  /** Handles the expiry of a session. If commands are waiting, it opens the next one. */
  isOver(session: ClientSession): void {
    if (session.isOver) return
    session.isOver = true
    this.#parts.trace?.({ kind: 'sessionOver', clientId: session.clientId })
    if (session !== this.#current) return
    this.#current = null
    this.#parts.wheel.unset(this.#keepAliveAlarm)
    if (this.#waiting.first !== null) this.#register()
  }

  stop(): void {
    this.#current = null
    this.#parts.wheel.unset(this.#keepAliveAlarm)
  }

  #register(): void {
    if (this.#registering !== null) return
    const { submit } = this.#parts
    this.#registering = submit('register', null, Number.POSITIVE_INFINITY, (result) => {
      this.#registering = null
      if (result.error === null) this.#onRegistered(result.clientId)
      else this.#onRegisterFailed(result.error)
    })
  }

  #onRegistered(clientId: number): void {
    const { clock, options, trace } = this.#parts
    trace?.({ kind: 'session', clientId })
    this.#current = new ClientSession(clientId, options.sequenceSpanMax, clock.now())
    this.#setAlarm(this.#current)
    this.#assignSequenceNumbers()
  }

  #onRegisterFailed(error: KontikiError): void {
    for (let first = this.#waiting.first; first !== null; first = this.#waiting.first) {
      this.#parts.fail(first, error)
    }
  }

  #assignSequenceNumbers(): void {
    const session = this.#current
    if (session === null) return
    while (!session.numbers.isFull && !session.isOver) {
      const operation = this.#waiting.first
      if (operation === null) return
      this.#waiting.remove(operation)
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
    const session = this.#current
    if (session === null) return
    const { clock, options, submit } = this.#parts
    const { keepAliveIntervalMs } = options
    if (clock.now() < session.touchedAt + keepAliveIntervalMs || this.#keepingAlive !== null) {
      this.#setAlarm(session)
      return
    }
    this.#keepingAlive = submit('keepAlive', session, keepAliveIntervalMs, ({ error }) => {
      this.#keepingAlive = null
      // After a failed keep-alive, try again at the next interval, unless the session has expired.
      if (error !== null) session.touchedAt = clock.now()
      if (session === this.#current) this.#setAlarm(session)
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

const firstCapacity = 256

export class SequenceWindow {
  readonly #spanMax: number
  /** A ring with a flag for each sequence number from `#lowest` on: 1 if it is complete. */
  #settled = new Uint8Array(firstCapacity)
  #lowest = 1
  #next = 1

  /** `spanMax` limits the distance between the lowest pending sequence number and the newest. */
  constructor(spanMax: number) {
    this.#spanMax = spanMax
  }

  /** The lowest pending sequence number, or the next number to assign if none is pending. */
  get lowestUnsettled(): number {
    return this.#lowest
  }

  get isFull(): boolean {
    return this.#next - this.#lowest >= this.#spanMax
  }

  take(): number {
    if (this.isFull) broken(`a sequence number more than ${this.#spanMax} ahead of the lowest`)
    if (this.#next - this.#lowest >= this.#settled.length) this.#grow()
    const number = this.#next++
    this.#settled[number % this.#settled.length] = 0
    return number
  }

  settle(number: number): void {
    const settled = this.#settled
    if (number < this.#lowest || number >= this.#next || settled[number % settled.length] === 1) {
      broken(`sequence number ${number} is settled, and was not waiting`)
    }
    settled[number % settled.length] = 1
    while (this.#lowest < this.#next && settled[this.#lowest % settled.length] === 1) {
      this.#lowest += 1
    }
  }

  #grow(): void {
    const settled = new Uint8Array(2 * this.#settled.length)
    for (let number = this.#lowest; number < this.#next; number++) {
      settled[number % settled.length] = this.#settled[number % this.#settled.length] as number
    }
    this.#settled = settled
  }
}
