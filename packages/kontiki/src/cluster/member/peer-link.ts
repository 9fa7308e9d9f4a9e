/**
 * One outgoing connection to a peer, for one lane. As long as there is an address, a lost
 * connection is made again, with growing pauses. It begins with a hello. Messages sent while it is
 * being made follow the hello; messages sent without a connection are lost.
 */
import { assert } from '../../base/assert.ts'
import type {
  ConnectionProblem,
  Hello,
  Lane,
  Objection,
  Refusal,
  RefusalCode,
  ServerConnection,
  ServerDialer,
  ServerIdentity,
  Welcome,
} from '../../consensus/ports/index.ts'

/** `refused`: the peer answered and refused the connection. The link still tries again. */
export type LinkState = 'idle' | 'connecting' | 'open' | 'waiting' | 'refused' | 'stopped'

/** Pauses between two attempts to connect to a peer. */
export interface Backoff {
  /** The shortest and the longest pause. Each pause is twice as long as the one before. */
  readonly backoffMinMs: number
  readonly backoffMaxMs: number
  /** Returns a number from 0 to below 1, for jitter. */
  readonly random: () => number
}

/** The functions and data of the transport that a link uses. */
interface LinkOwner {
  readonly backoff: Backoff
  readonly dialer: ServerDialer
  /** The address at which the peer last answered, on either lane; '' if it never did. */
  lastWorkingAddress: string
  /** Returns a hello with the current identities of this server and the peer. */
  hello(lane: Lane): Hello
  /** Returns why the server that answered is not the expected peer; null if it is. */
  objection(identity: ServerIdentity): Objection | null
  welcomed(identity: ServerIdentity): void
  /** Called for each message that arrives on this connection. */
  received(identity: ServerIdentity, bytes: Uint8Array): void
  /** Called while a large message is slowly being transferred, in either direction. */
  arriving(): void
  /** Called when a connection has ended or could not be made. */
  failed(problem: ConnectionProblem, lane: Lane): void
}

export class PeerLink {
  readonly #lane: Lane
  readonly #owner: LinkOwner
  #address = ''
  /** Whether the next attempt uses the peer's last working address. The new one may be wrong. */
  #usesLastWorkingAddress = false
  #state: LinkState = 'idle'
  #connection: ServerConnection | null = null
  /** Cancels the next attempt; null if none is scheduled. */
  #cancelRetry: (() => void) | null = null
  #attempts = 0
  /** The identity of the peer that answered. */
  #identity: ServerIdentity | null = null
  #lastError: ConnectionProblem | null = null

  constructor(lane: Lane, owner: LinkOwner) {
    this.#lane = lane
    this.#owner = owner
  }

  get state(): LinkState {
    return this.#state
  }

  /** Why the last connection ended or could not be made; null while there is a connection. */
  get lastError(): ConnectionProblem | null {
    return this.#lastError
  }

  /** The identity of the peer that answered; null while there is no connection. */
  get identity(): ServerIdentity | null {
    return this.#identity
  }

  /** The address at which the peer answers; null while there is no connection. */
  get openAddress(): string | null {
    return this.#state === 'open' ? this.#owner.lastWorkingAddress : null
  }

  /** Bytes that wait to be sent. */
  get sendBufferBytes(): number {
    return this.#connection?.sendBufferBytes ?? 0
  }

  /** Connects to `address`, and uses it from now on; '' closes the connection. */
  reach(address: string): void {
    if (this.#state === 'stopped') return
    if (address === this.#address && this.#connection !== null) return
    this.#address = address
    this.#usesLastWorkingAddress = false
    this.#attempts = 0
    this.#dropConnection()
    this.#dial()
  }

  /** Retries at once. Called when the peer has connected to this server, and so must be running. */
  retryNow(): void {
    this.#attempts = 0
    if (this.#cancelRetry !== null) this.#dial()
  }

  /** Checks the connected peer again after the expected identities have changed. */
  recheck(): void {
    const connection = this.#connection
    if (connection === null || this.#identity === null) return
    const objection = this.#owner.objection(this.#identity)
    if (objection === null) return
    // The peer has probably finished its bootstrap since its welcome, so ask it again.
    if (this.#identity.standing === 'founding') {
      this.renew()
      return
    }
    connection.abandon(...objection)
    this.#state = 'refused'
  }

  /** Reconnects, because an identity has changed since the last hello. */
  renew(): void {
    if (this.#connection === null) return
    this.#attempts = 0
    this.#dropConnection()
    this.#dial()
  }

  /** Returns false if the message was dropped. */
  send(bytes: Uint8Array): boolean {
    return this.#connection?.send(bytes) ?? false
  }

  measureRoundTrip(answered: (durationMs: number) => void): void {
    if (this.#state === 'open') this.#connection?.measureRoundTrip?.(answered)
  }

  stop(): void {
    this.#dropConnection()
    this.#state = 'stopped'
  }

  /** Closes the connection and ignores its later events. */
  #dropConnection(): void {
    this.#cancelRetry?.()
    this.#cancelRetry = null
    const connection = this.#connection
    this.#connection = null
    this.#identity = null
    connection?.close()
    this.#state = 'idle'
  }

  #dial(): void {
    this.#cancelRetry?.()
    this.#cancelRetry = null
    assert(this.#connection === null, 'a link has one connection at a time')
    if (this.#address === '') return
    const { dialer, lastWorkingAddress } = this.#owner
    const address = this.#usesLastWorkingAddress ? lastWorkingAddress : this.#address
    this.#state = 'connecting'
    const connection = dialer.connectToServer(address, this.#owner.hello(this.#lane), {
      answered: (answer) => {
        this.#onAnswer(connection, answer)
        if (connection === this.#connection && this.#state === 'open') {
          this.#owner.lastWorkingAddress = address
        }
      },
      frame: (bytes) => this.#onFrame(connection, bytes),
      arriving: () => {
        if (connection === this.#connection && this.#state === 'open') this.#owner.arriving()
      },
      closed: (problem) => this.#onClosed(connection, problem),
    })
    this.#connection = connection
  }

  #onAnswer(connection: ServerConnection, answer: Welcome | Refusal | null): void {
    if (connection !== this.#connection) return
    if (answer?.kind === 'refusal') {
      connection.abandon(answer.code, answer.text)
      if (!isTransientRefusal(answer.code)) this.#state = 'refused'
    } else if (answer?.kind === 'welcome' && this.#state === 'connecting') {
      this.#onWelcome(connection, answer.identity)
    } else
      connection.abandon(
        'NOT_OUR_PROTOCOL',
        `${connection.remote} did not answer like a Kontiki server; check the address`,
      )
  }

  #onFrame(connection: ServerConnection, bytes: Uint8Array): void {
    if (connection !== this.#connection) return
    if (this.#identity === null) this.#onAnswer(connection, null)
    else this.#owner.received(this.#identity, bytes)
  }

  #onWelcome(connection: ServerConnection, identity: ServerIdentity): void {
    const objection = this.#owner.objection(identity)
    if (objection !== null) {
      connection.abandon(...objection)
      this.#state = 'refused'
      return
    }
    this.#state = 'open'
    this.#attempts = 0
    this.#lastError = null
    this.#identity = identity
    this.#owner.welcomed(identity)
  }

  #onClosed(connection: ServerConnection, problem: ConnectionProblem | null): void {
    if (connection !== this.#connection) return
    this.#connection = null
    this.#identity = null
    this.#onFailure(
      problem ?? { code: 'CONNECTION_LOST', message: `${connection.remote} closed the connection` },
    )
  }

  #onFailure(problem: ConnectionProblem): void {
    const { backoff, dialer } = this.#owner
    const { backoffMinMs, backoffMaxMs, random } = backoff
    const isRefused = this.#state === 'refused'
    this.#lastError = problem
    // After a refusal, skip the exponential backoff and use the maximum pause.
    const longest = isRefused
      ? backoffMaxMs
      : Math.min(backoffMaxMs, backoffMinMs * 2 ** this.#attempts)
    const { lastWorkingAddress } = this.#owner
    const isElsewhere = lastWorkingAddress !== '' && lastWorkingAddress !== this.#address
    this.#usesLastWorkingAddress = isElsewhere && !this.#usesLastWorkingAddress
    if (longest < backoffMaxMs) this.#attempts++
    this.#state = isRefused ? 'refused' : 'waiting'
    this.#cancelRetry = dialer.later(longest * (0.5 + random() / 2), () => this.#dial())
    this.#owner.failed(problem, this.#lane)
  }
}

/** Whether the reason for a refusal may soon be gone: the server restarts, or is being added. */
function isTransientRefusal(code: RefusalCode): boolean {
  return code === 'STOPPING' || code === 'NOT_ADDED'
}
