/** What the transport reports when the connections with a peer end. */
import { expect, test } from 'vitest'
import { PeerTransport } from '../../src/cluster/member/peer-transport.ts'
import { ConnectionError } from '../../src/cluster/transport/index.ts'
import {
  noBoot,
  type ServerConnectionEvents,
  type ServerIdentity,
} from '../../src/consensus/ports/index.ts'

const nothing = (): void => {}
const ends = { close: nothing, refuse: nothing, abandon: nothing }

function identity(serverId: string): ServerIdentity {
  const member = { standing: 'member', isCurrentMember: true, boot: noBoot } as const
  return { clusterId: 'c', serverId, incarnation: 1, committedConfigurationIndex: 0, ...member }
}

/** Server a, with the peer b and a clock that the test advances. */
function start() {
  const reported: string[] = []
  const timers = new Set<{ at: number; callback: () => void }>()
  let link: ServerConnectionEvents | null = null
  let now = 0
  const connection = () => ({ remote: 'b:1', sendBufferBytes: 0, send: () => true, ...ends })
  const dialer = {
    connectToServer: (_address: string, _hello: unknown, events: ServerConnectionEvents) => {
      link = events
      return connection()
    },
    later: (delayMs: number, callback: () => void) => {
      const timer = { at: now + delayMs, callback }
      timers.add(timer)
      return () => void timers.delete(timer)
    },
  }
  const options = { address: 'a:1', backoffMinMs: 100, backoffMaxMs: 100, random: () => 0 }
  const peers = [{ id: 'b', address: 'b:1', incarnation: 0 }]
  const transport = new PeerTransport(identity('a'), peers, dialer, options, {
    lost: (id, problem) => reported.push(`lost ${id}: ${problem}`),
    back: (id) => reported.push(`back ${id}`),
  })
  transport.onDisconnected((id) => reported.push(`disconnected ${id}`))
  transport.start(nothing)
  return {
    reported,
    welcome: () => link?.answered({ kind: 'welcome', identity: identity('b') }),
    failFor: (ms: number) => {
      for (const end = now + ms; now < end; ) {
        link?.closed({ code: 'CONNECT_FAILED', message: 'refused' })
        now += 100
        for (const timer of timers) if (timer.at <= now && timers.delete(timer)) timer.callback()
      }
    },
    accept: (lane: 'normal' | 'bulk') => {
      const names = { from: identity('b'), address: 'b:1', to: 'a', toIncarnation: 0 }
      const decision = transport.accept(connection(), { kind: 'hello', lane, ...names })
      return 'handlers' in decision ? decision.handlers : null
    },
  }
}

test('a long outage is reported once, and so is its end', () => {
  const { reported, welcome, failFor } = start()
  for (const ms of [5000, 1000, 30_000]) {
    failFor(ms)
    welcome()
  }
  // The peer had never been connected before the first outage, and the second one was short.
  expect(reported).toEqual(['lost b: refused', 'back b'])
})

test.each([
  ['SILENT', []],
  ['FRAME_TIMEOUT', []],
  ['CONNECTION_LOST', ['disconnected b']],
] as const)('a connection that ends with %s is reported as %j', (code, expected) => {
  const { reported, accept } = start()
  accept('normal')?.closed(new ConnectionError(code, ''))
  expect(reported).toEqual(expected)
})

test('the end of the bulk lane is reported again after that of the normal lane', () => {
  const { reported, accept } = start()
  for (const handlers of [accept('normal'), accept('bulk')]) handlers?.closed(null)
  expect(reported).toEqual(['disconnected b', 'disconnected b'])
})
