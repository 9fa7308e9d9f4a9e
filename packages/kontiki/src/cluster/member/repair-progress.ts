/** The steps of a member's repair, and their transitions. */
import { assert } from '../../base/assert.ts'
import type { LeaderProbe } from './leader-probe.ts'
import type { Damage, RepairPlan } from './repair-plan.ts'

/** A plan that is being carried out. */
export interface Repair {
  readonly damage: Damage
  readonly plan: RepairPlan
}

interface Rewrite extends Repair {
  /** The number of background checks since the damage was found. */
  checks: number
}

type Step =
  | { readonly kind: 'none' }
  /** The replica has stopped. Its files are being closed; a log that is kept is then reopened. */
  | { readonly kind: 'closingFiles'; readonly repair: Repair }
  /** Nothing is discarded before a leader has answered the probe. */
  | { readonly kind: 'awaitingLeader'; readonly repair: Repair; readonly probe: LeaderProbe }
  /** The log, the state, or both are being quarantined. */
  | { readonly kind: 'swappingFiles'; readonly repair: Repair }
  /** The member participates again, and fetches the state or the entries that it lacks. */
  | { readonly kind: 'catchingUp'; readonly repair: Repair }

const transitions: Readonly<Record<Step['kind'], readonly Step['kind'][]>> = {
  none: ['closingFiles', 'awaitingLeader', 'catchingUp'],
  closingFiles: ['awaitingLeader', 'swappingFiles', 'catchingUp'],
  awaitingLeader: ['closingFiles', 'swappingFiles', 'catchingUp'],
  swappingFiles: ['catchingUp'],
  catchingUp: ['none', 'closingFiles', 'awaitingLeader'],
}

/** For each step, the repair plans that include it. */
const plansByStep: Readonly<Record<Exclude<Step['kind'], 'none'>, readonly RepairPlan[]>> = {
  closingFiles: ['fetchState', 'swapFiles', 'rebuildLog', 'rebuildAll'],
  awaitingLeader: ['rejoin', 'rebuildLog', 'rebuildAll'],
  swappingFiles: ['swapFiles', 'rebuildLog', 'rebuildAll'],
  catchingUp: ['rejoin', 'fetchState', 'swapFiles', 'rebuildLog', 'rebuildAll'],
}

export class RepairProgress {
  #step: Step = { kind: 'none' }
  #rewrite: Rewrite | null = null

  get step(): Step {
    return this.#step
  }

  get repair(): Repair | null {
    return this.#step.kind === 'none' ? null : this.#step.repair
  }

  /** Whether the member does not participate, and must send no message of its replica. */
  get isWithdrawn(): boolean {
    return this.#step.kind !== 'none' && this.#step.kind !== 'catchingUp'
  }

  /** The background rewrite of a damaged file, or null. It can overlap the step `catchingUp`. */
  get rewrite(): Rewrite | null {
    return this.#rewrite
  }

  enter(next: Step): void {
    const { kind } = this.#step
    assert(transitions[kind].includes(next.kind), `a repair may go from ${kind} to ${next.kind}`)
    if (next.kind !== 'none') {
      const { plan } = next.repair
      assert(plansByStep[next.kind].includes(plan), `the plan ${plan} has the step ${next.kind}`)
      const hasLeader = kind === 'awaitingLeader' || plan === 'swapFiles'
      assert(next.kind !== 'swappingFiles' || hasLeader, 'a log is discarded only for a leader')
    }
    this.#step = next
    if (this.isWithdrawn) this.#rewrite = null
  }

  /** Records that a damaged file is being rewritten; null records that the rewrite has ended. */
  setRewrite(repair: Repair | null): void {
    assert(repair === null || repair.plan === 'rewrite', 'only a rewrite runs in the background')
    this.#rewrite = repair && { ...repair, checks: 0 }
  }
}
