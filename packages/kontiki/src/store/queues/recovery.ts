/** Recovers the running jobs of workers whose leases have ended. */

import { noBytes } from '../../base/bytes.ts'
import { KontikiError } from '../../base/errors.ts'
import { withRetry } from '../connection/index.ts'
import type { Condition, KeyValue } from '../machine/index.ts'
import { textOf } from '../protocol/index.ts'
import { blockedWorkerAdvice } from './attempt.ts'
import { JobEndings } from './endings.ts'
import { markOf, workerOfClaim } from './layout.ts'
import { absent, get, hasValue, readPages, readsOf, when } from './requests.ts'
import { sendWithRetry } from './sending.ts'
import type { Worker } from './worker.ts'

/**
 * Requeues or fails the jobs of dead workers, that is, of those not in `living`. It also recovers
 * claims that this worker has already finished (`hasEnded`), which a restore can bring back.
 */
export function recoverJobs(
  worker: Worker,
  living: readonly string[],
  hasEnded: (claim: Uint8Array) => boolean,
  stopped: AbortSignal,
): Promise<void> {
  const { connection, keys } = worker
  return withRetry(connection, stopped, async (signal) => {
    for await (const claims of readPages(connection, keys.of('running'), { signal })) {
      const recoveries = claims.map((claim) => {
        const name = workerOfClaim(claim.value)
        if (hasEnded(claim.value)) return recoverIfOrphaned([], worker, claim, signal)
        if (living.includes(name)) return null
        // A deleted worker key is never recreated, so this claim cannot become valid again.
        return recoverIfOrphaned([absent(keys.of('workers', name))], worker, claim, signal)
      })
      await Promise.all(recoveries)
    }
  })
}

async function recoverIfOrphaned(
  isOrphaned: readonly Condition[],
  worker: Worker,
  { key, value: claim }: KeyValue,
  signal: AbortSignal,
): Promise<void> {
  const { connection, keys } = worker
  const id = textOf(key.subarray(keys.of('running').length))
  const query = when([...isOrphaned, hasValue(key, claim)], [get(keys.of('jobs', id))])
  const [read] = readsOf(await connection.ask(query, { signal }))
  if (read === undefined) return
  const problem = 'the worker of the job has crashed, or has lost its lease'
  const error = new KontikiError('WORKER_LOST', 'unknown', `${problem}; ${blockedWorkerAdvice}`)
  const endings = new JobEndings(worker)
  const job = { id, claim, stored: read.entries[0]?.value ?? noBytes }
  // The record of a marked claim has a new input, which has not been attempted.
  const ending = markOf(claim) ? endings.returned(job) : await endings.orphaned(job, error)
  const { succeeded } = await sendWithRetry(worker, ending, signal)
  // Only the worker whose transaction has succeeded reports the error.
  if (succeeded) endings.report(job, error, ending.last !== undefined)
}
