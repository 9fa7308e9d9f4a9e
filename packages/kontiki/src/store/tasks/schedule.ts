/** The times of a periodic task: multiples of an interval, or those of a cron expression. */
import { Cron } from 'croner'
import { quoted } from '../../api/settings/index.ts'
import { OptionError } from '../../base/options.ts'
import { parseDuration } from '../../base/quantities.ts'
import { durationDaysMax, secondsOf } from '../connection/index.ts'

/** All times are milliseconds since 1970. */
export interface Schedule {
  /** The interval, such as `5m`, or the cron expression. `scheduleOf` accepts this text. */
  readonly text: string
  /** Null for an interval. */
  readonly timeZone: string | null
  /** Returns the start of the slot that contains `ms`: the last scheduled time at or before it. */
  slotAt(ms: number): number
  /** Returns the first scheduled time after `ms`. */
  after(ms: number): number
  /** Returns the earliest slot that a new task runs, if it begins at `ms`. */
  firstAt(ms: number): number
  /** Counts the scheduled times from `fromMs`, which is one of them, up to but excluding `toMs`. */
  count(fromMs: number, toMs: number): number
}

/** The most cron times that are counted, because computing them blocks the event loop. */
const countedSlotsMax = 100

/** The offsets of all time zones are multiples of this, so its divisors are the same in each. */
const zoneOffsetStepMs = 15 * 60_000

/** Throws an {@link OptionError} if the schedule or the time zone is invalid. */
export function scheduleOf(given: number | string, timeZone?: string): Schedule {
  const isCron = typeof given === 'string' && /^\s*@|\*|(\S+\s+){4}\S/.test(given.slice(0, 100))
  if (isCron && parseDuration(given, 1) === null) return cronScheduleOf(given, timeZone)
  const intervalMs = secondsOf('interval', given, durationDaysMax) * 1000
  if ((timeZone ?? 'UTC') !== 'UTC' && zoneOffsetStepMs % intervalMs !== 0) {
    const remedy = "use a cron expression such as '0 0 * * *', or leave the zone out"
    throw new OptionError('timeZone', `does not apply to intervals, which follow UTC: ${remedy}`)
  }
  const slotAt = (ms: number): number => ms - (ms % intervalMs)
  return {
    text: typeof given === 'number' ? `${given}s` : String(given),
    timeZone: null,
    slotAt,
    after: (ms) => slotAt(ms) + intervalMs,
    firstAt: slotAt,
    count: (fromMs, toMs) => (toMs - fromMs) / intervalMs,
  }
}

/** Returns the schedule of a cron expression. The default zone is UTC, as all hosts must agree. */
function cronScheduleOf(expression: string, timeZone = 'UTC'): Schedule {
  const cron = cronOf(expression, timeZone)
  const after = (ms: number): number => cron.nextRun(new Date(ms))?.getTime() ?? Infinity
  return {
    text: expression.trim(),
    timeZone,
    slotAt: (ms) => {
      const nextSecond = new Date(ms - (ms % 1000) + 1000)
      return cron.previousRuns(1, nextSecond)[0]?.getTime() ?? -Infinity
    },
    after,
    firstAt: after,
    count: (fromMs, toMs) => {
      let count = 0
      for (let ms = fromMs; ms < toMs && count < countedSlotsMax; ms = after(ms)) count += 1
      return count
    },
  }
}

function isTimeZone(timeZone: string): boolean {
  try {
    new Intl.DateTimeFormat('en', { timeZone })
    return true
  } catch {
    return false
  }
}

/** Whether an expression ends with a time zone, or begins with one as in `CRON_TZ=UTC`. */
function namesTimeZone(expression: string): boolean {
  const last = expression.trim().split(/\s/).at(-1) ?? ''
  return /^\s*(CRON_)?TZ=/.test(expression) || (/^[a-z]/i.test(last) && isTimeZone(last))
}

/** Matches a day or month of more than three letters, and captures the first three. */
const longName =
  /\b(sun|mon|tue|wed|thu|fri|sat|jan|feb|mar|apr|jun|jul|aug|sep|oct|nov|dec)[a-z]+/i

/** Returns the remedy for a common mistake in a refused expression, or null. */
function remedyFor(expression: string): string | null {
  if (namesTimeZone(expression)) return 'pass the time zone in the setting timeZone'
  const name = expression.includes('@') ? null : longName.exec(expression)
  return name && `days and months have three letters, so write ${name[1]}`
}

function cronOf(expression: string, timeZone: string): Cron {
  if (!isTimeZone(timeZone)) {
    throw new OptionError('timeZone', `must be like 'Europe/Berlin'; it is ${quoted(timeZone)}`)
  }
  try {
    // Without a callback, `Cron` starts no timer.
    const rules = { mode: '5-or-6-parts', fixedTimeRule: 'no-wildcard' } as const
    const cron = new Cron(expression.trim(), { timezone: timeZone, ...rules })
    if (cron.getOnce() === null && cron.nextRun() !== null) return cron
    throw new Error('it describes no day that recurs')
  } catch (error) {
    const reason = remedyFor(expression) ?? (error as Error).message.replace(/^Cron\w*: /, '')
    const problem = `must be a cron expression such as '30 2 * * *'; it is ${quoted(expression)}`
    throw new OptionError('interval', `${problem}: ${reason}`)
  }
}
