/** What a server drops, and how it ends (C10). */

import {
  appendEntriesRequest,
  requestVoteRequest,
  type ServerId,
} from 'kontiki/internal/consensus/raft/index.js'
import { termMaxAt } from 'kontiki/internal/consensus/replica/index.js'
import { LocalFailure } from 'kontiki/internal/consensus/state-machine/index.js'
import { encodeMessage } from 'kontiki/internal/consensus/wire/index.js'
import { describe, expect, test } from 'vitest'
import { commandDatagram, type TestServer, three, threeServers, World } from './world.ts'

describe('an invalid datagram (C10)', () => {
  test('is counted by its reason, and changes nothing', () => {
    const { world, leader } = threeServers()
    const before = { ...leader.server.state }
    const [, peer] = three.filter((id) => id !== leader.server.id) as [ServerId, ServerId]
    const request = encodeMessage(requestVoteRequest(peer, leader.server.id, 1000, 5, 5, 1))
    world.sent.length = 0
    leader.server.receive(new Uint8Array(0), peer)
    leader.server.receive(Uint8Array.of(0xff, 0xff), peer)
    leader.server.receive(request, null)
    leader.server.receive(request, leader.server.id)
    leader.server.receive(request.subarray(0, request.length - 1), peer)
    leader.server.receive(Uint8Array.of(0x2a, 0x00), null)
    world.settle()
    expect(leader.server.state).toEqual(before)
    expect(world.sent).toEqual([])
    const { counters } = leader.server
    expect(counters.invalid).toMatchObject({
      noMember: 1,
      notFromServer: 1,
      malformed: 2,
      emptyCommand: 1,
    })
    expect(counters.datagramsFromSelf).toBe(1)
    expect(counters.commandsFromClients).toBe(0)
  })

  test('with a term that no elections can have reached is ignored', () => {
    const { world, leader, followers } = threeServers()
    const [follower] = followers as [TestServer]
    const { currentTerm } = leader.server.state
    const termMax = termMaxAt(world.now)
    const from = leader.server.id
    const vote = (term: number): Uint8Array =>
      encodeMessage(requestVoteRequest(from, follower.server.id, term, 0, 0, 1))
    follower.server.receive(vote(Number.MAX_SAFE_INTEGER), from)
    follower.server.receive(vote(termMax + 1000), from)
    world.settle()
    expect(follower.server.state.currentTerm).toBe(currentTerm)
    expect(follower.server.counters.termLeaps).toBe(2)
    expect(follower.warned).toEqual(['termLeap', 'termLeap'])
    follower.server.receive(vote(termMax), from)
    world.settle()
    expect(follower.server.state.currentTerm).toBe(termMax)
    world.elect()
  })

  test('of a second leader in one term is reported with a warning, and ignored', () => {
    const { world, leader, followers } = threeServers()
    const [follower, impostor] = followers as [TestServer, TestServer]
    const { currentTerm } = leader.server.state
    const claim = appendEntriesRequest(
      impostor.server.id,
      follower.server.id,
      currentTerm,
      0,
      0,
      [],
      0,
      1,
    )
    follower.server.receive(encodeMessage(claim), impostor.server.id)
    world.settle()
    expect(follower.server.leaderId).toBe(leader.server.id)
    expect(follower.server.counters.contradictions).toBe(1)
    expect(follower.warned).toEqual(['contradiction'])
  })
})

test('a disk or log file that fails stops the server, which sends nothing more', () => {
  const { world, leader } = threeServers()
  leader.lines.push = () => {
    throw new LocalFailure('no more room')
  }
  leader.server.receive(commandDatagram('last'), null)
  world.run(100)
  expect(leader.errors).toHaveLength(1)
  world.sent.length = 0
  world.run(1000)
  expect(world.sent.filter(({ from }) => from === leader.server.id)).toEqual([])
  leader.server.receive(commandDatagram('unheard'), null)
  expect(leader.server.counters.commandsFromClients).toBe(1)
})

describe('the messages about elections', () => {
  test('say once how many servers are needed, if one is alone', () => {
    const world = new World()
    const first = world.add('a:1', three)
    world.run(5000)
    expect(first.messages).toEqual([
      'became candidate in term 1: no leader was heard in time',
      '1 of 3 servers is running, 2 are needed. Start or resume another one. ' +
        'Each attempt begins a new term.',
    ])
    const second = world.add('b:2', three)
    world.elect()
    expect(
      [...first.messages, ...second.messages].filter((line) => line.includes('needed')),
    ).toHaveLength(1)
  })

  test('name the term and the leader, on a follower', () => {
    const { leader, followers } = threeServers()
    const { currentTerm } = leader.server.state
    const [follower] = followers as [TestServer]
    expect(follower.messages.slice(-2)).toEqual([
      `became follower in term ${currentTerm}, leader unknown: ` +
        `${leader.server.id} is in term ${currentTerm}`,
      `became follower in term ${currentTerm}, leader ${leader.server.id}`,
    ])
  })
})
