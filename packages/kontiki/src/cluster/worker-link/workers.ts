/** The holder's side of a link: serves the workers, threads and calls that use its member. */

import { assert } from '../../base/assert.ts'
import type { Cancel, OpenChannel } from '../../consensus/client/index.ts'
import type { Connection, ConnectionHandlers, Listener } from '../../consensus/ports/index.ts'
import {
  type ClientReplica,
  clientListener,
  type ServerStatus,
} from '../../consensus/replica/index.ts'
import {
  canRun,
  commonStatus,
  type FeatureStatus,
  type Features,
  type Runner,
} from '../../consensus/state-machine/index.ts'
import { decodeFromClient, encodeClientMessage } from '../../consensus/wire/index.ts'
import {
  type AttachRequest,
  encodeFrame,
  type LeaveRequest,
  parseFrame,
  type SharedIdentity,
  type WorkerRequest,
} from './frames.ts'
import type { StartTimer } from './host-link.ts'
import { sendState } from './state-copies.ts'

/** The part of a `Host` that the workers use. */
export interface SharedHost {
  readonly address: string
  readonly member: ClientReplica & { status(): ServerStatus }
  /** Connects to the other members, with the rights of this member. */
  readonly elsewhere: OpenChannel
  ready(
    timeoutMs: number,
    done: (result: { readonly error: Error | null }) => void,
    missingVoterMs?: number,
  ): Cancel
}

/** The settings for sharing a member with workers. Plain data, so it can be sent to a thread. */
export interface Sharing {
  readonly identity: SharedIdentity
  /** After a takeover: the features that all workers of the previous holder have. */
  readonly expected?: Features | null
}

interface WorkersParts extends Sharing {
  readonly later: StartTimer
  /** The member's state machine, of which workers can get copies. */
  readonly machine?: Runner
}

const reportEveryMs = 1000

/** For this long after a takeover, the previous holder's workers still limit the features. */
const reattachGraceMs = 5000

export class Workers {
  readonly #host: SharedHost
  readonly #parts: WorkersParts
  readonly #attachedWorkers = new Map<Connection, AttachRequest>()
  /** The features of workers that are expected to attach, each with its timer's cancel function. */
  readonly #expectedWorkers = new Map<Features, () => void>()
  readonly #connections = new Set<Connection>()
  #cancelReport = (): void => {}
  /** `closing`: the member has handed over or kept its vote. `released`: the lock is released. */
  #state: 'open' | 'closing' | 'released' = 'open'

  constructor(host: SharedHost, parts: WorkersParts) {
    this.#host = host
    this.#parts = parts
    this.#expectWorker(parts.expected)
  }

  /** Whether another process will take over when this server closes. */
  get hasSuccessor(): boolean {
    return this.#successors(this.#host.member.status().features).length > 0
  }

  /** Reduces the features of the member to those that all of its workers have. */
  limit(own: FeatureStatus): FeatureStatus {
    const programs = this.#successorFeatures(own)
    return programs.length === 0 ? own : commonStatus(own, programs)
  }

  readonly accept: Listener = (connection) => {
    let handlers: Partial<ConnectionHandlers> | null = null
    if (this.#state === 'released') connection.close()
    this.#connections.add(connection)
    return {
      frame: (bytes) => {
        if (handlers === null) handlers = this.#handleRequest(connection, parseFrame(bytes))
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
    if (this.#attachedWorkers.size === 0 || this.#state !== 'open') return
    this.#cancelReport = this.#parts.later(reportEveryMs, () => this.report())
    const { address, member } = this.#host
    const status = member.status()
    const successors = this.#successors(status.features)
    const common = {
      identity: this.#parts.identity,
      address,
      status,
      sendsStates: this.#parts.machine !== undefined,
      successors: successors.length,
      workerFeatures: status.features && commonFeatures(this.#successorFeatures(status.features)),
    }
    for (const [connection, worker] of this.#attachedWorkers) {
      const isSuccessor = successors.includes(worker)
      const rank = isSuccessor ? successors.indexOf(worker) : successors.length
      connection.send(encodeFrame({ ...common, rank, isSuccessor }))
    }
  }

  /**
   * Stops the status reports when the member closes. The member may have kept its vote for a
   * successor, so no worker may leave now: a closing worker must take over, and hand the vote over.
   */
  close(): void {
    assert(this.#state === 'open', 'the member of the workers closes once')
    this.#state = 'closing'
    this.#cancelReport()
  }

  /** Ends all connections. Call it when the directory is free, because a worker then takes over. */
  release(): void {
    this.#state = 'released'
    for (const cancel of [this.#cancelReport, ...this.#expectedWorkers.values()]) cancel()
    for (const connection of this.#connections) connection.close()
  }

  /** Returns the workers that are willing and able to take over, the newest first. */
  #successors(own: FeatureStatus | null): AttachRequest[] {
    const able = [...this.#attachedWorkers.values()].filter(({ startedAt, features }) => {
      return startedAt > 0 && (!own || !features || canRun(features.known, own))
    })
    return able.sort((one, other) => other.startedAt - one.startedAt)
  }

  /** Returns the features of each program that may take over. */
  #successorFeatures(own: FeatureStatus): FeatureStatus[] {
    const having = (known: Features): FeatureStatus => ({ ...own, known })
    const attached = this.#successors(own).flatMap(({ features }) => features ?? [])
    const expected = [...this.#expectedWorkers.keys()].filter((known) => canRun(known, own))
    return [...attached, ...expected.map(having)]
  }

  #expectWorker(features: Features | null = null): void {
    if (features === null) return
    const forget = (): void => void this.#expectedWorkers.delete(features)
    this.#expectedWorkers.set(features, this.#parts.later(reattachGraceMs, forget))
  }

  #handleRequest(connection: Connection, request: WorkerRequest): Partial<ConnectionHandlers> {
    if (request.kind === 'channel') return this.#relayChannel(connection, request.address)
    if (request.kind === 'state') {
      const { machine } = this.#parts
      return sendState(
        connection,
        request.machine ? machine?.additionalMachines().get(request.machine) : machine,
      )
    }
    if (request.kind === 'ready') {
      const respond = ({ error }: { readonly error: Error | null }) => {
        if (error !== null) return connection.close()
        // Send a new status first, so that the worker does not derive its health from an old one.
        this.report()
        connection.send(encodeFrame(true))
      }
      const waiting = this.#host.ready(Infinity, respond, request.missingVoterMs)
      return { closed: () => waiting.cancel() }
    }
    this.#attachedWorkers.set(connection, request)
    this.#expectWorker(request.expected)
    this.report()
    return {
      frame: (bytes) => {
        if (parseFrame<LeaveRequest>(bytes).kind !== 'leave') return
        this.#attachedWorkers.set(connection, { ...request, startedAt: 0 })
        this.report()
      },
      closed: () => this.#attachedWorkers.delete(connection) && this.report(),
    }
  }

  /** Relays a worker's client messages. The worker owns its sessions, which survive a takeover. */
  #relayChannel(connection: Connection, address: string | null): ConnectionHandlers {
    if (address === null || address === this.#host.address) {
      connection.send(encodeFrame(true))
      return clientListener(() => this.#host.member)(connection)
    }
    // If a buffer is full, the connection is closed. The client then reconnects and retries.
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

/**
 * Returns the features that all programs have; null if the list is empty. Any worker may have to
 * take over, so the cluster must not activate a feature that a worker lacks.
 */
function commonFeatures([first, ...others]: readonly FeatureStatus[]): Features | null {
  return first === undefined ? null : commonStatus(first, others).known
}
