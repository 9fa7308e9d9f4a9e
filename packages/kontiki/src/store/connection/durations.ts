/** Parses the durations in the calls of a store. */

import { timerMsMax } from '../../api/runtime/index.ts'
import { OptionError, plainText } from '../../base/options.ts'
import { parseDuration } from '../../base/quantities.ts'

/** The limit, in days, of durations that need not fit into a Node.js timer. */
export const durationDaysMax = 36_500

/** Returns the seconds of an option such as `10s`. */
export function secondsOf(option: string, given: number | string): number {
  checkUnit(option, given)
  return parseSeconds(option, given)
}

/** Like `secondsOf`, but any number means seconds, as in the stored status of a task. */
export function parseSeconds(option: string, given: number | string, daysMax?: number): number {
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

/** 90 seconds, 3 hours and 6 hours. As seconds, they are 25 hours, 125 days and 250 days. */
const commonMilliseconds = [90_000, 3 * 3_600_000, 6 * 3_600_000]

/**
 * Throws for a time without a unit that was probably meant as milliseconds: a multiple of 1000,
 * unless it is a round duration (whole hours up to 48, days up to 366, or years up to 10)
 * that is not more common as milliseconds.
 */
export function checkUnit(option: string, given: unknown): void {
  const time = typeof given === 'string' ? Number(given) : given
  if (typeof time !== 'number' || time % 1000 !== 0 || time < 0) return
  const [hours, days] = [time / 3600, time / 86_400]
  const isUpTo = (count: number, most: number): boolean => Number.isInteger(count) && count <= most
  const isRound = isUpTo(hours, 48) || isUpTo(days, 366) || isUpTo(days / 365, 10)
  if (isRound && !commonMilliseconds.includes(time)) return
  const length = days >= 2 ? `${Math.round(days)} days` : `${Number(hours.toFixed(1))} hours`
  const choices = `'${time}ms' for milliseconds, or '${time}s' for seconds (${length})`
  throw new OptionError(option, `needs a unit, because ${time} is ambiguous: write ${choices}`)
}
