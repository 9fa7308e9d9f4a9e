/** The holder's side of a link: serves the workers, threads and calls that use its member. */
import type { Cancel, OpenChannel } from '../client/index.ts'
import type { Connection, ConnectionHandlers, Listener } from '../ports/index.ts'
import { type ClientReplica, clientListener, type ServerStatus } from '../replica/index.ts'
import { decodeFromClient, encodeClientMessage } from '../wire/index.ts'
import { encodeFrame, parseFrame, type SharedIdentity, type WorkerRequest } from './frames.ts'
import type { Later } from './host-link.ts'

/** What the workers use of a `Host`. */
export interface SharedHost {
  readonly address: string
  readonly member: ClientReplica & { status(): ServerStatus }
  /** Connects to the other members, with the rights of this member. */
  readonly elsewhere: OpenChannel
  ready(timeoutMs: number, done: (result: { readonly error: Error | null }) => void): Cancel
}

/** How a member is shared. It is plain data, so that a thread can receive it. */
export interface Sharing {
  readonly identity: SharedIdentity
}

type WorkersParts = Sharing & { readonly later: Later }

const reportEveryMs = 1000

export class Workers {
  readonly #host: SharedHost
  readonly #parts: WorkersParts
  /** The attached processes, and when each has started. */
  readonly #attached = new Map<Connection, number>()
  readonly #connections = new Set<Connection>()
  #cancelReport = (): void => {}
  #isReleased = false

  constructor(host: SharedHost, parts: WorkersParts) {
    this.#host = host
    this.#parts = parts
  }

  /** Whether another process will take over when this server closes. */
  get hasSuccessor(): boolean {
    return [...this.#attached.values()].some((startedAt) => startedAt > 0)
  }

  readonly accept: Listener = (connection) => {
    let handlers: Partial<ConnectionHandlers> | null = null
    if (this.#isReleased) connection.close()
    this.#connections.add(connection)
    return {
      frame: (bytes) => {
        if (handlers === null) handlers = this.#begin(connection, parseFrame(bytes))
        else handlers.frame?.(bytes)
      },
      closed: (error) => {
        this.#connections.delete(connection)
        handlers?.closed?.(error)
      },
    }
  }

  /** Sends the status to all attached processes, now and then regularly. */
  report(): void {
    this.#cancelReport()
    if (this.#attached.size === 0 || this.#isReleased) return
    this.#cancelReport = this.#parts.later(reportEveryMs, () => this.report())
    const { address, member } = this.#host
    const common = { identity: this.#parts.identity, address, status: member.status() }
    const newestFirst = [...this.#attached].sort(([, one], [, other]) => other - one)
    for (const [rank, [connection]] of newestFirst.entries()) {
      connection.send(encodeFrame({ ...common, rank }))
    }
  }

  /** Ends all connections. Call it when the directory is free, because a worker then takes over. */
  release(): void {
    this.#isReleased = true
    this.#cancelReport()
    for (const connection of this.#connections) connection.close()
  }

  #begin(connection: Connection, request: WorkerRequest): Partial<ConnectionHandlers> {
    if (request.kind === 'channel') return this.#channel(connection, request.address)
    if (request.kind === 'ready') {
      const waiting = this.#host.ready(Infinity, ({ error }) => {
        if (error === null) connection.send(encodeFrame(true))
        else connection.close()
      })
      return { closed: () => waiting.cancel() }
    }
    this.#attached.set(connection, request.startedAt)
    this.report()
    return { closed: () => this.#attached.delete(connection) && this.report() }
  }

  /** The sessions belong to the worker, so they outlast the holder. */
  #channel(connection: Connection, address: string | null): ConnectionHandlers {
    if (address === null || address === this.#host.address) {
      connection.send(encodeFrame(true))
      return clientListener(() => this.#host.member)(connection)
    }
    // After a message that does not fit, the client connects again and repeats its requests.
    const channel = this.#host.elsewhere(address, {
      opened: () => connection.send(encodeFrame(true)),
      message: (message) => connection.send(encodeClientMessage(message)) || connection.close(),
      nonsense: () => connection.close(),
      closed: () => connection.close(),
    })
    return {
      frame: (bytes) => {
        const request = decodeFromClient(bytes)
        if (request === null || !channel.send(request)) connection.close()
      },
      closed: () => channel.close(),
    }
  }
}
