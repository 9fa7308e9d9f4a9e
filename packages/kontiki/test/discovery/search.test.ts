/** Which addresses an instance probes, what it makes of the responses, and what it forgets. */
import { expect, test } from 'vitest'
import { Contacts } from '../../src/cluster/discovery/contacts.ts'
import { parseProbe, parseProbeResponse } from '../../src/cluster/discovery/messages.ts'
import { AddressSearch } from '../../src/cluster/discovery/search.ts'
import type { ChannelEvents } from '../../src/consensus/client/index.ts'
import { requestOf, responseTo } from '../../src/consensus/wire/index.ts'
import { info } from './instance-info.ts'

function start() {
  const world = { now: 0, listed: ['host2:1'] }
  const now = () => world.now
  const channels = new Map<string, ChannelEvents>()
  const search = new AddressSearch({ now, lookUp: (done) => done(world.listed), found: () => {} })
  const contacts = new Contacts({
    now,
    openChannel: (address, events) => {
      channels.set(address, events)
      return { send: () => true, close: () => {} }
    },
    ownInfo: () => info(1),
    isListed: (address) => search.listed.includes(address),
    answered: () => {},
  })
  /** Probes all addresses. Instances 2 and 3 answer, and report each other. */
  const round = (): string[] => {
    world.now += 1000
    search.lookUpEvery(0)
    const addresses = search.addresses(info(1), [], contacts)
    for (const address of addresses) {
      contacts.ask(address, 0)
      const card = info(address === 'host2:1' ? 2 : 3)
      const json = JSON.stringify({ card, others: ['host2:1', 'host3:1'], outlook: null })
      channels.get(address)?.message(responseTo(requestOf('admin', 1, { json: '' }), { json }))
      contacts.called({ info: card, isListed: false })
    }
    return addresses
  }
  return { world, channels, contacts, round }
}

test('addresses that nothing lists are forgotten after 30 s, even if they answer', () => {
  const { world, round } = start()
  round()
  expect(round()).toEqual(['host2:1', 'host3:1'])
  world.listed = []
  for (let second = 0; second < 30; second++) expect(round()).toHaveLength(2)
  expect(round()).toEqual([])
})

test.each([
  [Object.assign(new Error('any text'), { systemCode: 'ECONNREFUSED' }), 500],
  [new Error('cannot connect to ECONNREFUSED:1 (EHOSTUNREACH)'), 0],
])('only the code of an error shows that a connection was refused: %s', (error, refusedMs) => {
  const { world, channels, contacts } = start()
  contacts.ask('host2:1', 0)
  channels.get('host2:1')?.closed(error)
  world.now += 500
  expect(contacts.probeResult('host2:1').refusedMs).toBe(refusedMs)
})

test('the probes and responses of earlier releases are understood', () => {
  const { startId, size, isHeld, clusterName, dnsName, ...card } = info(2)
  const expected = info(2, { startId: 0, size: 0 })
  const probe = parseProbe(JSON.stringify({ kind: 'discover', card }))
  expect(probe).toEqual({ info: expected, isListed: true })
  const outlook = { safeIndex: 7, mayLeave: false }
  expect(parseProbeResponse(JSON.stringify({ card, others: [], outlook }))).toMatchObject({
    info: expected,
    readiness: { ...outlook, workingIndex: 0, progress: 0 },
    reachability: null,
  })
})

test('the order of the records does not matter', () => {
  const { world, round } = start()
  world.listed = ['host3:1', 'host2:1']
  expect(round()).toEqual(['host2:1', 'host3:1'])
})
