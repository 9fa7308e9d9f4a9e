/**
 * One end of a TCP connection that carries frames. It limits what it reads, writes in batches, and
 * detects that the other end is gone, stuck or invalid. The owner identifies the other end and
 * interprets the frames.
 */

import type { Socket } from 'node:net'
import { nextTick } from 'node:process'
import { ownCopy } from '../../base/slab.ts'
import {
  type ArrivalPlace,
  pingEveryBytes,
  progressPongEveryMs,
  type RefusalCode,
  type ServerConnection,
} from '../../consensus/ports/index.ts'
import { ByteAccount, type ByteBudget } from './byte-budget.ts'
import { ConnectionError, type ConnectionErrorCode, systemCode } from './errors.ts'
import { type FrameProblem, FrameReader, frameHeaderBytes, SendQueue } from './framing.ts'
import { type ControlFrame, decodeControlFrame, encodeRefusal, ping, pong } from './handshake.ts'
import type { Sweepable, Sweeper } from './sweeper.ts'
import type { ConnectionLimits } from './tcp-options.ts'
import { certifiedNameOf } from './tls.ts'
import type { Turns } from './turns.ts'

/**
 * The owner of a connection. No handler is called during a call to the connection. A handler that
 * throws ends the connection with `INTERNAL_ERROR`; `closed` must not throw.
 */
export interface FramedSocketOwner {
  /** Called when an outgoing connection is established. Not called for an accepted connection. */
  opened(): void
  frame(bytes: Uint8Array): void
  /** Reports that bytes of a large frame have reached this end (`here`) or the other (`there`). */
  arriving?(where: ArrivalPlace): void
  /** Receives a control frame, except ping and pong; null if it is invalid. */
  control(frame: ControlFrame | null): void
  /** The connection has ended. This is the last call, made exactly once. */
  closed(error: ConnectionError | null): void
}

/** The timer, memory budget and time slices that several connections share. */
export interface SharedByConnections {
  readonly sweeper: Sweeper
  /** Limits the memory of incomplete frames and of frames that wait to be sent. */
  readonly budget: ByteBudget
  readonly turns: Turns
}

export class FramedSocket implements ServerConnection, Sweepable {
  readonly remote: string
  /** The number of frames that `send` rejected. */
  framesNotTaken = 0
  readonly #socket: Socket
  #shared: SharedByConnections
  readonly #owner: FramedSocketOwner
  readonly #reader: FrameReader
  readonly #queue = new SendQueue()
  readonly #timeoutWatch: ConnectionWatch
  #limits: ConnectionLimits
  #state: 'connecting' | 'open' | 'closing' | 'ended' | 'closed'
  #error: ConnectionError | null = null
  /** Bytes written to the socket that the operating system has not completely accepted. */
  #writingBytes = 0
  /**
   * The memory of this connection: its incomplete frame, the send queue, and the bytes that are
   * being written.
   */
  readonly #memoryAccount: ByteAccount
  /** The bytes of outgoing frames that are charged to `#memoryAccount`. */
  #accountedBytes = 0
  #isFlushDue = false
  #isPongDue = false
  /** When the oldest unanswered ping was sent; null if there is none. */
  #pingedAt: number | null = null
  #onPong: ((durationMs: number) => void) | null = null
  #bytesSincePing = 0
  /** When a frame was last completed, or the slow arrival of a frame was last reported. */
  #lastProgressAt = 0
  /** Whether the other end has sent a ping, and so understands pongs. Not every client does. */
  #supportsPongs = false
  /** The other end has sent its last byte. Some of its frames may still be held back. */
  #isInputComplete = false
  readonly #onFlush = (): void => this.#flush()
  readonly #onWritten = (): void => this.#onBatchWritten()
  readonly #onTurn = (): void => this.#runGuarded(() => this.#resumeReading())

  constructor(
    socket: Socket,
    remote: string,
    limits: ConnectionLimits,
    shared: SharedByConnections,
    owner: FramedSocketOwner,
  ) {
    this.#socket = socket
    this.remote = remote
    this.#limits = limits
    this.#shared = shared
    this.#owner = owner
    this.#state = socket.connecting ? 'connecting' : 'open'
    this.#timeoutWatch = new ConnectionWatch(shared.sweeper, this.#state)
    this.#memoryAccount = new ByteAccount(shared.budget)
    this.#reader = new FrameReader(
      limits.frameBytesMax,
      this.#memoryAccount,
      (frame, isControl) => {
        if (isControl) this.#onControlFrame(frame)
        else owner.frame(frame)
        if (this.#isOutputBacklogged || this.#shared.turns.isOver) this.#reader.pause()
      },
    )
    // Otherwise Node.js closes the socket at the end of its input, before all frames are handled.
    socket.allowHalfOpen = true
    socket.setNoDelay(true)
    socket.setKeepAlive(true, limits.keepAliveMs)
    if (this.#state === 'connecting') {
      const event = 'encrypted' in socket ? 'secureConnect' : 'connect'
      socket.once(event, () => this.#runGuarded(() => this.#onConnect()))
    }
    socket.on('data', (chunk) => this.#runGuarded(() => this.#read(chunk)))
    socket.on('end', () => this.#onInputEnd())
    socket.on('error', (error) => this.#onError(error))
    socket.on('close', () => this.#onClose())
    shared.sweeper.add(this)
  }

  get certifiedName(): string {
    return certifiedNameOf(this.#socket)
  }

  /** False as soon as the connection is being closed. */
  get isOpen(): boolean {
    return this.#state === 'open' || this.#state === 'connecting'
  }

  /** The number of bytes that wait to be sent. */
  get sendBufferBytes(): number {
    return this.#queue.bytes + this.#writingBytes
  }

  /** The number of consecutive sweeps (periodic timeout checks) without input. */
  get sweepsSilent(): number {
    return this.#timeoutWatch.sweepsSilent
  }

  /** Switches to other limits and another memory budget, once the other end is identified. */
  setLimits(limits: ConnectionLimits, shared: Omit<SharedByConnections, 'sweeper'>): void {
    this.#limits = limits
    this.#shared = { ...shared, sweeper: this.#shared.sweeper }
    this.#memoryAccount.budget = shared.budget
    this.#reader.frameBytesMax = limits.frameBytesMax
  }

  send(frame: Uint8Array): boolean {
    const bytes = frameHeaderBytes + frame.length
    const { frameBytesMax, sendBufferBytesMax } = this.#limits
    if (
      !this.isOpen ||
      frame.length > frameBytesMax ||
      this.sendBufferBytes + bytes > sendBufferBytesMax ||
      !this.#memoryAccount.take(bytes)
    ) {
      this.framesNotTaken++
      return false
    }
    this.#accountedBytes += bytes
    this.#bytesSincePing += bytes
    if (this.#bytesSincePing >= pingEveryBytes && this.#limits.pingAfterMs > 0) {
      this.#bytesSincePing = 0
      this.#queue.add(ping, true)
    }
    // Copy a frame that must wait for a write, so that it does not keep a larger buffer alive.
    this.#queue.add(this.#writingBytes > 0 ? ownCopy(frame) : frame, false)
    this.#flushSoon()
    return true
  }

  /** Sends a control frame. These are few and small, so no limit applies. */
  sendControl(frame: Uint8Array): void {
    if (!this.isOpen) return
    this.#queue.add(frame, true)
    this.#flushSoon()
  }

  measureRoundTrip(answered: (durationMs: number) => void): void {
    this.#onPong = answered
    // Pongs carry no id, so if a ping is pending, time that one instead of sending another.
    if (this.#pingedAt === null) this.#sendPing()
  }

  close(): void {
    if (!this.isOpen) return
    const isConnected = this.#state === 'open'
    this.#setState('closing')
    this.#reader.stop()
    // Discard further input. Closing with unread input could reset TCP, and lose the refusal.
    this.#socket.resume()
    if (isConnected) this.#flushSoon()
    else this.#socket.destroy()
  }

  /** Closes the connection, and sends the reason to the other end. */
  refuse(code: RefusalCode, text: string): void {
    this.#error ??= new ConnectionError(code, text)
    this.sendControl(encodeRefusal(code, text))
    this.close()
  }

  /**
   * Closes the connection like {@link refuse}, but without waiting for the other end. Its file
   * descriptor is free on return.
   */
  dismiss(code: RefusalCode, text: string): void {
    if (this.isOpen) this.#queue.add(encodeRefusal(code, text), true)
    this.#flush()
    this.abandon(code, text)
  }

  /** Destroys the connection at once. */
  abandon(code: ConnectionErrorCode, text: string): void {
    this.#error ??= new ConnectionError(code, text)
    this.#reader.stop()
    this.#socket.destroy()
  }

  sweep(): void {
    const { frames, isMidFrame, partialFrameBytes } = this.#reader
    const waiting = this.sendBufferBytes
    this.#timeoutWatch.received(partialFrameBytes)
    const finding = this.#timeoutWatch.sweep(this.#limits, frames, isMidFrame, waiting)
    if (finding === null) return
    if (finding === 'pingDue') this.#sendPing()
    else if (finding === 'lingered') this.#socket.destroy()
    else {
      const [code, what] = timeoutErrors[finding]
      this.abandon(code, `${this.remote} ${what}`)
    }
  }

  #setState(state: 'open' | 'closing' | 'ended' | 'closed'): void {
    this.#state = state
    this.#timeoutWatch.enter(state === 'open' ? 'open' : 'ending')
  }

  /**
   * Runs an action, and ends the connection if it throws. Input from the other end can thus harm
   * only this connection.
   */
  #runGuarded(action: () => void): void {
    try {
      action()
    } catch (error) {
      const why = error instanceof Error ? error.message : String(error)
      this.abandon('INTERNAL_ERROR', `what ${this.remote} sent cannot be handled: ${why}`)
    }
  }

  #onConnect(): void {
    if (this.#state !== 'connecting') return
    this.#setState('open')
    this.#flushSoon()
    this.#owner.opened()
  }

  #read(chunk: Uint8Array): void {
    this.#timeoutWatch.heard()
    const now = this.#shared.turns.begin()
    const { frames } = this.#reader
    this.#afterRead(this.#reader.read(chunk))
    if (this.#reader.isMidFrame && now >= this.#lastProgressAt + progressPongEveryMs) {
      this.#lastProgressAt = now
      if (this.#supportsPongs || this.#limits.pingAfterMs > 0) this.#sendPong()
      this.#owner.arriving?.('here')
    } else if (this.#reader.frames > frames) this.#lastProgressAt = now
  }

  /** Resumes reading after a pause, unless too much output still waits for the other end. */
  #resumeReading(): void {
    if (!this.#reader.isPaused || this.#isOutputBacklogged) return
    this.#shared.turns.begin()
    this.#afterRead(this.#reader.resume())
    if (this.#reader.isPaused) return
    if (!this.#isInputComplete) this.#socket.resume()
    else if (this.isOpen) this.#onInputEnd()
  }

  #afterRead(problem: FrameProblem | null): void {
    if (problem !== null) this.#refuseProblem(problem)
    if (!this.#reader.isPaused) return
    this.#socket.pause()
    if (!this.#isOutputBacklogged) this.#shared.turns.wait(this.#onTurn)
  }

  /** True if the send buffer is so full that no further requests should be read. */
  get #isOutputBacklogged(): boolean {
    return this.sendBufferBytes > this.#limits.unreadBytesMax
  }

  #refuseProblem(problem: FrameProblem): void {
    if (problem === 'noRoom') {
      this.refuse('NO_ROOM', 'this server buffers too much data already')
    } else {
      this.refuse('FRAME_TOO_LARGE', `a frame may have at most ${this.#limits.frameBytesMax} bytes`)
    }
  }

  #onControlFrame(bytes: Uint8Array): void {
    const frame = decodeControlFrame(bytes)
    if (frame?.kind === 'pong') this.#onPongFrame()
    else if (frame?.kind !== 'ping') this.#owner.control(frame)
    else {
      this.#supportsPongs = true
      this.#sendPong()
    }
  }

  #sendPong(): void {
    // One pong answers all pings that arrive before it is sent.
    if (!this.#isPongDue) this.sendControl(pong)
    this.#isPongDue = true
  }

  #sendPing(): void {
    this.#pingedAt ??= performance.now()
    this.sendControl(ping)
  }

  #onPongFrame(): void {
    if (this.#pingedAt !== null) this.#onPong?.(performance.now() - this.#pingedAt)
    else if (this.#limits.pingAfterMs > 0) {
      // An unrequested pong means that our data is arriving, so the output has not stalled.
      this.#timeoutWatch.wrote()
      this.#owner.arriving?.('there')
    }
    this.#pingedAt = null
    this.#onPong = null
  }

  #flushSoon(): void {
    if (this.#isFlushDue || this.#writingBytes > 0) return
    this.#isFlushDue = true
    nextTick(this.#onFlush)
  }

  #flush(): void {
    this.#isFlushDue = false
    if (this.#writingBytes > 0 || this.#socket.destroyed) return
    if (this.#state !== 'open' && this.#state !== 'closing') return
    const before = this.#queue.bytes
    if (before === 0) {
      if (this.#state === 'closing') this.#socket.end()
      return
    }
    const pieces = this.#queue.takeBatch()
    this.#writingBytes = before - this.#queue.bytes
    this.#isPongDue = false
    if (pieces.length > 1) this.#socket.cork()
    for (let i = 0; i < pieces.length - 1; i++) this.#socket.write(pieces[i] as Uint8Array)
    this.#socket.write(pieces[pieces.length - 1] as Uint8Array, this.#onWritten)
    if (pieces.length > 1) this.#socket.uncork()
  }

  /** Called when the operating system has accepted the batch, or the connection has ended. */
  #onBatchWritten(): void {
    this.#timeoutWatch.wrote()
    const isAll = this.#queue.bytes === 0
    const written = isAll ? this.#accountedBytes : this.#writingBytes
    this.#releaseBytes(Math.min(written, this.#accountedBytes))
    this.#writingBytes = 0
    this.#flush()
    if (this.#reader.isPaused && !this.#isOutputBacklogged) this.#shared.turns.wait(this.#onTurn)
  }

  #releaseBytes(bytes: number): void {
    this.#accountedBytes -= bytes
    this.#memoryAccount.give(bytes)
  }

  /** Handles the end of the input, once the frames that were held back have been handled. */
  #onInputEnd(): void {
    this.#isInputComplete = true
    if (this.#reader.isPaused) return
    if (this.#reader.isMidFrame) {
      this.#error ??= new ConnectionError(
        'CONNECTION_LOST',
        `${this.remote} closed the connection within a frame`,
      )
    }
    this.#reader.stop()
    this.#setState('ended')
    this.#socket.end()
  }

  #onError(error: Error): void {
    const isNew = this.#state === 'connecting'
    const what = isNew
      ? `cannot connect to ${this.remote}`
      : `lost the connection to ${this.remote}`
    const code = isNew ? 'CONNECT_FAILED' : 'CONNECTION_LOST'
    this.#error ??= new ConnectionError(code, `${what} (${systemCode(error)})`, systemCode(error))
  }

  #onClose(): void {
    this.#setState('closed')
    this.#shared.sweeper.delete(this)
    this.#reader.stop()
    this.#queue.clear()
    this.#releaseBytes(this.#accountedBytes)
    this.#owner.closed(this.#error)
  }
}

/** The error code and message for each timeout that ends a connection. */
const timeoutErrors: Readonly<
  Record<Exclude<SweepFinding, 'pingDue' | 'lingered'>, [ConnectionErrorCode, string]>
> = {
  notConnected: ['CONNECT_TIMEOUT', 'did not answer'],
  noFirstFrame: ['FIRST_FRAME_TIMEOUT', 'sent nothing'],
  frameNotEnded: ['FRAME_TIMEOUT', 'did not complete a frame'],
  stalled: ['STALLED', 'does not read the data sent to it'],
  silent: ['SILENT', 'stopped responding'],
}

/*
 * Detects connections that make no progress. A timer checks them in sweeps, and timeouts are
 * counted in sweeps.
 */

/** What a periodic check of a connection has found. `pingDue` is no failure: a ping is due. */
type SweepFinding =
  | 'notConnected'
  | 'noFirstFrame'
  | 'frameNotEnded'
  | 'stalled'
  | 'silent'
  | 'lingered'
  | 'pingDue'

/** The receive timeout of a frame restarts after each part of this size. */
const framePartBytes = 512 * 1024

/** Counts the sweeps in which a connection has made no progress. */
class ConnectionWatch {
  /** The number of consecutive sweeps (periodic timeout checks) without input. */
  sweepsSilent = 0
  readonly #sweeper: Sweeper
  #state: 'connecting' | 'open' | 'ending'
  #sweepsInState = 0
  /** Whether anything was received or written since the last sweep. */
  #hasReceived = false
  #hasWritten = false
  #frameCount = 0
  /** The number of complete parts (`framePartBytes`) of the current frame that have arrived. */
  #receivedFrameParts = 0
  /** The number of sweeps since the current frame began, and since bytes were last written. */
  #sweepsInFrame = 0
  #sweepsStalled = 0

  constructor(sweeper: Sweeper, state: 'connecting' | 'open') {
    this.#sweeper = sweeper
    this.#state = state
  }

  enter(state: 'open' | 'ending'): void {
    this.#state = state
    this.#sweepsInState = 0
  }

  /** Records that at least one byte was received. */
  heard(): void {
    this.#hasReceived = true
  }

  /** Records how much of the incomplete frame has arrived. */
  received(partialFrameBytes: number): void {
    const parts = Math.floor(partialFrameBytes / framePartBytes)
    if (parts > this.#receivedFrameParts) this.#sweepsInFrame = 0
    this.#receivedFrameParts = parts
  }

  /** Records that the operating system has accepted output, or the other end has confirmed it. */
  wrote(): void {
    this.#hasWritten = true
  }

  /**
   * Checks the connection. `frames` is the number of complete frames so far, `waitingBytes` the
   * size of the unsent output.
   */
  sweep(
    limits: ConnectionLimits,
    frames: number,
    isMidFrame: boolean,
    waitingBytes: number,
  ): SweepFinding | null {
    this.#sweepsInState++
    if (this.#state === 'connecting') {
      return this.#hasElapsed(this.#sweepsInState, limits.connectTimeoutMs) ? 'notConnected' : null
    }
    if (this.#state === 'ending') {
      return this.#hasElapsed(this.#sweepsInState, limits.lingerMs) ? 'lingered' : null
    }
    this.sweepsSilent = this.#hasReceived ? 0 : this.sweepsSilent + 1
    this.#sweepsInFrame = isMidFrame && frames === this.#frameCount ? this.#sweepsInFrame + 1 : 0
    this.#sweepsStalled = this.#hasWritten || waitingBytes === 0 ? 0 : this.#sweepsStalled + 1
    this.#frameCount = frames
    this.#hasReceived = false
    this.#hasWritten = false
    return this.#sweepFinding(limits)
  }

  #sweepFinding(limits: ConnectionLimits): SweepFinding | null {
    if (this.#hasElapsed(this.#sweepsStalled, limits.stallTimeoutMs)) return 'stalled'
    if (this.#hasElapsed(this.#sweepsInFrame, limits.frameTimeoutMs)) return 'frameNotEnded'
    if (
      this.#frameCount === 0 &&
      this.#hasElapsed(this.#sweepsInState, limits.firstFrameTimeoutMs)
    ) {
      return 'noFirstFrame'
    }
    if (this.#hasElapsed(this.sweepsSilent, limits.silenceMaxMs)) return 'silent'
    const { pingAfterMs } = limits
    if (pingAfterMs === 0 || this.sweepsSilent === 0) return null
    const every = Math.max(1, Math.ceil(pingAfterMs / this.#sweeper.sweepMs))
    return this.sweepsSilent % every === 0 ? 'pingDue' : null
  }

  #hasElapsed(sweeps: number, ms: number): boolean {
    return sweeps > 0 && sweeps >= this.#sweeper.sweepsIn(ms)
  }
}
