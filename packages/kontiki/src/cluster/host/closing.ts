/** The steps by which a running server leaves its cluster without disturbing the clients. */
import type { ClientCore, OpenChannel } from '../../consensus/client/index.ts'
import { raftOptions } from '../../consensus/raft/index.ts'
import type { Discovery } from '../discovery/index.ts'
import type { ClusterMember } from '../member/index.ts'
import { announceDeparture, membersOf } from './departure.ts'
import type { HostParts, HostWorkers } from './parts.ts'

interface ClosingHost {
  readonly member: ClusterMember
  readonly discovery: Discovery | null
  readonly client: ClientCore
  readonly elsewhere: OpenChannel
  readonly workers: HostWorkers | null
}

/** The longest wait for the snapshot on close. Giving up loses nothing: the log is complete. */
const snapshotTimeoutMs = 2000
const snapshotPollMs = 10

/** Calls `done` when the member can be closed. */
export function prepareToClose(host: ClosingHost, parts: HostParts, done: () => void): void {
  const { member, discovery, client } = host
  const leads = (): boolean => member.status().role === 'leader'
  const leave = (): void => {
    let hasLed = leads()
    // If another process takes over the data directory, the member keeps its vote.
    const keepsVote = discovery !== null && host.workers?.hasSuccessor === true
    // If the successor has begun to close meanwhile, start again and hand the vote over.
    const end = (): void => (keepsVote && host.workers?.hasSuccessor !== true ? leave() : done())
    const redirect = (): void => {
      // A former leader keeps redirecting clients briefly. Otherwise commands in flight would get
      // no answer, and their outcome would be unknown.
      if (hasLed && !leads()) parts.dialer.later(redirectPeriodMs(parts), end)
      else parts.defer(end)
    }
    const snapshot = (): void => {
      const wasLeading = leads()
      takeSnapshot(host, parts, () => {
        // The member may have been elected meanwhile.
        hasLed ||= leads()
        if (leads() && !wasLeading) member.handOver(redirect)
        else redirect()
      })
    }
    const handOver = (): void => member.handOver(snapshot)
    if (discovery === null || keepsVote) handOver()
    else discovery.leave(() => parts.defer(handOver))
  }
  const replay = member.replica?.replay
  let steps = replay ? 3 : 2
  const next = (): void => {
    if (--steps === 0) leave()
  }
  replay?.settle((ms, action) => parts.dialer.later(ms, action), next)
  announceDeparture(member, host.elsewhere, parts, next)
  // The client closes first, because closing its session needs a running server.
  client.close(next, `server ${member.id} was closed`)
}

/**
 * Takes a snapshot to speed up the next start. Skipped if another process waits for the data
 * directory, or if a member is down, since it might then need the snapshot instead of the log.
 */
function takeSnapshot({ member, workers }: ClosingHost, parts: HostParts, done: () => void): void {
  const isPresent = (id: string): boolean => id === member.id || !!member.transport.connectedAs(id)
  const isUseful = workers?.hasSuccessor !== true && membersOf(member).every(isPresent)
  const isTaking = isUseful ? member.replica?.snapshotForRestart() : undefined
  const deadline = parts.clock.now() + snapshotTimeoutMs
  const look = (): void => {
    if (isTaking?.() && parts.clock.now() < deadline) parts.dialer.later(snapshotPollMs, look)
    else done()
  }
  look()
}

function redirectPeriodMs({ plan }: HostParts): number {
  return Math.min(2 * raftOptions(plan.raft).heartbeatIntervalMs, 500)
}
