/** Text files as editors save them, and paths as users type them. */
import { homedir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { decodeText, userPath } from '../../src/cluster/disk/index.ts'

const clean = '# Zürich 🛶\nid: a\n\nlog: json\n'

const utf16 = (text: string) => Buffer.from(text, 'utf16le')

const encodings = {
  'UTF-8': (text: string) => Buffer.from(text),
  'UTF-8 with a mark': (text: string) => Buffer.from(`\ufeff${text}`),
  'UTF-16LE': (text: string) => utf16(`\ufeff${text}`),
  'UTF-16BE': (text: string) => utf16(`\ufeff${text}`).swap16(),
}

test.each(Object.entries(encodings))('%s is read with any line end', (_, encode) => {
  for (const end of ['\n', '\r\n', '\r']) {
    expect(decodeText(encode(clean.replaceAll('\n', end)))).toBe(clean)
  }
  for (const text of ['', 'a', ' a\u00a0\ufffd\u010a']) expect(decodeText(encode(text))).toBe(text)
})

test.each([
  [Buffer.from('a\r\né è', 'latin1'), 'line 2 is not valid UTF-8'],
  [Buffer.from('a\né').subarray(0, -1), 'line 2 is not valid UTF-8'],
  [utf16('id: a'), 'UTF-16 without a byte order mark'],
  [Buffer.from('fffe000061000000', 'hex'), 'UTF-32'],
  [Buffer.from('fffe610062', 'hex'), 'the UTF-16 is damaged'],
])('other bytes are refused with their cause (%#)', (bytes, cause) => {
  expect(() => decodeText(bytes)).toThrow(cause)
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
