/** The client's connection to one server, with its pending operations and its reconnect backoff. */
import { assert } from '../../base/assert.ts'
import { noBytes } from '../../base/bytes.ts'
import { Fifo } from '../../base/fifo.ts'
import type { Random } from '../../base/random.ts'
import type { ArrivalPlace, Clock } from '../ports/index.ts'
import type { Milliseconds, ServerId } from '../raft/index.ts'
import { type ClientRequestMessage, type ClientResponseMessage, requestOf } from '../wire/index.ts'
import type { Channel, OpenChannel } from './channel.ts'
import { OperationList } from './operation.ts'
import { backoff, type ClientOptions } from './options.ts'
import { SilenceCheck } from './silence-check.ts'
import { Alarm, type TimerWheel } from './timer-wheel.ts'
import type { Trace } from './trace.ts'

/** The dependencies and callbacks that all server connections of a client share. */
export interface LinkParts {
  readonly openChannel: OpenChannel
  readonly clock: Clock
  readonly random: Random
  readonly wheel: TimerWheel
  readonly options: ClientOptions
  readonly trace: Trace | null
  readonly opened: (link: ServerLink) => void
  /** A silent server has sent a message, which `message` has already received. */
  readonly resumed: (link: ServerLink) => void
  readonly message: (link: ServerLink, message: ClientResponseMessage) => void
  /**
   * The connection has ended. Requests in flight will not be answered, and waiting ones cannot be
   * sent.
   */
  readonly lost: (link: ServerLink) => void
  /** Called when a connection whose buffers were full may accept messages again. */
  readonly drained: (link: ServerLink) => void
}

/** How long the client waits when the buffers of a connection are full. */
const fullBufferRetryMs = 10

export class ServerLink {
  readonly address: string
  /** The configured name of the server; null if there is none. */
  readonly id: ServerId | null
  /** Describes the server's last refusal or failure, with its address, for error messages. */
  lastProblem: string | null = null
  /** The server's last refusal of a write for lack of disk space. */
  spaceRefusal: { readonly at: number; readonly text: string } | null = null
  heardAt: Milliseconds = 0
  /** When bytes of a large message last reached this client (`here`) and the server (`there`). */
  readonly arrivingAt: Record<ArrivalPlace, Milliseconds> = { here: -Infinity, there: -Infinity }
  /** When the client last sent a status request to check that the server is alive. */
  probedAt: Milliseconds = Number.NEGATIVE_INFINITY
  /** The query that the server has answered last. It answers most queries in their order. */
  readonly lastQuery: { requestId: number; answeredAt: Milliseconds } = {
    requestId: 0,
    answeredAt: Number.NEGATIVE_INFINITY,
  }
  /** The size of the commands and queries in `inFlight`. */
  inFlightBytes = 0
  /** Operations that were assigned to this server and wait for the connection. */
  readonly waiting: OperationList = new OperationList()
  readonly inFlight: OperationList = new OperationList()

  readonly #parts: LinkParts
  #channel: Channel | null = null
  #isOpen = false
  #silenceCheck: SilenceCheck | null = null
  #hasResponded = false
  #failureCount = 0
  #retryAt: Milliseconds = 0
  /** The request ids of ended watches, whose cancellations wait for buffer space. */
  readonly #endedWatches = new Fifo<number>()
  readonly #connectAlarm: Alarm
  readonly #fullBufferAlarm: Alarm

  constructor(parts: LinkParts, address: string, id: ServerId | null) {
    this.#parts = parts
    this.address = address
    this.id = id
    this.#connectAlarm = new Alarm(() => {
      const { connectTimeoutMs } = parts.options
      this.giveUp(`no connection to ${address} within ${connectTimeoutMs} ms`, connectTimeoutMs)
    })
    this.#fullBufferAlarm = new Alarm(() => {
      this.#sendCancellations()
      parts.drained(this)
    })
  }

  get isOpen(): boolean {
    return this.#isOpen && !this.isSilent
  }

  /** True while the connection is kept for the late answers of a server that sends nothing. */
  get isSilent(): boolean {
    return this.#silenceCheck !== null
  }

  /** Whether the server is worth asking: it is not silent, and has not just failed. */
  isAvailableAt(now: Milliseconds): boolean {
    return this.#retryAt <= now && !this.isSilent
  }

  /** True if there is no connection, no attempt to connect, and no waiting operation. */
  get isUnused(): boolean {
    return this.#channel === null && this.waiting.size === 0
  }

  /** True while the buffers of the connection are full. */
  get isFull(): boolean {
    return this.#fullBufferAlarm.isSet
  }

  /** The earliest time to try the server again after a failure; 0 if it has not failed. */
  get retryAt(): Milliseconds {
    return this.#retryAt
  }

  /** Opens a connection, unless there is one. */
  connect(): void {
    if (this.#channel !== null) return
    const { openChannel, clock, wheel, options, trace } = this.#parts
    this.#hasResponded = false
    wheel.set(this.#connectAlarm, clock.now() + options.connectTimeoutMs)
    trace?.({ kind: 'connecting', server: this.address })
    // Events of an earlier channel are ignored.
    const channel: Channel = openChannel(this.address, {
      opened: () => this.#channel === channel && this.#onOpened(),
      message: (message) => this.#channel === channel && this.#onMessage(message),
      arriving: (where) => {
        if (this.#channel === channel) this.arrivingAt[where] = clock.now()
      },
      nonsense: (what) => {
        if (this.#channel === channel)
          this.giveUp(`${this.address} sent an invalid answer: ${what}`)
      },
      closed: (error) => {
        if (this.#channel !== channel) return
        // A connection that worked before it ended may be reopened at once.
        const firstMs = this.#hasResponded ? 0 : options.backoffFirstMs
        this.#onFailure(error?.message ?? `${this.address} closed the connection`, firstMs)
      },
    })
    this.#channel = channel
  }

  /** Sends a message. Returns false if the channel rejects it; the message is then never sent. */
  send(message: ClientRequestMessage): boolean {
    assert(this.#channel !== null, 'a message is sent only while there is a channel')
    if (this.#channel.send(message)) return true
    const { wheel, clock } = this.#parts
    wheel.set(this.#fullBufferAlarm, clock.now() + fullBufferRetryMs)
    return false
  }

  /** Frees the place of a watch that was sent over the current connection. */
  cancelWatch(requestId: number): void {
    if (this.#channel === null) return
    this.#endedWatches.push(requestId)
    if (!this.isFull) this.#sendCancellations()
  }

  #sendCancellations(): void {
    const ended = this.#endedWatches
    while (ended.first !== undefined) {
      if (!this.send(requestOf('watch', ended.first, { query: noBytes }))) return
      ended.shift()
    }
  }

  /**
   * Closes the connection because of a failure. The first wait before the next attempt is at most
   * `firstMs`.
   */
  giveUp(reason: string, firstMs: Milliseconds = this.#parts.options.backoffFirstMs): void {
    const channel = this.#channel
    if (channel === null) return
    this.#onFailure(reason, firstMs)
    channel.close()
  }

  /**
   * Records that the server did not respond in time. The connection is closed, or stays in use, or
   * is suspended until the server's next message.
   */
  markSilent(action: 'close' | 'keep' | 'suspend'): void {
    const { attemptTimeoutMs } = this.#parts.options
    const reason = `${this.address} was silent for ${attemptTimeoutMs} ms`
    if (action === 'close') this.giveUp(reason, attemptTimeoutMs)
    else this.#backOff(reason, attemptTimeoutMs)
    if (action !== 'suspend') return
    this.#silenceCheck ??= new SilenceCheck(this.#parts, this.address, () => this.giveUp(reason))
  }

  /** Closes the connection without counting a failure. */
  close(): void {
    const channel = this.#channel
    this.#release()
    channel?.close()
  }

  #onOpened(): void {
    this.#isOpen = true
    this.#parts.wheel.unset(this.#connectAlarm)
    this.#parts.trace?.({ kind: 'connected', server: this.address })
    this.#parts.opened(this)
  }

  #onMessage(message: ClientResponseMessage): void {
    this.heardAt = this.#parts.clock.now()
    if (message.kind === 'clientQueryResponse') {
      this.lastQuery.requestId = message.requestId
      this.lastQuery.answeredAt = this.heardAt
    }
    this.#hasResponded = true
    this.#failureCount = 0
    this.#retryAt = 0
    const wasSilent = this.isSilent
    this.#endSilence()
    this.#parts.message(this, message)
    if (wasSilent && this.isOpen) this.#parts.resumed(this)
  }

  #endSilence(): void {
    this.#silenceCheck?.stop()
    this.#silenceCheck = null
  }

  #onFailure(reason: string, firstMs: Milliseconds): void {
    this.#release()
    this.#backOff(reason, firstMs)
    this.#parts.lost(this)
  }

  #backOff(reason: string, firstMs: Milliseconds): void {
    const { clock, random, options, trace } = this.#parts
    this.lastProblem = reason
    this.#failureCount += 1
    const mostMs = Math.max(firstMs, options.backoffMostMs)
    this.#retryAt = clock.now() + backoff(random, { firstMs, mostMs }, this.#failureCount)
    trace?.({ kind: 'lost', server: this.address, reason })
  }

  #release(): void {
    const { wheel } = this.#parts
    this.#endSilence()
    this.#endedWatches.takeAll()
    this.#channel = null
    this.#isOpen = false
    this.#hasResponded = false
    wheel.unset(this.#connectAlarm)
    wheel.unset(this.#fullBufferAlarm)
  }
}
