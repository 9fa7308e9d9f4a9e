/**
 * Majorities (§3.4, §3.5) and joint majorities (§4.3): whether enough servers agree, and which
 * index enough of them have reached. Learners do not count, nor does a leader that is not a voter.
 */
import { assert } from '../../base/assert.ts'
import type { Configuration } from './configuration.ts'
import type { ServerId } from './types.ts'

/** Returns the size of a majority. Any two majorities of the same voters share a server. */
export function majorityOf(voters: number): number {
  assert(voters >= 1, 'a configuration has at least one voter')
  return Math.floor(voters / 2) + 1
}

/**
 * Returns the largest value that a majority has reached. Sorts `values` in place, in descending
 * order, and returns the value at the majority's position. Of four values that is the third, not
 * the second.
 */
export function reachedByMajority(values: number[]): number {
  sortDescending(values)
  const value = values[majorityOf(values.length) - 1]
  assert(value !== undefined, 'a majority is at most all voters')
  return value
}

/** Insertion sort. It runs after each answer, for a few numbers; `sort` would allocate memory. */
function sortDescending(values: number[]): void {
  for (let i = 1; i < values.length; i++) {
    const value = values[i] as number
    let at = i
    for (; at > 0 && (values[at - 1] as number) < value; at--) values[at] = values[at - 1] as number
    values[at] = value
  }
}

/**
 * Whether these servers are a quorum. That is a majority of the voters. In a joint configuration it
 * is a majority of each group, not of all voters together. Without voters there is no quorum.
 */
export function hasQuorum(configuration: Configuration, servers: ReadonlySet<ServerId>): boolean {
  const { voters, votersOld } = configuration
  return hasMajority(voters, servers) && (votersOld === null || hasMajority(votersOld, servers))
}

/** Whether the two servers together are a quorum, as any two of three voters are. */
export function isQuorumOfTwo(configuration: Configuration, a: ServerId, b: ServerId): boolean {
  return reachedByQuorum(configuration, (id) => (id === a || id === b ? 1 : 0)) === 1
}

function hasMajority(group: readonly ServerId[], servers: ReadonlySet<ServerId>): boolean {
  if (group.length === 0) return false
  let count = 0
  for (const id of group) if (servers.has(id)) count += 1
  return count >= majorityOf(group.length)
}

/**
 * Returns the largest value that a quorum has reached. `valueAt` returns the value of a voter. In a
 * joint configuration, a majority of each group must have reached it.
 */
export function reachedByQuorum(
  { voters, votersOld }: Configuration,
  valueAt: (id: ServerId) => number,
): number {
  const reached = reachedByGroup(voters, valueAt)
  return votersOld === null ? reached : Math.min(reached, reachedByGroup(votersOld, valueAt))
}

/** A scratch array, reused because a leader computes the quorum after each answer. */
const values: number[] = []

function reachedByGroup(group: readonly ServerId[], valueAt: (id: ServerId) => number): number {
  // Setting the length is slow, and a length of 0 would free the array's memory.
  if (values.length > group.length) values.length = group.length
  let at = 0
  for (const id of group) values[at++] = valueAt(id)
  return reachedByMajority(values)
}
