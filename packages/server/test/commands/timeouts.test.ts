/** The election timeouts in the output of `kontiki status` and `kontiki explain`. */
import type { ServerStatus } from 'kontiki'
import { expect, test } from 'vitest'
import { noPaint } from '../../src/cli/output.ts'
import { statusLines } from '../../src/commands/status.ts'
import { viewOf } from '../../src/diagnosis/cluster-view.ts'
import { findings } from '../../src/diagnosis/findings.ts'
import { answering, leads, status } from '../statuses.ts'

const usual = { electionTimeoutReason: 'no repeated delays' }
const longer: Partial<ServerStatus> = {
  electionTimeoutMs: [1500, 3000],
  electionTimeoutReason: 'round trips of 500 ms',
  configuredElectionTimeoutMs: [400, 800],
}

test.each([
  [usual, ['the election timeout is 400 to 800 ms: no repeated delays']],
  [
    longer,
    [
      'the election timeout of a is 1500 to 3000 ms: normally 400 to 800 ms, but longer after ' +
        'round trips of 500 ms',
      'the election timeout of b, c is 400 to 800 ms: no repeated delays',
    ],
  ],
])('both show the value and its reason (%#)', (ofLeader, lines) => {
  const statuses = [leads('a', ofLeader), status('b', usual), status('c', usual)]
  const view = viewOf(statuses.map((one) => answering(one)))
  expect(statusLines(view, noPaint).slice(-lines.length)).toEqual(lines)
  expect(findings(view).slice(1)).toEqual(
    lines.map((text) => ({ server: null, weight: 'note', text, code: 'electionTimeout' })),
  )
})
