/** The figures of docs/reference/limits.md are those of the code. */
import { describe, expect, test } from 'vitest'
import { readText } from '../../tidy/tree.ts'
import { figureIn, valueIn } from './figures.ts'
import { limits } from './limits.ts'

const page = readText('docs/reference/limits.md')

describe.each(Object.entries(limits))('the figures from %s', (path, phrases) => {
  test.each(Object.entries(phrases))('%s', (name, phrase) => {
    expect(figureIn(page, phrase)).toBe(valueIn(readText(`packages/${path}`), name))
  })
})

test('a figure is converted to bytes, milliseconds or a share', () => {
  const figures = ['1.5 MiB', '10,000', '5 s', 'a minute', '40 %']
  const values = figures.map((figure) => figureIn(`| at most ${figure} |`, 'at most {} |'))
  expect(values).toEqual([1_572_864, 10_000, 5000, 60_000, 0.4])
})

test('a phrase that is missing or ambiguous fails, as does a missing constant', () => {
  expect(() => figureIn('at most 4', 'at least {}')).toThrow('0 times')
  expect(() => figureIn('at most 4, at most 5', 'at most {}')).toThrow('2 times')
  expect(() => valueIn('const keysMax = 4', 'rowsMax')).toThrow('rowsMax')
})
