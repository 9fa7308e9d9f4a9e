/** Stale data directories of a learner, whose incarnation is not in the configuration. */
import { expect, test } from 'vitest'
import { StaleCopyDetector } from '../../src/cluster/member/admission.ts'
import type { ServerIdentity } from '../../src/consensus/ports/index.ts'
import type { AcknowledgedState } from '../../src/consensus/raft/index.ts'

function hello(incarnation: number, start: number, lastIndex: number): ServerIdentity {
  const boot = { start, startId: start, term: 1, lastIndex, rebuildTerm: 0 }
  return { serverId: 'd', incarnation, boot } as ServerIdentity
}

function afterAnswers() {
  let acknowledged: AcknowledgedState | null = null
  const detector = new StaleCopyDetector(() => acknowledged)
  detector.admit(hello(7, 1, 0))
  acknowledged = { incarnation: null, term: 1, matchIndex: 9, committed: [{ term: 1, index: 9 }] }
  return detector
}

test('a learner that returns with fewer entries than it has acknowledged is stale', () => {
  expect(afterAnswers().admit(hello(7, 2, 8))?.[0]).toBe('DATA_OLD')
  expect(afterAnswers().admit(hello(7, 2, 9))).toBeNull()
})

test('a new directory of the learner need not have what the former one has acknowledged', () => {
  const detector = afterAnswers()
  expect([detector.admit(hello(8, 1, 0)), detector.admit(hello(8, 2, 3))]).toEqual([null, null])
})
