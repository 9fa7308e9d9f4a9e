/** The forms in which the console shows and edits bytes. */
import fc from 'fast-check'
import { expect, test } from 'vitest'
import * as forms from '../src/ui/console/bytes.ts'

test('base64 and hexadecimal keep all bytes', () => {
  fc.assert(
    fc.property(fc.uint8Array(), (bytes) => {
      expect(forms.bytesOf(forms.base64Of(bytes))).toEqual(bytes)
      expect(forms.bytesOfHex(forms.hexOf(bytes))).toEqual(bytes)
    }),
  )
  expect(['0', 'zz'].map(forms.bytesOfHex)).toEqual([null, null])
})

test('indented JSON differs only in white space', () => {
  fc.assert(
    fc.property(fc.json(), (json) => {
      expect(forms.indentedJson(json)).toBe(JSON.stringify(JSON.parse(json), null, 2))
    }),
  )
  expect(forms.indentedJson('[1.0,9007199254740993]')).toBe('[\n  1.0,\n  9007199254740993\n]')
  expect(forms.indentedJson('{a}')).toBe(null)
})

test('invisible characters and bytes that are not text become escapes', () => {
  expect(forms.splitEscapes(Buffer.from('\ufeffü\r\n'), true)).toEqual([
    '',
    '\\u{feff}',
    'ü',
    '\\r\n',
    '',
  ])
  expect(forms.splitEscapes(Uint8Array.of(97, 0xff, 10), true)).toEqual(['a', '\\xff\\x0a', ''])
})
