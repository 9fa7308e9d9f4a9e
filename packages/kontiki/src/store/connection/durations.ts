/** Parses the durations in the calls of a store. */

import { timerMsMax } from '../../api/runtime/index.ts'
import { OptionError, plainText } from '../../base/options.ts'
import { parseDuration } from '../../base/quantities.ts'

/** The limit, in days, of durations that need not fit into a Node.js timer. */
export const durationDaysMax = 36_500

/** Returns the seconds of an option such as `10s`. */
export function secondsOf(option: string, given: number | string, daysMax?: number): number {
  const secondsMax = daysMax === undefined ? timerMsMax / 1000 : daysMax * 86_400
  const ms = typeof given === 'number' ? given * 1000 : parseDuration(plainText(given), 1000)
  const seconds = (ms ?? Number.NaN) / 1000
  if (Number.isSafeInteger(seconds) && seconds > 0 && seconds <= secondsMax) return seconds
  const problem = "must be whole seconds, or a text such as '10s', '5m' or '1h'"
  throw new OptionError(
    option,
    `${problem}, up to ${daysMax ?? 24} days; it is ${plainText(given)}`,
  )
}
