/** Commands in a cluster, from the server that receives them to the log files (C12). */

import { appendEntriesRequest } from 'kontiki/internal/consensus/raft/index.js'
import { encodeMessage } from 'kontiki/internal/consensus/wire/index.js'
import { describe, expect, test } from 'vitest'
import { hopsMax } from '../../src/server/command-router.ts'
import {
  commandDatagram,
  commandsIn,
  commandsOf,
  type TestServer,
  three,
  threeServers,
  World,
} from './world.ts'

describe('a command (C12)', () => {
  test('is appended by a leader, and every log file gets it once, without the no-op', () => {
    const { world, leader } = threeServers()
    leader.server.receive(commandDatagram('insert'), null)
    leader.server.receive(commandDatagram('insert'), null)
    world.run(200)
    const { currentTerm } = leader.server.state
    for (const { lines } of world.inhabitants.values()) {
      expect(lines).toEqual([`${currentTerm},2,insert`, `${currentTerm},3,insert`])
    }
  })

  test('is passed on to the leader by a follower, once', () => {
    const { world, leader, followers } = threeServers()
    const [follower] = followers as [TestServer]
    world.sent.length = 0
    follower.server.receive(commandDatagram('select'), null)
    world.run(200)
    expect(commandsIn(world.sent)).toEqual([
      { from: follower.server.id, to: leader.server.id, text: 'select', hops: 1 },
    ])
    expect(commandsOf(follower)).toEqual(['select'])
  })

  test('is kept by a server without a leader, and passed on after the election', () => {
    const world = new World()
    const single = world.add('a:1', three)
    world.run(1000)
    expect(single.server.state.role.kind).toBe('candidate')
    world.sent.length = 0
    for (const command of ['one', 'two', 'three']) {
      single.server.receive(commandDatagram(command), null)
    }
    world.run(50)
    expect(commandsIn(world.sent)).toEqual([])
    expect(single.server.waitingCommands).toBe(3)
    world.add('b:2', three)
    world.add('c:3', three)
    world.elect()
    world.run(300)
    expect(single.server.waitingCommands).toBe(0)
    for (const server of world.inhabitants.values()) {
      expect(commandsOf(server)).toEqual(['one', 'two', 'three'])
    }
  })

  test('is passed on by a candidate as soon as it hears of a leader', () => {
    const world = new World()
    const single = world.add('a:1', three)
    world.run(1000)
    single.server.receive(commandDatagram('kept'), null)
    const { currentTerm } = single.server.state
    const news = appendEntriesRequest('b:2', 'a:1', currentTerm, 0, 0, [], 0, 1)
    single.server.receive(encodeMessage(news), 'b:2')
    world.sent.length = 0
    world.settle()
    expect(commandsIn(world.sent)).toEqual([{ from: 'a:1', to: 'b:2', text: 'kept', hops: 1 }])
  })

  test('is passed on by a leader that steps down in the same turn', () => {
    const { world, leader, followers } = threeServers()
    const [successor, other] = followers as [TestServer, TestServer]
    const term = leader.server.state.currentTerm + 1
    world.sent.length = 0
    // Both arrive in one turn: the server still leads when the command arrives, but not when it is
    // handled.
    const news = appendEntriesRequest(
      successor.server.id,
      leader.server.id,
      term,
      1,
      term - 1,
      [],
      0,
      0,
    )
    leader.server.receive(encodeMessage(news), successor.server.id)
    leader.server.receive(commandDatagram('held'), null)
    world.settle()
    expect(commandsIn(world.sent)).toEqual([
      { from: leader.server.id, to: successor.server.id, text: 'held', hops: 1 },
    ])
    expect(other.errors).toEqual([])
  })

  test('is dropped and counted if it has been passed on too often', () => {
    const { world, leader, followers } = threeServers()
    const [follower, other] = followers as [TestServer, TestServer]
    world.sent.length = 0
    follower.server.receive(commandDatagram('round', hopsMax), other.server.id)
    follower.server.receive(commandDatagram('fine', hopsMax - 1), other.server.id)
    world.run(200)
    expect(commandsIn(world.sent).map(({ text }) => text)).toEqual(['fine'])
    expect(follower.server.counters.commandsDroppedByHops).toBe(1)
    expect(follower.warned).toEqual(['hops'])
    // The leader accepts it, however often it was passed on.
    leader.server.receive(commandDatagram('late', hopsMax), other.server.id)
    world.run(200)
    expect(commandsOf(leader)).toEqual(['fine', 'late'])
  })

  test('from the assumed leader itself is kept until the server receives new information', () => {
    const { world, leader, followers } = threeServers()
    const [follower] = followers as [TestServer]
    // Until nothing is left to be applied: the next message is a heartbeat.
    world.run(200)
    world.sent.length = 0
    follower.server.receive(commandDatagram('back'), leader.server.id)
    world.settle()
    expect(commandsIn(world.sent)).toEqual([])
    expect(follower.server.waitingCommands).toBe(1)
    world.run(200)
    expect(commandsOf(leader)).toEqual(['back'])
  })

  test('that no datagram of the cluster could hold is refused with a reason', () => {
    const { world, leader } = threeServers()
    leader.server.receive(commandDatagram('x'.repeat(1300)), null)
    leader.server.receive(commandDatagram('y'.repeat(1200)), null)
    world.run(200)
    expect(commandsOf(leader)).toEqual(['y'.repeat(1200)])
    expect(leader.server.counters.commandsTooLong).toBe(1)
    expect(leader.warned).toEqual(['commandTooLong'])
  })

  test('never makes a datagram exceed the limit, however many arrive at once', () => {
    for (const datagramBytesMax of [600, 1372]) {
      const world = new World()
      for (const id of three) world.add(id, three, { datagramBytesMax })
      const leader = world.elect()
      world.sent.length = 0
      for (let i = 0; i < 500; i++) leader.server.receive(commandDatagram(`command-${i}`), null)
      world.runUntil(() => leader.lines.length === 500, 'all are committed')
      const largest = Math.max(...world.sent.map(({ bytes }) => bytes.length))
      expect(largest).toBeLessThanOrEqual(datagramBytesMax)
      expect(largest).toBeGreaterThan(datagramBytesMax * 0.85)
    }
  })
})
