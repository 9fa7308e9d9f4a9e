/** Logs of several terms are put together without the entries that a leader has replaced. */
import { entry } from 'kontiki/internal/consensus/raft/index.js'
import { expect, test } from 'vitest'
import { mergeLogs } from '../../src/commands/merged-log.ts'

/** Each log has the term of each entry. `n` marks a no-op, and `?` is a damaged entry. */
function merge(texts: readonly string[], base = { lastIndex: 0, lastTerm: 0 }) {
  const logs = texts.map((text) => {
    const words = text.split(' ')
    const termAt = (at: number) => Number.parseInt(words[at] ?? '', 10) || null
    const entries = words.flatMap((word, at) => {
      const [term, kind] = [termAt(at), word.endsWith('n') ? 'noop' : 'command'] as const
      if (term === null) return []
      return { entry: entry(at + 1, term, kind, new Uint8Array()), previousTerm: termAt(at - 1) }
    })
    return [text, { entries, commitIndex: 0 }] as const
  })
  const { entries, lost, assumed } = mergeLogs(new Map(logs), base)
  return [entries.map(({ term }) => term).join(''), lost.join(' '), assumed.join()]
}

test.each([
  [['1n 1 1 1 1', '1n ? 2n ?', '? 1 2n 2'], '1122', '', ''],
  [['1n 1 1 1', '1n 1 ? 2'], '11', '3,3', ''],
  [['1n 2n', '? 1 3n'], '113', '', ''],
  [['1n 2n', '1n 1', '1n ? 3n'], '1', '2,2', ''],
  [['1n 1', '1n ? 3n'], '113', '', '2'],
  [['1n ? ? 1 ? 1'], '1', '2,3 5,5', ''],
])('%j gives the terms %s', (logs, ...expected) => {
  expect(merge(logs)).toEqual(expected)
})

test('entries that contradict the snapshot are left out', () => {
  expect(merge(['1n 2n 2'], { lastIndex: 2, lastTerm: 1 })).toEqual(['', '', ''])
})
