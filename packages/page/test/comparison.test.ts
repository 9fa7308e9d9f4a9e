/** ALPO and Raft run the same script and the same actions, in one recording. */
import { expect, test } from 'vitest'
import { type ComparedRun, openRun } from '../src/engine/comparison.ts'
import type { Action } from '../src/engine/session.ts'
import { alpoSituations } from '../src/lessons/alpo.ts'
import { rules } from '../src/lessons/rules.ts'

function play(id: string, actions: readonly Action[] = [], until = 1500): ComparedRun {
  const { script = '' } = alpoSituations.find((one) => one.id === id) ?? {}
  const run = openRun({ script, seed: 42, mistake: null, actions }) as ComparedRun
  run.runTo(until)
  return run
}

function storyOf({ moments }: ComparedRun) {
  return moments.flatMap(({ news }) => news).filter(({ weight }) => weight !== 'chapter')
}

test('ALPO breaks a guarantee where Raft keeps it', () => {
  const broken = alpoSituations.map(({ id }) => {
    const news = storyOf(play(id)).filter(({ label }) => label === 'broken')
    return [id, ...news.map(({ protocol, text }) => `${protocol}: ${text.split(':', 1)[0]}`)]
  })
  expect(broken).toEqual([
    ['alpo-election'],
    ['alpo-two-votes', 'alpo: Election Safety is broken'],
    [
      'alpo-old-entry',
      'alpo: Leader Completeness is broken',
      'alpo: State Machine Safety is broken',
    ],
    ['alpo-no-winner', 'alpo: Progress is broken'],
  ])
})

test('an action happens in both clusters, and is repeated exactly', () => {
  const run = play('alpo-election', [], 300)
  const action = { time: run.last.time, text: 'crash 1' }
  run.act(action)
  run.runTo(1500)
  const stopped = run.last.servers.filter(({ status }) => status === 'stopped')
  expect(stopped.map(({ id }) => id)).toEqual(['alpo/1', 'raft/1'])
  expect(run.moments).toEqual(play('alpo-election', [action]).moments)
})

test('a command goes to the leader of each protocol', () => {
  const text = 'on alpo propose 1 "y"; on raft propose 1 "z"'
  const { servers } = play('alpo-election', [{ time: 300, text }]).last
  expect(servers.map(({ log }) => log.at(-1)?.text)).toEqual(['y', 'y', 'y', 'z', 'z', 'z'])
})

test('every rule that the story cites is explained', () => {
  const cited = new Set(alpoSituations.flatMap(({ id }) => storyOf(play(id)).map((n) => n.rule)))
  cited.delete(null)
  expect(cited.size).toBeGreaterThan(10)
  for (const rule of cited) expect(rules).toHaveProperty(String(rule))
})
