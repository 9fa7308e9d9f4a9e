/** A leader records the incarnation of each learner that it promotes. */
import { expect, test } from 'vitest'
import { turn } from '../../../../test/harness/waiting.ts'
import {
  decodeEnvelope,
  type Envelope,
  encodeEnvelope,
} from '../../src/api/open-replica/formats.ts'
import { Peers } from '../../src/api/open-replica/peers.ts'
import { realRuntime } from '../../src/api/open-replica/runtime.ts'
import { makeConfiguration } from '../../src/consensus/raft/index.ts'

test("a learner's echo counts through other changes, until it is added anew", async () => {
  const role = { kind: 'leader', peers: new Map([['d', {}]]) }
  const configurations = { newestIndex: 5, previous: null, committedIndex: () => 0 }
  const configuration = makeConfiguration(['a'], null, ['d'], new Map())
  const state = { id: 'a', clusterId: '', cluster: 1, incarnation: 1, starts: 1 }
  const sent: Envelope[] = []
  const peers = new Peers({
    plan: { id: 'a', clusterId: '', voters: ['a'] },
    runtime: realRuntime(),
    journal: { state },
    transport: {
      send: (_: string, bytes: Uint8Array) => sent.push(decodeEnvelope(bytes) as Envelope),
    },
    raft: () => ({ role, configuration, configurations, currentTerm: 1 }),
    accepted() {},
  } as never)
  const echo = async (message: Envelope) => {
    peers.receive(
      encodeEnvelope({ ...message, kind: 'welcome', from: 'd', to: 'a', incarnation: 9 }),
    )
    await turn()
  }
  peers.start()
  peers.send('d', 'raft', new Uint8Array())
  await echo(sent[0] as Envelope)
  expect(peers.incarnationOf('d')).toBeNull()
  await echo(sent[1] as Envelope)
  configurations.newestIndex = 6
  expect(peers.incarnationOf('d')).toBe(9)
  role.peers.set('d', {})
  await echo(sent[1] as Envelope)
  expect(peers.incarnationOf('d')).toBeNull()
})
