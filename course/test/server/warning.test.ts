/** How often warnings of one kind are printed. */
import { expect, test } from 'vitest'
import { filterWarnings } from '../../src/server/index.ts'

test('three of each kind are printed per second, and then the number of others', () => {
  let now = 0
  const printed: string[] = []
  const warn = filterWarnings(
    () => now,
    (text) => printed.push(text),
  )
  for (let i = 1; i <= 10; i++) warn('bufferFull', `full ${i}`)
  warn('hops', 'too far')
  expect(printed).toEqual(['full 1', 'full 2', 'full 3', 'too far'])
  now = 999
  warn('bufferFull', 'full 11')
  now = 1000
  warn('bufferFull', 'full 12')
  warn('bufferFull', 'full 13')
  expect(printed.slice(4)).toEqual(['full 12 (and 8 similar warnings before)', 'full 13'])
})

test('a server that is candidate again and again reports it less and less often', () => {
  let now = 0
  const printed: string[] = []
  const warn = filterWarnings(
    () => now,
    (text) => printed.push(text),
  )
  for (; now < 20_000; now += 250) warn('candidacy', `at ${now}`)
  expect(printed).toEqual([
    'at 0',
    'at 250',
    'at 500',
    'at 10000 (and 37 similar warnings before)',
    'at 10250',
    'at 10500',
  ])
})
