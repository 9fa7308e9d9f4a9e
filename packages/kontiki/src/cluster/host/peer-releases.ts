/**
 * Keeps a server apart from peers that are older than the last release. A hello has no release, so
 * the server reads it from the status of each process that connects.
 *
 * An older peer is refused until it restarts. If such a peer leads, the older members have the
 * majority: this server then stops, and leaves them working. An unanswered request refuses nothing,
 * so that it costs no availability, and is repeated. Only `ready` waits for a few such repetitions.
 */
import { KontikiError } from '../../base/errors.ts'
import { hostAndPort } from '../../base/server-address.ts'
import { releaseVersion, whyReleaseIsTooOld } from '../../base/versions.ts'
import type { Objection, ServerIdentity } from '../../consensus/ports/index.ts'
import { hasQuorum, leaderIdOf, type ServerId, votersOf } from '../../consensus/raft/index.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'
import type { ClusterMember, ReleaseCheck } from '../member/index.ts'
import type { AskStatus } from './comparison.ts'

interface CheckingHost {
  readonly member: ClusterMember
  readonly statusOf: AskStatus
  readonly state: 'new' | 'running' | 'closing' | 'closed'
  readonly catchUpListeners: ReadonlySet<() => void>
  fail(error: Error): void
}

/** What is known about the latest process of a peer. */
interface PeerProcess {
  readonly identity: ServerIdentity
  readonly reportedAddress: string
  release: 'unknown' | 'same' | 'compatible' | { readonly problem: string }
  unansweredRequests: number
  isAsking: boolean
}

/** After so many, `ready` does without the peer's release: its status may never be readable. */
const unansweredRequestsMax = 3

export class PeerReleases implements ReleaseCheck {
  readonly #host: CheckingHost
  readonly #defer: (callback: () => void) => void
  readonly #processes = new Map<ServerId, PeerProcess>()

  constructor(host: CheckingHost, defer: (callback: () => void) => void) {
    this.#host = host
    this.#defer = defer
  }

  identified(identity: ServerIdentity, reportedAddress: string): void {
    if (this.#processOf(identity) !== null) return
    const peer: PeerProcess = {
      identity,
      reportedAddress,
      release: 'unknown',
      unansweredRequests: 0,
      isAsking: false,
    }
    this.#processes.set(identity.serverId, peer)
    this.#ask(peer)
  }

  objection(identity: ServerIdentity): Objection | null {
    const peer = this.#processOf(identity)
    if (typeof peer?.release !== 'object') return null
    // A refused peer keeps connecting while it runs, and may have been elected meanwhile.
    this.#ask(peer)
    return ['OTHER_VERSION', peer.release.problem]
  }

  isAwaited(id: ServerId): boolean {
    const peer = this.#processes.get(id)
    return peer?.release === 'unknown' && peer.unansweredRequests === 0
  }

  /** Returns why `ready` must wait: a deploy must not go on while this server may still stop. */
  get whyNotReady(): string | null {
    const { id, replica } = this.#host.member
    const leaderId = replica && leaderIdOf(replica.state)
    const leader = leaderId === null ? undefined : this.#processes.get(leaderId)
    const leaderDoubt = leader === undefined ? null : this.#doubtAbout(leader)
    if (leaderDoubt !== null) return leaderDoubt

    // Members of the last release may elect an older voter, whereas those of this one refuse it.
    const refusers = new Set([id])
    const voters = replica === null ? [] : votersOf(replica.state.configuration)
    let doubt: string | null = null
    for (const [peerId, peer] of this.#processes) {
      if (peer.release === 'same') refusers.add(peerId)
      // A server that is being added does not know the voters yet.
      if (voters.length === 0 || voters.includes(peerId)) doubt ??= this.#doubtAbout(peer)
    }
    return replica !== null && hasQuorum(replica.state.configuration, refusers) ? null : doubt
  }

  /** Repeats unanswered requests, and forgets the peers that have left. Call it regularly. */
  check(): void {
    const { member } = this.#host
    for (const [id, peer] of this.#processes) {
      if (typeof peer.release === 'object') continue
      if (member.transport.connectedAs(id) === null) this.#processes.delete(id)
      else if (peer.release === 'unknown') this.#ask(peer)
    }
  }

  #doubtAbout({ identity, release, unansweredRequests }: PeerProcess): string | null {
    if (typeof release === 'object') return release.problem
    if (release !== 'unknown' || unansweredRequests >= unansweredRequestsMax) return null
    return `server ${this.#host.member.id} has not read the release of ${identity.serverId} yet`
  }

  #processOf({ serverId, incarnation, boot }: ServerIdentity): PeerProcess | null {
    const peer = this.#processes.get(serverId)
    const isSame =
      peer?.identity.incarnation === incarnation && peer.identity.boot.startId === boot.startId
    return isSame ? peer : null
  }

  #ask(peer: PeerProcess): void {
    if (peer.isAsking) return
    peer.isAsking = true
    // Deferred, because the transport is still handling the peer's connection.
    this.#defer(() => {
      if (this.#host.state !== 'running') return
      const id = peer.identity.serverId
      const address = this.#host.member.addressOf(id) || peer.reportedAddress
      if (hostAndPort(address) === null) this.#answered(peer, null)
      else this.#host.statusOf(id, address, (status) => this.#answered(peer, status))
    })
  }

  #answered(peer: PeerProcess, status: ServerStatus | null): void {
    const id = peer.identity.serverId
    peer.isAsking = false
    if (this.#processes.get(id) !== peer || this.#host.state !== 'running') return
    const reasonBefore = this.whyNotReady
    if (status === null) peer.unansweredRequests++
    else this.#judge(peer, status)
    if (this.whyNotReady === reasonBefore) return
    for (const listener of this.#host.catchUpListeners) listener()
  }

  #judge(peer: PeerProcess, status: ServerStatus): void {
    const id = peer.identity.serverId
    const { release } = status.versions
    const problem = whyReleaseIsTooOld(`member ${id}`, release)
    if (problem === null) {
      peer.release = release === releaseVersion ? 'same' : 'compatible'
      return
    }
    const isNews = typeof peer.release !== 'object'
    peer.release = { problem }
    const { member } = this.#host
    // A deposed leader may not have noticed the later term yet.
    const leads =
      status.role === 'leader' && status.term >= (member.replica?.state.currentTerm ?? 0)
    if (leads) this.#host.fail(new KontikiError('OTHER_VERSION', 'notApplied', problem))
    else if (isNews) member.transport.recheckConnections()
  }
}
