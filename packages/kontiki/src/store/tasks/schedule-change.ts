/** Decides whether a task catches up on a time that had passed when its schedule changed. */
import { type Schedule, scheduleOf } from './schedule.ts'
import type { StoredSchedule } from './task-status.ts'

const minuteMs = 60_000
const hourMs = 60 * minuteMs
const dayMs = 24 * hourMs

/** The length of the day on which daylight saving time begins. */
const shortestDayMs = 23 * hourMs

/** The day number of 5 January 1970. */
const firstMonday = 4

/**
 * Returns the earliest slot that may run after the slot `lastMs`; `-Infinity` if any may. A slot
 * from before a change of the schedule runs only in place of the old schedule's next run: if that
 * run was missed, or was moved to an earlier time.
 */
export function earliestSlotAfter(lastMs: number, status: StoredSchedule): number {
  const { previous } = status
  if (!previous || !(lastMs < previous.endedAt)) return -Infinity
  try {
    const schedule = parseSchedule(status)
    const oldNextMs = Math.max(parseSchedule(previous).after(lastMs), previous.firstAt)
    const isMissed = oldNextMs <= previous.endedAt
    const local = (ms: number): number => localTime(ms, schedule.timeZone ?? 'UTC')
    const day = (ms: number): number => Math.floor(local(ms) / dayMs)
    const slotMs = schedule.slotAt(previous.endedAt)
    const offsetMs = local(lastMs) - lastMs
    const isMovedEarlier =
      replacesNextRun(day(slotMs), day(lastMs), day(oldNextMs)) ||
      replacesFrequentRun(slotMs + offsetMs, lastMs + offsetMs, oldNextMs + offsetMs)
    return isMissed || isMovedEarlier ? -Infinity : schedule.firstAt(previous.endedAt)
  } catch {
    // Another program has stored an invalid schedule, which must not stop the task.
    return -Infinity
  }
}

/** Whether a day is nearer to the next run than to the last, or in the next run's period. */
function replacesNextRun(day: number, lastDay: number, nextDay: number): boolean {
  if (nextDay - day < day - lastDay) return true
  const gapDays = nextDay - lastDay
  // A move by one day, as from Sunday to Monday, postpones a run even if a new period has begun.
  return day > lastDay + 1 && periodOf(day, gapDays) > periodOf(lastDay, gapDays)
}

/** Like `replacesNextRun`, for the local times of a task that runs several times a day. */
function replacesFrequentRun(slotMs: number, lastMs: number, nextMs: number): boolean {
  const gapMs = nextMs - lastMs
  if (gapMs >= shortestDayMs) return false
  const hour = (ms: number): number => Math.floor(ms / hourMs)
  if (hour(nextMs) - hour(slotMs) < hour(slotMs) - hour(lastMs)) return true
  return hourMs % gapMs === 0 && Math.floor(slotMs / gapMs) > Math.floor(lastMs / gapMs)
}

/** Numbers the years, quarters, months or weeks: the longest that fit between two runs. */
function periodOf(day: number, gapDays: number): number {
  const date = new Date(day * dayMs)
  const month = 12 * date.getUTCFullYear() + date.getUTCMonth()
  const months = [12, 3, 1].find((count) => gapDays >= 28 * count)
  return Math.floor(months === undefined ? (day - firstMonday) / 7 : month / months)
}

function parseSchedule({ schedule, timeZone }: StoredSchedule): Schedule {
  return scheduleOf(schedule, timeZone ?? undefined)
}

/** Returns the time in UTC that has the same date and time as `ms` has in a time zone. */
function localTime(ms: number, timeZone: string): number {
  const date = { year: 'numeric', month: 'numeric', day: 'numeric' } as const
  const time = { hour: 'numeric', minute: 'numeric', hourCycle: 'h23' } as const
  const parts = new Intl.DateTimeFormat('en', { timeZone, ...date, ...time }).formatToParts(ms)
  const part = (name: string): number => Number(parts.find(({ type }) => type === name)?.value)
  const dayStartMs = Date.UTC(part('year'), part('month') - 1, part('day'))
  return dayStartMs + part('hour') * hourMs + part('minute') * minuteMs + (ms % minuteMs)
}
