/** Reads on a leader whose quorum needs a peer that echoes no request ids. */
import { expect, it } from 'vitest'
import { type AppendEntriesRequest, appendEntriesObsolete } from '../../src/consensus/raft/index.ts'
import { Bench } from './harness.ts'
import { accepted, bare } from './messages.ts'

it('are not confirmed by the refusal of a request from an earlier term', () => {
  const requestOf = (leader: Bench) =>
    leader.takeSent('appendEntriesRequest').at(-1) as AppendEntriesRequest
  const former = new Bench({ voters: 2 }).lead()
  const lateRefusal = bare(appendEntriesObsolete(requestOf(former), 2))
  const leader = former.restarted().lead(2)
  leader.receive(bare(accepted(requestOf(leader))))

  const heartbeat = requestOf(leader.read(1).wake())
  expect(leader.receive(lateRefusal).answers).toEqual([])
  leader.receive(bare(accepted(heartbeat)))
  expect(leader.answers).toEqual([{ kind: 'readGranted', readId: 1, index: 2 }])
})
