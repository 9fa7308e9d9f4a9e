/**
 * Decides how a member repairs damage, and so which of its data it discards.
 * docs/internals/safety.md explains why these decisions are safe.
 *
 * A member that has lost only its state keeps its log. If it rebuilt the log too, two such members
 * of three would leave no majority. Running members do not repair single entries for each other,
 * because a lost frame may have held a vote. `kontiki recover` can join such logs, since its new
 * cluster has no earlier votes.
 */

/** What is damaged. Here `state` means the files of the member's on-disk state machines. */
export type DamageKind =
  /** A file is damaged, and the member's memory or its other files have the content. */
  | 'file'
  /** The log or its snapshot lacks entries. */
  | 'log'
  /** Another member reports that the data directory lacks what this member has acknowledged. */
  | 'staleDirectory'
  /** The state is damaged or lost, or belongs to another cluster. */
  | 'state'
  /** The state differs from that of the majority. */
  | 'diverged'
  /** The state machines have applied entries that the log lacks. Either side may be wrong. */
  | 'foreignState'
  /** The latest snapshot is durable, and has a complete state that must replace the current one. */
  | 'supersededState'

export interface Damage {
  readonly kind: DamageKind
  /** Describes the damage in warnings and in the status. */
  readonly problem: string
}

export interface RepairFacts {
  /** The option `rebuild`: the member may get its data from the other members. */
  readonly rebuild: boolean
  /** Which voters the member's log lists; `none` while the member waits to be added. */
  readonly voters: 'others' | 'onlySelf' | 'none'
  /** The condition of the on-disk state machines before this damage; `none` if there are none. */
  readonly state: 'none' | 'intact' | 'damaged'
  /** Whether the data directory was known to be stale before this damage. */
  readonly isStale: boolean
  /** Whether this process has discarded a damaged state before. */
  readonly hasReplacedState: boolean
  /** Whether a diverged state was replaced within the last day, by any process. */
  readonly hasDivergedRecently: boolean
}

/** The facts for the usual case: a member with other voters, and without earlier damage. */
export const defaultFacts: RepairFacts = {
  rebuild: true,
  voters: 'others',
  state: 'intact',
  isStale: false,
  hasReplacedState: false,
  hasDivergedRecently: false,
}

/** The ways to repair damage. Discarded files are quarantined, not deleted. */
export type RepairPlan =
  /** The member writes the file again, and keeps serving. */
  | 'rewrite'
  /** The member keeps its data, resumes once a leader answers, and votes after catching up. */
  | 'rejoin'
  /** The member keeps its log and its vote, and fetches the leader's snapshot. */
  | 'fetchState'
  /** The member discards its state, and restores it from its own durable snapshot. */
  | 'swapFiles'
  /** The member discards its log, once a leader has confirmed a majority without this member. */
  | 'rebuildLog'
  /** Like `rebuildLog`, but also discards snapshot and state, which the leader must supply. */
  | 'rebuildAll'
  /** The member keeps its data and runs, but the other members refuse it. */
  | 'stayRefused'
  /** The member keeps its data, and stops with an error. */
  | 'stop'

export function planRepair({ kind }: Damage, facts: RepairFacts): RepairPlan {
  const { rebuild, voters, state, isStale } = facts
  if (kind === 'file') return 'rewrite'
  if (kind === 'staleDirectory') {
    // A sole voter may have committed entries that no other member has, so it cannot rejoin.
    if (voters === 'onlySelf') return 'stop'
    return rebuild ? 'rejoin' : 'stayRefused'
  }
  if (!rebuild || (kind !== 'log' && state === 'none')) return 'stop'
  if (kind === 'supersededState') return isStale ? 'rebuildAll' : 'swapFiles'
  // All remaining plans need the data of another member.
  if (voters !== 'others') return 'stop'
  if (kind === 'log') {
    return state === 'none' || (state === 'intact' && !isStale) ? 'rebuildLog' : 'rebuildAll'
  }
  // Repeated damage is probably a bug in the application, which another repair would not fix.
  if (facts.hasReplacedState || (kind === 'diverged' && facts.hasDivergedRecently)) return 'stop'
  return kind === 'foreignState' || isStale ? 'rebuildAll' : 'fetchState'
}
