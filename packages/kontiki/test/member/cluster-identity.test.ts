/** Which servers may connect to a member, or to a server that joins. */
import { expect, test } from 'vitest'
import { ClusterIdentity } from '../../src/cluster/member/cluster-identity.ts'
import { noBoot, type ServerIdentity } from '../../src/consensus/ports/index.ts'
import { configuration } from '../../src/consensus/raft/index.ts'

/** Server a: a member that has committed configuration 5, one with an empty log, or a new one. */
function identityOf(kind: 'member' | 'emptied' | 'joining'): ClusterIdentity {
  const record = kind === 'joining' ? null : { clusterId: 'red', founders: null }
  const rest = { clusterId: '', founders: null, backup: null, hash: (text: string) => text }
  const identity = new ClusterIdentity({ serverId: 'a', incarnation: 1, record, ...rest })
  if (kind === 'member') identity.learned(configuration(['a', 'b']), 5)
  return identity
}

const peer: ServerIdentity = {
  ...{ clusterId: 'red', serverId: 'b', incarnation: 7, standing: 'member', boot: noBoot },
  ...{ committedConfigurationIndex: 5, isCurrentMember: true },
}
const joining = { standing: 'joining', clusterId: '', committedConfigurationIndex: 0 } as const
const founding = { ...joining, standing: 'founding' } as const

test.each<[Parameters<typeof identityOf>[0], boolean, Partial<ServerIdentity>, string | null]>([
  ['member', true, {}, null],
  ['member', true, { incarnation: 0 }, 'NOT_MEMBER'],
  ['member', true, { clusterId: '' }, 'NOT_MEMBER'],
  ['member', true, { isMigrated: true }, 'OTHER_CLUSTER'],
  ['member', false, {}, 'NOT_MEMBER'],
  ['member', false, { isCurrentMember: false }, 'NOT_ADDED'],
  ['member', false, { committedConfigurationIndex: 6 }, null],
  ['member', false, { committedConfigurationIndex: 6, isCurrentMember: false }, 'NOT_ADDED'],
  ['member', true, joining, null],
  ['member', true, { ...joining, isMigrated: true }, null],
  ['member', true, { ...joining, committedConfigurationIndex: 6 }, 'NOT_ADDED'],
  ['member', false, joining, 'NOT_ADDED'],
  ['member', true, founding, null],
  ['member', false, founding, 'OTHER_CLUSTER'],
  ['emptied', false, { isCurrentMember: false }, null],
  ['emptied', false, { clusterId: '' }, 'NOT_MEMBER'],
  ['joining', false, {}, null],
  ['joining', false, { isMigrated: true }, null],
  ['joining', false, { clusterId: '' }, 'NOT_ADDED'],
  ['joining', false, { ...joining, clusterId: 'red' }, 'NOT_ADDED'],
  ['joining', false, founding, 'NOT_FOUNDED'],
])('%s, with the peer in its log: %s, answers %j with %s', (kind, isListed, claims, code) => {
  const place = { isExpected: isListed, isMember: isListed }
  expect(identityOf(kind).objection({ ...peer, ...claims }, 0, place)?.[0] ?? null).toBe(code)
})
