/**
 * An instance that shares the network and the secret of the simulated cluster, but must never be a
 * member: an instance of another environment, or one on a copied directory. Raft's checkers
 * ignore it.
 */

import { ownClientOptions } from 'kontiki/internal/api/calls/index.js'
import type { Random } from 'kontiki/internal/base/random.js'
import { noAddress } from 'kontiki/internal/base/server-address.js'
import type { HostParts, HostPlan, ServerEvents } from 'kontiki/internal/cluster/host/index.js'
import { channelsOver } from 'kontiki/internal/consensus/client/index.js'
import type { ServerId } from 'kontiki/internal/consensus/raft/index.js'
import { memberMachine } from 'kontiki/internal/store/open-store/index.js'
import { type GivenParts, SimHost } from '../hosts/sim-host.ts'
import type { HostWorld } from '../hosts/world.ts'
import type { ClusterProcess } from '../time/process.ts'

interface ForeignInstanceSettings {
  readonly id: ServerId
  /** The instance's host name in the simulated network. */
  readonly name: string
  readonly size: number
  readonly dnsName: string
  /** Resolves the DNS name. Null for an instance without `discover`, which runs alone. */
  readonly lookUp: (() => readonly string[] | Error) | null
}

export class ForeignInstance extends SimHost {
  /** Whether the instance has ever led a cluster. */
  hasLed = false
  /** Whether the instance has reported that its directory is a copy. */
  hasWithdrawn = false
  readonly #world: HostWorld
  readonly #settings: ForeignInstanceSettings

  constructor(world: HostWorld, settings: ForeignInstanceSettings) {
    const { id, name, lookUp } = settings
    super(world, id, world.random.fork(name), { disk: world.options.disk, clockDriftMax: 0, name })
    if (lookUp === null) this.address = noAddress
    this.#world = world
    this.#settings = settings
  }

  protected prepare(process: ClusterProcess, random: Random): GivenParts {
    const { size, dnsName, lookUp } = this.#settings
    const { raft, service, snapshots, segmentBytes, reserveBytes } = this.#world.options
    const plan: HostPlan = {
      ...{ id: this.id, start: lookUp ? 'discover' : 'alone', clusterId: '', rebuild: false },
      ...{ machine: memberMachine(), client: ownClientOptions() },
      ...{ raft, service, snapshots, segmentBytes, reserveBytes },
    }
    const discovery: HostParts['discovery'] = lookUp && {
      size,
      replaceAfterMs: 3000,
      lookUp: (done) => process.after(random.pick([1, 10, 500]), () => done(lookUp())),
      names: () => ({ clusterName: '', dnsName }),
      openChannel: channelsOver(this.#world.connections.dialer(process)),
    }
    const data = this.openData(process, plan, random)
    return { plan, data, discovery, servers: new Map([[this.id, this.address]]), emit: this.#emit }
  }

  protected override failed(error: Error): void {
    if ((error as { code?: string }).code === 'DIRECTORY_COPIED') this.hasWithdrawn = true
    else this.#world.fail('one cluster', `${this.name} stops: ${error.message}`)
  }

  readonly #emit: HostParts['emit'] = (name, event) => {
    if (name === 'role') this.hasLed ||= (event as ServerEvents['role']).role === 'leader'
    if (name !== 'warning') return
    const { code, text } = event as ServerEvents['warning']
    this.hasWithdrawn ||= code === 'DIRECTORY_COPIED'
    this.#world.tell(`${this.name} warns: ${code} ${text}`)
  }
}
