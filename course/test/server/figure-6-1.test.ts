/** A client that sends exactly the arguments of Figure 6.1, and reads only the figure's results. */
import { expect, test } from 'vitest'
import { type Fields, ours } from '../../../test/harness/reflection.ts'
import { commandsOf, type TestServer, threeServers, type World } from './world.ts'

const status = { ok: 1, notLeader: 2, sessionExpired: 3, badRequest: 8 }

const registerClient = { RegisterClientRequest: {} }

function clientRequest(ClientId: unknown, SequenceNum: number, command: string): Fields {
  return { ClientRequest: { ClientId, SequenceNum, Command: Buffer.from(command) } }
}

function clientQuery(query: string): Fields {
  return { ClientQueryRequest: { Query: Buffer.from(query) } }
}

/** Sends the requests at once from one address, and returns the fields of the responses. */
function call(world: World, { server }: TestServer, ...requests: Fields[]): Fields[] {
  for (const request of requests) server.receive(ours.encode(request), null, '192.0.2.1:9999')
  world.settle()
  return world.answers.splice(0).map(({ bytes }) => {
    const fields = Object.values(ours.decode(bytes))[0] as Fields
    return { ...fields, Response: `${Buffer.from((fields.Response ?? []) as Uint8Array)}` }
  })
}

function withSession() {
  const cluster = threeServers()
  const responses = call(cluster.world, cluster.leader, registerClient, registerClient)
  expect(responses).toMatchObject([{ Status: status.ok, ClientId: 2 }])
  return { ...cluster, clientId: responses[0]?.ClientId }
}

const ok = (Response: string) => ({ Status: status.ok, Response })

test('a follower answers each RPC with NOT_LEADER and a hint', () => {
  const { world, leader, followers, clientId } = withSession()
  const requests = [registerClient, clientRequest(clientId, 1, 'x'), clientQuery('')]
  expect(call(world, followers[0] as TestServer, ...requests)).toMatchObject(
    requests.map(() => ({ Status: status.notLeader, LeaderHint: { Address: leader.server.id } })),
  )
})

test('a duplicate gets the stored response, until the next command discards it', () => {
  const { world, leader, clientId } = withSession()
  const first = clientRequest(clientId, 1, 'x')
  expect(call(world, leader, first, first)).toMatchObject([ok('3')])
  expect(call(world, leader, first)).toMatchObject([ok('3')])
  expect(call(world, leader, clientRequest(clientId, 2 ** 40, 'y'))).toMatchObject([ok('5')])
  expect(call(world, leader, first)).toMatchObject([{ Status: status.sessionExpired }])
  expect(commandsOf(leader)).toEqual(['x', 'y'])
})

test('different requests from one address are not mistaken for duplicates', () => {
  const { world, leader, clientId } = withSession()
  const commands = [clientRequest(clientId, 1, 'x'), clientRequest(clientId, 2, 'x')]
  expect(call(world, leader, ...commands)).toMatchObject([ok('3'), ok('4')])
  const queries = [clientQuery('3'), clientQuery('4')]
  expect(call(world, leader, ...queries)).toMatchObject([ok('1,3,x'), ok('1,4,x')])
})

test.each([
  ['committed', '1,3,x'],
  ['only appended', '2,4,x'],
])('a command that the old leader has %s is executed once', (fate, line) => {
  const { world, leader, clientId } = withSession()
  const request = clientRequest(clientId, 1, 'x')
  if (fate === 'only appended') world.cutOff.add(leader.server.id)
  call(world, leader, request)
  leader.server.suspend()
  const next = world.elect()
  expect(call(world, next, request)).toMatchObject([ok(line.split(',')[1] as string)])
  expect(call(world, next, clientQuery(''))).toMatchObject([ok(line)])
  expect(call(world, next, registerClient)).toMatchObject([{ Status: status.ok }])
  world.cutOff.clear()
  leader.server.resume()
  world.run(1000)
  for (const server of world.inhabitants.values()) expect(server.lines).toEqual([line])
})

test('a command with the number 0, or a number but no client, is refused with a reason', () => {
  const { world, leader, clientId } = withSession()
  const requests = [clientRequest(clientId, 0, 'x'), clientRequest(0, 1, 'x')]
  const refusal = { Status: status.badRequest, Message: expect.stringContaining('from 1 up') }
  expect(call(world, leader, ...requests)).toMatchObject([refusal, refusal])
  expect(commandsOf(leader)).toEqual([])
})
