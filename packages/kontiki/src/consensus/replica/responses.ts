/**
 * Builds the responses to clients and operators, so that every field fits the response's status.
 */
import { assert, broken, unreachable } from '../../base/assert.ts'
import { hostAndPort, isServerName, nameBytesMax, quoted } from '../../base/server-address.ts'
import {
  type ChangeRefusal,
  type Configuration,
  isMember,
  type LogIndex,
  leaderIdOf,
  type ReadRefusal,
  type Refusal,
  type ServerId,
  serversOf,
  type TransferAnswer,
} from '../raft/index.ts'
import { AnswerTooLarge, type Outcome, requestOverheadMax, textOf } from '../state-machine/index.ts'
import {
  type ChangeQuestion,
  type ClientRequestMessage,
  type ClientResponseMessage,
  clientQueryResponse,
  clientResponse,
  type Failure,
  type LeaderHint,
  responseTo,
} from '../wire/index.ts'
import type { RaftDriver } from './driver.ts'

/** Receives the response to one request. Called at most once. */
export type Reply = (response: ClientResponseMessage) => void

/** The parts of a request that are needed to answer it, without its bytes. */
export interface Caller {
  readonly kind: ClientRequestMessage['kind']
  readonly requestId: number
  readonly reply: Reply
}

export function callerOf({ kind, requestId }: ClientRequestMessage, reply: Reply): Caller {
  return { kind, requestId, reply }
}

export function failure(
  status: Failure['status'],
  message = '',
  leaderHint: LeaderHint | null = null,
  index: LogIndex = 0,
): Failure {
  return { status, leaderHint, message, index }
}

/** Sends a failure response to each caller. */
export function fail(callers: readonly Caller[], what: Failure): void {
  for (const caller of callers) caller.reply(responseTo(caller, what))
}

/*
 * Responses with a result of the state machine. Its bytes are sent unchanged, unless they are too
 * long for a message. The wire format shortens long explanations.
 */

/** Returns the response to a request whose log entry at `index` had this outcome. */
export function outcomeResponse(
  caller: Caller,
  outcome: Outcome,
  index: LogIndex,
  responseBytesMax: number,
): ClientResponseMessage {
  const { kind, requestId } = caller
  switch (outcome.kind) {
    case 'applied': {
      const { response } = outcome
      assert(kind === 'clientRequest', 'only a command has a response of the state machine')
      if (response.length <= responseBytesMax) {
        return clientResponse(requestId, 'ok', response, outcome.index)
      }
      // The command was executed, so the status must not say that it had no effect.
      const problem = `executed; ${tooLongText(response, responseBytesMax)}`
      return responseTo(caller, failure('unknown', problem, null, index))
    }
    case 'refused':
      return responseTo(caller, failure('badRequest', outcome.message, null, outcome.index))
    case 'failed':
      return responseTo(caller, failure('commandFailed', outcome.message, null, outcome.index))
    case 'sessionExpired': {
      const isUnknown = outcome.why === 'unknown'
      const why = isUnknown
        ? 'there is no such session'
        : 'the client no longer needs this response'
      return responseTo(caller, failure('sessionExpired', why, null, index))
    }
    case 'overloaded':
    case 'badRequest':
      return responseTo(caller, failure(outcome.kind, outcome.message, null, index))
    case 'registered':
      return responseTo(caller, { clientId: outcome.clientId })
    case 'keptAlive':
    case 'closed':
      return responseTo(caller, {})
    case 'nothing':
      return broken('no client requests an entry of the core')
    default:
      return unreachable(outcome)
  }
}

/** Returns the response to a query that the state machine answered at index `lastApplied`. */
export function queryResponse(
  caller: Caller,
  response: Uint8Array,
  lastApplied: LogIndex,
  responseBytesMax: number,
): ClientResponseMessage {
  // Unlike `instanceof`, this check accepts a Uint8Array from another realm.
  if (response?.BYTES_PER_ELEMENT !== 1) {
    return responseTo(caller, failure('badRequest', 'query returned no bytes'))
  }
  if (response.length > responseBytesMax) {
    return responseTo(caller, failure('tooLarge', tooLongText(response, responseBytesMax)))
  }
  return clientQueryResponse(caller.requestId, 'ok', response, lastApplied)
}

/** Returns the failure of a query for which the state machine has thrown. */
export function queryFailure(error: unknown): Failure {
  return failure(error instanceof AnswerTooLarge ? 'tooLarge' : 'badRequest', textOf(error))
}

export function tooLongText({ length }: Uint8Array, bytesMax: number): string {
  return `the response has ${length} bytes; the limit is ${bytesMax}`
}

/*
 * Reasons why this server does not serve a request now, with the leader's address if known (§6.2).
 */

export class RefusalResponses {
  readonly #server: Pick<RaftDriver, 'state'>
  readonly #addressOf: (id: ServerId) => string

  constructor(server: Pick<RaftDriver, 'state'>, addressOf: (id: ServerId) => string) {
    this.#server = server
    this.#addressOf = addressOf
  }

  /** The longest command that fits into the log together with the data of its session. */
  get commandBytesMax(): number {
    return Math.max(0, this.#server.state.options.commandBytesMax - requestOverheadMax)
  }

  notLeader(message: string = ''): Failure {
    return this.#withLeaderHint('notLeader', message)
  }

  /** An unknown outcome: whether the request takes effect depends on the next leader. */
  unknown(message: string): Failure {
    return this.#withLeaderHint('unknown', message)
  }

  /** Translates a refusal of the core. */
  of(refusal: Refusal | ReadRefusal): Failure {
    switch (refusal) {
      case 'notLeader':
      case 'leaderLost':
        return this.notLeader()
      case 'tooLarge':
        return failure('tooLarge', `a command may have at most ${this.commandBytesMax} bytes`)
      case 'overloaded':
        return failure('overloaded', 'too many requests are waiting')
      case 'transferring':
        return failure('unavailable', 'the leader is handing over to another server')
      case 'diskFull':
        return failure('diskFull', this.#diskFullText)
      default:
        return unreachable(refusal)
    }
  }

  get #diskFullText(): string {
    const { id, diskIsFull, role } = this.#server.state
    if (diskIsFull || role.kind !== 'leader') return `the disk of ${id} is full`
    const full = [...role.peers.values()]
      .filter((peer) => peer.health.diskIsFull)
      .map((peer) => peer.id)
    return `too few servers have room: the disks of ${full.join(', ')} are full`
  }

  #withLeaderHint(status: Failure['status'], message: string): Failure {
    const id = leaderIdOf(this.#server.state)
    return failure(status, message, id === null ? null : { id, address: this.#addressOf(id) })
  }
}

/* Explanations for operators: why a membership change or a leadership transfer is refused. */

/** The most members of a cluster. With more, the leader would be busy with heartbeats. */
const serversMax = 100

/**
 * Checks the names and addresses that a membership change adds. Returns a description of the
 * problem, or null. Names and addresses of current members are not checked: if several are invalid,
 * a change must be able to remove one and keep the others.
 */
export function membershipChangeProblem(
  { voters, learners, addresses }: ChangeQuestion,
  current: Configuration,
): string | null {
  // Checked first, because comparing a long list is expensive. A cluster that is already larger may
  // shrink.
  if (voters.length + learners.length > Math.max(serversMax, serversOf(current).length)) {
    return `a cluster has at most ${serversMax} servers`
  }
  const added = [...voters, ...learners].filter((id) => !isMember(current, id))
  for (const id of added) {
    if (!isServerName(id)) {
      const rule = `1 to ${nameBytesMax} bytes without spaces, commas, '=' and control characters`
      return `${quoted(id)} cannot be the name of a server: a name has ${rule}`
    }
    if (!Object.hasOwn(addresses, id)) return `the address of ${id} is missing`
  }
  // With `openReplica`, each member's address is its name, and need not be host:port.
  const known = [...current.addresses]
  const isByName = known.length > 0 && known.every(([id, address]) => id === address)
  for (const [id, address] of Object.entries(addresses)) {
    if (isByName && address === id) continue
    if (current.addresses.get(id) === address || hostAndPort(address) !== null) continue
    const rule = 'an address is host:port, with a port from 1 to 65535'
    return `${quoted(address)} cannot be the address of ${quoted(id)}: ${rule}`
  }
  return null
}

export function changeRefusalText(refusal: ChangeRefusal, servers: readonly ServerId[]): string {
  const named = servers.join(', ')
  const texts: Readonly<Record<ChangeRefusal, string>> = {
    notLeader: 'this server is not the leader',
    notReady: 'the leader is new, and has committed nothing yet',
    changeUnderWay: 'another change is under way',
    unchanged: 'the cluster has these members already',
    noVoter: 'the cluster would have no voters',
    invalid: 'a server is listed twice, has no name, or has an address but is not a member',
    tooLarge: 'the list of members does not fit into one log entry',
    unknownServer: `${named} must be a learner before it can vote`,
    notCaughtUp: `${named} has not caught up with the log yet`,
    diskFull: 'the disk of the leader or of too many others is full; free some space',
    wouldLoseQuorum: `without an answer from ${named} the new voters would have no majority`,
  }
  return texts[refusal]
}

const obstacleTexts = {
  unreachable: 'does not answer the leader',
  behind: 'has not caught up with the log; its disk or its network may be slow',
  failedRecently: 'was not elected in the last attempt, although it answers the leader',
} as const

export function transferRefusalText(
  answer: Extract<TransferAnswer, { readonly kind: 'transferRefused' }>,
  to: ServerId | null,
): string {
  switch (answer.refusal) {
    case 'notLeader':
      return 'this server is not the leader'
    case 'notVoter':
      return 'only another voter can take over the leadership'
    case 'diskFull':
      return `the disk of ${to ?? 'the successor'} is full; free some space there first`
    case 'transferring':
      return 'the leader is handing over already'
    case 'timedOut':
      if (answer.obstacle) return `${to ?? 'the successor'} ${obstacleTexts[answer.obstacle]}`
      return 'the successor was not elected within an election timeout; it may still be elected'
    case 'otherLeader':
      return `another server was elected; the leader is ${answer.leaderId ?? 'unknown'}`
  }
}
