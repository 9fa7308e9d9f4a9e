/** The steps by which a member of `openReplica` changes the members or the leader. */

import { nextMembershipStep, planAddition } from '../../consensus/client/index.ts'
import { type NextStep, planTransfer, type RetryPolicy } from '../calls/index.ts'

/** A program's transport may lose requests, so they time out soon. */
export const overLossyTransport: RetryPolicy = {
  requestTimeoutMs: 2000,
  pauseAfterRefusalMs: 1000,
  timeoutText: 'the change was not completed',
}

export function additionSteps(id: string, votes: boolean): NextStep {
  const remedy = 'if it has lost its storage, call removeServer first'
  const next = planAddition({ kind: 'add', id, address: id, votes }, false, remedy)
  return (view) => {
    const step = next(view)
    if (step.kind !== 'wait' || step.progress === undefined) return step
    // The planner's hints for a learner are about the command line.
    return { ...step, hint: `open ${id} with join: true, and call addServer again` }
  }
}

export function removalSteps(id: string): NextStep {
  return (view) => nextMembershipStep({ kind: 'remove', id }, view, false)
}

export function transferSteps(to: string | null): NextStep {
  const what = `moves the leadership to ${to ?? 'another voter'}`
  return planTransfer(to, () => ({ kind: 'transfer', what, to }))
}
