/** The commands that a client may send, and their maximum length (C18, C9). */

import { commandNameBytesMax } from 'kontiki/internal/consensus/wire/index.js'
import { describe, expect, test } from 'vitest'
import { commandNameProblem } from '../../src/server/index.ts'

describe('a command (C18)', () => {
  test.each(['a', 'Insert-7_x', '0', '-', '_', 'x'.repeat(100)])('%s is valid', (line) => {
    expect(commandNameProblem(line, 100)).toBeNull()
  })

  const rule = 'a command may have only letters, digits, - and _'
  test.each([
    ['', 'a command must not be empty'],
    ['a b', `a blank at character 2: ${rule}`],
    ['\ta', `a tab at character 1: ${rule}`],
    ['a\r', `U+000D at character 2: ${rule}`],
    ['select,', `, at character 7: ${rule}`],
    ['größe', `ö at character 3: ${rule}`],
    ['x😀', `😀 at character 2: ${rule}`],
    ['\u0000', `U+0000 at character 1: ${rule}`],
    ['x'.repeat(101), 'a command of 101 bytes is too long for one datagram; the limit is 100'],
  ])('%j is invalid', (line, problem) => {
    expect(commandNameProblem(line, 100)).toBe(problem)
  })

  test('has a length that depends on the datagram and the longest name of a server', () => {
    const short = commandNameBytesMax(1372, ['a:1', 'b:2'])
    expect(short).toBeGreaterThan(1200)
    expect(commandNameBytesMax(1372, ['a:1', 'a-longer-name:2'])).toBe(short - 12)
    expect(commandNameBytesMax(65_507, ['a:1'])).toBeGreaterThan(65_300)
    const longest = `${'h'.repeat(253)}:65535`
    expect(commandNameBytesMax(512, [longest])).toBeGreaterThan(100)
  })
})
