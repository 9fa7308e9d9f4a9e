/**
 * A follower passes a query that needs an unused feature to the leader, which activates it. The
 * leader holds commands meanwhile.
 */
import { expect, test, vi } from 'vitest'
import { Activator } from '../../src/cluster/host/activation.ts'
import { clientQueryRequest, clientRequest, requestOf } from '../../src/consensus/wire/index.ts'
import { Bench } from '../raft/harness.ts'
import { appendEntries } from '../raft/messages.ts'

const [needsFeature, usual] = [Uint8Array.of(1), Uint8Array.of(0)]
const queryOf = (bytes: Uint8Array) => clientQueryRequest(1, 'linearizable', bytes)

function follower(hasLeader: boolean) {
  const bench = new Bench()
  return activatorOn(hasLeader ? bench.receive(appendEntries('s2', { term: 1 })) : bench)
}

function activatorOn({ state }: Bench) {
  const handled: object[] = []
  const replica = { state, handleClient: (request: object) => handled.push(request) }
  const call = vi.fn((_method: string, _fields: object, _options: object, _done: () => void) => {})
  const member = { replica, addressOf: (id: string) => `${id}:1` }
  const lackedBy = (bytes: Uint8Array) => (bytes[0] === 1 ? ['new'] : [])
  const machine = { features: { unused: ['new'], lackedBy } }
  const parts = { plan: { machine }, defer: (action: () => void) => action() }
  const activator = new Activator(
    { member, client: { call } } as never,
    {} as never,
    parts as never,
  )
  return { activator, call, handled }
}

test('the follower passes on one query at a time, and holds none', () => {
  const { activator, call } = follower(true)
  const ask = () => activator.holds(queryOf(needsFeature), () => {})
  expect([ask(), ask()]).toEqual([false, false])
  expect(call.mock.calls).toMatchObject([
    [
      'query',
      { consistency: 'stale', query: needsFeature },
      { address: 's2:1' },
      expect.anything(),
    ],
  ])
  call.mock.calls[0]?.[3]()
  ask()
  expect(call).toHaveBeenCalledTimes(2)
})

test.each([
  ['another query', true, queryOf(usual)],
  ['a command', true, clientRequest(1, 0, 0, 0, needsFeature)],
  ['a query without a leader', false, queryOf(needsFeature)],
])('%s is not passed on', (_, hasLeader, request) => {
  const { activator, call } = follower(hasLeader)
  expect(activator.holds(request, () => {})).toBe(false)
  expect(call).not.toHaveBeenCalled()
})

test.each([
  [16_384, 1],
  [63, 2 ** 20],
])('the leader holds %i commands of %i bytes, and refuses the next one', (count, bytes) => {
  const { activator, handled } = activatorOn(new Bench().lead())
  const command = new Uint8Array(bytes).fill(1)
  const refused: object[] = []
  for (let id = 0; id <= count; id++) {
    activator.holds(clientRequest(id, 0, 0, 0, command), (response) => refused.push(response))
  }
  expect(refused).toMatchObject([{ requestId: count, status: 'overloaded' }])
  handled.length = 0
  activator.release()
  expect(handled.length).toBe(count)
})

test.each([
  ['a command', true, clientRequest(2, 0, 0, 0, usual)],
  ['a registration', true, requestOf('register', 2, {})],
  ['a query that needs the feature', true, queryOf(needsFeature)],
  ['another query', false, queryOf(usual)],
  ['a request for the status', false, requestOf('status', 2, { isBrief: true })],
  ['a request of an operator', false, requestOf('admin', 2, { json: '{}' })],
])('during an activation, the leader holds %s: %s', (_, isHeld, request) => {
  const { activator } = activatorOn(new Bench().lead())
  activator.holds(clientRequest(1, 0, 0, 0, needsFeature), () => {})
  expect(activator.holds(request, () => {})).toBe(isHeld)
})
