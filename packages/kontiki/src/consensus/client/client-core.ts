/**
 * The core of a client (§6.2 to §6.4): it finds the leader, keeps a session, sends lost requests
 * again, and reports the outcome of every operation. It uses only ports, so the simulator runs the
 * same code. This file starts and ends operations; sending.ts sends them.
 */
import { noBytes } from '../../base/bytes.ts'
import { KontikiError, type KontikiErrorCode, type Outcome } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../ports/index.ts'
import type { Milliseconds } from '../raft/index.ts'
import {
  type ClientMethod,
  type Consistency,
  clientMethods,
  type LeaderHint,
  type RequestFields,
} from '../wire/index.ts'
import type { OpenChannel } from './channel.ts'
import { failureText } from './errors.ts'
import type { GivenServer } from './leader-search.ts'
import {
  ClientOperation,
  type Done,
  type OperationOwner,
  type ResultOf,
  type Submit,
} from './operation.ts'
import { type ClientOptions, checkTime } from './options.ts'
import { OperationSender } from './sending.ts'
import { TimerWheel } from './timer-wheel.ts'
import type { Trace } from './trace.ts'

export interface ClientParts {
  readonly openChannel: OpenChannel
  /** The clock. No other client may share it, because it has only one alarm. */
  readonly clock: Clock
  readonly random: Random
  readonly servers: readonly GivenServer[]
  readonly options: ClientOptions
  /** The address of the server that is asked first, and that answers stale queries. */
  readonly preferred?: string | null
  readonly trace?: Trace | null
  /** Whether an open channel can lose messages. A late query is then resent like a command. */
  readonly losesMessages?: boolean
  /** Called when a server has no room for a watch. The client then tries again. */
  readonly onWatchRefused?: () => void
  /** Receives a warning, every ten seconds at most, while an overload makes commands time out. */
  readonly onOverload?: (text: string) => void
}

interface OperationOptions {
  /** Timeout of this operation. Default: the client's. Infinity: no timeout. */
  readonly timeoutMs?: Milliseconds
}

export interface RequestOptions extends OperationOptions {
  /**
   * Sends the command in a session. Default: true. Without a session, the outcome is unknown if the
   * response is lost.
   */
  readonly session?: boolean
  /** @internal Sends the command ahead of those that wait for the congestion window. */
  readonly isUrgent?: boolean
  /** @internal The command's cost follows from its size, so many may be in flight at first. */
  readonly isCheap?: boolean
  /** @internal The caller has a signal, and so may give up before the timeout. */
  readonly hasSignal?: boolean
}

interface QueryOptions extends OperationOptions {
  readonly consistency?: Consistency
}

export interface CallOptions extends OperationOptions {
  /** The address of the server to ask. Default: the leader, or any server if each can answer. */
  readonly address?: string
}

/** Aborts an operation. */
export type Cancel = Pick<ClientOperation, 'cancel'>

/** The error codes that come from a server's response, not from the client itself. */
const serverReportedCodes: readonly KontikiErrorCode[] = ['REFUSED', 'COMMAND_FAILED', 'TOO_LARGE']

/** A refusal for lack of space counts for this long, which exceeds the pause between attempts. */
const spaceRefusalAgeMsMax = 3000

const overloadWarningEveryMs = 10_000

const overloadCause = 'the cluster is overloaded, and earlier commands were still waiting'
const overloadWarning =
  'commands time out before they are sent, because they arrive faster than the members can ' +
  'replicate and apply them: make fewer calls, or make the commands cheaper or smaller'

export class ClientCore implements OperationOwner {
  readonly #clock: Clock
  readonly #options: ClientOptions
  readonly #trace: Trace | null
  readonly #wheel: TimerWheel
  readonly #sender: OperationSender
  readonly #onOverload: ClientParts['onOverload']
  #nextOverloadWarningAt: Milliseconds = Number.NEGATIVE_INFINITY
  /** Why the client is closing; null while it accepts operations. */
  #closeReason: { readonly code: KontikiErrorCode; readonly problem: string } | null = null
  #lastOperationNumber = 0
  /** The number and total size of pending operations, without watches and internal ones. */
  #outstanding = 0
  #outstandingBytes = 0
  #closeCallbacks: (() => void)[] | null = []

  constructor(parts: ClientParts) {
    this.#clock = parts.clock
    this.#options = parts.options
    this.#trace = parts.trace ?? null
    this.#onOverload = parts.onOverload
    this.#wheel = new TimerWheel(parts.clock)
    this.#sender = new OperationSender({
      ...parts,
      preferred: parts.preferred ?? null,
      trace: this.#trace,
      wheel: this.#wheel,
      submit: this.#submit,
      succeed: (operation, result) => {
        // After a success, clear the servers' old errors, so that later messages do not list them.
        if (operation.onlyServer === null) {
          for (const server of this.#sender.servers) server.lastProblem = null
        }
        this.#finish(operation, result)
      },
      fail: (...failure) => this.#fail(...failure),
      failWithError: (operation, error) => this.#finish(operation, { error }),
    })
  }

  /** The number of pending operations, without watches and the client's internal operations. */
  get outstanding(): number {
    return this.#outstanding
  }

  /** @internal The reason with which a server has just refused a write for lack of disk space. */
  get spaceRefusal(): string | null {
    return this.#spaceRefusalAt(this.#clock.now())
  }

  /** Returns the reason of a refusal from shortly before this time, or from later. */
  #spaceRefusalAt(time: Milliseconds): string | null {
    const since = time - spaceRefusalAgeMsMax
    const refusals = this.#sender.servers.flatMap((link) => link.spaceRefusal ?? [])
    return refusals.find(({ at }) => at > since)?.text ?? null
  }

  /** @internal The address of the presumed leader; null if it is not connected. */
  get connectedLeader(): string | null {
    return this.#sender.isConnected ? this.#sender.presumedLeader.address : null
  }

  /**
   * Sends further operations to a new leader. The former leader may be about to stop, which would
   * leave commands with an unknown outcome.
   */
  follow(leader: LeaderHint): void {
    if (this.#closeReason === null) this.#sender.follow(leader)
  }

  /** @internal Gives up the session, whose id can belong to another client in a new cluster. */
  expireSession(): void {
    this.#sender.expireSession()
  }

  /** Sets the current addresses of the servers, in addition to the configured ones. */
  useServers(addresses: readonly string[]): void {
    this.#sender.useServers(addresses)
  }

  /** Proposes a command. `done` is called once, never during this call. */
  request(command: Uint8Array, options: RequestOptions, done: Done): Cancel {
    const { timeoutMs = this.#options.timeoutMs, session = true } = options
    const operation = this.#create(
      'command',
      command,
      null,
      'linearizable',
      session,
      timeoutMs,
      done,
    )
    operation.isUrgent = options.isUrgent === true
    operation.isCheap = options.isCheap === true
    operation.hasSignal = options.hasSignal === true
    return this.#begin(operation)
  }

  /** Sends a query, by default a linearizable one. Any server can answer a stale one. */
  query(query: Uint8Array, options: QueryOptions, done: Done): Cancel {
    const { timeoutMs = this.#options.timeoutMs, consistency = 'linearizable' } = options
    const operation = this.#create('query', query, null, consistency, false, timeoutMs, done)
    return this.#begin(operation)
  }

  /** Sends any other request of the table in wire/client-methods.ts. */
  call<M extends ClientMethod>(
    method: M,
    fields: RequestFields<M>,
    options: CallOptions,
    done: Done<M>,
  ): Cancel {
    const { timeoutMs = this.#options.timeoutMs, address } = options
    const consistency = clientMethods[method].answeredBy === 'server' ? 'stale' : 'linearizable'
    const operation = this.#create(method, noBytes, fields, consistency, false, timeoutMs, done)
    if (address !== undefined) operation.onlyServer = this.#sender.serverAt(address)
    return this.#begin(operation)
  }

  /**
   * Closes the client. Pending operations fail with `CLOSED`. If a server is connected, the client
   * closes its session there. Then it calls `done`, never during this call.
   */
  close(done: () => void = () => {}, why = 'the client was closed'): void {
    this.#close(done, 'CLOSED', why, true)
  }

  /** Closes the client because of an error, without closing the session at the servers. */
  fail(code: KontikiErrorCode, problem: string): void {
    this.#close(() => {}, code, problem, false)
  }

  #close(done: () => void, code: KontikiErrorCode, problem: string, closesSession: boolean): void {
    if (this.#closeCallbacks === null) {
      this.#clock.soon(done)
      return
    }
    this.#closeCallbacks.push(done)
    if (this.#closeReason !== null) return
    this.#closeReason = { code, problem }
    if (closesSession) this.#sender.commands.flush()
    const session = this.#sender.takeSession()
    for (const operation of this.#sender.all()) {
      if (!operation.isSettled) this.#fail(operation, code, problem)
    }
    if (session === null || !closesSession || !this.#sender.isConnected) this.#shutDown()
    else this.#submit('closeSession', session, this.#options.closeTimeoutMs, () => this.#shutDown())
  }

  operationRings(operation: ClientOperation): void {
    const now = this.#clock.now()
    if (now >= operation.deadline) this.#timeOut(operation, now)
    else if (now >= operation.nextCheckAt) this.#sender.handleTimer(operation)
    else this.#sender.setTimer(operation)
  }

  #timeOut(operation: ClientOperation, now: Milliseconds): void {
    const { kind, outcome, startedAt, deadline, title } = operation
    const problem = `${title} was not answered within ${Math.round(deadline - startedAt)} ms`
    const isWrite = kind === 'command' || kind === 'register'
    const spaceRefusal = isWrite ? this.#spaceRefusalAt(startedAt) : null
    if (spaceRefusal !== null) {
      // `DISK_FULL` invites a repetition, which is wrong if the command may still commit.
      const code = kind === 'command' && outcome === 'notApplied' ? 'DISK_FULL' : 'TIMEOUT'
      this.#fail(operation, code, `${problem}: ${spaceRefusal}`)
    } else if (this.#sender.commands.giveUp(operation, now)) {
      this.#fail(operation, 'TIMEOUT', `${problem}: ${overloadCause}`)
      this.#warnOfOverload(now)
    } else this.#fail(operation, 'TIMEOUT', problem)
  }

  #warnOfOverload(now: Milliseconds): void {
    if (now < this.#nextOverloadWarningAt) return
    this.#nextOverloadWarningAt = now + overloadWarningEveryMs
    this.#onOverload?.(overloadWarning)
  }

  abort(operation: ClientOperation): void {
    if (operation.isSettled) return
    const now = this.#clock.now()
    const isOverloaded = this.#sender.commands.giveUp(operation, now)
    this.#fail(operation, 'ABORTED', `${operation.title} was aborted`)
    if (isOverloaded) this.#warnOfOverload(now)
  }

  #create(
    kind: ClientMethod,
    payload: Uint8Array,
    fields: RequestFields<ClientMethod> | null,
    consistency: Consistency,
    needsSession: boolean,
    timeoutMs: Milliseconds,
    done: Done<never>,
  ): ClientOperation {
    // Validate now: the timer wheel would throw only later. A timeout of 0 expires at once.
    if (timeoutMs !== 0) checkTime('timeoutMs', timeoutMs)
    const now = this.#clock.now()
    const number = ++this.#lastOperationNumber
    const deadline = now + timeoutMs
    return new ClientOperation(
      this,
      number,
      kind,
      payload,
      fields,
      consistency,
      needsSession,
      now,
      deadline,
      done,
    )
  }

  #begin(operation: ClientOperation): ClientOperation {
    const bytes = operation.length
    const { outstandingMax, outstandingBytesMax, requestBytesMax } = this.#options
    const ending = this.#closeReason
    if (ending !== null) return this.#refuse(operation, ending.code, ending.problem)
    if (bytes > requestBytesMax) {
      const { title } = operation
      const problem = `${title} has ${bytes} bytes, over requestBytesMax (${requestBytesMax})`
      return this.#refuse(operation, 'TOO_LARGE', problem)
    }
    if (operation.kind === 'watch') {
      // The servers limit the watches. Counted here, they would take the places of other calls.
      this.#sender.begin(operation)
      return operation
    }
    if (this.#outstanding >= outstandingMax) {
      const problem = `${outstandingMax} operations wait already (outstandingMax)`
      return this.#refuse(operation, 'OVERLOADED', problem)
    }
    if (this.#outstandingBytes + bytes > outstandingBytesMax) {
      const problem = `${this.#outstandingBytes} bytes wait already (outstandingBytesMax)`
      return this.#refuse(operation, 'OVERLOADED', problem)
    }
    operation.countsTowardLimit = true
    this.#outstanding += 1
    this.#outstandingBytes += bytes
    this.#sender.begin(operation)
    return operation
  }

  #refuse(operation: ClientOperation, code: KontikiErrorCode, problem: string): ClientOperation {
    this.#clock.soon(() => {
      if (operation.isSettled) return
      // The message omits the servers' refusals, because this operation was never sent.
      this.#finish(operation, { error: new KontikiError(code, 'notApplied', problem) })
    })
    return operation
  }

  readonly #submit: Submit = (kind, session, timeoutMs, done) => {
    const fields = session === null ? {} : { clientId: session.clientId }
    const operation = this.#create(kind, noBytes, fields, 'linearizable', false, timeoutMs, done)
    operation.session = session
    this.#sender.begin(operation)
    return operation
  }

  #fail(
    operation: ClientOperation,
    code: KontikiErrorCode,
    problem: string,
    outcome: Outcome = operation.outcome,
    reason?: string,
  ): void {
    // If a server reported this error, do not list the earlier problems of other servers.
    const servers = serverReportedCodes.includes(code) ? [] : this.#sender.servers
    const text = failureText(problem, operation, outcome, servers)
    const error = new KontikiError(code, outcome, text)
    this.#finish(operation, {
      error: reason === undefined ? error : Object.assign(error, { reason }),
    })
  }

  #finish(operation: ClientOperation, result: ResultOf<ClientMethod>): void {
    operation.isSettled = true
    this.#wheel.unset(operation)
    if (operation.countsTowardLimit) {
      this.#outstanding -= 1
      this.#outstandingBytes -= operation.length
    }
    this.#trace?.({
      kind: 'settled',
      operation: operation.number,
      what: operation.kind,
      attempts: operation.attempts,
      error: result.error?.code ?? null,
    })
    // Closing ends the connections, which frees all watches at once.
    if (this.#closeReason === null) this.#sender.cancelIfWatch(operation)
    this.#sender.forget(operation)
    operation.settle(result)
  }

  #shutDown(): void {
    this.#sender.stop()
    this.#wheel.stop()
    const waiting = this.#closeCallbacks ?? []
    this.#closeCallbacks = null
    for (const done of waiting) this.#clock.soon(done)
  }
}
