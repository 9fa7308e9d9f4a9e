/** Whether a task has moved to an earlier or a later time depends on the days of its time zone. */
import { expect, test } from 'vitest'
import { earliestSlotAfter } from '../../src/store/tasks/index.ts'

const inTokyo = (day: number, time: string): number => Date.parse(`2027-01-${day}T${time}+09:00`)

// Midnight of UTC is at 09:00 in Tokyo, between the two times.
test.each([
  ['later', '0 8 * * *', '0 10 * * *', inTokyo(11, '08:00'), inTokyo(12, '10:00')],
  ['earlier', '0 12 * * *', '0 8 * * *', inTokyo(10, '12:00'), -Infinity],
])('a daily task moves across midnight of UTC: %s', (_, old, schedule, lastMs, earliest) => {
  const common = { timeZone: 'Asia/Tokyo', firstAt: 0 }
  const previous = { ...common, schedule: old, endedAt: inTokyo(11, '11:00') }
  expect(earliestSlotAfter(lastMs, { ...common, schedule, previous })).toBe(earliest)
})

test.each([
  ['earlier', '45 * * * * *', '9 * * * * *', '08:00:45', '08:01:20', null],
  ['later', '9 * * * * *', '45 * * * * *', '08:01:09', '08:01:50', '08:02:45'],
])('a task moves to another second of the minute: %s', (_, old, schedule, last, ended, next) => {
  const common = { timeZone: 'Asia/Tokyo', firstAt: 0 }
  const previous = { ...common, schedule: old, endedAt: inTokyo(11, ended) }
  const earliest = earliestSlotAfter(inTokyo(11, last), { ...common, schedule, previous })
  expect(earliest).toBe(next === null ? -Infinity : inTokyo(11, next))
})
