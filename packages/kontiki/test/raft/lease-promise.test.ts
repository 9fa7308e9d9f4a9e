/**
 * A server that has answered a leader neither campaigns nor votes within the shortest election
 * timeout. Leases rely on this promise (§6.4.1), so no rule that speeds up elections may break it.
 */
import { describe, expect, it } from 'vitest'
import {
  encodeConfiguration,
  entry,
  makeConfiguration,
  preVoteRequest,
} from '../../src/consensus/raft/index.ts'
import { Bench } from './harness.ts'
import { appendEntries, requestVote } from './messages.ts'

const promisedMs = 1000
const options = {
  electionTimeoutMinMs: promisedMs,
  electionTimeoutMaxMs: promisedMs,
  adaptiveTimeoutMaxMs: 5000,
  campaignsEarly: true,
  preVote: true,
  tolerateSlowDisks: true,
  leaseClockDriftMax: 0.01,
}

function configurationAt(index: number, voters: string[], votersOld: string[] | null) {
  const configuration = makeConfiguration(voters, votersOld, [], new Map())
  return entry(index, 1, 'configuration', encodeConfiguration(configuration))
}

describe('the only voter', () => {
  const entries = [configurationAt(1, ['s1'], ['s1', 's2']), configurationAt(2, ['s1'], null)]
  const successor = () =>
    new Bench({ voters: 2, options }).receive(appendEntries('s2', { term: 1, entries }))

  it('waits after a restart for the lease of the leader that gave up its vote', () => {
    const server = successor().restarted({ options })
    expect(server.elapse(promisedMs - 1).state.role.kind).toBe('follower')
    expect(server.elapse(1).state.role.kind).toBe('leader')
  })

  it('does not wait without leases', () => {
    const server = successor().restarted({ options: { ...options, leaseClockDriftMax: null } })
    expect(server.elapse(0).state.role.kind).toBe('leader')
  })

  it.each([[[]], [['s2']]])('does not wait if no other server has voted: learners %j', (ids) => {
    const server = new Bench({ voters: 1, options }).elapse(0).change(['s1'], ids)
    expect(server.restarted({ options }).elapse(0).state.role.kind).toBe('leader')
  })
})

const disturbances: Record<string, (server: Bench) => Bench> = {
  'a restart': (server) => server.restarted({ options }),
  'a closed connection': (server) => server.step({ kind: 'disconnected', from: 's2' }),
  'a pause': (server) => server.step({ kind: 'paused', forMs: 5 * promisedMs }),
  'a suspension': (server) => server.step({ kind: 'resume' }),
  'arriving data': (server) => server.step({ kind: 'arriving', peer: 's3' }),
  'a full disk': (server) => server.step({ kind: 'diskSpace', isFull: true, roomBytes: 0 }),
  'a pre-vote for a shorter log': (server) =>
    server.receive(preVoteRequest('s3', 's1', 2, 0, 0, 1)),
  'a later term': (server) =>
    server.receive({ kind: 'readIndexRequest', from: 's3', to: 's1', term: 2, requestId: 1 }),
}

it.each(Object.entries(disturbances))('a follower keeps its promise after %s', (_, disturb) => {
  const follower = new Bench({ options }).receive(appendEntries('s2', { term: 1, entries: [1] }))
  const server = disturb(follower).elapse(promisedMs - 1)
  const request = requestVote('s3', { term: 3, last: [1, 1] })
  expect(server.receive(request).state).toMatchObject({
    role: { kind: 'follower' },
    votedFor: null,
  })
  expect(server.elapse(1).receive(request).state.votedFor).toBe('s3')
})
