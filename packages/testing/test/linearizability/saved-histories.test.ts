/** Histories in JSON lines that a person or another tool has saved again. */
import { expect, test } from 'vitest'
import { jsonLinesModel, parseJsonLines } from '../../src/linearizability/line-formats.ts'
import { keyValueCodec } from '../../src/linearizability/operation-codecs.ts'

test('a history may have comments, and the fields of its header in any order', () => {
  const text = [
    '// exported',
    '{"model":"key-value","version":1,"history":"kontiki"}',
    '# a read',
    '{"event":"call","process":1,"operation":"get","key":"history"}',
  ].join('\n')
  expect(jsonLinesModel(text)).toBe('key-value')
  expect(parseJsonLines(text, keyValueCodec).operations).toHaveLength(1)
})
