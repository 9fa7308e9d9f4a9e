/** Channels that hold back requests until a server's status has shown its cluster. */
import {
  type ClientRequestMessage,
  type ClientResponseMessage,
  requestOf,
  responseTo,
} from '../wire/index.ts'
import type { OpenChannel } from './channel.ts'

/** The cluster in a brief status. It has no fields if the status was refused. */
type ReportedCluster = Partial<
  Record<'clusterId' | 'bootstrapId' | 'standing' | 'leaderId', string | null>
>

interface ClusterCheck {
  /** The cluster that requests are built for: a new object after a change, and null if unknown. */
  expected: ReportedCluster | null
  /** Whether the client's own status requests need no check. */
  readonly passesStatus?: boolean
  /** Returns why a server must not receive requests; null if it may. */
  problemOf(theirs: ReportedCluster, response: ClientResponseMessage): string | null
}

/** Servers of all releases answer it. Its id is far from the client's own, which count from 1. */
const statusRequest = requestOf('status', 2 ** 32 - 1, { isBrief: true })

/** Keeps a server's own client from a cluster that has rejected it, or has reused an address. */
export function restrictToCluster(
  open: OpenChannel,
  own: { readonly id: string; readonly clusterId: string | null },
): OpenChannel {
  const problemOf: ClusterCheck['problemOf'] = ({ clusterId }, response) => {
    if (own.clusterId === null) return `${own.id} belongs to no cluster yet`
    if (response.status !== 'ok') return response.message
    if (clusterId === own.clusterId) return null
    const theirs = clusterId ? `cluster ${clusterId}` : 'no cluster'
    return `the server belongs to ${theirs}, and ${own.id} to cluster ${own.clusterId}`
  }
  return withCheck(open, { expected: own, problemOf })
}

/**
 * Tells at each connection after the first whether another cluster answers: one that was restored,
 * or created again. The client's revisions and its session mean nothing there.
 */
export function noticeClusterChange(
  open: OpenChannel,
  connected: (isOther: boolean) => void,
): OpenChannel {
  return withCheck(open, {
    expected: null,
    passesStatus: true,
    problemOf(theirs, { status, message }) {
      const [known, { clusterId, standing = 'member' }] = [this.expected, theirs]
      if (clusterId === undefined) return status === 'unavailable' ? message : null
      if (clusterId === null || standing !== 'member') return 'the server belongs to no cluster yet'
      const ids = ['clusterId', 'bootstrapId'] as const
      const isOther = ids.some((id) => known?.[id] && theirs[id] && known[id] !== theirs[id])
      // A forgotten member of the former cluster must not draw the client back.
      if (isOther && theirs.leaderId === null) return 'it is in another cluster, without a leader'
      this.expected = isOther ? theirs : Object.assign(known ?? {}, theirs)
      if (known !== null) connected(isOther)
      return null
    },
  })
}

/** If a check fails, the held requests are refused. The client repeats them, and so the check. */
function withCheck(open: OpenChannel, check: ClusterCheck): OpenChannel {
  return (address, events) => {
    let state: 'unknown' | 'asked' | 'checked' = 'unknown'
    /** The cluster that the held requests are for, and after the check that of the server. */
    let cluster = check.expected
    const held: ClientRequestMessage[] = []
    const answered = (response: ClientResponseMessage): void => {
      let problem = check.problemOf(clusterIn(response), response)
      state = problem === null && response.status === 'ok' ? 'checked' : 'unknown'
      if (cluster !== check.expected) problem ??= 'the cluster has changed'
      cluster = check.expected
      const status = problem === null ? 'overloaded' : 'unavailable'
      const requests = held.splice(0)
      for (const request of requests) {
        if (problem === null && channel.send(request)) continue
        problem ??= 'the connection is full'
        events.message(responseTo(request, { status, message: problem }))
      }
      // The requests need a second round trip, so show the client that the server is alive.
      if (requests.length > 0) events.message(response)
    }
    const channel = open(address, {
      ...events,
      message: (message) => {
        if (state === 'asked' && message.requestId === statusRequest.requestId) answered(message)
        else events.message(message)
      },
    })
    const send = (message: ClientRequestMessage): boolean => {
      if (check.passesStatus && message.kind === 'statusRequest') return channel.send(message)
      if (state === 'checked') {
        if (cluster === check.expected) return channel.send(message)
        // The server is of the former cluster, but its address may lead to the new one by now.
        channel.close()
        return false
      }
      if (state === 'unknown' && !channel.send(statusRequest)) return false
      state = 'asked'
      if (check.expected === null) return channel.send(message)
      if (held.push(message) === 1) cluster = check.expected
      return true
    }
    return { send, close: () => channel.close() }
  }
}

/** Returns the cluster in a status; an empty object for a refusal or an invalid status. */
function clusterIn(response: ClientResponseMessage): ReportedCluster {
  try {
    const cluster = response.kind === 'statusResponse' && JSON.parse(response.json).cluster
    return typeof cluster.clusterId === 'string' || cluster.clusterId === null ? cluster : {}
  } catch {
    return {}
  }
}
