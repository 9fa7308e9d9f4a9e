/** The state of the exported `Raft` also has the fields of version 0.1. */
import { expect, test } from 'vitest'
import { Random } from '../../src/base/random.ts'
import {
  appendEntriesRefused,
  encodeConfiguration,
  type Message,
  makeConfiguration,
  Raft,
  requestVoteResponse,
  saved,
  snapshot,
} from '../../src/raft.ts'

test('a snapshot on its way has a stage, and the id and time of its chunk', () => {
  const voters = ['a', 'b']
  const configuration = encodeConfiguration(makeConfiguration(voters, null, [], new Map()))
  const taken = snapshot(5, 1, configuration, 3, 0)
  const recovered = { currentTerm: 1, votedFor: null, entries: [], snapshot: taken }
  const raft = new Raft({ id: 'a', voters, random: new Random(1), now: 0, recovered })
  const take = () => {
    const effects = raft.takeEffects()
    if (effects.save !== null) raft.step(saved(effects.save), raft.state.now)
    return effects.send[0] as Message & { requestId: number }
  }
  const receive = (message: Message) => raft.step({ kind: 'receive', message }, raft.state.now)
  raft.step({ kind: 'tick' }, raft.nextDeadline)
  take()
  receive(requestVoteResponse({ from: 'a', to: 'b', requestId: 1 }, 2, true))
  receive(appendEntriesRefused(take(), 2, 0, 0))
  take()
  const { role } = raft.state
  const install = role.kind === 'leader' ? role.peers.get('b')?.install : null
  expect([install?.stage, install?.requestId]).toEqual(['reading', 0])
  const sentAt = raft.state.now + 1
  const chunk = { snapshot: taken, offset: 0, data: new Uint8Array(3), checksum: 0 }
  raft.step({ kind: 'chunkRead', peer: 'b', ...chunk }, sentAt)
  const { requestId } = take()
  expect([install?.stage, install?.requestId, install?.sentAt]).toEqual(['sent', requestId, sentAt])
})
