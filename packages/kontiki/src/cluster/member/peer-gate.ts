/**
 * Decides which servers a member accepts, by the configurations in its log, and handles the
 * refusals of both sides. admission.ts has the rules that need only the two identities.
 */
import type { Objection, ServerIdentity } from '../../consensus/ports/index.ts'
import { acknowledgedBy, incarnationOf, serversOf } from '../../consensus/raft/index.ts'
import { StaleCopyDetector } from './admission.ts'
import type { Bootstrap } from './bootstrap.ts'
import type { ClusterIdentity, PeerMembership } from './cluster-identity.ts'
import { hasValidToken, joinTokenObjection, waitsForLog } from './joining.ts'
import type { MemberParts } from './parts.ts'
import type { PeerTransport, RefusedServer } from './peer-transport.ts'
import type { MemberPhase } from './phase.ts'
import { isOwnDataLoss, Refusals } from './refusals.ts'
import type { Repairs } from './repairs.ts'

/** Refusals that discovery resolves by itself: a server has moved, was removed, or is new. */
const transientWithDiscovery = ['NOT_MEMBER', 'OTHER_SERVER', 'OTHER_INCARNATION', 'DATA_LOST']

interface PeerGateParts {
  readonly identity: ClusterIdentity
  readonly transport: PeerTransport
  readonly bootstrap: Bootstrap
  readonly repairs: Repairs
}

export class PeerGate {
  readonly refusals: Refusals
  readonly #parts: MemberParts
  readonly #phase: MemberPhase
  readonly #member: PeerGateParts
  /** The peers that have accepted this process with its current count of starts. */
  readonly #acceptedBy = new Set<string>()
  readonly #staleCopyDetector = new StaleCopyDetector((id) => {
    const { replica } = this.#phase
    return replica === null ? null : acknowledgedBy(replica.state, id)
  })

  constructor(parts: MemberParts, phase: MemberPhase, member: PeerGateParts) {
    this.refusals = new Refusals(parts.plan.id, parts.servers.get(parts.plan.id) as string)
    this.#parts = parts
    this.#phase = phase
    this.#member = member
  }

  /** Returns why a connection is refused; null if it is accepted. */
  objection(peer: ServerIdentity, wanted: number | null): Objection | null {
    const objection =
      this.#member.identity.objection(peer, wanted, this.membershipOf(peer)) ??
      this.#parts.releases?.objection(peer) ??
      this.#checkJoining(peer, wanted)
    // Check for a stale directory only on incoming connections. The peer of an outgoing one is
    // checked later, when it connects or sends a message.
    if (objection !== null || wanted === null) return objection
    const isAnswering = this.#member.transport.openAddressOf(peer.serverId) !== null
    const running = isAnswering ? this.#member.transport.connectedAs(peer.serverId) : null
    return this.#staleCopyDetector.admit(peer, running)
  }

  membershipOf({ serverId, incarnation }: ServerIdentity): PeerMembership {
    const { current, replica } = this.#phase
    if (replica === null) {
      const isKnown =
        current.kind === 'damaged' && incarnationOf(current.members, serverId) === incarnation
      return { isExpected: isKnown, isMember: isKnown }
    }
    const { configurations } = replica.state
    const isExpected = incarnationOf(configurations.newest, serverId) === incarnation
    return { isExpected, isMember: configurations.involves(serverId, incarnation) }
  }

  /**
   * Whether a peer's messages are dropped for now. A server that is being added waits for the
   * peer's release, because an older leader must not make a voter of a server that then stops.
   */
  ignores(id: string): boolean {
    return this.#parts.releases?.isAwaited(id) === true && this.isBeingAdded
  }

  /** Whether this server's own configuration does not list it. */
  get isBeingAdded(): boolean {
    return !serversOf(this.#phase.configuration).includes(this.#parts.plan.id)
  }

  accepted(id: string, by: 'us' | 'peer'): void {
    this.refusals.settled(id, by)
    if (by === 'peer') this.#acceptedBy.add(id)
  }

  /** Must be called when the boot record in this server's hello changes. */
  renewed(): void {
    this.#acceptedBy.clear()
  }

  /** Reports a refusal by either side, and acts on it. */
  refused(refusal: RefusedServer): void {
    const { by, peer, code } = refusal
    // Not logged: a server that waits to be added logs that itself, and discovery fixes the rest.
    if (code === 'NOT_ADDED' || (this.#discovers && transientWithDiscovery.includes(code))) return
    if (this.#repairsStaleDirectory(refusal)) return
    const members = serversOf(this.#phase.configuration)
    const isUnknown = by === 'us' && !this.#parts.servers.has(peer) && !members.includes(peer)
    const text = this.refusals.refused(refusal, isUnknown, this.#parts.clock.now())
    if (by === 'peer' && code === 'DATA_OLD' && this.#phase.participates)
      this.#phase.continueAs('outdated')
    if (text !== null) this.#parts.warn(isOwnDataLoss(refusal) ? 'DATA_LOST' : code, text)
    if (!this.#phase.isClosed) this.#member.bootstrap.refused(refusal)
  }

  /**
   * Begins a repair if a refusal shows that the data directory is stale. `OTHER_COPY` from a peer
   * that has accepted this process before does not count: it means that a second copy has started
   * since, which must not be displaced.
   */
  #repairsStaleDirectory({ by, peer, code, text }: RefusedServer): boolean {
    const isFirstContact = !this.#acceptedBy.has(peer) && !this.#member.repairs.isWaiting
    const isOlder = code === 'DATA_OLD' || (code === 'OTHER_COPY' && isFirstContact)
    const problem = `its data directory is stale, as server ${peer} reports: ${text}`
    return (
      by === 'peer' &&
      isOlder &&
      !this.#phase.isClosed &&
      this.#member.repairs.foundStaleDirectory(problem)
    )
  }

  /** Returns why one of the two servers has not joined yet. Admits a peer with a valid token. */
  #checkJoining(peer: ServerIdentity, wanted: number | null): Objection | null {
    const { plan, hash, clock } = this.#parts
    const { own } = this.#member.identity
    const { current, replica } = this.#phase
    if (current.kind === 'damaged') return null
    // With discovery, refuse peers until there is a cluster: a hello cannot show who bootstraps it.
    if (replica === null && this.#discovers) return ['NOT_ADDED', `${plan.id} has no cluster yet`]
    if (replica === null || !waitsForLog(replica.state, own, peer, clock.now())) {
      return joinTokenObjection(own, peer, wanted ?? 0, plan.joinToken, hash)
    }
    if (hasValidToken(replica.state, peer, hash)) replica.admit(peer.serverId, peer.incarnation)
    return ['NOT_ADDED', `the log of ${plan.id} does not list this server ${peer.serverId} yet`]
  }

  get #discovers(): boolean {
    return this.#parts.plan.start === 'discover'
  }
}
