/** `TestCluster` with the properties and methods that it had in version 0.1. */
import type { CallOptions, Cancel, ClientCore, RequestResult } from 'kontiki/internal/client'
import type { ServerId } from 'kontiki/internal/raft'
import type { ByteMachine } from 'kontiki/internal/state-machine'
import * as sim from '../sim/index.ts'

type Options = sim.TestClusterOptions
type Failed = Exclude<RequestResult, { readonly error: null }>
type Done = (result: { readonly error: null; readonly json: string } | Failed) => void

interface Client extends ClientCore {
  /** @deprecated Use `call('status', …)`. */
  status(address: string, options: Omit<CallOptions, 'address'>, done: Done): Cancel
  /** @deprecated Use `call('admin', …)`. */
  admin(json: string, options: CallOptions, done: Done): Cancel
}

/** The receiver of a queued event. */
interface Target {
  happen(what: number, payload: unknown): void
}

/** The event queue. `next` removes an event without running it, and copies it to the fields. */
interface Queue {
  readonly time: number
  readonly nextTime: number
  readonly size: number
  target: Target | null
  what: number
  payload: unknown
  push(time: number, target: Target, what: number, payload: unknown): void
  next(): boolean
}

/** Servers and a client in simulated time. The caller runs them event by event. */
export class TestCluster extends sim.TestCluster {
  declare readonly client: Client
  /** @deprecated Use `now`, `at` and `step`. */
  readonly queue: Queue = this.#createQueue()

  constructor(options: Options) {
    super(options)
    const { client } = this
    client.status = (address, given, done) => client.call('status', {}, { ...given, address }, done)
    client.admin = (json, given, done) => client.call('admin', { json }, given, done)
  }

  #createQueue(): Queue {
    const cluster = this
    return {
      get time() {
        return cluster.now
      },
      get nextTime() {
        return cluster.eventQueue.nextTime
      },
      get size() {
        return cluster.eventQueue.size
      },
      target: null,
      what: 0,
      payload: null,
      push: (time, target, what, payload) => cluster.at(time, () => target.happen(what, payload)),
      next() {
        const event = cluster.eventQueue.pop()
        if (event === undefined) return false
        cluster.now = event.time
        this.target = cluster
        this.payload = event.action
        return true
      },
    }
  }

  /** @deprecated Use `options.raft`. */
  get raft(): Options['raft'] {
    return this.options.raft
  }

  /** @deprecated Use `options.service`. */
  get service(): Options['service'] {
    return this.options.service
  }

  /** @deprecated Use `options.snapshots`. */
  get snapshots(): Options['snapshots'] {
    return this.options.snapshots
  }

  /** @deprecated Use `options.makeMachine`. */
  makeMachine(id: ServerId): ByteMachine {
    return this.options.makeMachine(id)
  }

  /** @deprecated Runs `action`. Use `later`. */
  happen(_what: number, action: unknown): void {
    ;(action as () => void)()
  }
}
