/**
 * Messages from other servers to the server on the bench. Fields that a test does not set get
 * defaults.
 */
import {
  type AppendEntriesRequest,
  type AppendEntriesResponse,
  appendEntriesAccepted,
  appendEntriesRefused,
  appendEntriesRequest,
  type Entry,
  type PreVoteResponse,
  type RequestVoteRequest,
  type RequestVoteResponse,
  requestVoteRequest,
} from '../../src/consensus/raft/index.ts'
import { entriesOf } from './harness.ts'

/** An index and the term of the entry there. */
export type Place = readonly [index: number, term: number]

interface Addressed {
  readonly term: number
  readonly to?: string
  readonly requestId?: number
}

export function requestVote(
  from: string,
  fields: Addressed & { readonly last?: Place },
): RequestVoteRequest {
  const { to = 's1', term, last = [0, 0], requestId = 1 } = fields
  return requestVoteRequest(from, to, term, last[0], last[1], requestId)
}

export function vote(
  from: string,
  fields: Addressed & { readonly voteGranted?: boolean },
): RequestVoteResponse {
  const { to = 's1', term, voteGranted = true, requestId = 1 } = fields
  return { kind: 'requestVoteResponse', from, to, term, voteGranted, requestId }
}

/** The answer to a pre-vote. It is granted by default. */
export function preVote(
  from: string,
  fields: Addressed & { readonly voteGranted?: boolean },
): PreVoteResponse {
  const { to = 's1', term, voteGranted = true, requestId = 1 } = fields
  return { kind: 'preVoteResponse', from, to, term, voteGranted, requestId }
}

/** `entries` are entries or their terms. */
export function appendEntries(
  from: string,
  fields: Addressed & {
    readonly prev?: Place
    readonly entries?: readonly (Entry | number)[]
    readonly leaderCommit?: number
  },
): AppendEntriesRequest {
  const { to = 's1', term, prev = [0, 0], leaderCommit = 0, requestId = 1 } = fields
  const entries = (fields.entries ?? []).map((given, i) =>
    typeof given === 'number' ? (entriesOf([given], prev[0] + 1 + i)[0] as Entry) : given,
  )
  return appendEntriesRequest(from, to, term, prev[0], prev[1], entries, leaderCommit, requestId)
}

/** The follower agrees with all that the request covers, in the request's term. */
export function accepted(request: AppendEntriesRequest): AppendEntriesResponse {
  return appendEntriesAccepted(request, request.term, coverOf(request))
}

/**
 * The answers of the follower `from`, when all is well, to those of the requests that it receives.
 */
export function acceptedBy(
  from: string,
  requests: readonly AppendEntriesRequest[],
): AppendEntriesResponse[] {
  return requests.filter(({ to }) => to === from).map(accepted)
}

/** The follower refuses in the request's term, with a hint where the logs may agree. */
export function refused(request: AppendEntriesRequest, hint: Place): AppendEntriesResponse {
  return appendEntriesRefused(request, request.term, hint[0], hint[1])
}

/** The same answer from another implementation: without request id and hints. */
export function bare(response: AppendEntriesResponse): AppendEntriesResponse {
  return { ...response, requestId: 0, matchIndex: 0, hintIndex: 0, hintTerm: 0 }
}

/** The last index that a success would prove. */
export function coverOf(request: AppendEntriesRequest): number {
  return request.prevLogIndex + request.entries.length
}
