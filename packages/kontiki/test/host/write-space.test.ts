/** Full disks that keep a cluster from writing: the refusals, the status and the warnings. */
import { expect, test } from 'vitest'
import { WriteSpace } from '../../src/cluster/host/write-space.ts'
import { configuration } from '../../src/consensus/raft/index.ts'
import { clientRequest } from '../../src/consensus/wire/index.ts'
import { Ledgers } from '../api/simulated-ledgers.ts'

/** The leader a, whose followers b and c lack its last entry. */
function leader() {
  const voters = ['a', 'b', 'c']
  const peers = ['b', 'c'].map((id) => ({ id, health: { diskIsFull: false }, matchIndex: 1 }))
  const role = { kind: 'leader', peers: new Map(peers.map((peer) => [peer.id, peer])) }
  const state = { id: 'a', role, log: { lastIndex: 2 }, configuration: configuration(voters) }
  const status = { id: 'a', role: 'leader', voters, missingMembers: [] as string[] }
  const statusNow = () => ({ ...status, peers: peers.map((peer) => ({ ...peer, ...peer.health })) })
  const member = { id: 'a', replica: { state, lacksSpace: false, status: statusNow } }
  const warnings: string[] = []
  const space = new WriteSpace({ member, warn: (code: string) => warnings.push(code) } as never)
  /** Returns what a few checks find while these disks are full, and these members are down. */
  return (full: string, down: string) => {
    for (const peer of peers) peer.health.diskIsFull = full.includes(peer.id)
    status.missingMembers = [...down]
    for (let second = 0; second < 3; second++) space.check()
    const refuses = space.refuses(clientRequest(1, 0, 0, 0, Uint8Array.of(1)), () => {})
    return { problem: space.problem, refuses, warnings: warnings.splice(0) }
  }
}

const noProblem = { problem: null, refuses: false, warnings: [] }

test.each([
  ['b', ''],
  ['', 'c'],
  ['b', 'b'],
  ['b', 'bc'],
])('with %j full and %j down, space is not what writes lack', (full, down) => {
  expect(leader()(full, down)).toEqual(noProblem)
})

test.each([
  ['b', 'c', 'the disk of b is full; c does not answer', true],
  // The core refuses these writes itself.
  ['bc', '', 'the disks of b, c are full', false],
])(
  'with %j full and %j down, the leader warns once each time: %s',
  (full, down, problem, refuses) => {
    const check = leader()
    for (const _ of [1, 2]) {
      expect(check(full, down)).toEqual({ problem, refuses, warnings: ['DISK_FULL'] })
      expect(check('b', '')).toEqual({ ...noProblem, warnings: ['DISK_SPACE'] })
    }
  },
)

test('if the logs have space but no state machine can grow, all members report it', async () => {
  const ledgers = await Ledgers.start()
  const { cluster } = ledgers
  const blocked = () => [...cluster.running.values()].map((one) => one.status().writesBlocked)
  for (const id of 'abc') ledgers.filesOf(id).storageFault = 'full'
  const added = ledgers.add(1)
  await cluster.waitFor('the reports', () => blocked().every(Boolean))
  expect(blocked()).toEqual(Array(3).fill(expect.stringContaining('the leader, is full')))
  for (const id of 'abc') ledgers.filesOf(id).storageFault = null
  await added
  await ledgers.reach(4)
  await cluster.waitFor('the end of the reports', () => !blocked().some(Boolean))
})
