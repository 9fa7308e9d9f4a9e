/** The commands that `SessionMachine` chooses for a batch of an on-disk state machine. */
import { expect, test } from 'vitest'
import { noBytes } from '../../src/base/bytes.ts'
import { Random } from '../../src/base/random.ts'
import { type Entry, entry } from '../../src/consensus/raft/index.ts'
import {
  encodeSessionCommand,
  type SessionCommand,
  SessionMachine,
  sessionRules,
} from '../../src/consensus/state-machine/index.ts'

/** Requests of two sessions, with repeats, gaps, wrong numbers and pauses near the timeout. */
function randomLog(random: Random): Entry[] {
  const rules = sessionRules({ responsesMax: 6, sessionTimeoutMs: 100 })
  const register = { kind: 'register', timeMs: 0, rules } as const
  const commands: SessionCommand[] = [register, register]
  for (let [step, timeMs] = [0, 0]; step < 60; step++) {
    timeMs += random.pick([0, 0, 1, 25])
    const sequenceNum = Math.max(1, (step >> 1) + random.integer(-2, 3))
    const lowestUnanswered = Math.max(1, sequenceNum + random.pick([-20, -20, -3, 0, 1]))
    const numbers = { clientId: random.pick([1, 1, 1, 2]), sequenceNum, lowestUnanswered }
    commands.push({ kind: 'request', timeMs, ...numbers, command: noBytes })
  }
  return commands.map((command, at) => entry(at + 1, 1, 'session', encodeSessionCommand(command)))
}

test('a batch begins with the command in progress, and all its commands are executed', () => {
  let longest = 0
  for (let seed = 1; seed <= 200; seed++) {
    const log = randomLog(new Random(seed))
    const executed: number[] = []
    const batches: number[][] = []
    const sessions: SessionMachine = new SessionMachine({
      apply(_, { index }) {
        executed.push(index)
        batches.push([...sessions.certainCommands(log.slice(index - 1))].map(([at]) => at))
        return noBytes
      },
      query: () => noBytes,
      snapshot: () => [],
      restore() {},
    })
    for (const one of log) sessions.apply(one)
    for (const [at, batch] of batches.entries()) {
      expect(batch, `seed ${seed}`).toEqual(executed.slice(at, at + Math.max(1, batch.length)))
      longest = Math.max(longest, batch.length)
    }
  }
  expect(longest).toBeGreaterThan(5)
})
