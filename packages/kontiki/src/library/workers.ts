/**
 * Serves the other processes that have opened a server's directory with the same settings, such as
 * the workers of pm2. They connect to the socket of the directory's lock. attached-server.ts is
 * their side, and docs/decisions/0027-workers-share-a-member.md has the reasons.
 */
import { createHash } from 'node:crypto'
import type { Socket } from 'node:net'
import type { OpenChannel } from '../client/index.ts'
import type { DirectoryLock } from '../disk/index.ts'
import type { Host } from '../host/index.ts'
import type { Connection, ConnectionHandlers } from '../ports/index.ts'
import { type ClientReplica, clientListener, type ServerStatus } from '../replica/index.ts'
import { framedLocally, secretsIn } from '../transport/index.ts'
import { decodeFromClient, encodeClientMessage } from '../wire/index.ts'
import type { KontikiServer } from './open-server.ts'
import { withParsedText } from './text-options.ts'

/** The first frame of a connection. Each answer begins with a frame of JSON too. */
export type WorkerRequest =
  /** Answered with a {@link WorkerReport}, now and regularly. The own process has the time 0. */
  | { readonly kind: 'attach'; readonly startedAt: number }
  /** Answered when the server is ready. */
  | { readonly kind: 'ready' }
  /** Client messages follow: for the server at an address, or for this one. */
  | { readonly kind: 'channel'; readonly address: string | null }

export interface WorkerReport {
  readonly identity: SharedIdentity
  /** The number of attached processes that have started later. */
  readonly rank: number
  readonly address: string
  readonly status: ServerStatus
}

/** What makes two calls the same server. Limits and timeouts may differ during a reload. */
export interface SharedIdentity {
  readonly settings: Readonly<Record<string, string>>
  /** Hashes. Two calls must have one in common, so that a reload can change the secret. */
  readonly secrets: readonly string[]
  /** Processes in different containers can have the same id. */
  readonly process: string
}

const identifying = ['id', 'servers', 'discover', 'size', 'listen', 'advertise', 'clusterId', 'tls']

/** The version of these messages. */
const protocol = '1'

export const thisProcess: string = `${process.pid} ${performance.timeOrigin}`

export function identityOf(machine: 'store' | 'machine', given: object): SharedIdentity {
  const values = withParsedText(given) as Readonly<Record<string, unknown>>
  const named = identifying.map((name) => [name, JSON.stringify(values[name]) ?? ''])
  const secrets = values.secret === undefined ? [] : secretsIn(values.secret)
  return {
    settings: { protocol, machine, ...Object.fromEntries(named) },
    secrets: secrets.map((secret) => createHash('sha256').update(secret).digest('hex')),
    process: thisProcess,
  }
}

/** Returns the name of a setting that differs; null if there is none. */
export function differenceOf(own: SharedIdentity, other: SharedIdentity): string | null {
  const name = Object.keys(own.settings).find((one) => own.settings[one] !== other.settings[one])
  const hasNoSecrets = own.secrets.length + other.secrets.length === 0
  const sharesSecret = own.secrets.some((secret) => other.secrets.includes(secret))
  return name ?? (hasNoSecrets || sharesSecret ? null : 'secret')
}

export function frameOf(value: WorkerRequest | WorkerReport | true): Uint8Array {
  return Buffer.from(JSON.stringify(value))
}

export function parseFrame<Value>(frame: Uint8Array): Value {
  return JSON.parse(new TextDecoder().decode(frame))
}

interface SharedServer extends Pick<KontikiServer, 'address' | 'status' | 'ready' | 'on'> {
  readonly member: ClientReplica
}

/** Lets other processes use a server. */
export function shareServer(
  server: SharedServer & { readonly host: Host },
  identity: SharedIdentity,
  _dataDir: string | null,
  lock: DirectoryLock | null,
): void {
  const workers = new Workers(server, server.host.elsewhere, identity)
  server.host.workers = workers
  lock?.answerWith(workers.accept)
}

const reportEveryMs = 1000

export class Workers {
  readonly #server: SharedServer
  readonly #elsewhere: OpenChannel
  readonly #identity: SharedIdentity
  /** The attached processes, and when each has started. */
  readonly #attached = new Map<Connection, number>()

  /** `elsewhere` connects to the other members, with the rights of this one. */
  constructor(server: SharedServer, elsewhere: OpenChannel, identity: SharedIdentity) {
    this.#server = server
    this.#elsewhere = elsewhere
    this.#identity = identity
    const timer = setInterval(() => this.#report(), reportEveryMs).unref()
    server.on('leader', () => queueMicrotask(() => this.#report()))
    server.on('closed', () => clearInterval(timer))
  }

  /** Whether another process will take over when this server closes. */
  get hasSuccessor(): boolean {
    return [...this.#attached.values()].some((startedAt) => startedAt > 0)
  }

  readonly accept = (socket: Socket): void => {
    let handlers: Partial<ConnectionHandlers> | null = null
    const connection = framedLocally(socket, 'another process', {
      opened: () => {},
      frame: (bytes) => {
        if (handlers === null) handlers = this.#begin(connection, parseFrame(bytes))
        else handlers.frame?.(bytes)
      },
      closed: (error) => handlers?.closed?.(error),
    })
  }

  #begin(connection: Connection, request: WorkerRequest): Partial<ConnectionHandlers> {
    if (request.kind === 'channel') return this.#channel(connection, request.address)
    if (request.kind === 'ready') {
      const ended = new AbortController()
      this.#server.ready({ signal: ended.signal }).then(
        () => connection.send(frameOf(true)),
        () => connection.close(),
      )
      return { closed: () => ended.abort() }
    }
    this.#attached.set(connection, request.startedAt)
    this.#report()
    return { closed: () => this.#attached.delete(connection) && this.#report() }
  }

  /** The sessions belong to the other process, so they outlast this one. */
  #channel(connection: Connection, address: string | null): ConnectionHandlers {
    if (address === null || address === this.#server.address) {
      connection.send(frameOf(true))
      return clientListener(() => this.#server.member)(connection)
    }
    // After a message that does not fit, the client connects again and repeats its requests.
    const channel = this.#elsewhere(address, {
      opened: () => connection.send(frameOf(true)),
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

  #report(): void {
    if (this.#attached.size === 0) return
    const { address } = this.#server
    const status = this.#server.status()
    const newestFirst = [...this.#attached].sort(([, one], [, other]) => other - one)
    for (const [rank, [connection]] of newestFirst.entries()) {
      connection.send(frameOf({ identity: this.#identity, rank, address, status }))
    }
  }
}
