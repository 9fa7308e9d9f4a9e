/**
 * The message of a failed client operation: what was tried, and the last answer or failure of each
 * server.
 */
import type { Outcome } from '../../base/errors.ts'
import { noAddress } from '../../base/server-address.ts'
import { type ClientResponseMessage, clientMethods } from '../wire/index.ts'
import type { ClientOperation } from './operation.ts'
import type { ServerLink } from './server-link.ts'

/** The maximum number of servers that an error message lists. */
const listedServersMax = 8

/**
 * Builds the message: the problem, the number of attempts, whether the command may have been
 * applied, and the last answer or failure of each server. For an operation that only one server can
 * answer, the problem is enough.
 */
export function failureText(
  problem: string,
  operation: ClientOperation,
  outcome: Outcome,
  servers: readonly ServerLink[],
): string {
  if (operation.onlyServer !== null) return problem
  const failures = servers.map(({ lastProblem }) => lastProblem).filter((text) => text !== null)
  const summary = `${problem} (${attemptsText(operation, outcome)})`
  return [summary, ...failures.slice(0, listedServersMax)]
    .join('; ')
    .replaceAll(noAddress, 'the member')
}

function attemptsText({ attempts, kind }: ClientOperation, outcome: Outcome): string {
  const sent =
    attempts === 0 ? 'never sent' : attempts === 1 ? 'sent once' : `sent ${attempts} times`
  if (clientMethods[kind].isRepeatable) return sent
  return `${sent}, ${outcomeTexts[outcome]}`
}

const outcomeTexts: { readonly [K in Outcome]: string } = {
  notApplied: 'had no effect',
  unknown: 'may have taken effect',
  applied: 'was applied',
}

/** Describes a server's refusal. */
export function refusalText(message: ClientResponseMessage): string {
  const { status, message: why } = message
  const explanation = why === '' ? '' : `, ${why}`
  if (status !== 'notLeader') return `${refusalTexts[status]}${explanation}`
  const hint = 'leaderHint' in message ? message.leaderHint : null
  if (hint === null) return `not the leader, leader unknown${explanation}`
  const where = hint.address === '' || hint.address === hint.id ? '' : ` at ${hint.address}`
  return `not the leader, which is ${hint.id}${where}${explanation}`
}

const refusalTexts = {
  ok: 'done',
  sessionExpired: 'unknown session',
  overloaded: 'overloaded',
  tooLarge: 'too large',
  unknown: 'outcome unknown',
  unavailable: 'unavailable',
  badRequest: 'refused',
  denied: 'denied',
  diskFull: 'no room on disk',
  commandFailed: 'the state machine failed',
} as const
