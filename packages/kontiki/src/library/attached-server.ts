/**
 * Stands for a server that runs in the same directory, in another process or for another call in
 * this process, and takes over when that server ends. It has a client of its own, whose session
 * repeats the commands that were under way.
 */
import { resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { ClientCore, type ClientOptions, KontikiError } from '../client/index.ts'
import { DirectoryError, directoryProblem } from '../disk/index.ts'
import type { ServerStatus } from '../replica/index.ts'
import { NodeClock } from '../transport/index.ts'
import { type Claim, channelsThrough, Holder, ownMember } from './directory-holder.ts'
import type { KontikiServer } from './open-server.ts'
import {
  call,
  codecsOf,
  type GivenCodecs,
  type OperationSettings,
  Operations,
  type ProposeSettings,
  type QuerySettings,
} from './operations.ts'
import { makeRandom, ownClientOptions } from './options.ts'
import { type Listener, ServerEmitter, type ServerEvents } from './server-events.ts'
import { onAbort, withFirstOf } from './signals.ts'
import { withParsedText } from './text-options.ts'
import { identityOf, type SharedIdentity, thisProcess } from './workers.ts'

interface SharedSettings<Value> {
  readonly dataDir?: string
  readonly timeoutMs?: number | undefined
  readonly client?: Partial<ClientOptions>
  readonly codecs?: GivenCodecs<Value, Value, Value, Value>
  readonly signal?: AbortSignal | undefined
}

/** The settings that differ between the first attempt and later ones. */
type Attempt = Pick<SharedSettings<never>, 'dataDir' | 'signal'>

interface Member {
  readonly server: Omit<KontikiServer, 'propose' | 'query'>
}

/** Starts the server in this process, or rejects with the code `LOCKED`. */
type Open<Opened> = (attempt: Attempt, identity: SharedIdentity) => Promise<Opened>

/** Processes that try to lock a directory at the same moment can all give up. */
const attemptsMax = 10

/** The newest process takes over first, because a reload ends the older ones next. */
const rankMs = 100

/** The longest pause between two attempts to reach the holder. */
const retryMs = 100

/** Starts a server, or attaches to the one that runs with the same settings. */
export async function openOrAttach<Opened extends Member, Value>(
  machine: 'store' | 'machine',
  given: SharedSettings<Value>,
  open: Open<Opened>,
  _create?: () => object,
): Promise<Opened | AttachedServer<Value, Opened>> {
  const identity = identityOf(machine, given)
  // This attempt checks the settings, so that a later one does not fail because of them.
  const first = await open({}, identity).catch(ifLocked)
  if (!(first instanceof DirectoryError)) return first
  const settings = withParsedText(given)
  const claim = { dataDir: resolve(settings.dataDir as string), identity, startedAt: Date.now() }
  const found = await findOrOpen(claim, open, settings.signal)
  return found instanceof Holder ? new AttachedServer(settings, claim, found, open) : found
}

async function findOrOpen<Opened>(
  claim: Claim,
  open: Open<Opened>,
  signal: AbortSignal | undefined,
): Promise<Opened | Holder> {
  const settings = { dataDir: claim.dataDir, ...(signal && { signal }) }
  for (let attempt = 1; ; attempt++) {
    const holder = await Holder.find(claim, signal).catch((error) => {
      // A directory that has been deleted must not be founded anew.
      throw error instanceof DirectoryError ? error : directoryProblem(claim.dataDir, error)
    })
    if (holder instanceof Holder) return holder
    const opened = await open(settings, claim.identity).catch(ifLocked)
    if (!(opened instanceof DirectoryError)) return opened
    if (holder === 'exclusive' || attempt === attemptsMax) throw opened
  }
}

function ifLocked(error: unknown): DirectoryError {
  if (error instanceof DirectoryError && error.code === 'LOCKED') return error
  throw error
}

export class AttachedServer<Value, Opened extends Member = Member>
  extends ServerEmitter
  implements KontikiServer<Value, Value, Value, Value>
{
  readonly id: string
  #tookOver: (opened: Opened) => void = () => {}
  /** Resolves if this process takes over. */
  readonly takeover: Promise<Opened> = new Promise((resolve) => {
    this.#tookOver = resolve
  })
  readonly #client: ClientCore
  readonly #operations: Operations<Value, Value, Value, Value>
  /** After a takeover, this is the own process. */
  #holder: Holder
  /** The server in this process; null before a takeover. */
  #own: Member['server'] | null = null
  /** Passes the events of the own server on. */
  readonly #forwarders = new Map<keyof ServerEvents, (event: unknown) => void>()
  readonly #ending = new AbortController()
  readonly #following: Promise<void>
  #isAttached = true
  #closed: Promise<void> | null = null

  constructor(settings: SharedSettings<Value>, claim: Claim, holder: Holder, open: Open<Opened>) {
    super()
    const { client, timeoutMs } = settings
    this.id = holder.report.status.id
    this.#holder = holder
    const backoffMostMs = Math.max(retryMs, client?.backoffFirstMs ?? 0)
    this.#client = new ClientCore({
      openChannel: channelsThrough(() => this.#holder),
      clock: new NodeClock(),
      random: makeRandom(),
      servers: [{ id: this.id, address: ownMember }],
      preferred: ownMember,
      options: ownClientOptions({ backoffMostMs, ...client, ...(timeoutMs && { timeoutMs }) }),
    })
    this.#operations = new Operations(this.#client, codecsOf(settings.codecs), true)
    this.#following = this.#follow(claim, open).catch((error) => this.#fail(error))
  }

  get address(): string {
    return this.#holder.report.address
  }

  /** Whether another call in this process runs the server. */
  get sharesInProcess(): boolean {
    return this.#own === null && this.#holder.report.identity.process === thisProcess
  }

  propose(command: Value, settings?: ProposeSettings): Promise<Value> {
    return this.#operations.propose(command, settings)
  }

  query(query: Value, settings?: QuerySettings): Promise<Value> {
    return this.#operations.query(query, settings)
  }

  /** Sends a query that waits until the state machine has something new. */
  async watch(query: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
    return (await call(this.#client, 'watch', { query }, { timeoutMs: Infinity, signal })).changes
  }

  async ready({ timeoutMs = Infinity, signal }: OperationSettings = {}): Promise<void> {
    const late = timeoutMs < 2 ** 31 ? AbortSignal.timeout(Math.ceil(timeoutMs)) : undefined
    await withFirstOf([this.#ending.signal, signal, late], async (ended) => {
      while (!ended.aborted) {
        if (await this.#isReady(ended)) return
        if (!ended.aborted) await delay(retryMs)
      }
      const code = signal?.aborted ? 'ABORTED' : late?.aborted ? 'TIMEOUT' : 'CLOSED'
      throw new KontikiError(code, 'notApplied', `server ${this.id} is not ready`, ended.reason)
    })
  }

  /** Without a server in this process, the status is up to a second old. */
  status(): ServerStatus {
    if (this.#own !== null) return this.#own.status()
    const { status } = this.#holder.report
    return this.#isAttached ? status : { ...status, role: 'stopped', leaderId: null }
  }

  override on<Name extends keyof ServerEvents>(name: Name, listener: Listener<Name>): void {
    super.on(name, listener)
    if (name === 'error' || name === 'closed' || this.#forwarders.has(name)) return
    const forward = (event: unknown): void => this.emit(name, event as never)
    this.#forwarders.set(name, forward)
    this.#own?.on(name, forward)
  }

  close(): Promise<void> {
    this.#closed ??= new Promise<void>((done) => {
      this.#client.close(done, `server ${this.id} was closed`)
    }).then(() => this.#end())
    return this.#closed
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /** Attaches to each new holder, which can be this process. */
  async #follow(claim: Claim, open: Open<Opened>): Promise<void> {
    const { signal } = this.#ending
    for (;;) {
      const forget = onAbort(signal, this.#holder.leave)
      await this.#holder.ended
      forget()
      this.#isAttached = false
      if (this.#own !== null) return
      await delay(this.#holder.report.rank * rankMs, undefined, { signal })
      let found = await findOrOpen(claim, open, signal)
      if (!(found instanceof Holder)) {
        this.#adopt(found.server)
        const own = await Holder.find({ ...claim, startedAt: 0 }, signal)
        if (!(own instanceof Holder)) throw new Error(`cannot reach the socket in ${claim.dataDir}`)
        this.#tookOver(found)
        found = own
      }
      this.#holder = found
      this.#isAttached = true
    }
  }

  #adopt(server: Member['server']): void {
    this.#own = server
    for (const [name, forward] of this.#forwarders) server.on(name, forward)
    server.on('error', (error) => this.#fail(error))
    server.on('closed', () => void this.close())
  }

  #isReady(ended: AbortSignal): Promise<boolean> {
    return new Promise((answer) => {
      const connection = this.#holder.connect(
        { kind: 'ready' },
        {
          opened: () => {
            answer(true)
            connection.close()
          },
          frame: () => {},
          closed: () => {
            forget()
            answer(false)
          },
        },
      )
      const forget = onAbort(ended, () => connection.close())
    })
  }

  #fail(error: Error): void {
    if (this.#closed !== null) return
    this.#client.fail('SERVER_FAILED', `server ${this.id} has failed: ${error.message}`)
    this.#closed = this.#end()
    this.emit('error', error)
  }

  async #end(): Promise<void> {
    this.#ending.abort()
    await this.#following
    await this.#own?.close()
    this.emit('closed', undefined)
  }
}
