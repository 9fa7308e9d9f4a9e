/**
 * The requests and responses of operators, as JSON inside AdminRequest and AdminResponse. Each
 * request is one step, which one server answers. The client combines several steps, based on the
 * response to `members`: a new server, for example, is first a learner and then a voter.
 */
import { isInvitation } from '../../base/invitation.ts'
import { quoted } from '../../base/server-address.ts'
import type { LogIndex, Milliseconds, ServerId, Term } from '../raft/index.ts'

/**
 * The leader answers these requests, except `snapshot` and `observe`, which every server answers
 * for itself.
 */
export type AdminQuestion =
  | { readonly kind: 'members' }
  | ChangeQuestion
  | { readonly kind: 'transfer'; readonly to: ServerId | null }
  /** `to`: the snapshot has to cover the entries up to this index; null: all applied entries. */
  | { readonly kind: 'snapshot'; readonly to: LogIndex | null }
  /** `after`: the number of the last observation that the client has; 0 if it has none. */
  | { readonly kind: 'observe'; readonly after: number }

/** Asks for a new configuration. The request contains the complete configuration. */
export interface ChangeQuestion {
  readonly kind: 'change'
  /**
   * The index of the newest configuration that the client has seen. If there is a newer one,
   * nothing is changed. So a repeated request does not change the configuration twice.
   */
  readonly basedOn: LogIndex
  readonly voters: readonly ServerId[]
  readonly learners: readonly ServerId[]
  readonly addresses: Readonly<Record<ServerId, string>>
  /** Changes the configuration even if too few of the new voters respond. */
  readonly force: boolean
  /** A learner that must present a join token. `invitation` is derived from the token's hash. */
  readonly invited?: { readonly id: ServerId; readonly invitation: number }
}

export type AdminAnswer =
  | MembersAnswer
  | { readonly kind: 'changed'; readonly index: LogIndex; readonly term: Term }
  | SnapshotAnswer
  | ObservedAnswer
  | { readonly kind: 'transferred'; readonly leaderId: ServerId; readonly term: Term }
  | AdminRefusal

/**
 * The state of a server's snapshot. A new snapshot is being taken, unless the existing one covers
 * enough entries or the last attempt has failed.
 */
export interface SnapshotAnswer {
  /** Identifies the type of the answer. */
  readonly kind: 'snapshot'
  /** The name of the server that has sent this answer. */
  readonly id: ServerId
  /** The last entry that the durable snapshot covers; 0 if there is none. */
  readonly snapshotIndex: LogIndex
  /** The size of the snapshot's content; 0 if there is no snapshot. */
  readonly snapshotBytes: number
  /** The index of the last entry that the server's state machine has applied. */
  readonly lastApplied: LogIndex
  /** Why the last attempt failed; null if none has failed since the last snapshot. */
  readonly failure: string | null
}

/** The activity of a server: see Observation in replica/observer.ts. */
export interface ObservedAnswer {
  readonly kind: 'observed'
  /** The time of the server's clock. */
  readonly now: Milliseconds
  /** The number of the last observation. */
  readonly last: number
  /** The observations, each as JSON. After a gap, the next observation contains the whole state. */
  readonly observations: readonly string[]
}

/**
 * The request was rejected and has changed nothing. `code` is for programs. If `isTransient` is
 * true, the same request may succeed later.
 */
interface AdminRefusal {
  readonly kind: 'refused'
  readonly code: string
  readonly message: string
  readonly isTransient: boolean
}

/** The members of the cluster and their state, as the leader sees them. */
export interface MembersAnswer {
  /** Identifies the type of the answer. */
  readonly kind: 'members'
  /** The name of the leader, which has sent this answer. */
  readonly leaderId: ServerId
  /** The leader's term. */
  readonly term: Term
  /** The log index of the newest configuration; 0 for the initial configuration. */
  readonly index: LogIndex
  /**
   * The configuration is committed and not joint, and the leader has committed an entry of its own
   * term.
   */
  readonly isSettled: boolean
  /** The index of the last entry in the leader's log. */
  readonly lastLogIndex: LogIndex
  /** The index of the last entry that the leader knows to be committed. */
  readonly commitIndex: LogIndex
  /** The upper end of the range from which the leader's election timeout is chosen. */
  readonly electionTimeoutMaxMs: Milliseconds
  /** All voters and learners in the newest configuration. */
  readonly members: readonly Member[]
  /** While the leader copies its on-disk state machines for a transfer: the bytes copied so far. */
  readonly preparedBytes?: number | undefined
}

/**
 * `voter` and `learner` are permanent. During a change, `joining` servers vote only in the new
 * configuration, and `leaving` servers only in the old one.
 */
export type MemberPart = 'voter' | 'learner' | 'joining' | 'leaving'

export interface Member {
  /** The member's name. */
  readonly id: ServerId
  /** The address in the configuration; '' if it has none. */
  readonly address: string
  /** The address at which the leader now reaches the server, if it differs; otherwise null. */
  readonly movedTo: string | null
  /** Whether the member is a voter or a learner, or is joining or leaving the voters. */
  readonly part: MemberPart
  /** The last entry that the server has confirmed. */
  readonly matchIndex: LogIndex
  /**
   * The time since the last response; null if there was none in this leader's term. 0 for the
   * leader.
   */
  readonly silentMs: Milliseconds | null
  /** The progress of a learner. */
  readonly catchUp: {
    /** The number of the current round (§4.2.1). */
    readonly round: number
    readonly isCaughtUp: boolean
    /** The progress of a snapshot that is being sent to the server. */
    readonly snapshot: { readonly sentBytes: number; readonly totalBytes: number } | null
  } | null
  /** Why the snapshot that the server needs cannot be copied; absent if no copy has failed. */
  readonly copyFailure?: { readonly text: string; readonly lacksSpace: boolean } | undefined
}

/** Parses a request. Returns the problem in one line if the request is invalid. */
export function parseAdminQuestion(json: string): AdminQuestion | string {
  let given: unknown
  try {
    given = JSON.parse(json)
  } catch {
    return 'the request is no JSON'
  }
  if (!isObject(given)) return 'the request is no object'
  const { kind } = given
  switch (kind) {
    case 'members':
      return { kind }
    case 'snapshot': {
      const { to = null } = given
      return to === null || isIndex(to) ? { kind, to } : '"to" is an index or null'
    }
    case 'observe':
      return isIndex(given.after) ? { kind, after: given.after } : '"after" is a number'
    case 'transfer':
      return parseTransfer(given)
    case 'change':
      return parseChange(given)
    default:
      return typeof kind === 'string'
        ? `there is no request of the kind ${quoted(kind)}`
        : '"kind" is a text'
  }
}

function parseTransfer({ to }: Fields): AdminQuestion | string {
  return to === null || isId(to) ? { kind: 'transfer', to } : '"to" is a server or null'
}

function parseChange(given: Fields): AdminQuestion | string {
  const { basedOn, voters, learners, addresses, force, invited } = given
  if (!isIndex(basedOn)) return '"basedOn" is the index of a configuration'
  if (!isIds(voters)) return '"voters" is an array of servers'
  if (!isIds(learners)) return '"learners" is an array of servers'
  if (!isObject(addresses) || !Object.values(addresses).every((at) => typeof at === 'string')) {
    return '"addresses" is an object of addresses by server'
  }
  if (typeof force !== 'boolean') return '"force" is true or false'
  const texts = addresses as Record<ServerId, string>
  const change = { kind: 'change', basedOn, voters, learners, addresses: texts, force } as const
  if (invited === undefined) return change
  const { id, invitation }: Fields = isObject(invited) ? invited : {}
  if (!isId(id) || !learners.includes(id) || !isIndex(invitation) || !isInvitation(invitation)) {
    return '"invited" has the "id" of a learner, and an "invitation"'
  }
  return { ...change, invited: { id, invitation } }
}

type Fields = Readonly<Record<string, unknown>>

function isObject(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

function isId(value: unknown): value is ServerId {
  return typeof value === 'string' && value !== ''
}

function isIds(value: unknown): value is ServerId[] {
  return Array.isArray(value) && value.every(isId)
}

function isIndex(value: unknown): value is LogIndex {
  return Number.isSafeInteger(value) && (value as number) >= 0
}
