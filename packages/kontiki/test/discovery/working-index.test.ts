/** The index that a leader reports to a voter that may stop waiting for missing voters. */
import { expect, test } from 'vitest'
import { readinessFor } from '../../src/cluster/discovery/autopilot.ts'
import type { Member } from '../../src/consensus/wire/index.ts'
import { info } from './instance-info.ts'

/** Returns the report for the first member. By default, each is a voter that stores index 9. */
function workingIndex(changes: readonly Partial<Member>[]): number {
  const size = 3
  const running = changes.map((_, at) => info(at + 1, { size }))
  const members = running.map(({ id, address }, at): Member => {
    const progress = { movedTo: null, catchUp: null, matchIndex: 9, silentMs: 0 }
    return { id, address, part: 'voter', ...progress, ...changes[at] }
  })
  const log = { term: 1, index: 1, lastLogIndex: 9, commitIndex: 9, electionTimeoutMaxMs: 400 }
  return readinessFor(info(1, { size }), {
    view: { kind: 'members', leaderId: 'i1', isSettled: true, members, ...log },
    size,
    replaceAfterMs: 10_000,
    running,
    closed: [],
    incarnationOf: () => null,
    awaitedMs: () => 0,
    hasFullDisk: () => false,
  }).workingIndex
}

const down = { matchIndex: 4, silentMs: 5000 }

test('a voter that is down does not count', () => {
  expect(workingIndex([{}, {}, down])).toBe(9)
})

test('a voter counts if it is catching up, or a new leader has not heard it yet', () => {
  expect(workingIndex([{}, {}, { matchIndex: 4 }])).toBe(4)
  expect(workingIndex([{}, {}, { matchIndex: 0, silentMs: null }])).toBe(0)
})

test('the working voters must be a majority of `size`', () => {
  expect(workingIndex([{}, down, down])).toBe(0)
  expect(workingIndex([{}, {}])).toBe(9)
  expect(workingIndex([{}])).toBe(0)
})

test('a learner keeps waiting', () => {
  expect(workingIndex([{ part: 'learner' }, {}, {}, down])).toBe(0)
})
