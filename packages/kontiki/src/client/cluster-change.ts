/**
 * Notices that another cluster answers at a client's addresses: one that was restored, or created
 * again with empty directories. The client's revisions and its session mean nothing there.
 */
import {
  type ClientRequestMessage,
  type ClientResponseMessage,
  requestOf,
  responseTo,
} from '../wire/index.ts'
import type { OpenChannel } from './channel.ts'
import { clusterIn, type ReportedCluster } from './own-cluster.ts'

/** Its id is far from those of the client's own status requests, which count from 1. */
const statusRequest = requestOf('status', 2 ** 32 - 1, { isBrief: true })

/**
 * Opens channels that ask each server for its cluster, and call `changed` if that differs from the
 * last one. Once a cluster is known, the requests on a new channel wait for that answer.
 */
export function noticeClusterChange(open: OpenChannel, changed: () => void): OpenChannel {
  let known: ReportedCluster | null = null
  return (address, events) => {
    let state: 'unknown' | 'asked' | 'checked' = 'unknown'
    let heldFor = known
    const held: ClientRequestMessage[] = []
    const check = (response: ClientResponseMessage): void => {
      const theirs = clusterIn(response)
      const isWaiting = theirs.clusterId === null || (theirs.standing ?? 'member') !== 'member'
      state = isWaiting || response.status === 'unavailable' ? 'unknown' : 'checked'
      if (!isWaiting && theirs.clusterId !== undefined) {
        const isOther = known !== null && differ(known, theirs)
        known = isOther ? theirs : Object.assign(known ?? {}, theirs)
        if (isOther) changed()
      }
      // A request for the former cluster is refused, so that the client builds it again.
      let maySend = state === 'checked' && heldFor === known
      for (const request of held.splice(0)) {
        maySend &&= channel.send(request)
        const message = isWaiting ? 'the server belongs to no cluster yet' : response.message
        if (!maySend) events.message(responseTo(request, { status: 'unavailable', message }))
      }
    }
    const channel = open(address, {
      ...events,
      message: (message) => {
        if (state === 'asked' && message.requestId === statusRequest.requestId) check(message)
        else events.message(message)
      },
    })
    return {
      send: (message) => {
        if (state === 'checked' || message.kind === 'statusRequest') return channel.send(message)
        if (state === 'unknown' && !channel.send(statusRequest)) return false
        state = 'asked'
        if (known === null) return channel.send(message)
        if (held.push(message) === 1) heldFor = known
        return true
      },
      close: () => channel.close(),
    }
  }
}

function differ(one: ReportedCluster, other: ReportedCluster): boolean {
  if (one.clusterId !== other.clusterId) return true
  return !!one.bootstrapId && !!other.bootstrapId && one.bootstrapId !== other.bootstrapId
}
