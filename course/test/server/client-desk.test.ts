/**
 * Figure 6.1 in datagrams for the course's servers: the answers to clients, the effect of
 * repetitions, and that no entry is created which another implementation would misread.
 */

import { utf8Decode, utf8Encode } from 'kontiki/internal/base/bytes.js'
import {
  type ClientRequestMessage,
  type ClientResponseMessage,
  clientQueryRequest,
  clientRequest,
  decodeEnvelope,
  encodeClientMessage,
  requestOf,
} from 'kontiki/internal/consensus/wire/index.js'
import { describe, expect, test } from 'vitest'
import { logLines } from '../../src/server/console.ts'
import {
  commandDatagram,
  commandsOf,
  type TestServer,
  three,
  threeServers,
  World,
} from './world.ts'

const client = '192.0.2.1:9999'

/** The answers that were sent since the last call. */
function answers(world: World): ClientResponseMessage[] {
  return world.answers.splice(0).map(({ from, to, bytes }) => {
    expect(to).toBe(client)
    expect(bytes.length).toBeLessThanOrEqual(1372)
    const decoded = decodeEnvelope(bytes, from, '')
    if (decoded.kind !== 'clientMessage' || !('status' in decoded.message)) {
      throw new Error(`no answer: ${decoded.kind}`)
    }
    return decoded.message
  })
}

function send({ server }: TestServer, ...requests: ClientRequestMessage[]): void {
  for (const request of requests) server.receive(encodeClientMessage(request), null, client)
}

/** Sends one request after the other, waits for each answer, and returns its status and content. */
function ask(world: World, at: TestServer, ...requests: ClientRequestMessage[]): string[] {
  return requests.map((request) => {
    send(at, request)
    world.settle()
    const [response, ...more] = answers(world)
    expect(more).toEqual([])
    if (response === undefined) return 'silence'
    expect(response.requestId).toBe(request.requestId)
    const bytes = 'response' in response ? utf8Decode(response.response) : ''
    const hint = 'leaderHint' in response ? response.leaderHint : null
    const to = hint === null ? '' : `-> ${hint.id} ${hint.address}`
    return [response.status, bytes || response.message, to].filter((part) => part).join(' ')
  })
}

const x = utf8Encode('x')

function register(world: World, leader: TestServer): number {
  send(leader, requestOf('register', 1, {}))
  world.settle()
  const [response] = answers(world)
  return response?.kind === 'registerClientResponse' ? response.clientId : 0
}

function query(text: string): ClientRequestMessage {
  return clientQueryRequest(7, 'linearizable', utf8Encode(text))
}

describe('a client', () => {
  test('has a session, and its command with one number is executed once', () => {
    const { world, leader } = threeServers()
    const clientId = register(world, leader)
    expect(clientId).toBe(2)
    const request = clientRequest(2, clientId, 1, 1, x)
    expect(ask(world, leader, request, request, { ...request, requestId: 3 })).toEqual([
      'ok 3',
      'ok 3',
      'ok 3',
    ])
    world.run(200)
    for (const server of world.inhabitants.values()) expect(commandsOf(server)).toEqual(['x'])
    // `log` shows entries: the session's command without its envelope, and each repetition.
    expect([...logLines(leader.server)]).toEqual([
      '1,1,',
      '1,2,',
      '1,3,x',
      '1,4,x (not executed)',
      '1,5,x (not executed)',
    ])
  })

  test('that repeats a request under way gets one answer, and it is executed once', () => {
    const { world, leader } = threeServers()
    send(leader, clientRequest(5, 0, 0, 0, x), clientRequest(5, 0, 0, 0, x))
    send(leader, requestOf('register', 5, {}), requestOf('register', 5, {}))
    world.settle()
    expect(answers(world).map(({ kind }) => kind)).toEqual([
      'clientResponse',
      'registerClientResponse',
    ])
    expect(leader.server.counters).toMatchObject({ clientRequests: 2, clientRequestsRepeated: 2 })
    expect(commandsOf(leader)).toEqual(['x'])
    // An answered request is no longer under way.
    expect(ask(world, leader, clientRequest(5, 0, 0, 0, x))).toEqual(['ok 4'])
  })

  test('is refused the requests of operators', () => {
    const { world, leader } = threeServers()
    const members = requestOf('admin', 1, { json: '{"kind":"members"}' })
    const part = requestOf('readSnapshot', 2, { lastIndex: 0, offset: 0 })
    const refusal = 'badRequest this server takes no administrative requests'
    expect(ask(world, leader, members, part)).toEqual([refusal, refusal])
  })

  test('can ask for a line by its index, or for the last line', () => {
    const { world, leader } = threeServers()
    ask(world, leader, clientRequest(1, 0, 0, 0, x), clientRequest(2, 0, 0, 0, utf8Encode('y')))
    expect(ask(world, leader, query('2'), query(''))).toEqual(['ok 1,2,x', 'ok 1,3,y'])
    expect(ask(world, leader, query('1'), query('4'), query('01'), query('x'))).toEqual([
      'badRequest no command was executed at index 1',
      'badRequest no command was executed at index 4',
      'badRequest a query is empty, or an index from 1 up',
      'badRequest a query is empty, or an index from 1 up',
    ])
  })

  test('gets no line for an entry that was not executed: a repetition, a refused request', () => {
    const { world, leader } = threeServers()
    const clientId = register(world, leader)
    const request = clientRequest(2, clientId, 1, 1, x)
    const refused = clientRequest(3, 99_999, 1, 1, utf8Encode('refused'))
    ask(world, leader, request, { ...request, requestId: 4 }, refused)
    expect(leader.server.state.lastApplied).toBe(5)
    expect(ask(world, leader, query(''), query('3'), query('4'), query('5'))).toEqual([
      'ok 1,3,x',
      'ok 1,3,x',
      'badRequest no command was executed at index 4',
      'badRequest no command was executed at index 5',
    ])
    expect(leader.lines).toEqual(['1,3,x'])
  })

  test('is referred to the leader by a follower, for any request about the log', () => {
    const { world, leader, followers } = threeServers()
    const [follower] = followers as [TestServer]
    const requests = [
      requestOf('register', 1, {}),
      clientRequest(2, 9, 1, 1, x),
      clientRequest(3, 0, 0, 0, x),
      query(''),
      requestOf('keepAlive', 4, { clientId: 9 }),
      requestOf('closeSession', 5, { clientId: 9 }),
    ]
    const hint = `notLeader -> ${leader.server.id} ${leader.server.id}`
    expect(ask(world, follower, ...requests)).toEqual(requests.map(() => hint))
  })

  test('is informed if there is no such session', () => {
    const { world, leader } = threeServers()
    const clientId = register(world, leader)
    expect(
      ask(
        world,
        leader,
        requestOf('keepAlive', 2, { clientId }),
        requestOf('closeSession', 3, { clientId }),
        clientRequest(4, clientId, 1, 1, x),
      ),
    ).toEqual(['ok', 'ok', 'sessionExpired there is no such session'])
  })

  test('receives the status of a server in one datagram', () => {
    const { world, leader } = threeServers()
    send(leader, requestOf('status', 1, {}))
    const [response] = answers(world)
    const status = response?.kind === 'statusResponse' ? JSON.parse(response.json) : null
    expect(status).toEqual(leader.server.status())
    expect(status).toMatchObject({ id: leader.server.id, role: 'leader', lastApplied: 1 })
  })

  test('receives the reason if the answer is longer than a datagram', () => {
    const world = new World()
    const five = ['a', 'b', 'c', 'd', 'e'].map((name) => `${name.repeat(20)}:1`)
    for (const id of five) world.add(id, five, { datagramBytesMax: 512 })
    expect(ask(world, world.elect(), requestOf('status', 1, {}))).toEqual([
      expect.stringMatching(/^tooLarge the answer has \d+ bytes; the limit is 512$/),
    ])
  })

  test('gets no answer from a Failed server, then or later', () => {
    const { world, leader } = threeServers()
    for (const id of three) if (id !== leader.server.id) world.cutOff.add(id)
    send(leader, clientRequest(1, 0, 0, 0, x), query(''))
    world.settle()
    leader.server.suspend()
    send(leader, clientRequest(2, 0, 0, 0, x), requestOf('status', 3, {}))
    world.run(500)
    leader.server.resume()
    world.run(500)
    expect(answers(world)).toEqual([])
    expect(leader.server.counters.clientMessagesWhileFailed).toBe(2)
    expect(leader.errors).toEqual([])
    // The same request does not count as a repetition of the forgotten one.
    expect(ask(world, leader, clientRequest(1, 0, 0, 0, x))[0]).toMatch(/^notLeader/)
  })
})

test('unexpected answers, and requests of other servers, are counted and dropped', () => {
  const { world, leader, followers } = threeServers()
  const [follower] = followers as [TestServer]
  const request = encodeClientMessage(requestOf('status', 1, {}))
  leader.server.receive(request, follower.server.id)
  send(leader, requestOf('status', 1, {}))
  const [answer] = world.answers.splice(0)
  leader.server.receive(answer?.bytes ?? request, null, client)
  world.settle()
  expect(leader.server.counters.clientMessagesUnexpected).toBe(2)
  expect(world.answers).toEqual([])
})

describe('with servers that may be of another implementation', () => {
  /** A leader that has never received anything from one of its peers. */
  function withSilentPeer() {
    const world = new World()
    for (const id of three) world.add(id, three)
    world.cutOff.add('c:3')
    return { world, leader: world.elect() }
  }

  test('no session begins before every server has shown that it supports sessions', () => {
    const { world, leader } = withSilentPeer()
    const why = 'unavailable sessions are not available until these servers have answered: c:3'
    const requests = [
      requestOf('register', 1, {}),
      clientRequest(2, 9, 1, 1, x),
      requestOf('keepAlive', 3, { clientId: 9 }),
      requestOf('closeSession', 4, { clientId: 9 }),
    ]
    expect(ask(world, leader, ...requests)).toEqual(requests.map(() => why))
    expect(leader.server.state.log.lastIndex).toBe(1)
    world.cutOff.clear()
    world.run(1000)
    expect(register(world, world.elect())).toBeGreaterThan(0)
  })

  test('commands without a session are sent as in Listing 1, or not at all', () => {
    const { world, leader } = withSilentPeer()
    expect(
      ask(
        world,
        leader,
        clientRequest(1, 0, 0, 0, x),
        clientRequest(2, 0, 0, 0, Uint8Array.of(0xff)),
        clientRequest(3, 0, 0, 0, new Uint8Array(0)),
        query(''),
      ),
    ).toEqual([
      'ok 2',
      'badRequest a command without a session must be text, and must not be empty',
      'badRequest a command without a session must be text, and must not be empty',
      'ok 1,2,x',
    ])
  })

  test('after one has begun, servers may fail as usual', () => {
    const { world, leader } = threeServers()
    const clientId = register(world, leader)
    world.cutOff.add(leader.server.id)
    const next = world.elect()
    expect(next).not.toBe(leader)
    expect(ask(world, next, clientRequest(1, clientId, 1, 1, x))).toEqual(['ok 4'])
  })
})

test('commands with and without answers form one log', () => {
  const { world, leader } = threeServers()
  leader.server.receive(commandDatagram('first'), null, client)
  send(leader, clientRequest(1, 0, 0, 0, x))
  leader.server.receive(commandDatagram('last'), null, client)
  world.settle()
  expect(answers(world)).toHaveLength(1)
  expect(commandsOf(leader)).toEqual(['first', 'x', 'last'])
})
