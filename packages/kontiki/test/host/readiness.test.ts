/** For which members that are not current `ready` waits. */
import { expect, test } from 'vitest'
import { whyNotReady } from '../../src/cluster/host/readiness.ts'
import type { ServerStatus } from '../../src/consensus/replica/index.ts'

const notCurrent = 'it has not caught up'

test.each([
  ['voter', 10, notCurrent],
  ['voter', null, notCurrent],
  ['joining', 10, notCurrent],
  ['joining', null, null],
  ['removed', 10, null],
])('a member that is %s, %s ms after word from a leader: %s', (part, leaderContactMs, reason) => {
  const status = { part, leaderContactMs, notCurrent, electionTimeoutMs: [150, 300] }
  expect(whyNotReady(status as unknown as ServerStatus)).toBe(reason)
})
