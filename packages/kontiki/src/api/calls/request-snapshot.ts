/** Asks one server for a snapshot, and waits until the server has stored it. */

import { KontikiError } from '../../base/errors.ts'
import { type ClientCore, defaultClientOptions } from '../../consensus/client/index.ts'
import type { LogIndex } from '../../consensus/raft/index.ts'
import type { SnapshotAnswer } from '../../consensus/wire/index.ts'
import type { Deadline } from './deadline.ts'
import { ask } from './step-runner.ts'

/** Long enough to write a snapshot of several gigabytes. */
export const snapshotTimeoutMs = 60_000

/** Interval of the checks for a finished snapshot. */
const pollIntervalMs = 20

/** Resolves when a snapshot covers all entries that the server had applied at this call. */
export async function requestSnapshot(
  core: ClientCore,
  address: string,
  deadline: Deadline,
): Promise<SnapshotAnswer> {
  let to: LogIndex | null = null
  for (;;) {
    const { timeoutMs: left, signal } = deadline.settings
    const answer: SnapshotAnswer = await ask(core, { kind: 'snapshot', to }, ['snapshot'], {
      timeoutMs: Math.min(left, defaultClientOptions.timeoutMs),
      signal,
      address,
    })
    const wanted: LogIndex = to ?? answer.lastApplied
    if (answer.snapshotIndex >= wanted) return answer
    if (answer.failure != null) {
      const problem = `${answer.id} cannot take a snapshot: ${answer.failure}`
      throw new KontikiError('REFUSED', 'notApplied', problem)
    }
    if (deadline.leftMs === 0) throw snapshotTimeout(answer, wanted, deadline.timeoutMs)
    to = wanted
    await deadline.pause(pollIntervalMs)
  }
}

function snapshotTimeout(answer: SnapshotAnswer, wanted: number, timeoutMs: number): KontikiError {
  const { id, snapshotIndex } = answer
  const has = snapshotIndex === 0 ? 'has none' : `has one to ${snapshotIndex}`
  const problem = `${id} has not taken a snapshot to ${wanted} within ${timeoutMs} ms; it ${has}`
  return new KontikiError('TIMEOUT', 'unknown', problem)
}
