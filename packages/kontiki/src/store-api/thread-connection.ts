/**
 * A store whose member runs in a worker thread. The program stays a client of that member: it
 * encodes the values, and renews its own leases.
 */
import type {
  Listener,
  OperationSettings,
  ProposeSettings,
  QuerySettings,
  ServerEvents,
  SharedIdentity,
} from '../library/index.ts'
import { ServerEmitter } from '../library/index.ts'
import type { LogIndex } from '../raft/index.ts'
import type { ServerStatus } from '../replica/index.ts'
import type { StoreResult } from '../store/index.ts'
import { RemoteConnection } from './connect-store.ts'
import { resultOf } from './connection.ts'
import type { ByteServer } from './local-connection.ts'
import { checkCopyable, MemberThread } from './member-thread.ts'
import type { StoreMemberSettings } from './open-store.ts'
import { frequentEvents } from './thread-messages.ts'

/** Starts a member in a worker thread. The signal aborts only the start. */
export async function openThreadMember(
  settings: StoreMemberSettings,
  signal: AbortSignal,
  identity: SharedIdentity,
): Promise<ThreadConnection> {
  signal.throwIfAborted()
  checkCopyable(settings)
  const server = new ThreadServer(settings.id ?? 'of this thread')
  await server.open(settings, signal, identity)
  if (signal.aborted) await server.close()
  signal.throwIfAborted()
  return new ThreadConnection(server)
}

export class ThreadConnection extends RemoteConnection {
  readonly name: string
  readonly server: ByteServer
  readonly #thread: MemberThread

  constructor(server: ThreadServer) {
    const { thread } = server
    super({
      propose: (command, settings) => send(thread, 'propose', true, command, settings),
      query: (query, settings) => send(thread, 'query', true, query, settings),
      watch: (query, signal) => thread.call('watch', signal, query),
      close: () => server.close(),
    })
    this.name = server.id
    this.server = server
    this.#thread = thread
    server.on('closed', () => this.ended(`server ${server.id} was closed`))
  }

  /** The member limits the beginning by the changes of others, and this object by its own. */
  override nextRevision(signal?: AbortSignal): number | Promise<number> {
    const known = this.#thread.callNow('knownNextRevision', this.seenRevision)
    if (known !== null) return known
    const ofMember = this.until(signal, (ended) => this.#thread.call('nextRevision', ended))
    const both = Promise.all([ofMember, super.nextRevision(signal)])
    const beginning = both.then((revisions) => Math.min(...revisions))
    // The changes may never be read.
    beginning.catch(() => {})
    return beginning
  }

  extend(moduleUrl: string, settings: unknown): Promise<unknown> {
    return this.#thread.call('extend', undefined, moduleUrl, settings)
  }

  protected override soon(send: () => void): void {
    setImmediate(send)
  }

  protected override async largeResult(index: LogIndex): Promise<StoreResult> {
    return resultOf(await this.#thread.call('largeResult', undefined, index), 'applied')
  }
}

async function send(
  thread: MemberThread,
  name: 'propose' | 'query',
  isOwn: boolean,
  request: Uint8Array,
  { signal, ...settings }: ProposeSettings & QuerySettings = {},
): Promise<Uint8Array> {
  return thread.call(name, signal, isOwn, request, settings)
}

/** Stands for the server in the thread. */
class ThreadServer extends ServerEmitter implements ByteServer {
  readonly thread: MemberThread
  id: string
  address = ''
  /** The last status that was received; null before the server runs. */
  #status: ServerStatus | null = null
  #failure: Error | null = null
  #isClosed = false
  readonly #closed = new Promise<void>((resolve) => super.on('closed', resolve))

  constructor(id: string) {
    super()
    this.id = id
    this.thread = new MemberThread({
      event: (name, event) => {
        if (name === 'closed') this.#ended(event as ServerStatus)
        else this.emit(name, event as never)
      },
      failed: (error) => this.#failed(error),
      crashed: (error) => {
        this.#failed(error)
        this.#ended(this.#status && { ...this.#status, role: 'stopped', leaderId: null })
      },
    })
  }

  async open(
    settings: StoreMemberSettings,
    signal: AbortSignal,
    identity: SharedIdentity,
  ): Promise<void> {
    try {
      const { address, status } = await this.thread.call('open', signal, settings, identity)
      this.id = status.id
      this.address = address
      this.#status = status
    } catch (error) {
      this.#ended(null)
      signal.throwIfAborted()
      throw error
    }
  }

  propose(command: Uint8Array, settings?: ProposeSettings): Promise<Uint8Array> {
    return send(this.thread, 'propose', false, command, settings)
  }

  query(query: Uint8Array, settings?: QuerySettings): Promise<Uint8Array> {
    return send(this.thread, 'query', false, query, settings)
  }

  async ready({ signal, ...settings }: OperationSettings = {}): Promise<void> {
    await this.thread.call('ready', signal, settings)
  }

  status(): ServerStatus {
    this.#status = this.thread.callNow('status') ?? this.#status
    return this.#status as ServerStatus
  }

  override on<Name extends keyof ServerEvents>(name: Name, listener: Listener<Name>): void {
    super.on(name, listener)
    this.#subscribe(name)
  }

  override off<Name extends keyof ServerEvents>(name: Name, listener: Listener<Name>): void {
    super.off(name, listener)
    this.#subscribe(name)
  }

  close(): Promise<void> {
    // The call fails if the event arrives first.
    this.thread.call('close', undefined).catch(() => {})
    return this.#closed
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  #subscribe(name: keyof ServerEvents): void {
    if (!frequentEvents.includes(name)) return
    this.thread.call('forward', undefined, name, this.has(name)).catch(() => {})
  }

  #failed(error: Error): void {
    if (this.#failure !== null) return
    this.#failure = error
    // During the start, `open` rejects instead.
    if (this.#status !== null) this.emit('error', error)
  }

  #ended(status: ServerStatus | null): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#status = status
    if (this.#failure === null) this.thread.end('CLOSED', `server ${this.id} was closed`)
    else this.thread.end('SERVER_FAILED', `server ${this.id} has failed: ${this.#failure.message}`)
    this.emit('closed', undefined)
  }
}
