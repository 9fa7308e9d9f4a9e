/**
 * What an answer proves depends on the request: an answer that claims more is ignored, and one that
 * claims less still proves what its request covered.
 */
import { expect, test } from 'vitest'
import { Random } from '../../src/base/random.ts'
import {
  type AppendEntriesRequest,
  CourseCredit,
  type Effects,
  type Message,
  Raft,
  requestVoteResponse,
  saved,
} from '../../src/consensus/raft/index.ts'

const me = '1'
const term = 1

/** Server 1 of three, elected, with its no-op saved and on the way to the others. */
function elected(): { raft: Raft; sent: AppendEntriesRequest[] } {
  const recovered = { currentTerm: 0, votedFor: null, entries: [] }
  const voters = [me, '2', '3']
  const options = { verify: true }
  const raft = new Raft({ id: me, voters, options, random: new Random(1), now: 0, recovered })
  raft.step({ kind: 'tick' }, raft.nextDeadline)
  take(raft)
  const requested = { from: me, to: '2', requestId: 1 }
  receive(raft, requestVoteResponse(requested, term, true))
  return { raft, sent: requests(take(raft)) }
}

function take(raft: Raft): Effects {
  const effects = raft.takeEffects()
  if (effects.save !== null) raft.step(saved(effects.save), raft.state.now)
  return effects
}

function receive(raft: Raft, message: Message): void {
  raft.step({ kind: 'receive', message }, raft.state.now)
}

function requests({ send }: Effects): AppendEntriesRequest[] {
  return send.filter((message) => message.kind === 'appendEntriesRequest')
}

function answer(requestId: number, fields: { success: boolean; matchIndex?: number }): Message {
  const { success, matchIndex = 0 } = fields
  const places = { matchIndex, hintIndex: 0, hintTerm: 0, diskIsFull: false }
  return { kind: 'appendEntriesResponse', from: '2', to: me, term, success, requestId, ...places }
}

test('an answer that claims more than its request covered is ignored', () => {
  const { raft, sent } = elected()
  const toTwo = sent.find(({ to }) => to === '2') as AppendEntriesRequest
  const command = new Uint8Array([120])
  raft.step({ kind: 'propose', proposalId: 1, entryKind: 'command', command }, raft.state.now)
  take(raft)
  receive(raft, answer(toTwo.requestId, { success: true, matchIndex: 2 }))
  expect(raft.state.commitIndex).toBe(0)
  expect(take(raft).notices).toMatchObject([{ kind: 'contradiction', from: '2' }])
})

test('an answer with only the request id is credited for its request', () => {
  const { raft, sent } = elected()
  const toTwo = sent.find(({ to }) => to === '2') as AppendEntriesRequest
  receive(raft, answer(toTwo.requestId, { success: true }))
  expect(raft.state.commitIndex).toBe(1)
})

test('a refusal without a hint that leaves nothing to try waits for the next heartbeat', () => {
  const { raft } = elected()
  receive(raft, answer(0, { success: false }))
  let requested = 0
  for (let i = 0; i < 50; i++) {
    receive(raft, answer(0, { success: false }))
    requested += requests(take(raft)).filter(({ to }) => to === '2').length
  }
  expect(requested).toBeLessThan(5)
})

test('more successes without a request id than requests are no credit for later ones', () => {
  const credit = new CourseCredit()
  credit.sent(1)
  for (let i = 0; i < 3; i++) expect(credit.succeeded()).toBe(1)
  credit.sent(100)
  credit.sent(5)
  expect(credit.succeeded()).toBe(5)
  expect(credit.succeeded()).toBe(100)
})
