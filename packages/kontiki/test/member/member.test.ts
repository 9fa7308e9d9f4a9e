/** What a member sends about itself to the servers that it connects to. */
import { expect, test } from 'vitest'
import { crc32 } from '../../src/base/crc32.ts'
import { Random } from '../../src/base/random.ts'
import { ClusterMember } from '../../src/cluster/member/index.ts'
import { type Hello, noBoot, type ServerConnection } from '../../src/consensus/ports/index.ts'
import { CommandLog } from '../../src/consensus/state-machine/index.ts'
import { type ClusterRecord, MemoryStorage } from '../../src/consensus/storage/index.ts'
import type {
  ClientRequestMessage,
  ClientResponseMessage,
  ObservedAnswer,
} from '../../src/consensus/wire/index.ts'
import { FakeClock } from '../replica/fakes.ts'

/** A member with its storage in memory, and a record of its connections. */
function open(id: string, start: 'bootstrap' | 'join') {
  const dialled: [string, Hello][] = []
  const settled: ClusterRecord[] = []
  const clock = new FakeClock()
  const storage = new MemoryStorage((callback) => clock.soon(callback))
  const member = new ClusterMember({
    plan: {
      id,
      start,
      // Given by the operator: joining does not change it, and no second hello follows.
      clusterId: 'red',
      rebuild: false,
      segmentBytes: null,
      reserveBytes: null,
      machine: new CommandLog({ line: nothing }),
      raft: {},
      service: {},
      snapshots: {},
    },
    servers: new Map([
      ['a', 'a:1'],
      ['b', 'b:1'],
    ]),
    clock,
    dialer: {
      connectToServer: (remote, hello) => {
        dialled.push([remote, hello])
        return connectionTo(remote)
      },
      later: () => nothing,
    },
    data: {
      storage,
      snapshots: storage.snapshots,
      incarnation: 5,
      start: { start: 3, startId: 99 },
      damage: null,
      closeStorage: (done) => storage.close(done),
      record: null,
      backup: null,
      settle: (record) => void settled.push(record),
      hasMetCluster: false,
      noteCluster: () => {},
    },
    random: new Random(1),
    checksum: crc32,
    hash: (text) => text,
    events: {},
    warn: nothing,
    failed: nothing,
  })
  member.start()
  return { member, dialled, settled, clock }
}

const nothing = (): void => {}

function connectionTo(remote: string): ServerConnection {
  const calls = { close: nothing, refuse: nothing, abandon: nothing }
  return { remote, sendBufferBytes: 0, send: () => false, ...calls }
}

test('the first hello of a joining server contains the state with which its process began', () => {
  const { member, dialled } = open('b', 'join')
  const boot = { start: 3, startId: 99, term: 0, lastIndex: 0, rebuildTerm: 0 }
  expect(dialled.map(([, { to, from }]) => [to, from.boot])).toEqual([['a', boot]])
  member.close()
})

test("a hello in an initial member's name causes no bootstrap, and changes no address", () => {
  const { member, dialled, settled } = open('a', 'bootstrap')
  const forged = (address: string): Hello => ({
    kind: 'hello',
    lane: 'normal',
    from: {
      clusterId: '',
      serverId: 'b',
      incarnation: 7,
      standing: 'founding',
      committedConfigurationIndex: 0,
      isCurrentMember: false,
      boot: noBoot,
    },
    address,
    to: 'a',
    toIncarnation: 0,
  })
  for (const address of ['b:1', 'stranger:1']) {
    expect(member.transport.accept(connectionTo(address), forged(address))).toHaveProperty(
      'welcome',
    )
  }
  expect(settled).toEqual([])
  expect(dialled.map(([remote]) => remote)).toEqual(['b:1'])
  member.close()
})

test('the presence of a new server shows no cluster, and no stale data directory', () => {
  const { member } = open('b', 'join')
  expect(member.presence).toEqual({
    ...{ id: 'b', incarnation: 5, address: 'b:1', start: { start: 3, startId: 99 } },
    ...{ clusterId: '', founders: null, hasMetCluster: false, isMigrated: false, isOld: false },
  })
  member.close()
})

test('a server describes itself while it waits for its cluster', () => {
  for (const start of ['bootstrap', 'join'] as const) {
    const { member, clock } = open('b', start)
    const observe = (after: number): ObservedAnswer => {
      const json = JSON.stringify({ kind: 'observe', after })
      const answers: ClientResponseMessage[] = []
      const request = { kind: 'adminRequest', requestId: 1, json } as ClientRequestMessage
      member.handleClient(request, (answer) => answers.push(answer))
      clock.turn()
      return JSON.parse((answers[0] as { readonly json: string }).json) as ObservedAnswer
    }
    const { observations } = observe(observe(0).last)
    expect(observations.map((text) => JSON.parse(text))).toMatchObject([
      { changed: { status: 'waiting', role: 'follower' }, timeLeft: null },
    ])
    member.close()
  }
})
