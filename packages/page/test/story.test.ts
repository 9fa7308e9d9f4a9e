/** The story describes what happened, why, and by which rule. */
import { expect, test } from 'vitest'
import { ClusterRun } from '../src/engine/session.ts'
import { rules } from '../src/lessons/rules.ts'
import { situations } from '../src/lessons/situations.ts'

function storyOf(id: string) {
  const { script } = situations.find((one) => one.id === id) ?? { script: '' }
  const session = new ClusterRun({ script, seed: 42, mistake: null, actions: [] })
  while (session.scriptEnd === null && session.advance()) {
    // To the end of the script.
  }
  return session.moments.flatMap(({ news }) => news)
}

test('the story of an election has all its steps in order', () => {
  const sentences = storyOf('first-election').filter(({ weight }) => weight !== 'minor')
  expect(sentences.map(({ text }) => text)).toEqual([
    'The election timer of s1 ends first.',
    's1 has heard no leader for an election timeout. It becomes a candidate in term 1.',
    's2 votes for s1 in term 1.',
    's3 votes for s1 in term 1.',
    'The votes arrive.',
    's1 has 2 of 3 votes and becomes leader of term 1.',
    's1 announces itself with an empty entry, which also shows that it can commit.',
    's1 counts entry 1 on 2 of 3 servers: committed.',
  ])
})

test('a refused vote has its reason', () => {
  const texts = storyOf('newer-log').map(({ text }) => text)
  expect(texts).toContain(
    's2 refuses s1 its vote: its own log ends with entry 2 of term 3, ' +
      'that of s1 ends with entry 4 of term 1.',
  )
})

test('every rule that the story cites is explained', () => {
  const cited = new Set(situations.flatMap(({ id }) => storyOf(id).map(({ rule }) => rule)))
  cited.delete(null)
  expect(cited.size).toBeGreaterThan(10)
  for (const rule of cited) expect(rules).toHaveProperty(String(rule))
})
