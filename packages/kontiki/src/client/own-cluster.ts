/**
 * Keeps a server's own client from sending requests to another cluster. That could happen if the
 * server's address list points to a cluster that has rejected it, or a member's address is reused.
 */
import {
  type ClientRequestMessage,
  type ClientResponseMessage,
  requestOf,
  responseTo,
} from '../wire/index.ts'
import type { OpenChannel } from './channel.ts'

/** The server to which the client belongs. */
interface OwnServer {
  readonly id: string
  /** The id of the server's cluster; null while it belongs to no cluster. */
  readonly clusterId: string | null
}

/** The request id is arbitrary, because no other request is pending on the connection. */
const statusRequest = requestOf('status', 1, { isBrief: true })

/**
 * Opens channels that hold back requests until the remote server's status shows that it is in the
 * cluster of `own`. Servers of all releases answer a status request. If the check fails, the
 * requests are refused as `unavailable`, so the client retries them, and the check runs again.
 */
export function restrictToCluster(open: OpenChannel, own: OwnServer): OpenChannel {
  return (address, events) => {
    let isChecked = false
    const held: ClientRequestMessage[] = []
    const check = (response: ClientResponseMessage): void => {
      let problem = problemOf(response, own)
      isChecked = problem === null
      for (const request of held.splice(0)) {
        if (problem === null && channel.send(request)) continue
        problem ??= 'the connection is full'
        events.message(responseTo(request, { status: 'unavailable', message: problem }))
      }
    }
    const channel = open(address, {
      ...events,
      message: (message) => (isChecked ? events.message(message) : check(message)),
    })
    return {
      send: (message) => {
        if (isChecked) return channel.send(message)
        if (held.length === 0 && !channel.send(statusRequest)) return false
        held.push(message)
        return true
      },
      close: () => channel.close(),
    }
  }
}

/** Returns why the server with this status must not receive requests; null if it may. */
function problemOf(response: ClientResponseMessage, { id, clusterId }: OwnServer): string | null {
  if (clusterId === null) return `${id} belongs to no cluster yet`
  if (response.status !== 'ok') return response.message
  const theirs = clusterIn(response).clusterId ?? null
  if (theirs === clusterId) return null
  const cluster = theirs === null ? 'no cluster' : `cluster ${theirs}`
  return `the server belongs to ${cluster}, and ${id} to cluster ${clusterId}`
}

/** The fields of `ClusterStatus` that a brief status has. Earlier releases send fewer. */
export type ReportedCluster = Partial<
  Record<'clusterId' | 'bootstrapId' | 'standing', string | null>
>

/** Returns the cluster in a status; an empty object for a refusal or an invalid status. */
export function clusterIn(response: ClientResponseMessage): ReportedCluster {
  try {
    const cluster = response.kind === 'statusResponse' && JSON.parse(response.json).cluster
    return typeof cluster.clusterId === 'string' || cluster.clusterId === null ? cluster : {}
  } catch {
    return {}
  }
}
