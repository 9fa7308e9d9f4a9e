/** The test cluster with the members that it had in version 0.1. */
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

/** Servers and a client in simulated time, which their owner runs event by event. */
export class TestCluster extends sim.TestCluster {
  declare readonly client: Client

  constructor(options: Options) {
    super(options)
    const { client } = this
    client.status = (address, given, done) => client.call('status', {}, { ...given, address }, done)
    client.admin = (json, given, done) => client.call('admin', { json }, given, done)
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
