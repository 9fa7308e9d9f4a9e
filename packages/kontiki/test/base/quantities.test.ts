/** Durations, sizes, numbers and switches, as users write them. */
import { expect, test } from 'vitest'
import {
  parseDuration,
  parseSize,
  parseSwitch,
  parseWholeNumber,
} from '../../src/base/quantities.ts'

test.each([
  ['250ms', 250],
  ['1.1s', 1100],
  ['.5s', 500],
  ['5 min', 300_000],
  ['5\u00a0Minutes\r', 300_000],
  ['1h30m', 5_400_000],
  ['1 hour 30 min', 5_400_000],
  ['1d', 86_400_000],
  ['2w', 1_209_600_000],
  ['500MS', 500],
  ['1500µs', 1.5],
  ['5000000000ns', 5000],
  ['0', 0],
])('the duration %j has %d ms', (text, ms) => {
  expect(parseDuration(text, 1000)).toBe(ms)
})

test('a duration without a unit has the unit of its option', () => {
  expect([1, 1000, 3_600_000].map((unit) => parseDuration('2', unit))).toEqual([2, 2000, 7_200_000])
})

test.each(['', 's', '-5s', '1,5s', '5M', '1h30', '1:30', '1 month', '5s!', '1 000ms', '1.2.3s'])(
  '%j is no duration',
  (text) => expect(parseDuration(text, 1000)).toBeNull(),
)

test.each([
  ['4096', 4096],
  ['4096 bytes', 4096],
  ['2GB', 2e9],
  ['2 gb', 2e9],
  ['1.1G', 1.1e9],
  ['2Gi', 2 ** 31],
  ['1.5 MiB', 1_572_864],
  ['64KiB', 65_536],
  ['2_000_000', 2e6],
  ['2,000,000', 2e6],
  ['2e+06', 2e6],
])('the size %j has %d bytes', (text, bytes) => {
  expect(parseSize(text)).toBe(bytes)
})

test.each(['', 'GB', '-1', '1,5GB', '1,500GB', '2.000', '1.5', '2 Gbit', '99999999TB'])(
  '%j is no size',
  (text) => expect(parseSize(text)).toBeNull(),
)

test('a whole number with leading zeros is decimal, and one with a fraction is refused', () => {
  const texts = ['010', ' +7 ', '0x10', '1,5', '1.5', '1e99']
  expect(texts.map(parseWholeNumber)).toEqual([10, 7, 16, null, null, null])
})

test('a switch has the words of Go and YAML, in any case', () => {
  for (const text of ['1', 'True', 'T', 'YES', 'on\r']) expect(parseSwitch(text), text).toBe(true)
  for (const text of ['', '0', 'FALSE', 'No', 'off']) expect(parseSwitch(text), text).toBe(false)
  for (const text of ['2', 'ture', 'none']) expect(parseSwitch(text), text).toBeNull()
})
