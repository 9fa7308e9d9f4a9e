/** Detects a leader that runs another kind of state machine than this server. */
import type { ClientCore } from '../../consensus/client/index.ts'
import type { ServerId } from '../../consensus/raft/index.ts'
import type { ServerStatus } from '../../consensus/replica/index.ts'
import type { ClusterMember } from '../member/index.ts'
import { machineDifference } from './machine-kinds.ts'

/** Calls `done` later with the status of another member, or with null if it does not answer. */
export type AskStatus = (
  id: ServerId,
  address: string,
  done: (status: ServerStatus | null) => void,
) => void

const statusTimeoutMs = 1000

/**
 * Returns the function that asks for a status through a member's own client. It waits for a second,
 * or for `roundTripMsMax` if that is longer.
 */
export function askingStatus(
  client: ClientCore,
  defer: (callback: () => void) => void,
  roundTripMsMax: () => number,
): AskStatus {
  return (id, address, done) => {
    const timeoutMs = Math.max(statusTimeoutMs, roundTripMsMax())
    client.call('status', {}, { address, timeoutMs }, (result) => {
      const status = result.error === null ? parseStatus(result.json) : null
      defer(() => done(status?.id === id ? status : null))
    })
  }
}

function parseStatus(json: string): ServerStatus | null {
  try {
    return JSON.parse(json)
  } catch {
    return null
  }
}

/** Returns a function that compares this server with a leader, once for each new leader. */
export function leaderComparison(
  member: ClusterMember,
  askStatus: AskStatus,
  differs: (problem: string) => void,
): (leaderId: ServerId) => void {
  let comparedWith: ServerId | null = null
  return (leaderId) => {
    if (leaderId === member.id || leaderId === comparedWith) return
    const own = member.status()
    if (own.leaderAddress === null) return
    comparedWith = leaderId
    askStatus(leaderId, own.leaderAddress, (leader) => {
      if (leader === null) comparedWith = null
      const problem = leader && machineDifference(own, leader)
      if (problem !== null) differs(problem)
    })
  }
}
