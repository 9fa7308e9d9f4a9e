/** A driver that sends the messages of the core as JSON. */
import { expect, test } from 'vitest'
import { appendEntriesRequest } from '../../src/consensus/raft/index.ts'
import { entry, Raft, Random } from '../../src/raft.ts'

function receiveAsJson(command: unknown): unknown {
  const recovered = { currentTerm: 0, votedFor: null, entries: [] }
  const raft = new Raft({ id: 'b', voters: ['a', 'b'], random: new Random(1), now: 0, recovered })
  const entries = [entry(1, 1, 'noop', new Uint8Array()), entry(2, 1, 'command', command as never)]
  const sent = appendEntriesRequest('a', 'b', 1, 0, 0, entries, 2, 1)
  raft.step({ kind: 'receive', message: JSON.parse(JSON.stringify(sent)) }, 1)
  return raft.takeEffects().apply.at(-1)?.command
}

test('a follower does not acknowledge what JSON has made of bytes', () => {
  expect(() => receiveAsJson(Uint8Array.of(120))).toThrow('JSON does not preserve')
})

test.each([['x=1'], [[120]], [{ add: 1 }]])('the command %j survives JSON', (command) => {
  expect(receiveAsJson(command)).toEqual(command)
})
