/** What a server reports about refused and closed connections, over simulated connections. */
import { expect, test, vi } from 'vitest'
import { PeerTransport } from '../../src/cluster/member/peer-transport.ts'
import {
  type Hello,
  noBoot,
  type ServerConnection,
  type ServerConnectionEvents,
  type ServerIdentity,
} from '../../src/consensus/ports/index.ts'

function identity(serverId: string): ServerIdentity {
  const rest = { committedConfigurationIndex: 0, isCurrentMember: true, boot: noBoot }
  return { clusterId: 'red', serverId, incarnation: 5, standing: 'member', ...rest }
}

const nothing = (): void => {}
const ends = { close: nothing, refuse: nothing, abandon: nothing }
const connection: ServerConnection = {
  remote: 'b:1',
  sendBufferBytes: 0,
  send: () => false,
  ...ends,
}
const options = { address: 'a:1', backoffMinMs: 1, backoffMaxMs: 1, random: () => 0 }
const hello = { kind: 'hello', lane: 'normal', from: identity('b'), address: 'b:1' } as const

test('only the end of the connection with the normal messages of a peer is reported', () => {
  const dialer = { connectToServer: () => connection, later: () => nothing }
  const transport = new PeerTransport(identity('a'), [], dialer, options)
  const reported: string[] = []
  transport.onDisconnected((from) => reported.push(from))
  transport.start(nothing)
  const [replaced, bulk, current] = (['normal', 'bulk', 'normal'] as const).map((lane) => {
    const decision = transport.accept(
      { ...connection },
      { ...hello, lane, to: 'a', toIncarnation: 0 },
    )
    return 'handlers' in decision ? decision.handlers : null
  })
  replaced?.closed(null)
  bulk?.closed(null)
  expect(reported).toEqual([])
  current?.closed(null)
  expect(reported).toEqual(['b'])
})

test.each<[string, (events: ServerConnectionEvents) => void]>([
  ['a frame', (events) => events.frame(Uint8Array.of(1))],
  ['slow data', (events) => events.arriving?.('here')],
  ['a refusal', (events) => events.answered({ kind: 'refusal', code: 'DATA_OLD', text: '' })],
  ['the end', (events) => events.closed(null)],
])('%s has an effect on the current connection, and none on a replaced one', (_, happen) => {
  const [links, effect] = [[] as ServerConnectionEvents[], vi.fn(() => nothing)]
  const connectToServer = (_address: string, _hello: Hello, events: ServerConnectionEvents) => {
    links.push(events)
    return { ...connection, abandon: effect }
  }
  const dialer = { connectToServer, later: effect }
  const transport = new PeerTransport(identity('a'), [], dialer, options)
  transport.onArriving(effect)
  transport.start(effect)
  for (const address of ['former:1', 'b:1']) {
    transport.setPeer({ id: 'b', address, incarnation: 0 })
    links.at(-1)?.answered({ kind: 'welcome', identity: identity('b') })
  }
  const hasEffect = links.map((events) => {
    effect.mockClear()
    happen(events)
    return effect.mock.calls.length > 0
  })
  expect(hasEffect).toEqual([false, true])
})

test('servers that refuse each other are reported once for each side', () => {
  const links: ServerConnectionEvents[] = []
  const retries: (() => void)[] = []
  const dialer = {
    connectToServer: (_address: string, _hello: Hello, events: ServerConnectionEvents) => {
      links.push(events)
      return connection
    },
    later: (_ms: number, callback: () => void) => {
      retries.push(callback)
      return nothing
    },
  }
  const reported: string[] = []
  const peer = { id: 'b', address: 'b:1', incarnation: 0 }
  const transport = new PeerTransport(identity('a'), [peer], dialer, options, {
    refused: ({ by, code }, isRepeated) => {
      if (!isRepeated) reported.push(`${by} ${code}`)
    },
  })
  transport.start(nothing)
  for (let i = 0; i < 3; i++) {
    links.shift()?.closed({ code: 'OTHER_SERVER', message: 'this is c, not b' })
    transport.accept(connection, { ...hello, to: 'c', toIncarnation: 0 })
    retries.shift()?.()
  }
  expect(reported).toEqual(['peer OTHER_SERVER', 'us OTHER_SERVER'])
})

test.each([
  ['a newer configuration is', 7, 1],
  ['the same configuration is not', 0, 0],
])('an unreachable peer with %s answered over its own connection', (_, index, count) => {
  const dialer = { connectToServer: () => connection, later: () => nothing }
  const outdated = { id: 'b', address: 'former:1', incarnation: 0 }
  const transport = new PeerTransport(identity('a'), [outdated], dialer, options)
  transport.start(nothing)
  const sent: Uint8Array[] = []
  const from = { ...identity('b'), committedConfigurationIndex: index }
  const incoming = { ...connection, send: (bytes: Uint8Array) => sent.push(bytes) > 0 }
  transport.accept(incoming, { ...hello, from, to: 'a', toIncarnation: 0 })
  transport.send('b', Uint8Array.of(1))
  expect(sent).toHaveLength(count)
  // An old configuration may also remove a server that a later one adds again.
  transport.removePeer('b')
  transport.send('b', Uint8Array.of(2))
  expect(sent).toHaveLength(2 * count)
})

test('an invited peer that claims a newer configuration is sent nothing without its token', () => {
  const dialer = { connectToServer: () => connection, later: () => nothing }
  const invited = { id: 'b', address: 'b:1', incarnation: 2 ** 52 + 1 }
  const transport = new PeerTransport(identity('a'), [invited], dialer, options)
  transport.start(nothing)
  const sent: Uint8Array[] = []
  const from = { ...identity('b'), committedConfigurationIndex: 7 }
  const incoming = { ...connection, send: (bytes: Uint8Array) => sent.push(bytes) > 0 }
  const decision = transport.accept(incoming, { ...hello, from, to: 'a', toIncarnation: 0 })
  expect(decision).toHaveProperty('welcome')
  transport.send('b', Uint8Array.of(1))
  expect(sent).toEqual([])
})
