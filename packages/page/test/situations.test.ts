/** Each ready-made situation keeps to its script, and ends as it describes. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { openRun } from '../src/engine/comparison.ts'
import { isLeading } from '../src/engine/recording.ts'
import { plainRun, planOf, type Run } from '../src/lessons/plan.ts'
import { situations } from '../src/lessons/situations.ts'

describe('situations', () => {
  for (const { id, command = '' } of situations) {
    test(id, () => {
      const session = openRun(planOf(plainRun(id), situations))
      session.runTo(1500)
      expect(session.failedExpectations).toEqual([])
      expect(session.last.breach).toBe(null)
      expect(session.last.time).toBeGreaterThanOrEqual(1500)
      const [file = '.'] = /\S+\.txt/.exec(command) ?? []
      expect(existsSync(join(import.meta.dirname, '../../..', file)), command).toBe(true)
    })
  }
})

/** The moments of a run up to the end of its script. */
function scriptedMoments(run: Run) {
  const session = openRun(planOf(run, situations))
  session.runWhile(() => session.scriptEnd === null)
  return session.moments.filter(({ time }) => time <= (session.scriptEnd ?? 0))
}

test('L10 ends with a leader, unless the timeouts allow none', () => {
  const hasLeader = (change: Partial<Run>): boolean | undefined =>
    scriptedMoments({ ...plainRun('L10'), ...change })
      .at(-1)
      ?.servers.some(isLeading)
  for (const seed of [42, 43, 44, 45]) expect(hasLeader({ seed }), `seed ${seed}`).toBe(true)
  expect(hasLeader({ timeouts: '150-300' })).toBe(true)
  expect(hasLeader({ timeouts: '150-150' })).toBe(false)
})

test('in "Two votes in one term", only the saved vote makes Raft refuse', () => {
  const moments = scriptedMoments(plainRun('alpo-two-votes'))
  const texts = moments.flatMap(({ news }) => news.map((one) => `${one.protocol}: ${one.text}`))
  expect(texts).toContain('raft: s2 refuses s3 its vote: it has voted for s1 in term 1.')
  expect(moments.at(-1)?.servers.find(({ id }) => id === 'raft/2')?.log).toEqual([])
})
