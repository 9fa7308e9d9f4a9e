/**
 * Checks the decisions of discovery: no instance bootstraps a second cluster after its look-up has
 * found the first, and no healthy voter loses its vote.
 */
import { probeValidMs } from 'kontiki/internal/discovery'
import { type Configuration, incarnationOf, type Milliseconds } from 'kontiki/internal/raft'
import type { ClusterRecord } from 'kontiki/internal/storage'
import { Platform } from '../discovery/platform.ts'
import type { WorldServer } from '../hosts/server.ts'
import type { GivenParts } from '../hosts/sim-host.ts'
import type { Workload } from '../hosts/workload.ts'
import type { HostWorld } from '../hosts/world.ts'

export class DiscoveryChecks implements Workload {
  readonly #world: HostWorld
  readonly #startedAt = new Map<WorldServer, Milliseconds>()
  /** When each instance first learned that a cluster exists. */
  readonly #foundClusterAt = new Map<WorldServer, Milliseconds>()
  #firstCluster: { readonly clusterId: string; readonly creator: WorldServer } | null = null
  #checkedConfiguration: Configuration | null = null

  constructor(world: HostWorld) {
    this.#world = world
  }

  get #platform(): Platform {
    return this.#world.workload(Platform) as Platform
  }

  parts(server: WorldServer, parts: GivenParts): GivenParts {
    const { data } = parts
    const world = this.#world
    const meets = (): void =>
      void this.#foundClusterAt.set(server, this.#foundClusterAt.get(server) ?? world.now)
    this.#startedAt.set(server, world.now)
    const settle = (record: ClusterRecord): void => {
      this.settles(server, record)
      data.settle(record)
      meets()
    }
    const noteCluster = (): void => {
      data.noteCluster()
      meets()
    }
    return { ...parts, data: { ...data, settle, noteCluster } }
  }

  afterTurn(server: WorldServer): void {
    const { state } = server
    if (state?.role.kind !== 'leader' || state.configuration === this.#checkedConfiguration) return
    if (state.configurations.newestIndex < state.role.firstIndexOfTerm) return
    this.#checkedConfiguration = state.configuration
    this.#checkChange(server, state.configuration)
  }

  /** Checks for a second cluster. Called before an instance stores its cluster id. */
  settles(server: WorldServer, { clusterId, founders }: ClusterRecord): void {
    const world = this.#world
    if (this.#firstCluster === null) {
      this.#firstCluster = { clusterId, creator: server }
      world.clusterId = clusterId
      world.watch(founders ?? [])
    }
    if (clusterId === this.#firstCluster.clusterId) return
    const longAgo = world.now - 1.5 * probeValidMs
    const informed = world.running.find((one) => {
      if (one === server) return this.#foundClusterAt.has(one)
      const hasMet =
        (this.#foundClusterAt.get(one) ?? Infinity) <= longAgo ||
        one === this.#firstCluster?.creator
      const isListed = this.#platform.listed.get(server)?.includes(one.address) === true
      return hasMet && isListed && (this.#startedAt.get(one) as number) <= longAgo
    })
    const what = `${server.id} bootstraps a second cluster`
    if (informed === undefined) world.abandon(`${what}, because its look-up missed the first`)
    else world.fail('one cluster', `${what}, but ${informed.id} has met the first`)
  }

  /** Checks a configuration that a leader has just appended. */
  #checkChange(leader: WorldServer, configuration: Configuration): void {
    const { voters, votersOld } = configuration
    const world = this.#world
    const fail = (what: string): void => world.fail('seats are kept', `${leader.id} ${what}`)
    const { sizeMax, displaced } = this.#platform
    if (voters.length > sizeMax) fail(`makes ${voters.length} voters`)
    const removed = world.server(votersOld?.find((id) => !voters.includes(id)) ?? '')
    if (votersOld === null || removed === undefined) return
    // While `size` changes, a leader may remove voters that exceed its own `size` setting.
    const size = leader.running?.parts.discovery?.size ?? sizeMax
    if (votersOld.length > size && voters.length < votersOld.length) return
    world.marks.hit('voter replaced by its leader')
    const isDisturbed = removed.isDisturbed || leader.isDisturbed
    // An instance that runs with an emptied disk is not the voter of that name.
    const isEmptied =
      (incarnationOf(configuration, removed.id) ?? removed.incarnation) !== removed.incarnation
    if (!isDisturbed && !isEmptied) fail(`takes the vote of ${removed.id}, which works`)
    if (voters.length < votersOld.length && !displaced.has(removed)) {
      fail(`removes ${removed.id} without a successor`)
    }
  }
}
