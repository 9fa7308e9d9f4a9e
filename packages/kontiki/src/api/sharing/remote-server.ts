/**
 * A handle for a server that runs elsewhere: in another process, in a worker thread, or for another
 * call in this process. The handle has its own client, whose session resends the pending commands
 * if the server ends. When the handle closes, every promise that it has returned settles.
 */

import { resolve } from 'node:path'
import { assert } from '../../base/assert.ts'
import { KontikiError } from '../../base/errors.ts'
import { knownOptions } from '../../base/options.ts'
import type { Random } from '../../base/random.ts'
import { whyReleaseIsTooOld } from '../../base/versions.ts'
import { defaultHandOverTimeoutMs } from '../../cluster/discovery/index.ts'
import { DirectoryError, lockedBy } from '../../cluster/disk/index.ts'
import type { ServerEvents } from '../../cluster/host/index.ts'
import { NodeClock } from '../../cluster/transport/index.ts'
import {
  Attachment,
  channelsThrough,
  type HostLink,
  ownMember,
  type SharedIdentity,
  type Sharing,
  sendRequest,
  type WorkerReport,
} from '../../cluster/worker-link/index.ts'
import { type Cancel, ClientCore, type ClientOptions } from '../../consensus/client/index.ts'
import type { Clock } from '../../consensus/ports/index.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'
import type { ByteMachine } from '../../consensus/state-machine/index.ts'
import type { WatchFlags } from '../../consensus/wire/index.ts'
import {
  type CallClock,
  codecsOf,
  Deadline,
  type GivenCodecs,
  type Listener,
  migrationsTried,
  onAbort,
  ownClientOptions,
  type ProposeSettings,
  type QuerySettings,
  sendWatch,
  type WatchDone,
} from '../calls/index.ts'
import {
  type KontikiServer,
  makeRandom,
  missingVoterMsOf,
  Operations,
  paceMethods,
  type ReadySettings,
  readyOptions,
  realClock,
  ServerEmitter,
  SilenceDetector,
  whyUnhealthy,
} from '../runtime/index.ts'
import { holdersOf, linkTo } from './directory-holder.ts'
import { MemberThread, refuseInMemberThread } from './member-thread.ts'
import { findDifferingSetting, identityOf, thisProcessId } from './shared-identity.ts'
import { type DryRunMachine, tryMigrations } from './worker-trials.ts'

interface SharedSettings<Value> {
  readonly dataDir?: string | undefined
  readonly timeoutMs?: number | undefined
  readonly discover?: unknown
  readonly handOverTimeoutMs?: number | undefined
  readonly client?: Partial<ClientOptions> | undefined
  readonly codecs?: GivenCodecs<Value, Value, Value, Value> | undefined
  readonly signal?: AbortSignal | undefined
}

/** The settings that a later attempt to start the server overrides. */
type AttemptSettings = Pick<SharedSettings<never>, 'dataDir' | 'signal'>

/** A member that this process runs, in this thread or in a {@link MemberThread}. */
export interface OwnMember {
  readonly server: Pick<KontikiServer, 'address' | 'status' | 'on' | 'off' | 'close'>
}

/** Starts the server in this process, or rejects with the code `LOCKED`. */
type OpenMember<Opened> = (attempt: AttemptSettings, sharing: Sharing) => Promise<Opened>

/** The clocks and links that a `RemoteServer` uses. A simulation replaces them. */
export interface RemoteParts {
  readonly clock: CallClock
  /** Milliseconds since 1970. */
  wallClock(): number
  /** Creates the clock and the random numbers of the handle's client. */
  client(): { readonly clock: Clock; readonly random: Random }
  /** Returns links to the processes that may hold a directory. */
  holdersOf(dataDir: string): HostLink[]
  /** Returns a link to a server that runs in this thread. */
  linkTo(server: OwnMember['server']): HostLink
}

const realParts: RemoteParts = {
  clock: realClock,
  wallClock: () => Date.now(),
  client: () => ({ clock: new NodeClock(), random: makeRandom() }),
  holdersOf,
  linkTo,
}

/** The longest pause between two attempts to reach the process that runs the server. */
const retryMs = 100

const stateFetchAttemptsMax = 20

/**
 * Starts a server, or attaches to the one that runs with the same settings. Returns a
 * {@link RemoteServer}, unless the server starts at once in this thread. `settings` are already
 * parsed. `create` returns a new state machine, so that a worker can report its features.
 */
export async function openOrAttach<Opened extends OwnMember, Value>(
  machine: 'store' | 'machine',
  settings: SharedSettings<Value>,
  open: OpenMember<Opened>,
  create: () => object,
): Promise<Exclude<Opened, { readonly server: MemberThread }> | RemoteServer<Value, Opened>> {
  refuseInMemberThread()
  const [identity, beganAt] = [identityOf(machine, settings), realClock.now()]
  // The first attempt also validates the settings, so that a later takeover cannot fail on them.
  const first = await open({}, { identity }).catch((error: unknown) => {
    if (error instanceof DirectoryError && error.code === 'LOCKED') return null
    throw error
  })
  if (first !== null && !(first.server instanceof MemberThread)) return first as never
  const server = new RemoteServer<Value, Opened>(settings)
  const startMs = realClock.now() - beganAt
  await server.begin(first ?? { identity, open, startMs, machine: create(), create })
  return server
}

/** What a process needs to attach to the member of a data directory, or to take it over. */
interface AttachSettings<Opened> {
  readonly machine: Pick<ByteMachine, 'features'>
  /** Creates a state machine for a dry run. With `stateMachine`, it always returns that object. */
  readonly create?: () => DryRunMachine
  readonly identity: SharedIdentity
  readonly open: OpenMember<Opened>
  readonly startMs?: number
}

export class RemoteServer<Value, Opened extends OwnMember = OwnMember>
  extends ServerEmitter
  implements KontikiServer<Value, Value, Value, Value>
{
  /** The server's id; empty until the handle has found its server. */
  id = ''
  /** The member, if this process runs it. */
  own: Opened | null = null
  /** The absolute data directory, if this handle has attached to the member of another. */
  sharedDataDir: string | null = null
  readonly #settings: SharedSettings<Value>
  readonly #parts: RemoteParts
  #client!: ClientCore
  #operations!: Operations<Value, Value, Value, Value>
  #leaderId: string | null = null
  #attachment: Attachment | null = null
  /** The arguments of `begin`, kept until this process has dry-run its migrations. */
  #pendingDryRun: AttachSettings<Opened> | null = null
  #link!: HostLink
  /** The latest status report from the other process that runs the member. */
  #report!: WorkerReport
  readonly #silenceDetector: SilenceDetector
  /** Settles when the latest attempt to start the member has ended. */
  #starting: Promise<unknown> = Promise.resolve()
  readonly #takeoverListeners: ((own: Opened) => void)[] = []
  /** For each event that has a listener: the function that re-emits it from the local server. */
  readonly #eventForwarders = new Map<keyof ServerEvents, (event: unknown) => void>()
  readonly #closing = new AbortController()
  /** Resolves the promise that `begin` awaits, with the error if attaching has failed. */
  #resolveBegin: (error: Error | null) => void = () => {}
  #closed: Promise<void> | null = null

  static {
    paceMethods(RemoteServer.prototype, (self) => self.#parts.clock)
  }

  constructor(settings: SharedSettings<Value>, parts: RemoteParts = realParts) {
    super()
    this.#parts = parts
    this.#settings = settings
    this.#silenceDetector = new SilenceDetector(parts.clock)
  }

  /** Resolves when the handle has reached its member, in a thread or in another process. */
  async begin(source: Opened | AttachSettings<Opened>): Promise<void> {
    if ('server' in source) return this.#useLocalMember(source)
    const { signal } = this.#settings
    const began = new Promise<Error | null>((settle) => {
      this.#resolveBegin = settle
    })
    const names = source.machine.features?.known.names ?? []
    if (names.some((name) => name.includes('migrate.'))) this.#pendingDryRun = source
    this.#attachment = this.#attachmentOf(source)
    this.#attachment.begin()
    const forget = onAbort(signal, () => this.#fail(signal?.reason))
    const error = await began.finally(forget)
    if (this.#closed === null) return
    await this.#closed
    throw error
  }

  get address(): string {
    return this.own?.server.address ?? this.#report.address
  }

  /** Whether the server was started by another `openStore` or `openServer` call in this process. */
  get sharesInProcess(): boolean {
    return this.own === null && this.#report.identity.process === thisProcessId
  }

  /** Calls back with the member at once if this process runs it, and otherwise after a takeover. */
  whenOwn(use: (own: Opened) => void): void {
    if (this.own === null) this.#takeoverListeners.push(use)
    else use(this.own)
  }

  propose(command: Value, settings?: ProposeSettings): Promise<Value> {
    return this.#operations.propose(command, settings)
  }

  query(query: Value, settings?: QuerySettings): Promise<Value> {
    return this.#operations.query(query, settings)
  }

  /** Sends a long-polling query, which is answered when the state machine has new changes. */
  watch(query: Uint8Array, flags: WatchFlags, done: WatchDone): Cancel {
    return sendWatch(this.#client, query, flags, done)
  }

  async ready(settings: ReadySettings = {}): Promise<void> {
    const known = knownOptions('ready', settings, readyOptions)
    const missingVoterMs = missingVoterMsOf(known)
    const deadline = Deadline.start(known, this.#parts.clock)
    for (;;) {
      this.#closing.signal.throwIfAborted()
      if (deadline.isOver) throw deadline.error(`server ${this.id} is not ready`)
      if (await this.#isReady(deadline, missingVoterMs)) return await this.migrationsTried(deadline)
      if (!this.#closing.signal.aborted) await deadline.pause(retryMs)
    }
  }

  /** Waits until this program's migrations have had a dry run. Rejects if one of them fails. */
  async migrationsTried(deadline: Deadline): Promise<void> {
    // Limit the attempts: the member sends no state while it closes, or if it cannot encode it.
    for (let attempt = 0; this.own === null; attempt++) {
      const { sendsStates, status } = this.#report
      if (!sendsStates || attempt === stateFetchAttemptsMax) return
      const machine = this.#pendingDryRun?.create?.()
      if (machine === undefined || machine === this.#pendingDryRun?.machine) return
      const [active, link] = [status.features?.active ?? null, this.#link]
      if (await tryMigrations({ machine, active, link, clock: this.#parts.clock, deadline })) {
        this.#pendingDryRun = null
      } else await deadline.pause(retryMs)
      this.#closing.signal.throwIfAborted()
    }
    await migrationsTried(this, deadline)
  }

  /** Without a server in this process, the status is up to a second old. */
  status(): ServerStatus {
    if (this.own !== null) return this.own.server.status()
    const { status } = this.#report
    if (this.#attachment?.state === 'attached') return status
    return { ...status, role: 'stopped', leaderId: null }
  }

  /** Returns why the member cannot serve this handle; null if it can. It never blocks. */
  problem(): string | null {
    if (this.own?.server instanceof MemberThread) return this.own.server.problem()
    if (this.own !== null || !this.#silenceDetector.isSilent) return whyUnhealthy(this.status())
    return `process ${this.#link.pid}, which runs server ${this.id}, does not answer`
  }

  override on<Name extends keyof ServerEvents>(name: Name, listener: Listener<Name>): void {
    super.on(name, listener)
    if (name === 'error' || name === 'closed' || this.#eventForwarders.has(name)) return
    const forward = (event: unknown): void => this.emit(name, event as never)
    this.#eventForwarders.set(name, forward)
    this.own?.server.on(name, forward)
  }

  override off<Name extends keyof ServerEvents>(name: Name, listener: Listener<Name>): void {
    super.off(name, listener)
    const forward = this.#eventForwarders.get(name)
    if (forward === undefined || this.has(name)) return
    this.#eventForwarders.delete(name)
    this.own?.server.off(name, forward)
  }

  close(): Promise<void> {
    const problem = `server ${this.id} was closed`
    if (this.own?.server instanceof MemberThread) this.own.server.isClosed = true
    this.#closed ??= new Promise<void>((done) => {
      const leave = (): void => (this.#attachment === null ? done() : this.#attachment.leave(done))
      this.#client.close(leave, problem)
    }).then(() => this.#shutDown(new KontikiError('CLOSED', 'notApplied', problem)))
    return this.#closed
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  #attachmentOf({ machine, identity, open, startMs = 0 }: AttachSettings<Opened>): Attachment {
    const { discover, handOverTimeoutMs = defaultHandOverTimeoutMs } = this.#settings
    // The working directory can change before a takeover.
    const dataDir = resolve(this.#settings.dataDir as string)
    this.sharedDataDir = dataDir
    return new Attachment({
      startedAt: this.#parts.wallClock(),
      startMs,
      features: machine.features?.status ?? null,
      handOverTimeoutMs: discover === undefined ? null : handOverTimeoutMs,
      later: (ms, action) => this.#parts.clock.after(ms, action),
      // Throws if the directory was deleted. Otherwise a takeover would bootstrap a new cluster.
      holders: () => this.#parts.holdersOf(dataDir),
      refusal: (report, { pid }) => {
        const holder = `the process that holds ${dataDir}`
        const problem = whyReleaseIsTooOld(holder, report.status.versions.release)
        if (problem !== null) return new KontikiError('OTHER_VERSION', 'notApplied', problem)
        const name = findDifferingSetting(identity, report.identity)
        return name === null ? null : lockedBy(dataDir, pid, `, whose setting ${name} differs`)
      },
      start: (expected, done) => {
        const attempt = { dataDir, signal: this.#closing.signal }
        const start = async () => this.#useLocalMember(await open(attempt, { identity, expected }))
        this.#starting = start().then(() => done(null), done)
      },
      reported: (report, holder) => {
        this.#report = report
        this.#silenceDetector.heard()
        this.#useLink(holder, report.status)
      },
      failed: (error) => this.#fail(error),
    })
  }

  #useLocalMember(own: Opened): void {
    assert(this.own === null, 'a handle starts the member only once')
    const { server } = own
    const link = server instanceof MemberThread ? server : this.#parts.linkTo(server)
    this.own = own
    for (const [name, forward] of this.#eventForwarders) server.on(name, forward)
    // Deferred, because the client may send a command while Raft is in the middle of a step.
    server.on('leader', () => queueMicrotask(() => this.#useLink(link, server.status())))
    server.on('error', (error) => this.#fail(error))
    server.on('closed', () => void this.close())
    this.#useLink(link, server.status())
    for (const use of this.#takeoverListeners.splice(0)) use(own)
  }

  /** Routes new requests over `link`, to the leader in the member's status. */
  #useLink(link: HostLink, { id, leaderId, addresses }: ServerStatus): void {
    this.#link = link
    if (this.id === '') this.#createClient(id)
    if (leaderId !== null && leaderId !== this.#leaderId) {
      this.#client.follow({ id: leaderId, address: addresses[leaderId] ?? '' })
      // Drop the addresses of former leaders, which may be gone. The member names the next one.
      this.#client.useServers([])
    }
    this.#leaderId = leaderId
  }

  #createClient(id: string): void {
    const { client, timeoutMs, codecs } = this.#settings
    const backoffMostMs = Math.max(retryMs, client?.backoffFirstMs ?? 0)
    this.id = id
    this.#client = new ClientCore({
      openChannel: channelsThrough(() => this.#link),
      ...this.#parts.client(),
      servers: [{ id, address: ownMember }],
      preferred: ownMember,
      onOverload: (text) => this.emit('warning', { code: 'OVERLOADED', text }),
      options: ownClientOptions({ backoffMostMs, ...client, ...(timeoutMs && { timeoutMs }) }),
    })
    this.#operations = new Operations(this.#client, codecsOf(codecs), true)
    this.#resolveBegin(null)
  }

  async #isReady(deadline: Deadline, missingVoterMs: number | undefined): Promise<boolean> {
    let close = (): void => {}
    const answered = new Promise<boolean>((answer) => {
      const events = { opened: () => answer(true), frame: () => {}, closed: () => answer(false) }
      const connection = sendRequest(this.#link, { kind: 'ready', missingVoterMs }, events)
      close = () => connection.close()
    })
    const forget = onAbort(this.#closing.signal, close)
    try {
      return await deadline.within(answered, `server ${this.id} is not ready`)
    } finally {
      forget()
      close()
    }
  }

  #fail(error: Error): void {
    if (this.#closed !== null) return
    const problem = `server ${this.id} has failed: ${error?.message}`
    this.#closed = this.#shutDown(new KontikiError('SERVER_FAILED', 'notApplied', problem))
    if (this.id === '') this.#resolveBegin(error)
    else {
      this.#client.fail('SERVER_FAILED', problem)
      this.emit('error', error)
    }
  }

  async #shutDown(reason: KontikiError): Promise<void> {
    this.#attachment?.close()
    this.#silenceDetector.stop()
    this.#closing.abort(reason)
    await this.#starting
    await this.own?.server.close()
    this.emit('closed', undefined)
  }
}
