/**
 * The commands that wait for room in the congestion window, in the order of their calls. A command
 * that times out or is aborted here was never sent, and so had no effect. Queries do not wait here,
 * so the renewal of a lease overtakes these commands.
 */
import type { Clock } from '../ports/index.ts'
import type { Milliseconds } from '../raft/index.ts'
import type { Backlog } from '../wire/index.ts'
import { CongestionWindow } from './congestion-window.ts'
import { LoadShedding } from './load-shedding.ts'
import { type ClientOperation, OperationList } from './operation.ts'
import type { ClientOptions } from './options.ts'

/** Fewer unsent commands show no overload: a few also wait for the first answer after an outage. */
const overloadUnsentMin = 10

interface CommandQueueParts {
  readonly clock: Clock
  readonly options: ClientOptions
  /** Passes a command on, to get its sequence number and be sent. */
  readonly send: (command: ClientOperation) => void
}

export class CommandQueue {
  readonly waiting: OperationList = new OperationList()
  /** Commands that could not be answered in time any more. They only wait for their timeout. */
  readonly skipped: OperationList = new OperationList()
  readonly #parts: CommandQueueParts
  readonly #window: CongestionWindow
  readonly #shedding = new LoadShedding()
  #isSendScheduled = false

  constructor(parts: CommandQueueParts) {
    this.#parts = parts
    this.#window = new CongestionWindow(parts.options)
  }

  /** See {@link CongestionWindow.longestWorkMs}. */
  get longestWorkMs(): Milliseconds {
    return this.#window.longestWorkMs
  }

  /** Sends a new command, or lets it wait. */
  add(command: ClientOperation): void {
    if (this.waiting.size > 0 || !this.#window.isOpen) {
      this.waiting.add(command)
      return
    }
    this.#shedding.end()
    this.#send(command, command.startedAt)
  }

  /**
   * Records that an operation is about to time out, or to be aborted. Returns true if it is a
   * command that an overload has kept unsent: the cluster was answering others while it waited.
   */
  giveUp(operation: ClientOperation, now: Milliseconds): boolean {
    const { list, flight, startedAt, deadline } = operation
    if (list === this.waiting || (flight !== null && this.waiting.size > 0)) {
      this.#shedding.givenUp(operation, now)
    }
    const isUnsent = list === this.skipped || (list === this.waiting && now >= deadline)
    const areManyUnsent = this.waiting.size + this.skipped.size >= overloadUnsentMin
    return isUnsent && areManyUnsent && this.#window.answeredAt > (startedAt + now) / 2
  }

  /** Handles the answer to a command that has reached the state machine. */
  applied(command: ClientOperation, backlog: Backlog, now: Milliseconds): void {
    if (command.flight === null) return
    this.#window.measure(command.flight, backlog, now)
    this.#shedding.answered()
    this.release(command)
  }

  /** Frees the place of a command that the leader does not work on. */
  release(command: ClientOperation): void {
    if (command.flight === null) return
    this.#window.remove(command.flight)
    command.flight = null
    this.#sendSoon()
  }

  /** Handles a completed operation. */
  forget(operation: ClientOperation): void {
    if (operation.flight === null) return
    if (operation.openAttempts === 0) this.#window.remove(operation.flight)
    else this.#window.abandon(operation.flight, this.#parts.clock.now())
    operation.flight = null
    this.#sendSoon()
  }

  /**
   * Sends the waiting commands of a client that closes, because a program may have left them
   * without awaiting them. In an overload they stay unsent, so that a deploy does not add to it.
   */
  flush(): void {
    if (this.#shedding.isActive) return
    const now = this.#parts.clock.now()
    while (this.waiting.first !== null) this.#send(this.waiting.first, now)
  }

  /** Deferred, because one signal or timer often ends many commands, one after the other. */
  #sendSoon(): void {
    if (this.waiting.size === 0 || this.#isSendScheduled) return
    this.#isSendScheduled = true
    this.#parts.clock.soon(() => {
      this.#isSendScheduled = false
      this.#sendWaiting()
    })
  }

  #sendWaiting(): void {
    const now = this.#parts.clock.now()
    while (this.waiting.first !== null && this.#window.isOpen) {
      const command = this.waiting.first
      const newest = this.waiting.last ?? command
      const isShed = this.#shedding.tryToShed(command, newest, this.#window.expectedLatencyMs, now)
      if (isShed || command.deadline <= now) this.skipped.add(command)
      else this.#send(command, now)
    }
  }

  #send(command: ClientOperation, now: Milliseconds): void {
    command.list?.remove(command)
    const timeoutMs = this.#shedding.deadlineOf(command, now) - command.startedAt
    command.flight = this.#window.add(command.length, command.isCheap, timeoutMs, now)
    this.#parts.send(command)
  }
}
