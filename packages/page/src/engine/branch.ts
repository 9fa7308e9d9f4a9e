/** Carries out a user's action at any time of a recorded run, also in its past. */
import { openRun } from './comparison.ts'
import type { RecordedRun } from './recorded-run.ts'
import type { Action } from './session.ts'

export interface Branch {
  /** The run that ends with the action. */
  readonly run: RecordedRun
  /** The index of the first moment that may differ from the earlier run. */
  readonly from: number
}

/** Keeps what has happened up to the time of the action, and discards all later actions. */
export function branchOff(current: RecordedRun, action: Action): Branch {
  const shown = current.moments.findLastIndex(({ time }) => time <= action.time) + 1
  // An action during the script can also remove the heading of an earlier moment.
  const from = action.time > (current.scriptEnd ?? Number.POSITIVE_INFINITY) ? shown : 0
  const run = shown === current.moments.length ? current : openRun(current.plan)
  run.runWhile(() => run.moments.length < shown)
  run.act(action)
  return { run, from }
}
