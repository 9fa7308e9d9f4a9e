/** Parses the durations in the calls of a store. */
import { OptionError, plainText } from '../../base/options.ts'
import { parseDuration } from '../../base/quantities.ts'
import { timerMsMax, warnOnce } from '../../library/index.ts'

/** The limit, in days, of durations that need not fit into a Node.js timer. */
export const durationDaysMax = 36_500

/** Returns the seconds of an option such as `10s`. */
export function secondsOf(option: string, given: number | string, daysMax?: number): number {
  const secondsMax = daysMax === undefined ? timerMsMax / 1000 : daysMax * 86_400
  const ms = typeof given === 'number' ? given * 1000 : parseDuration(plainText(given), 1000)
  const seconds = (ms ?? Number.NaN) / 1000
  if (Number.isSafeInteger(seconds) && seconds > 0 && seconds <= secondsMax) {
    if (option === 'ttl') warnOfMilliseconds(given)
    return seconds
  }
  const problem = "must be whole seconds, or a text such as '10s', '5m' or '1h'"
  throw new OptionError(
    option,
    `${problem}, up to ${daysMax ?? 24} days; it is ${plainText(given)}`,
  )
}

/**
 * Warns of a number of seconds that was probably meant as milliseconds: a multiple of 1000, unless
 * it is a round duration (whole hours up to 48, whole days up to 366, or whole years up to 10).
 */
export function warnOfMilliseconds(time: unknown, option = 'ttl'): void {
  if (typeof time !== 'number' || time % 1000 !== 0) return
  const [hours, days] = [time / 3600, time / 86_400]
  const isUpTo = (count: number, most: number): boolean => Number.isInteger(count) && count <= most
  if (isUpTo(hours, 48) || isUpTo(days, 366) || isUpTo(days / 365, 10)) return
  const length = days >= 2 ? `${Math.round(days)} days` : `${Number(hours.toFixed(1))} hours`
  warnOnce(
    'KONTIKI_TTL_IN_SECONDS',
    `${option}: ${time} means seconds, which is ${length}; write '${time}ms' for ` +
      `milliseconds, or '${time}s' to end this warning`,
  )
}
