/**
 * Checks the decisions of discovery: no instance bootstraps a second cluster after its look-up has
 * found the first, and no healthy voter loses its vote.
 */

import { probeValidMs, runningMs } from 'kontiki/internal/cluster/discovery/index.js'
import type {
  Configuration,
  Leader,
  Milliseconds,
  ServerId,
} from 'kontiki/internal/consensus/raft/index.js'
import type { ClusterRecord } from 'kontiki/internal/consensus/storage/index.js'
import { Platform } from '../discovery/platform.ts'
import { checking } from '../hosts/checks.ts'
import type { WorldServer } from '../hosts/server.ts'
import type { GivenParts } from '../hosts/sim-host.ts'
import { type Workload, WorldPart } from '../hosts/workload.ts'

/**
 * The time after a fault in which a leader may miss a voter. A probe or a connection times out
 * after 3 s. A late report is then valid for 3 s, and the back-offs for two addresses take less.
 */
const reconnectMs = 2 * runningMs

export class DiscoveryChecks extends WorldPart implements Workload {
  /** When each instance first learned that a cluster exists. */
  readonly #foundClusterAt = new Map<WorldServer, Milliseconds>()
  #firstCluster: { readonly clusterId: string; readonly creator: WorldServer } | null = null
  /** The voters that worked after each leader's previous event. */
  readonly #workingVoters = new WeakMap<Leader, ServerId[]>()
  #checkedConfiguration: Configuration | null = null

  get #platform(): Platform {
    return this.world.workload(Platform) as Platform
  }

  parts(server: WorldServer, parts: GivenParts): GivenParts {
    const { data } = parts
    const { world } = this
    const meets = (): void =>
      void this.#foundClusterAt.set(server, this.#foundClusterAt.get(server) ?? world.now)
    const settle = (record: ClusterRecord): void => {
      data.settle(record)
      this.settles(server, record)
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
    if (state?.role.kind !== 'leader') return
    const { role, configuration } = state
    const { voters } = configuration
    const lost = this.#workingVoters.get(role)?.find((id) => !voters.includes(id))
    if (lost)
      this.world.fail('seats are kept', `${server.id} takes the vote of ${lost}, which works`)
    const working = voters.filter((id) => this.works(id, server, role))
    this.#workingVoters.set(role, working)
    checking(
      'a working voter keeps its vote during faults',
      working.length > 1 && !this.world.isHealed,
    )
    if (configuration === this.#checkedConfiguration) return
    if (state.configurations.newestIndex < role.firstIndexOfTerm) return
    this.#checkedConfiguration = configuration
    this.#checkChange(server, configuration)
  }

  /** Whether a voter has answered its leader in time, or no fault has kept it from answering. */
  works(id: ServerId, leader: WorldServer, { peers }: Leader): boolean {
    const { faults, now } = this.world
    if (faults.has(id, 'leaving', now - reconnectMs)) return false
    const isExpendable = faults.has(id, 'leaving', 0) || faults.has(id, 'displaced', 0)
    const limitMs = isExpendable
      ? 2 * (leader.state?.options.electionTimeoutMaxMs ?? 0)
      : this.#platform.replaceAfterMs
    const silentMs =
      (leader.running?.process.now() ?? 0) - (peers.get(id)?.contact.provenAt ?? Infinity)
    return silentMs < limitMs || now - faults.healthySince(id, leader.id) > reconnectMs
  }

  /** Checks for a second cluster. Called when an instance has stored its cluster id. */
  settles(server: WorldServer, { clusterId, founders }: ClusterRecord): void {
    const { world } = this
    if (this.#firstCluster === null) {
      this.#firstCluster = { clusterId, creator: server }
      world.clusterId = clusterId
      world.watch(founders ?? [])
    }
    checking('instances form one cluster')
    if (clusterId === this.#firstCluster.clusterId) return
    const longAgo = world.now - 1.5 * probeValidMs
    const informed = world.running.find((one) => {
      if (one === server) return this.#foundClusterAt.has(one)
      const hasMet =
        (this.#foundClusterAt.get(one) ?? Infinity) <= longAgo ||
        one === this.#firstCluster?.creator
      const isListed = this.#platform.listed.get(server)?.includes(one.address) === true
      return hasMet && isListed && one.startedAt <= longAgo
    })
    const what = `${server.id} bootstraps a second cluster`
    if (informed === undefined) world.abandon(`${what}, because its look-up missed the first`)
    else world.fail('one cluster', `${what}, but ${informed.id} has met the first`)
  }

  /** Checks a configuration that a leader has just appended. */
  #checkChange(leader: WorldServer, { voters, votersOld }: Configuration): void {
    const { world } = this
    const fail = (what: string): void => world.fail('seats are kept', `${leader.id} ${what}`)
    const { sizeMax } = this.#platform
    checking('a leader keeps the number of voters')
    if (voters.length > sizeMax) fail(`makes ${voters.length} voters`)
    const removed = world.server(votersOld?.find((id) => !voters.includes(id)) ?? '')
    if (votersOld === null || removed === undefined) return
    // While `size` changes, a leader may remove voters that exceed its own `size` setting.
    const size = leader.running?.parts.discovery?.size ?? sizeMax
    if (votersOld.length > size && voters.length < votersOld.length) return
    world.marks.hit('voter replaced by its leader')
    if (voters.length < votersOld.length && !world.faults.has(removed.id, 'displaced', 0)) {
      fail(`removes ${removed.id} without a successor`)
    }
  }
}
