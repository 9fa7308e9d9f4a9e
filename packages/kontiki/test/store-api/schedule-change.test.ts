/** Whether a task has moved to an earlier or a later time depends on the days of its time zone. */
import { expect, test } from 'vitest'
import { earliestSlotAfter } from '../../src/store-api/index.ts'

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
