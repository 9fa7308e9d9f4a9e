/** The input `committed`: the files of a state machine show what was committed before a restart. */
import { expect, it } from 'vitest'
import { Bench } from './harness.ts'

it('lets a leader commit entries of an earlier term', () => {
  const leader = new Bench({ log: [1, 1, 1] }).lead().step({ kind: 'committed', index: 2 })
  expect(leader.applied.map(({ index }) => index)).toEqual([1, 2])
})

it('is ignored by a follower, whose log may contain other entries', () => {
  const follower = new Bench({ log: [1, 1, 1] }).step({ kind: 'committed', index: 2 })
  expect(follower.state.commitIndex).toBe(0)
})

it('neither lowers the commit index nor raises it beyond the log', () => {
  const leader = new Bench({ log: [1, 1, 1] }).lead()
  for (const index of [2, 1, 9]) leader.step({ kind: 'committed', index })
  expect(leader.state.commitIndex).toBe(2)
})
