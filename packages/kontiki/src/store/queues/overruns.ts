/** Warns of handlers that seem to hang. They would otherwise keep their slots unnoticed. */
import { quoted } from '../../api/settings/index.ts'
import type { QueueAccess } from './jobs.ts'
import type { Candidate } from './lane.ts'

/** The time between two checks. One timer per worker costs less than one per job. */
const checkEveryMinutes = 5

const hourMs = 3_600_000

/** Warns, at most hourly, of a claim that two checks in a row find. Rejects when `ended` aborts. */
export async function warnOfOverruns(
  { connection, keys }: QueueAccess,
  claims: ReadonlySet<{ readonly candidate: Candidate }>,
  ended: AbortSignal,
): Promise<never> {
  const { runtime } = connection
  for (;;) {
    const earlier = [...claims]
    await connection.sleep(checkEveryMinutes * 60_000, ended)
    const overrun = earlier.find((claim) => claims.has(claim))
    if (overrun === undefined) continue
    runtime.warn?.(
      'KONTIKI_JOB_OVERRUN',
      `the job ${quoted(overrun.candidate.id)} of the queue ${quoted(keys.name)} has run for ` +
        `more than ${checkEveryMinutes} minutes: cancel it if it hangs, and set timeLimit`,
      `long job of ${keys.name} in hour ${Math.floor(runtime.wallClock() / hourMs)}`,
    )
  }
}
