/**
 * Decides whether full disks keep the cluster from writing. The core refuses commands if the log of
 * the leader, or the logs of a majority, are full. This file adds two cases: a full log beside a
 * member that is down, and a leader whose database cannot grow. Both can end by themselves, as in a
 * deploy, so clients repeat their writes, and report the cause at their timeout.
 */
import { waitsForSpace } from '../../base/space.ts'
import type { ClientCore } from '../../consensus/client/index.ts'
import {
  hasQuorum,
  type LogIndex,
  leaderIdOf,
  type ServerId,
  serversOf,
} from '../../consensus/raft/index.ts'
import {
  failure,
  type Replica,
  type Reply,
  type ServerStatus,
} from '../../consensus/replica/index.ts'
import { type ClientRequestMessage, responseTo } from '../../consensus/wire/index.ts'
import type { ClusterMember } from '../member/index.ts'
import type { AskStatus } from './comparison.ts'
import { missingMembersText } from './missing-members.ts'

interface WritingHost {
  readonly member: ClusterMember
  readonly client: ClientCore
  readonly statusOf: AskStatus
  warn(code: string, text: string): void
}

/** Returns why full disks prevent writes; null if they do not. */
export function whyWritesLackSpace(status: ServerStatus): string | null {
  const { id, role, disk, voters, peers, writesBlocked = null } = status
  if (role !== 'leader') return writesBlocked
  if (disk === 'full') return `the disk of server ${id}, the leader, is full`
  const full = (peers ?? []).filter((peer) => peer.diskIsFull && voters.includes(peer.id))
  return 2 * full.length < voters.length ? writesBlocked : fullDisksText(full.map((one) => one.id))
}

function fullDisksText(ids: readonly ServerId[]): string {
  return ids.length === 1
    ? `the disk of ${ids[0]} is full`
    : `the disks of ${ids.join(', ')} are full`
}

export class WriteSpace {
  /** Why writes lack space, as of the last check; null if they do not. */
  problem: string | null = null
  readonly #host: WritingHost
  /** Whether this leader refuses writes that its core would accept. */
  #isRefusing = false
  #hasWarned = false
  /** The `matchIndex` of each peer that had a full disk, and lacked entries, at the last check. */
  #fullPeers = new Map<ServerId, LogIndex>()

  constructor(host: WritingHost) {
    this.#host = host
  }

  /** Call it every second. A follower asks its leader, but only after a sign of a full disk. */
  check(): void {
    const { member, client, statusOf } = this.#host
    const { replica } = member
    const leaderId = replica && leaderIdOf(replica.state)
    this.#isRefusing = false
    if (replica === null || leaderId === null) this.problem = null
    else if (leaderId === member.id) this.#report(this.#checkAsLeader(replica))
    else if (replica.lacksSpace || this.#hasWarned || this.problem || client.spaceRefusal) {
      statusOf(leaderId, member.addressOf(leaderId), (status) => {
        if (status?.role === 'leader') this.#report(whyWritesLackSpace(status))
      })
    }
  }

  /** Refuses a write that cannot get space. Returns false if the server may handle the request. */
  refuses(request: ClientRequestMessage, reply: Reply): boolean {
    if (!this.#isRefusing || this.#host.member.replica?.state.role.kind !== 'leader') return false
    if (request.kind !== 'clientRequest' && request.kind !== 'registerClientRequest') return false
    reply(responseTo(request, failure('overloaded', waitsForSpace + this.problem)))
    return true
  }

  #checkAsLeader(replica: Replica): string | null {
    const { role, log, configuration, diskIsFull, machineIsStalled } = replica.state
    const full =
      role.kind === 'leader' ? [...role.peers.values()].filter((one) => one.health.diskIsFull) : []
    // A full peer counts for the majority as long as its reserve takes new entries.
    const stuck = full.filter((one) => this.#fullPeers.get(one.id) === one.matchIndex)
    const behind = full.filter((one) => one.matchIndex < log.lastIndex)
    this.#fullPeers = new Map(behind.map((one) => [one.id, one.matchIndex]))
    if (full.length === 0 && !replica.lacksSpace) return null
    const { writesBlocked: _previous, ...status } = replica.status()
    const known = whyWritesLackSpace(status)
    if (known !== null) {
      this.#isRefusing = replica.lacksSpace && !diskIsFull && machineIsStalled
      return known
    }
    const stuckIds = stuck.map((one) => one.id)
    const answering = serversOf(configuration).filter((id) => !status.missingMembers?.includes(id))
    const storing = answering.filter((id) => !stuckIds.includes(id))
    this.#isRefusing =
      hasQuorum(configuration, new Set(answering)) && !hasQuorum(configuration, new Set(storing))
    return this.#isRefusing ? fullDisksText(stuckIds) + missingMembersText(status) : null
  }

  #report(problem: string | null): void {
    this.problem = problem
    // A member whose own disk is full has warned already.
    if (this.#hasWarned === (problem !== null) || this.#host.member.replica?.lacksSpace) return
    this.#hasWarned = problem !== null
    if (problem === null) this.#host.warn('DISK_SPACE', 'full disks no longer prevent writes')
    else this.#host.warn('DISK_FULL', `the cluster cannot write: ${problem}`)
  }
}
