/**
 * Decides when a server bootstraps its cluster, and keeps it from bootstrapping a second one.
 *
 * A server with an empty directory cannot know whether its cluster is new or its data is lost, and
 * `bootstrap` usually stays in a unit file. So a bootstrap needs all listed servers, once. The
 * members of an existing cluster refuse the server's new incarnation, so a second cluster is never
 * complete. A majority would not do: two servers that have never met could later elect a leader,
 * although one of them has lost entries that it had acknowledged together with a third.
 *
 * The cluster's id is computed from the initial members' incarnations, so it needs no leader.
 * `bootstrap` is not the default, or an unmounted volume would become a new, empty cluster.
 */
import type { ServerIdentity } from '../../consensus/ports/index.ts'
import type { ClusterRecord } from '../../consensus/storage/index.ts'
import type { ClusterIdentity } from './cluster-identity.ts'
import type { MemberParts } from './parts.ts'
import { defaultBackoff, type RefusedServer } from './peer-transport.ts'
import type { MemberPhase } from './phase.ts'
import { secondClusterError } from './refusals.ts'

/**
 * Time that a server waits before it bootstraps a cluster alone. If its directory was emptied, it
 * would otherwise bootstrap a second cluster beside its first, and there is no other initial member
 * to object. Members of the first cluster still try to connect to it, each at least once within
 * `backoffMaxMs`. Half of that time is added for the connection itself. If a member connects, the
 * server stops.
 */
const loneBootstrapDelayMs = 1.5 * defaultBackoff.backoffMaxMs

/** Makes the server a member of this cluster. */
type EnterCluster = (record: ClusterRecord, isMigrated?: boolean) => void

export class Bootstrap {
  readonly #parts: MemberParts
  readonly #phase: MemberPhase
  readonly #identity: ClusterIdentity
  readonly #enterCluster: EnterCluster
  #hasOtherMembers: boolean
  #isBootstrappingLater = false
  #isSecondClusterReported = false

  constructor(
    parts: MemberParts,
    phase: MemberPhase,
    identity: ClusterIdentity,
    settle: EnterCluster,
  ) {
    this.#parts = parts
    this.#phase = phase
    this.#identity = identity
    this.#enterCluster = settle
    this.#hasOtherMembers = parts.data.hasMetCluster
  }

  /** Begins to bootstrap if this server is the only initial member. Returns whether it does. */
  start(): boolean {
    const record = this.#identity.newCluster()
    if (record !== null) this.#bootstrapAlone(record)
    return record !== null
  }

  /** Handles an accepted peer, which may complete the initial members or already have a cluster. */
  identified(peer: ServerIdentity, by: 'us' | 'peer'): void {
    const record = this.#identity.identified(peer, by)
    if (record === null || this.#phase.isClosed) return
    // Another initial member already belongs to the cluster, so the cluster exists.
    if (peer.standing === 'member') this.#enterCluster(record, peer.isMigrated)
    else if (this.#isBootstrappingLater) return
    else if (this.#identity.takeMemberListConflict()) this.#bootstrapLater()
    else this.#enterCluster(record)
  }

  /** Handles a refusal, which may show that a cluster exists already. */
  refused(refusal: RefusedServer): void {
    if (this.#provesClusterExists(refusal)) this.noteCluster()
    this.#checkFormerCluster(refusal)
  }

  /** Records durably that a cluster exists, so that this server never bootstraps another. */
  noteCluster(): void {
    if (this.#identity.standing === 'member' || this.#identity.hasMetCluster) return
    this.#identity.hasMetCluster = true
    try {
      this.#parts.data.noteCluster()
    } catch (error) {
      this.#parts.failed(error as Error)
    }
  }

  /**
   * Records durably that a cluster of one has gained members, from which a damaged log can be
   * rebuilt.
   */
  recordOtherMembers(founders: ClusterRecord['founders']): void {
    if (this.#hasOtherMembers || founders?.length !== 1) return
    try {
      this.#parts.data.noteCluster()
      this.#hasOtherMembers = true
    } catch {
      // Retried at the next configuration or start. Until then, a damaged log cannot be rebuilt.
    }
  }

  /**
   * Whether a refusal shows that a listed server has a cluster. Only refusals by the peer count,
   * since any program can send a hello. A server restored from a backup ignores that cluster.
   */
  #provesClusterExists({ by, code }: RefusedServer): boolean {
    if (by !== 'peer' || this.#identity.standing !== 'founding' || this.#parts.data.backup !== null)
      return false
    // With a configured cluster id, this refusal may only mean that the settings differ.
    if (code === 'OTHER_CLUSTER') return this.#parts.plan.clusterId === ''
    return code === 'DATA_LOST' || code === 'NAME_TAKEN'
  }

  /**
   * Handles a member of another cluster that expects this server with another data directory. This
   * matters only if this server bootstraps its cluster alone. If it has not done so yet, it stops.
   * Otherwise it logs a warning and continues, because a claim from the network must not stop a
   * working server.
   */
  #checkFormerCluster(refusal: RefusedServer): void {
    const { configuration } = this.#phase
    const { id } = this.#parts.plan
    const address = this.#parts.servers.get(id) as string
    const { bootstrapsAlone, standing, clusterId } = this.#identity
    const newClusterId = standing === 'member' ? clusterId : null
    const error = secondClusterError(refusal, { id, address, newClusterId, configuration })
    if (!bootstrapsAlone || error === null) return
    if (newClusterId === null) {
      if (this.#parts.data.backup === null) this.noteCluster()
      this.#parts.failed(error)
    } else if (!this.#isSecondClusterReported) {
      this.#isSecondClusterReported = true
      this.#parts.warn('SECOND_CLUSTER', error.message)
    }
  }

  /**
   * Bootstraps a cluster with this server only. It first waits for members of a former cluster,
   * unless it has no port, or stores nothing on disk and so has no data to lose.
   */
  #bootstrapAlone(record: ClusterRecord): void {
    if (this.#parts.data.start === null || this.#parts.plan.start === 'alone')
      this.#enterCluster(record)
    else this.#bootstrapLater()
  }

  /**
   * Bootstraps the cluster after a delay. The delay restarts if a server with a different list of
   * initial members connects meanwhile.
   */
  #bootstrapLater(): void {
    const { clock } = this.#parts
    this.#isBootstrappingLater = true
    clock.wakeAt(clock.now() + loneBootstrapDelayMs, () => {
      this.#isBootstrappingLater = false
      const record = this.#identity.newCluster()
      if (record === null) return
      if (this.#identity.takeMemberListConflict()) this.#bootstrapLater()
      else this.#enterCluster(record)
    })
  }
}
