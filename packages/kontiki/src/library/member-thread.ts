/** Runs a member in a worker thread, which executes serve-thread.ts. */
import { MessageChannel, type MessagePort, receiveMessageOnPort, Worker } from 'node:worker_threads'
import { OptionError } from '../base/options.ts'
import { KontikiError } from '../client/index.ts'
import type { HostLink, Sharing } from '../link/index.ts'
import type { Connection, ConnectionEvents } from '../ports/index.ts'
import type { ServerStatus } from '../replica/index.ts'
import { realClock } from './clock.ts'
import { whyUnhealthy } from './readiness.ts'
import { type Listener, ServerEmitter, type ServerEvents } from './server-events.ts'
import { onAbort } from './signals.ts'
import { SilenceDetector } from './silence.ts'
import {
  type CallAnswer,
  decodeError,
  type ErrorData,
  frequentEvents,
  type MessageFromThread,
  type MessageToThread,
  onlyTaggedMessages,
  portConnection,
} from './thread-messages.ts'

/** The longest time that `callNow` blocks for an answer, in case the thread has crashed. */
const blockingCallTimeoutMs = 1000

/** Starts a member in a worker thread that runs `file`. The signal aborts only the start. */
export async function openThread(
  file: URL,
  { signal, ...settings }: { readonly signal?: AbortSignal | undefined },
  sharing: Sharing,
): Promise<{ readonly server: MemberThread }> {
  signal?.throwIfAborted()
  for (const [name, value] of Object.entries(settings)) {
    try {
      structuredClone(value)
    } catch {
      throw new OptionError(name, 'must be plain data, without functions, if thread is true')
    }
  }
  const server = new MemberThread(file)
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
  readonly #worker: Worker
  readonly #closed: Promise<void>
  /** The last status that was received. */
  #status!: ServerStatus
  readonly #silenceDetector = new SilenceDetector(realClock)
  #failure: Error | null = null
  #isClosed = false

  constructor(file: URL) {
    super()
    // Pass no Node options: --import and --input-type are meant for the program's own entry file.
    this.#worker = new Worker(file, { name: 'kontiki', execArgv: [] })
    this.#worker.on('error', (error) => {
      this.#failure ??= error
    })
    const receive = ([name, event]: MessageFromThread): void => {
      if (name === 'processWarning') process.emitWarning(decodeError(event as ErrorData))
      else if (name === 'status') this.#onStatus(event as ServerStatus)
      else if (name === 'error') this.emit(name, decodeError(event as ErrorData))
      else if (name !== 'closed') this.emit(name, event as never)
      else {
        this.#status = event as ServerStatus
        this.#isClosed = true
        void this.#worker.terminate()
      }
    }
    this.#worker.on('message', onlyTaggedMessages(receive))
    // After the exit, the thread's port and data directory are free.
    this.#closed = new Promise((exited) => this.#worker.on('exit', exited)).then((code) => {
      const hasCrashed = !this.#isClosed
      this.#silenceDetector.stop()
      this.#isClosed = true
      this.#status = { ...this.#status, role: 'stopped', leaderId: null }
      if (hasCrashed) this.#failure ??= new Error(`its thread ended with ${code}`)
      if (this.#failure !== null && this.address !== '') this.emit('error', this.#failure)
      this.emit('closed', undefined)
    })
  }

  async open(settings: object, sharing: Sharing): Promise<void> {
    const opened = await this.call<[string, ServerStatus]>('open', undefined, settings, sharing)
    this.address = opened[0]
    this.#onStatus(opened[1])
  }

  connect(events: ConnectionEvents): Connection {
    queueMicrotask(() => events.opened())
    return portConnection(this.#send({}), events)
  }

  /** Calls a function of the thread. The signal rejects the call with its reason. */
  call<Result>(name: Call | 'open', signal?: AbortSignal, ...given: unknown[]): Promise<Result> {
    return new Promise((resolve, reject) => {
      const port = this.#send({ call: { name, given } })
      const forget = onAbort(signal, () => port.close())
      const ended = async (): Promise<void> => {
        if (signal?.aborted) return reject(signal.reason)
        await this.#closed
        reject(this.#failure ?? new KontikiError('CLOSED', 'unknown', 'the member was closed'))
      }
      port.on('close', forget).on('close', ended)
      port.on('message', (answer: CallAnswer) => {
        port.off('close', ended).close()
        if ('value' in answer) resolve(answer.value as Result)
        else reject(decodeError(answer.error))
      })
    })
  }

  /** Blocks until a function of the thread has returned. Null if the thread does not answer. */
  callNow<Result>(name: Call | 'status', ...given: unknown[]): Result | null {
    if (this.#isClosed) return null
    const answered = new Int32Array(new SharedArrayBuffer(4))
    const port = this.#send({ call: { name, given }, answered })
    Atomics.wait(answered, 0, 0, blockingCallTimeoutMs)
    const answer = receiveMessageOnPort(port)?.message as CallAnswer | undefined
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

  #onStatus(status: ServerStatus): void {
    if (this.#isClosed) return
    this.#status = status
    this.#silenceDetector.heard()
  }

  #callWithoutAnswer(name: string, ...given: unknown[]): void {
    this.#send({ call: { name, given } }).close()
  }

  #send(message: Omit<MessageToThread, 'port'>): MessagePort {
    const { port1, port2 } = new MessageChannel()
    if (this.#isClosed) port2.close()
    else this.#worker.postMessage({ kontiki: { ...message, port: port2 } }, [port2])
    return port1
  }
}
