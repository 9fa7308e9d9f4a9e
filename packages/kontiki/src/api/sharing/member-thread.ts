/** Runs a member in a worker thread, which executes serve-thread.ts. */
import threads, { type MessagePort, Worker } from 'node:worker_threads'
import { KontikiError } from '../../base/errors.ts'
import { OptionError, plainText } from '../../base/options.ts'
import type { ServerEvents } from '../../cluster/host/index.ts'
import type { HostLink, Sharing } from '../../cluster/worker-link/index.ts'
import type { Connection, ConnectionEvents } from '../../consensus/ports/index.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'
import { type Listener, onAbort } from '../calls/index.ts'
import { realClock, ServerEmitter, SilenceDetector, whyUnhealthy } from '../runtime/index.ts'
import {
  type CallAnswer,
  decodeError,
  type ErrorData,
  encodeError,
  frequentEvents,
  isCloneable,
  type MessageFromThread,
  type MessageToThread,
  onlyTaggedMessages,
  portConnection,
  postToProgram,
} from './thread-messages.ts'

/** The longest time that `callNow` blocks for an answer, in case the thread has crashed. */
const blockingCallTimeoutMs = 1000

const moduleThreadMark = 'kontiki: the thread of a member'

/** Fails a member whose module opens a store, which would otherwise start threads without end. */
export function refuseInMemberThread(): void {
  if (threads.workerData !== moduleThreadMark) return
  const remedy = 'export machines from a module of their own; in a bundle, make it a second entry'
  const error = new OptionError('thread', `must be a module that does not open a store: ${remedy}`)
  // The module may catch the error.
  postToProgram('failure', encodeError(error))
  throw error
}

function startFailure(module: URL, cause: unknown): Error {
  const remedy = `${module} and all preloads must run in a worker thread, or check isMainThread`
  const error = new OptionError('thread', `has failed to start (${plainText(cause)}): ${remedy}`)
  return Object.assign(error, { cause })
}

/** Starts a member in a worker thread that runs `file`. The signal aborts only the start. */
export async function openThread(
  file: URL,
  { signal, ...settings }: { readonly signal?: AbortSignal | undefined },
  sharing: Sharing,
  module?: URL,
): Promise<{ readonly server: MemberThread }> {
  signal?.throwIfAborted()
  for (const [name, value] of Object.entries(settings)) {
    if (isCloneable(value)) continue
    throw new OptionError(name, 'must be plain data, without functions, if thread is set')
  }
  const server = new MemberThread(file, module)
  const forget = onAbort(signal, () => void server.close())
  try {
    await server.open(settings, sharing)
    signal?.throwIfAborted()
    return { server }
  } catch (error) {
    await server.close()
    signal?.throwIfAborted()
    throw error
  } finally {
    forget()
  }
}

/** The handle of a member in a worker thread. `Call` names the functions that the thread offers. */
export class MemberThread<Call extends string = string> extends ServerEmitter implements HostLink {
  readonly pid: number = process.pid
  /** The server's address; empty until the server runs. */
  address = ''
  /** Plain data that the thread has sent at the end of its start. */
  initial: unknown
  /** Whether the thread has ended, or the program has begun to close its member. */
  isClosed = false
  /** The functions that settle the calls, by id. They get null if no answer will come. */
  readonly #pendingCalls = new Map<number, (answer: CallAnswer | null) => void>()
  #lastCallId = 0
  readonly #worker: Worker
  readonly #closed: Promise<void>
  /** The last status that was received. */
  #status!: ServerStatus
  readonly #silenceDetector = new SilenceDetector(realClock)
  #failure: Error | null = null
  #hasEnded = false

  /** `module` is the module of the program that the thread imports. */
  constructor(file: URL, module: URL | undefined) {
    super()
    // Only the program's modules need options such as --import. --input-type forbids any file.
    const inherits = module && !process.execArgv.some((one) => one.startsWith('--input-type'))
    const argv = process.argv.slice(2)
    const options = { name: 'kontiki', argv, workerData: module && moduleThreadMark }
    this.#worker = new Worker(file, inherits ? options : { ...options, execArgv: [] })
    const onCrash = (error: Error): void => {
      this.#failure ??= module && this.address === '' ? startFailure(module, error) : error
    }
    this.#worker.on('error', onCrash)
    this.#worker.on('message', onlyTaggedMessages(this.#receive.bind(this)))
    // After the exit, the thread's port and data directory are free.
    this.#closed = new Promise((exited) => this.#worker.on('exit', exited)).then((code) => {
      if (!this.#hasEnded) onCrash(new Error(`its thread ended with ${code}`))
      this.#silenceDetector.stop()
      this.#hasEnded = this.isClosed = true
      this.#status = { ...this.#status, role: 'stopped', leaderId: null }
      if (this.#failure !== null && this.address !== '') this.emit('error', this.#failure)
      this.emit('closed', undefined)
      for (const settle of this.#pendingCalls.values()) settle(null)
    })
  }

  async open(settings: { source?: unknown }, sharing: Sharing): Promise<void> {
    type Opened = [address: string, status: ServerStatus, initial: unknown]
    const opened = await this.call<Opened>('open' as Call, undefined, settings, sharing)
    this.address = opened[0]
    this.#onStatus(opened[1])
    this.initial = opened[2]
  }

  connect(events: ConnectionEvents): Connection {
    queueMicrotask(() => events.opened())
    return portConnection(this.#sendWithPort({}), events)
  }

  /** Calls a function of the thread. The signal rejects the call with its reason. */
  call<Result>(name: Call, signal?: AbortSignal, ...given: unknown[]): Promise<Result> {
    return new Promise((resolve, reject) => {
      const id = ++this.#lastCallId
      this.#worker.postMessage({ kontiki: { call: { name, given }, id } })
      // Deferred, so that a caller's own listener on the signal can report the abort first.
      const forget = onAbort(signal, () => void setImmediate(() => this.#abort(id)))
      this.#pendingCalls.set(id, (answer) => {
        this.#pendingCalls.delete(id)
        forget()
        if (answer === null) reject(signal?.aborted ? signal.reason : this.#closeReason())
        else if ('value' in answer) resolve(answer.value as Result)
        else reject(decodeError(answer.error))
      })
      if (this.#hasEnded) void this.#closed.then(() => this.#abort(id))
    })
  }

  /** Blocks until a function of the thread has returned. Null if the thread does not answer. */
  callNow<Result>(name: Call | 'status', ...given: unknown[]): Result | null {
    if (this.#hasEnded) return null
    const answered = new Int32Array(new SharedArrayBuffer(4))
    const port = this.#sendWithPort({ call: { name, given }, answered })
    Atomics.wait(answered, 0, 0, blockingCallTimeoutMs)
    const answer = threads.receiveMessageOnPort(port)?.message as CallAnswer | undefined
    port.close()
    if (answer !== undefined && 'error' in answer) throw decodeError(answer.error)
    return (answer?.value ?? null) as Result | null
  }

  status(): ServerStatus {
    const status = this.callNow<ServerStatus>('status')
    if (status !== null) this.#onStatus(status)
    return this.#status
  }

  /** Returns why the member cannot serve; null if it can. Unlike `status`, it never blocks. */
  problem(): string | null {
    if (!this.#silenceDetector.isSilent) return whyUnhealthy(this.#status)
    return `the thread of server ${this.#status.id} does not answer`
  }

  override on<Name extends keyof ServerEvents>(name: Name, listener: Listener<Name>): void {
    super.on(name, listener)
    if (frequentEvents.includes(name)) this.#callWithoutAnswer('forward', name, true)
  }

  override off<Name extends keyof ServerEvents>(name: Name, listener: Listener<Name>): void {
    super.off(name, listener)
    if (frequentEvents.includes(name)) this.#callWithoutAnswer('forward', name, this.has(name))
  }

  close(): Promise<void> {
    this.#callWithoutAnswer('close')
    return this.#closed
  }

  #receive([name, event]: MessageFromThread): void {
    if (name === 'answer') {
      const [id, answer] = event as [number, CallAnswer]
      this.#pendingCalls.get(id)?.(this.#failure === null ? answer : null)
    } else if (name === 'processWarning') {
      // Node rejects an `Error` of Jest's context.
      const { message, fields } = event as ErrorData
      const code = fields.code?.toString()
      process.emitWarning(message, { ...fields, code, type: String(fields.name) })
    } else if (name === 'failure') {
      this.#failure = decodeError(event as ErrorData)
      void this.close()
    } else if (name === 'closed') {
      this.#status = event as ServerStatus
      this.#hasEnded = true
      void this.#worker.terminate()
    } else if (name === 'status') this.#onStatus(event as ServerStatus)
    else this.emit(name, (name === 'error' ? decodeError(event as ErrorData) : event) as never)
  }

  #abort(id: number): void {
    this.#callWithoutAnswer('abort', id)
    this.#pendingCalls.get(id)?.(null)
  }

  #closeReason(): Error {
    return this.#failure ?? new KontikiError('CLOSED', 'unknown', 'the member was closed')
  }

  #onStatus(status: ServerStatus): void {
    if (this.#hasEnded) return
    this.#status = status
    this.#silenceDetector.heard()
  }

  #callWithoutAnswer(name: string, ...given: unknown[]): void {
    this.#sendWithPort({ call: { name, given } }).close()
  }

  #sendWithPort(message: MessageToThread): MessagePort {
    const { port1, port2 } = new threads.MessageChannel()
    if (this.#hasEnded) port2.close()
    else this.#worker.postMessage({ kontiki: { ...message, port: port2 } }, [port2])
    return port1
  }
}
