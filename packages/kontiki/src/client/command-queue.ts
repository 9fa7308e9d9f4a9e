/**
 * The commands that wait for room in the congestion window, in the order of their calls. A command
 * that times out or is aborted here was never sent, and so had no effect. Queries do not wait here,
 * so the renewal of a lease overtakes these commands.
 */
import type { Clock } from '../ports/index.ts'
import type { Milliseconds } from '../raft/index.ts'
import { CongestionWindow } from './congestion-window.ts'
import { type ClientOperation, OperationList } from './operation.ts'
import type { ClientOptions } from './options.ts'

/** A command needs this many times the expected latency before its deadline, as latencies vary. */
const latencyMargin = 1.5

/** A command is skipped only if it has less than this share of the newest command's time left. */
const skippedShareMax = 0.6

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
    if (this.waiting.size === 0 && this.#window.isOpen) this.#send(command, command.startedAt)
    else this.waiting.add(command)
  }

  /** Whether a command is still unsent although the cluster keeps answering other commands. */
  isHeldByOverload(command: ClientOperation): boolean {
    const isUnsent = command.list === this.waiting || command.list === this.skipped
    return isUnsent && this.#window.answeredAt > (command.startedAt + command.deadline) / 2
  }

  /** Handles the answer to a command that has reached the state machine. */
  applied(command: ClientOperation, backlogMs: Milliseconds, now: Milliseconds): void {
    if (command.flight === null) return
    this.#window.measure(command.flight, backlogMs, now)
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
   * without awaiting them. Commands that have waited for longer show an overload, and stay unsent.
   */
  flush(): void {
    const { clock, options } = this.#parts
    const now = clock.now()
    if (now - (this.waiting.first?.startedAt ?? now) > options.closeTimeoutMs) return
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
      if (this.#isTooLate(command, now)) this.skipped.add(command)
      else this.#send(command, now)
    }
  }

  /**
   * Whether a command would probably time out in the log, and take the place of one that could
   * succeed. In a lasting overload, each command would otherwise be sent just before its deadline.
   */
  #isTooLate({ deadline }: ClientOperation, now: Milliseconds): boolean {
    if (deadline <= now) return true
    const neededMs = latencyMargin * this.#window.expectedLatencyMs
    const newestLeftMs = (this.waiting.last?.deadline ?? deadline) - now
    return deadline - now < Math.min(neededMs, skippedShareMax * newestLeftMs)
  }

  #send(command: ClientOperation, now: Milliseconds): void {
    command.list?.remove(command)
    command.flight = this.#window.add(command.length, command.deadline - command.startedAt, now)
    this.#parts.send(command)
  }
}
