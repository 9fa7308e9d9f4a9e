/**
 * Decides whether a server still has the data with which it voted and acknowledged entries. Each
 * data directory has an incarnation, a positive number, and the configuration lists the incarnation
 * that each server must have. If two servers disagree, the one with the newer committed
 * configuration is right (docs/internals/safety.md#incarnations). Connections and the simulator
 * both use these rules.
 */

/** What a server reports about itself. */
export interface IncarnationClaim {
  /** The incarnation of its data directory; 0 if it has none. */
  readonly incarnation: number
  /** The index of the newest configuration that the server knows to be committed. */
  readonly committedConfigurationIndex: number
  /** Whether the newest configuration in the server's log lists it with its own incarnation. */
  readonly isCurrentMember: boolean
}

/**
 * Whether `one` accepts the incarnation of `other`. `expected` is the incarnation that `one` has
 * recorded for `other`, or 0 for any. Two servers communicate only if they accept each other.
 */
export function isAccepted(
  one: IncarnationClaim,
  expected: number,
  other: IncarnationClaim,
): boolean {
  return !isUnexpected(other, expected) || hasNewerView(other, one)
}

/** Whether the server has another incarnation than the expected one. */
function isUnexpected({ incarnation }: IncarnationClaim, expected: number): boolean {
  return incarnation !== 0 && expected !== 0 && incarnation !== expected
}

/**
 * Whether `one` is a current member, and has a newer committed configuration than `other`. If so,
 * `other` accepts `one` even with an unexpected incarnation: the incarnation that `other` expects
 * has since left the cluster, and no longer has a vote.
 */
export function hasNewerView(one: IncarnationClaim, other: IncarnationClaim): boolean {
  return one.isCurrentMember && one.committedConfigurationIndex > other.committedConfigurationIndex
}
