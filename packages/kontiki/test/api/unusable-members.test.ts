/**
 * A cluster whose log contains members that cannot be reached, from before names and addresses were
 * checked: it starts, reports them, and can be repaired while it runs.
 */
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { expect, test } from 'vitest'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { Random } from '../../src/base/random.ts'
import { NodeDisk } from '../../src/cluster/disk/index.ts'
import {
  type Configuration,
  encodeConfiguration,
  entry,
  makeConfiguration,
} from '../../src/consensus/raft/index.ts'
import {
  incarnationOfLog,
  openSegmentedLog,
  type SegmentedLog,
} from '../../src/consensus/storage/index.ts'
import { adminOf, start } from './administration.ts'
import { brisk, identityOf, servers, warningsOf } from './identities.ts'
import type { Cluster, CounterServer } from './servers.ts'

function openLog(cluster: Cluster, id: string): SegmentedLog {
  return openSegmentedLog(new NodeDisk(join(cluster.directory, id)), {
    identity: { serverId: id, servers: [] },
    checksum: crc32,
    random: new Random(id),
    soon: setImmediate,
    segmentBytes: 64 * 1024,
  })
}

/** Appends a configuration to the log of every server, while none of them runs. */
async function append(
  cluster: Cluster,
  make: (incarnations: ReadonlyMap<string, number>) => Configuration,
): Promise<void> {
  const logs = ['a', 'b', 'c'].map((id) => [id, openLog(cluster, id)] as const)
  const configuration = make(new Map(logs.map(([id, log]) => [id, incarnationOfLog(log.logId)])))
  for (const [, log] of logs) {
    const { currentTerm, votedFor, entries } = log.recover()
    const { index = 0, term = 0 } = entries.at(-1) ?? {}
    const last = entry(index + 1, term, 'configuration', encodeConfiguration(configuration))
    const batch = { currentTerm, votedFor, truncateFrom: null, entries: [last] }
    await new Promise((resolve) => log.save([batch], resolve))
    await new Promise((resolve) => log.close(resolve))
  }
}

test('members with wrong names and addresses are reported, and can be removed', async () => {
  const three = await start(3, 3)
  const leader = await three.leader()
  await leader.propose({ add: 1 })
  await waitFor('all to have it', () =>
    servers(three).every((one) => one.status().commitIndex === leader.status().lastLogIndex),
  )
  for (const id of ['a', 'b', 'c']) await three.close(id)
  const long = 'x'.repeat(300)
  const wrong = { d: '127.0.0.1:0', e: 'localhost', 'two words': '', [long]: 'host:1', b: 'b' }
  await append(three, (incarnations) => {
    const addresses = new Map(Object.entries({ ...three.addresses, ...wrong }))
    const learners = Object.keys(wrong).filter((id) => id !== 'b')
    return makeConfiguration(['a', 'b', 'c'], null, learners, addresses, incarnations)
  })

  const opened = await Promise.all(['a', 'b', 'c'].map((id) => three.open(id, brisk)))
  const [a] = opened as [CounterServer]
  const warnings = warningsOf(a)
  expect(await a.propose({ add: 1 })).toBe(2)
  await waitFor('all to be reported', () => warnings.length === 5)
  expect(warnings[0]).toBe(
    "UNUSABLE_MEMBER member 'b' has the address 'b', which is not host:port with a port from 1 " +
      "to 65535; remove it (kontiki member remove 'b')",
  )
  expect(identityOf(a).refusals).toHaveLength(5)

  const admin = adminOf(three)
  for (const id of Object.keys(wrong)) await admin.removeServer(id)
  expect(identityOf(a).refusals).toEqual([])
  const { members } = await admin.addServer('b', three.addresses.b as string)
  expect(members.map(({ id, part }) => `${id} ${part}`).sort()).toEqual([
    'a voter',
    'b voter',
    'c voter',
  ])
  expect(await a.propose({ add: 1 })).toBe(3)
})
