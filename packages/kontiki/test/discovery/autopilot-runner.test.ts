/** When a leader carries out a decision about its members. */
import { expect, test } from 'vitest'
import { AutopilotRunner } from '../../src/cluster/discovery/autopilot-runner.ts'
import { emptyConfiguration } from '../../src/consensus/raft/index.ts'
import type { Replica } from '../../src/consensus/replica/index.ts'
import { info } from './instance-info.ts'

test.for([
  { change: 'a promotion', voters: [info(1)] },
  { change: 'a replacement', voters: [info(1), info(2), info(3, { isLeaving: true })] },
])('$change waits until the learner has answered after the decision', ({ voters }) => {
  const learner = info(4)
  let [now, answeredAt, changes] = [1000, 700, 0]
  const view = () => {
    const members = [...voters, learner].map(({ id, address }) => {
      const catchUp = { round: 2, isCaughtUp: true, snapshot: null }
      const own =
        id === learner.id
          ? { part: 'learner', silentMs: now - answeredAt, catchUp }
          : { part: 'voter', silentMs: 0, catchUp: null }
      return { id, address, movedTo: null, matchIndex: 9, ...own }
    })
    return { kind: 'members', leaderId: 'i1', isSettled: true, electionTimeoutMaxMs: 1000, members }
  }
  const handleClient = ({ json }: { json: string }, reply: (response: object) => void): void => {
    if (JSON.parse(json).kind === 'change') changes += 1
    else reply({ kind: 'adminResponse', status: 'ok', json: JSON.stringify(view()) })
  }
  const leader = {
    state: { configuration: emptyConfiguration },
    handleClient,
  } as unknown as Replica
  const runner = new AutopilotRunner({
    now: () => now,
    instances: () => ({
      size: 3,
      replaceAfterMs: 10_000,
      running: [...voters, learner],
      closed: [],
    }),
    hasProbedSince: () => true,
    decided: () => {},
    blocked: () => {},
  })
  for (; now < 1500; now += 100) runner.runStep(leader)
  expect(changes).toBe(0)
  answeredAt = now
  runner.runStep(leader)
  expect(changes).toBe(1)
})
