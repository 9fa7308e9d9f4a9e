/** Text files as editors save them, and paths as users type them. */
import { homedir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { decodeText, userPath } from '../../src/disk/index.ts'

const clean = '# Zürich 🛶\nid: a\n\nlog: json\n'

const encodings = {
  'UTF-8': (text: string) => Buffer.from(text),
  'UTF-16LE': (text: string) => Buffer.from(text, 'utf16le'),
  'UTF-16BE': (text: string) => Buffer.from(text, 'utf16le').swap16(),
}

test.each(Object.entries(encodings))('%s is read with any mark and line end', (_, encode) => {
  for (const mark of ['', '\ufeff']) {
    for (const end of ['\n', '\r\n', '\r']) {
      const bytes = encode(mark + clean.replaceAll('\n', end))
      const before = Buffer.from(bytes)
      expect(decodeText(bytes, 'refuse')).toBe(clean)
      expect(bytes).toEqual(before)
    }
  }
})

test('no-break spaces become spaces, except in quotes and words', () => {
  const decoded = (text: string) => decodeText(Buffer.from(text.replaceAll('_', '\u00a0')))
  expect(decoded(`__a:_b_c_\n{"v":_"\\"_'_",_'_'}`).replaceAll('\u00a0', '_')).toBe(
    `  a: b_c \n{"v": "\\"_'_", '_'}`,
  )
})

test('bytes of another encoding are replaced, kept apart, or refused with their line', () => {
  const bytes = Buffer.from('a\r\né è', 'latin1')
  expect(decodeText(bytes)).toBe('a\n\ufffd \ufffd')
  expect(decodeText(bytes, 'latin1')).toBe('a\né è')
  expect(() => decodeText(bytes, 'refuse')).toThrow('line 2 is not valid UTF-8')
  expect(() => decodeText(Buffer.from('fffe000061000000', 'hex'))).toThrow('UTF-32')
  expect(() => decodeText(Buffer.from('fffe610062', 'hex'))).toThrow('incomplete UTF-16')
})

test('a path begins in the home directory only with a tilde of its own', () => {
  expect(['~/data', ' ~ ', 'data\r', '~data', 'a/~/b'].map(userPath)).toEqual([
    join(homedir(), 'data'),
    homedir(),
    'data',
    '~data',
    'a/~/b',
  ])
})
