/**
 * Handles the responses of servers. Every refusal except `unknown` guarantees that this attempt had
 * no effect and will have none. By counting these refusals over all attempts, the client knows
 * whether an operation may have been applied.
 */
import { unreachable } from '../../base/assert.ts'
import type { KontikiErrorCode, Outcome } from '../../base/errors.ts'
import { divergedMark, undoneMark } from '../../base/failure-marks.ts'
import { waitsForSpace } from '../../base/space.ts'
import {
  type ClientMethod,
  type ClientResponseMessage,
  type LeaderHint,
  methodOf,
  type Status,
} from '../wire/index.ts'
import type { CommandQueue } from './command-queue.ts'
import { refusalText } from './errors.ts'
import type { LeaderSearch, Servers } from './leader-search.ts'
import type { ClientOperation, ResultOf } from './operation.ts'
import type { Requests } from './requests.ts'
import type { DirectOperations } from './sending.ts'
import type { ServerLink } from './server-link.ts'
import type { SessionKeeper } from './sessions.ts'
import type { Trace } from './trace.ts'

interface AnswersParts {
  readonly requests: Requests
  readonly commands: CommandQueue
  readonly servers: Servers
  readonly search: LeaderSearch
  readonly sessions: SessionKeeper
  readonly directOperations: DirectOperations
  readonly trace: Trace | null
  /** Sends the operation again as soon as a server is available. */
  readonly again: (operation: ClientOperation) => void
  readonly delay: (operation: ClientOperation) => void
  /**
   * Delays a command until its session has room for another stored response. Called for an
   * `overloaded` refusal with an `index`, which means that the session is full, not the log.
   */
  readonly waitForRoom: (operation: ClientOperation) => void
  readonly recallProbe: () => void
  /** Called after a success that has ended a search, or has followed a timeout. */
  readonly recovered: () => void
  readonly succeed: (operation: ClientOperation, result: ResultOf<ClientMethod>) => void
  /** Fails the operation. `outcome` overrides the outcome that follows from its attempts. */
  readonly fail: (
    operation: ClientOperation,
    code: KontikiErrorCode,
    problem: string,
    outcome?: Outcome,
    reason?: string,
  ) => void
}

export class Answers {
  readonly #parts: AnswersParts

  constructor(parts: AnswersParts) {
    this.#parts = parts
  }

  heard(link: ServerLink, message: ClientResponseMessage): void {
    const operation = this.#parts.requests.find(message.requestId)
    if (operation === null) {
      this.#parts.trace?.({ kind: 'late', server: link.address })
      return
    }
    if (message.kind === 'clientResponse' && (message.index > 0 || message.status === 'ok')) {
      this.#parts.commands.applied(operation, message, link.heardAt)
    }
    if (methodOf(message) !== operation.kind) {
      link.giveUp(`${link.address} answered ${operation.title} with a ${message.kind}`)
    } else if (message.status === 'ok' || message.status === 'commandFailed') {
      this.#onSuccess(operation, link, message)
    } else this.#onRefusal(operation, link, message)
  }

  /** Completes the operation. A success counts even if it answers an earlier attempt. */
  #onSuccess(operation: ClientOperation, link: ServerLink, message: ClientResponseMessage): void {
    const isFreed = operation.kind === 'watch' && message.requestId === operation.requestId
    // A watch that is still in flight when it completes is cancelled, which this one does not need.
    if (isFreed) this.#parts.requests.leave(operation)
    const endsSearch = !operation.isDirect && this.#parts.search.answered(link)
    if (endsSearch) this.#parts.recallProbe()
    if (operation.session !== null) operation.session.touchedAt = link.heardAt
    if (message.status === 'ok') this.#parts.succeed(operation, resultOf(message))
    else {
      const isUndone = message.message.startsWith(undoneMark)
      const cause = message.message.slice(isUndone ? undoneMark.length : 0)
      const problem = `the state machine failed at the command: ${cause}`
      this.#parts.fail(operation, 'COMMAND_FAILED', problem, isUndone ? 'notApplied' : 'applied')
    }
    if (endsSearch || operation.timeouts > 0) this.#parts.recovered()
  }

  #onRefusal(operation: ClientOperation, link: ServerLink, message: ClientResponseMessage): void {
    const { requests, sessions, trace } = this.#parts
    const { status, requestId } = message
    const isCurrent = requestId === operation.requestId && requests.isInFlight(operation)
    if (status !== 'unknown') requests.hadNoEffect(operation, requestId)
    const hint = 'leaderHint' in message ? message.leaderHint : null
    trace?.({
      kind: 'refused',
      operation: operation.number,
      server: link.address,
      status,
      hint: hint?.id ?? null,
    })
    if (status === 'sessionExpired' && operation.session !== null) {
      sessions.isOver(operation.session)
    }
    if (!isCurrent) return
    link.lastProblem = `${link.address}: ${refusalText(message)}`
    requests.leave(operation)
    if (operation.isDirect) this.#onDirectRefusal(operation, link, message)
    else this.#onLeaderRefusal(operation, link, message, hint)
  }

  #onDirectRefusal(
    operation: ClientOperation,
    link: ServerLink,
    message: ClientResponseMessage,
  ): void {
    const { status } = message
    const isFinal = status === 'badRequest' || status in failureCodes
    if (isFinal) this.#onFailure(operation, message)
    else if (message.kind === 'watchResponse' && message.isFinal) {
      const problem = 'the server has too many watches: end some, or raise its service.watchesMax'
      this.#parts.fail(operation, 'OVERLOADED', problem)
    } else if (status === 'overloaded') this.#parts.delay(operation)
    else this.#parts.directOperations.onUnanswered(operation, link)
  }

  #onLeaderRefusal(
    operation: ClientOperation,
    link: ServerLink,
    message: ClientResponseMessage,
    hint: LeaderHint | null,
  ): void {
    const { search, again, delay, waitForRoom } = this.#parts
    const { status } = message
    switch (status) {
      case 'notLeader':
      case 'unavailable':
        search.refused(link, this.#resolve(link, hint))
        again(operation)
        break
      case 'unknown':
        this.#onUnknownOutcome(operation, link, message, hint)
        break
      case 'overloaded':
        if (message.message.startsWith(waitsForSpace)) {
          link.spaceRefusal = { at: link.heardAt, text: message.message }
          link.lastProblem = null
        }
        if (message.kind === 'clientResponse' && message.index > 0) waitForRoom(operation)
        else delay(operation)
        break
      case 'sessionExpired':
        // The command continues in a new session if no attempt had an effect; otherwise it fails.
        again(operation)
        break
      case 'tooLarge':
      case 'badRequest':
      case 'denied':
      // Do not retry `diskFull`. If another server had space, the leader would transfer its
      // leadership, and answer `unavailable` meanwhile.
      case 'diskFull':
        if (status === 'diskFull') link.spaceRefusal = { at: link.heardAt, text: message.message }
        this.#onFailure(operation, message)
        break
      case 'ok':
      case 'commandFailed':
        break
      default:
        unreachable(status)
    }
  }

  #onUnknownOutcome(
    operation: ClientOperation,
    link: ServerLink,
    message: ClientResponseMessage,
    hint: LeaderHint | null,
  ): void {
    const { search, again, delay, fail } = this.#parts
    if (message.kind === 'clientResponse' && message.index > 0) {
      // The command was applied at that index, but its response is not available. Sending it again
      // would give the same result.
      fail(operation, 'ANSWER_LOST', `the command was executed: ${message.message}`, 'applied')
      return
    }
    const leader = this.#resolve(link, hint)
    if (leader === link && operation.isRepeatable) {
      // The leader only withholds this result, so retry there. A search would pause all operations.
      delay(operation)
      return
    }
    search.refused(link, leader)
    if (operation.isRepeatable) again(operation)
    else {
      const problem = `leadership was lost while ${operation.title} was under way`
      fail(operation, 'ANSWER_LOST', problem)
    }
  }

  #onFailure(operation: ClientOperation, message: ClientResponseMessage): void {
    const refusal = message.message.startsWith(divergedMark) ? 'DIVERGED' : 'REFUSED'
    const code = failureCodes[message.status] ?? refusal
    const why = message.message === '' ? 'the server gave no reason' : message.message
    const problem = `${operation.title} was refused: ${why}`
    // The state machine rejected the command, and the session stores that result. Every other
    // attempt of this command gets the same result.
    const isExecuted = message.kind === 'clientResponse' && message.index > 0
    const outcome = isExecuted && operation.needsSession ? 'notApplied' : undefined
    const hasReason = code === 'REFUSED' && (isExecuted || operation.kind === 'query')
    this.#parts.fail(operation, code, problem, outcome, hasReason ? message.message : undefined)
  }

  #resolve(link: ServerLink, hint: LeaderHint | null): ServerLink | null {
    // Use the arrival time of the message as the current time.
    return this.#parts.servers.resolve(hint, link.heardAt)
  }
}

const failureCodes: { readonly [K in Status]?: KontikiErrorCode } = {
  tooLarge: 'TOO_LARGE',
  diskFull: 'DISK_FULL',
  denied: 'DENIED',
}

function resultOf(message: ClientResponseMessage): ResultOf<ClientMethod> {
  // Fast path for commands and queries: copy only the two fields that the caller needs.
  return 'response' in message
    ? { error: null, response: message.response, index: message.index }
    : { error: null, ...message }
}
