/** A simulated worker, and the socket through which it reaches the holder of its directory. */
import type { Random } from 'kontiki/internal/base/random.js'
import { ClientCore } from 'kontiki/internal/client'
import { ownClientOptions } from 'kontiki/internal/library'
import {
  Attachment,
  channelsThrough,
  connectInProcess,
  type HostLink,
  type Later,
  ownMember,
} from 'kontiki/internal/link'
import type { Listener } from 'kontiki/internal/ports'
import type { Milliseconds } from 'kontiki/internal/raft'
import type { Features } from 'kontiki/internal/state-machine'
import { decodeStoreResult, encodeStoreRequest } from 'kontiki/internal/store'
import type { HostWorld } from '../hosts/world.ts'
import { ClusterProcess } from '../time/process.ts'

/** Returns the timers of a process. */
export function laterIn(process: ClusterProcess): Later {
  return (delayMs, callback) => {
    let isWanted = true
    process.after(delayMs, () => isWanted && callback())
    return () => {
      isWanted = false
    }
  }
}

/** Returns a link to a holder. Like a local socket, it loses nothing while the holder lives. */
export function socketOf(world: HostWorld, holder: ClusterProcess, accept: Listener): HostLink {
  const acceptInHolder: Listener = (connection) => {
    const handlers = accept(connection)
    return {
      frame: (bytes) => holder.after(0, () => handlers.frame(bytes)),
      closed: (error) => holder.after(0, () => handlers.closed(error)),
    }
  }
  const defer = (callback: () => void): void => world.later(0.05, callback)
  return { pid: 0, connect: (events) => connectInProcess(acceptInHolder, events, defer) }
}

/** What a worker needs from its host. */
export interface WorkerPlace {
  readonly id: string
  /** The link to the present or last holder. */
  link(): HostLink
  /** Starts the member in the worker's process. Returns false if another process runs it. */
  start(worker: SimWorker, expected: Features | null): boolean
}

export class SimWorker {
  readonly version: number
  /** When the worker sent its latest request that was answered. */
  answeredFrom: Milliseconds = -1
  isLeaving = false
  readonly #world: HostWorld
  readonly #process: ClusterProcess
  readonly #attachment: Attachment
  readonly #client: ClientCore

  /** `known` is null for a worker of a release that reports no features. */
  constructor(
    world: HostWorld,
    place: WorkerPlace,
    program: { readonly version: number; readonly known: Features | null },
    random: Random,
  ) {
    const { version, known } = program
    this.version = version
    this.#world = world
    this.#process = new ClusterProcess(world, `a worker of ${place.id}`, 1)
    this.#attachment = new Attachment({
      startedAt: 1 + world.now,
      features: known && { known, active: null },
      handOverTimeoutMs: 20_000,
      later: laterIn(this.#process),
      holders: () => [place.link()],
      refusal: () => null,
      start: (expected, done) => {
        done(place.start(this, expected) ? null : Object.assign(new Error(), { code: 'LOCKED' }))
      },
      reported: () => {},
      failed: () => world.fail('liveness', `a worker of ${place.id} finds no holder`),
    })
    this.#client = new ClientCore({
      openChannel: channelsThrough(() => place.link()),
      clock: this.#process,
      random,
      servers: [{ id: place.id, address: ownMember }],
      options: ownClientOptions({ backoffMostMs: 100, timeoutMs: 10_000 }),
    })
    this.#attachment.begin()
    this.#work(random)
  }

  get state(): Attachment['state'] {
    return this.#attachment.state
  }

  /** Closes as after SIGTERM. The caller closes a member that the worker has started meanwhile. */
  leave(done: () => void): void {
    this.isLeaving = true
    this.#client.close(() => this.#attachment.leave(done))
  }

  kill(): void {
    this.#attachment.close()
    this.#client.fail('CLOSED', 'the worker was killed')
    this.#process.isGone = true
  }

  /** Grants leases with new ids. The store would refuse a grant that is applied a second time. */
  #work(random: Random): void {
    if (this.isLeaving) return
    const world = this.#world
    const [askedAt, leaseId] = [world.now, BigInt(random.uint32()) * 2n ** 20n + 1n]
    const grant = encodeStoreRequest({ kind: 'grantLease', leaseId, ttlSeconds: 3600 })
    this.#client.request(grant, {}, (result) => {
      if (result.error === null) this.answeredFrom = askedAt
      if (result.error === null && decodeStoreResult(result.response)?.kind === 'error') {
        world.fail('exactly once', `the command of ${this.#process.host} was applied twice`)
      }
      this.#process.after(random.between(10, 3000), () => this.#work(random))
    })
  }
}
