/** The times of cron expressions, above all where the clocks change. */
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { scheduleOf } from '../../src/store/tasks/schedule.ts'

function timesOf(expression: string, zone: string | undefined, from: string, count: number) {
  const schedule = scheduleOf(expression, zone)
  let ms = Date.parse(from)
  return Array.from({ length: count }, () => {
    ms = schedule.after(ms)
    return new Date(ms).toISOString().slice(5, 16)
  }).join(' ')
}

const berlin = 'Europe/Berlin'

test.each([
  // The clocks skip from 02:00 to 03:00, at 01:00 UTC.
  ['30 2 * * *', berlin, '2027-03-27T00:00Z', '03-27T01:30 03-28T01:00 03-29T00:30'],
  ['30 2,14 * * *', berlin, '2027-03-28T00:00Z', '03-28T01:00 03-28T12:30'],
  ['30 * * * *', berlin, '2027-03-28T00:00Z', '03-28T00:30 03-28T01:30'],
  ['0 12 * * SUN', berlin, '2027-03-25T00:00Z', '03-28T10:00 04-04T10:00'],
  // The clocks go back from 03:00 to 02:00, at 01:00 UTC.
  ['30 2 * * *', berlin, '2027-10-31T00:00Z', '10-31T00:30 11-01T01:30'],
  ['*/30 * * * *', berlin, '2027-10-31T00:10Z', '10-31T00:30 10-31T01:00 10-31T01:30 10-31T02:00'],
  // Midnight does not exist on 5 September.
  ['@daily', 'America/Santiago', '2027-09-04T00:00Z', '09-04T04:00 09-05T04:00 09-06T03:00'],
  ['0 0 29 2 *', undefined, '2027-01-01T00:00Z', '02-29T00:00'],
])('%s in %s from %s', (expression, zone, from, expected) => {
  expect(timesOf(expression, zone, from, expected.split(' ').length)).toBe(expected)
})

test('all moments of an interval have the same slot, also where the clocks change', () => {
  const expressions = ['30 2 * * *', '15,45 2,3 * * *', '*/20 * * * *', '*/10 * 2 * * *', '@hourly']
  const changes = [
    [berlin, '2027-03-28T01:00Z'],
    [berlin, '2027-10-31T01:00Z'],
    ['Australia/Lord_Howe', '2027-04-03T15:00Z'],
    ['Australia/Lord_Howe', '2027-10-02T15:30Z'],
  ] as const
  const property = fc.property(
    fc.constantFrom(...expressions),
    fc.constantFrom(...changes),
    fc.integer({ min: -7_200_000, max: 7_200_000 }),
    (expression, [zone, change], offsetMs) => {
      const { slotAt, after } = scheduleOf(expression, zone)
      const ms = Date.parse(change) + offsetMs
      const [slot, next] = [slotAt(ms), after(ms)]
      expect(slot <= ms && ms < next).toBe(true)
      expect([slotAt(slot), slotAt(next - 1), after(slot), slotAt(next)]).toEqual([
        slot,
        slot,
        next,
        next,
      ])
    },
  )
  fc.assert(property, { seed: 1, numRuns: 150 })
})

test.each([
  ['61 * * * *', undefined, /cron expression/],
  ['* * *', undefined, /cron expression/],
  ['0 0 30 2 *', undefined, /no day/],
  ['43 3 * * Sunday', undefined, /write Sun$/],
  ['0 9 * * mon-thurs', undefined, /write thu$/],
  ['0 0 1 JANUARY *', undefined, /write JAN$/],
  ['@reboot', undefined, /cron expression/],
  ['0 0 * * *', 'Berlin', /timeZone must be like/],
  ['101y', undefined, /up to 36500 days/],
])('%s in %s is refused', (expression, zone, problem) => {
  expect(() => scheduleOf(expression, zone)).toThrow(problem)
})

test.each(['0 9 * * * UTC', '0 0 9 * * * Europe/Berlin', 'CRON_TZ=UTC 0 9 * * *'])(
  'the refusal of %s names the setting for a time zone',
  (expression) => expect(() => scheduleOf(expression)).toThrow('in the setting timeZone'),
)

test('the refusal of a wrong day names no time zone', () => {
  expect(() => scheduleOf('0 9 * * MOON')).toThrow(/^(?!.*timeZone)/)
})
