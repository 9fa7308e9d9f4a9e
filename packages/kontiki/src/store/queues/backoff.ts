/** Computes the delay between a failed attempt and the next one. */
import { OptionError } from '../../base/options.ts'
import type { JobRecord } from './layout.ts'
import { millisecondsOf } from './settings.ts'
import { messageOf } from './stored-errors.ts'
import type { Worker } from './worker.ts'

/** The backoff stops doubling at this time. */
const backoffMsMax = 600_000

/** `record` is that of the job before the failed attempt. It never throws. */
export function backoffMsOf(
  { report, rules }: Worker,
  id: string,
  { attempt, backoffMs, name, input }: JobRecord,
  error: unknown,
): number {
  const { backoff } = rules
  if (backoff !== null && backoffMs === undefined) {
    try {
      return checkedDelayMs(backoff(attempt + 1, error, { id, name, input }))
    } catch (cause) {
      const problem = `has failed, so the default delay applies: ${messageOf(cause)}`
      void report(Object.assign(new OptionError('backoff', problem), { cause }))
    }
  }
  const firstMs = backoffMs ?? rules.backoffMs
  return Math.min(firstMs * 2 ** Math.min(attempt, 30), Math.max(firstMs, backoffMsMax))
}

function checkedDelayMs(delay: unknown): number {
  if (!(delay instanceof Promise)) return millisecondsOf('its result', delay)
  // An unhandled rejection would end the process.
  delay.catch(() => {})
  throw new OptionError('its result', 'must be a delay, and not a promise')
}
