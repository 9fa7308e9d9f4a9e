/**
 * The configuration of a cluster (§4.1): its voters, in two groups during joint consensus (§4.3);
 * its learners (§4.2.1); and the addresses of all. Votes are counted in quorum.ts, and changes are
 * made in membership.ts.
 */
import { assert } from '../../base/assert.ts'
import type { ServerId } from './types.ts'

export interface Configuration {
  /**
   * The servers whose votes and acknowledgements count; in a joint configuration, the new group.
   */
  readonly voters: readonly ServerId[]
  /**
   * The old group of a joint configuration (C-old,new in the dissertation), whose majority is
   * needed as well; null in any other. A server may be in both groups.
   */
  readonly votersOld: readonly ServerId[] | null
  /**
   * The servers that receive the log, but do not count for any majority. In a joint configuration,
   * a voter that becomes a learner is listed here and in `votersOld`.
   */
  readonly learners: readonly ServerId[]
  /**
   * The addresses of servers. They may change, and the core does not interpret them. A server
   * without an address is found by its name.
   */
  readonly addresses: ReadonlyMap<ServerId, string>
  /**
   * The incarnation of each server: a positive random number that was drawn when its data directory
   * was created. A server that returns with another directory has lost what it had acknowledged. A
   * server that is missing here may have any directory. Omitted if it is empty.
   */
  readonly incarnations?: ReadonlyMap<ServerId, number>
}

const noAddresses: ReadonlyMap<ServerId, string> = new Map()

/**
 * The configuration of a server that is to join a cluster. It has no voters: the server waits until
 * a leader sends it the cluster's configuration.
 */
export const emptyConfiguration: Configuration = {
  voters: [],
  votersOld: null,
  learners: [],
  addresses: noAddresses,
}

/**
 * Creates a configuration of these voters. They must be distinct, and not empty strings.
 *
 * @example
 * ```ts
 * configuration(['a', 'b', 'c'])
 * ```
 */
export function configuration(voters: readonly ServerId[]): Configuration {
  assert(voters.length > 0, 'a configuration has at least one voter')
  return makeConfiguration(voters, null, [], noAddresses)
}

/** Creates a configuration from all its parts, which must not contradict each other. */
export function makeConfiguration(
  voters: readonly ServerId[],
  votersOld: readonly ServerId[] | null,
  learners: readonly ServerId[],
  addresses: ReadonlyMap<ServerId, string>,
  incarnations: ReadonlyMap<ServerId, number> = new Map(),
): Configuration {
  const made: Configuration = {
    voters: [...voters],
    votersOld: votersOld === null ? null : [...votersOld],
    learners: [...learners],
    addresses: new Map(addresses),
    ...withIncarnations(incarnations),
  }
  const problem = configurationProblem(made)
  assert(problem === null, problem ?? '')
  return made
}

/** Returns the optional part of a configuration: its incarnations, if there are any. */
export function withIncarnations(
  incarnations: ReadonlyMap<ServerId, number>,
): Pick<Configuration, 'incarnations'> {
  return incarnations.size === 0 ? {} : { incarnations: new Map(incarnations) }
}

/** Returns the incarnation that the server must have; null if any is accepted. */
export function incarnationOf({ incarnations }: Configuration, id: ServerId): number | null {
  return incarnations?.get(id) ?? null
}

/**
 * Whether `id` is a member with this incarnation. If the configuration or the caller has no
 * incarnation, only the name is compared.
 */
export function isNamedIn(
  configuration: Configuration,
  id: ServerId,
  incarnation: number | null,
): boolean {
  if (!isMember(configuration, id)) return false
  const named = incarnationOf(configuration, id)
  return named === null || incarnation === null || named === incarnation
}

/** Returns what is wrong with a requested or received configuration; null if it is valid. */
export function configurationProblem(configuration: Configuration): string | null {
  const { voters, votersOld, learners, addresses } = configuration
  for (const group of [voters, votersOld ?? [], learners]) {
    if (group.includes('')) return 'every server of a configuration has a name'
    if (new Set(group).size !== group.length) return 'each server of a group is named once'
  }
  if (votersOld !== null && votersOld.length === 0)
    return 'the old group of a joint one has a voter'
  if (votersOld !== null && voters.length === 0) return 'the new group of a joint one has a voter'
  const both = learners.find((learner) => voters.includes(learner))
  if (both !== undefined) return `${both} is a voter or a learner, not both`
  const members = new Set(serversOf(configuration))
  const nonMember = [...addresses.keys()].find((id) => !members.has(id))
  if (nonMember !== undefined)
    return `${nonMember} has an address and no place in the configuration`
  return incarnationsProblem(configuration.incarnations ?? new Map(), members)
}

function incarnationsProblem(
  incarnations: ReadonlyMap<ServerId, number>,
  members: ReadonlySet<ServerId>,
): string | null {
  for (const [id, incarnation] of incarnations) {
    if (!members.has(id)) return `${id} has an incarnation and no place in the configuration`
    if (!Number.isSafeInteger(incarnation) || incarnation <= 0) {
      return `the incarnation of ${id} is no positive number`
    }
  }
  return null
}

/** Whether two groups must agree (C-old,new in the dissertation). */
export function isJoint(configuration: Configuration): boolean {
  return configuration.votersOld !== null
}

/** Whether the server's vote and acknowledgements count, in either group. */
export function isVoter(configuration: Configuration, id: ServerId): boolean {
  const { voters, votersOld } = configuration
  return voters.includes(id) || (votersOld?.includes(id) ?? false)
}

/** Whether the server is a voter or a learner. */
export function isMember(configuration: Configuration, id: ServerId): boolean {
  return isVoter(configuration, id) || configuration.learners.includes(id)
}

/** Returns all voters, each once, the new group first. */
export function votersOf({ voters, votersOld }: Configuration): readonly ServerId[] {
  if (votersOld === null) return voters
  return [...voters, ...votersOld.filter((id) => !voters.includes(id))]
}

/** Returns all servers to which the leader replicates, each once, voters first. */
export function serversOf(configuration: Configuration): readonly ServerId[] {
  const voters = votersOf(configuration)
  const { learners } = configuration
  if (learners.length === 0) return voters
  return [...voters, ...learners.filter((id) => !voters.includes(id))]
}

/**
 * Whether two configurations have the same voters and learners, in any order, with the same
 * addresses and incarnations.
 */
export function isSameConfiguration(a: Configuration, b: Configuration): boolean {
  return (
    isSameGroup(a.voters, b.voters) &&
    isSameGroup(a.learners, b.learners) &&
    (a.votersOld === null) === (b.votersOld === null) &&
    isSameGroup(a.votersOld ?? [], b.votersOld ?? []) &&
    isSameMap(a.addresses, b.addresses) &&
    isSameMap(a.incarnations ?? new Map(), b.incarnations ?? new Map())
  )
}

function isSameMap<Value>(
  a: ReadonlyMap<ServerId, Value>,
  b: ReadonlyMap<ServerId, Value>,
): boolean {
  return a.size === b.size && [...a].every(([id, value]) => b.get(id) === value)
}

/**
 * Whether `after` may directly follow `before`. Their quorums must overlap (§4.3), so that two
 * leaders cannot be elected in one term.
 */
export function mayFollow(before: Configuration, after: Configuration): boolean {
  if (after.votersOld !== null) {
    return before.votersOld === null && isSameGroup(before.voters, after.votersOld)
  }
  return isSameGroup(before.voters, after.voters)
}

/** Whether two groups have the same servers, in any order. */
export function isSameGroup(a: readonly ServerId[], b: readonly ServerId[]): boolean {
  return a.length === b.length && a.every((id) => b.includes(id))
}
