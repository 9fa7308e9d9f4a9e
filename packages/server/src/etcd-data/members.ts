/**
 * Determines the members of a stopped cluster of etcd. Its database describes them, but can lack
 * the last changes, and can list members of an earlier cluster (etcd's issue 13196). Versions 3.5.1
 * to 3.5.19 never save a promotion or a new address in it (issue 19557). So the last snapshot of
 * Raft, and the log after it, take precedence.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { EtcdSnapshot } from '../etcd/index.ts'
import { Fields } from './fields.ts'
import { crc32c, type WalEntry } from './wal.ts'

export type EtcdMember = ReturnType<EtcdSnapshot['members']>[number]

export interface RaftSnapshot {
  readonly index: number
  readonly members: readonly Pick<EtcdMember, 'id' | 'address' | 'isLearner'>[]
  /** Whether it has keys of etcd's API version 2. */
  readonly hasOldKeys: boolean
}

/** Returns the last intact snapshot that the database has applied. Its name has term and index. */
export function lastRaftSnapshot(directory: string, appliedIndex: number): RaftSnapshot | null {
  const names = readdirSync(directory).filter((name) => /^[\da-f-]{33}\.snap$/.test(name))
  for (const name of names.sort().reverse()) {
    const file = new Fields(readFileSync(join(directory, name)))
    const snapshot = file.message(2)
    const metadata = snapshot.message(2)
    const index = metadata.number(2)
    if (crc32c(file.bytes(2), 0) !== file.number(1) || index === 0 || index > appliedIndex) continue
    const [voters, learners] = [metadata.message(1).ids(1), metadata.message(1).ids(2)]
    const root: OldNode | undefined = JSON.parse(`${Buffer.from(snapshot.bytes(1))}` || '{}').Root
    const members = [...voters, ...learners].map((id) => {
      const json = nodeAt(root, `0/members/${id.toString(16)}/raftAttributes`)?.Value ?? '{}'
      const { address } = EtcdSnapshot.memberIn(id, Buffer.from(json))
      return { id, address, isLearner: learners.includes(id) }
    })
    return { index, members, hasOldKeys: Object.keys(nodeAt(root, '1')?.Children ?? {}).length > 0 }
  }
  return null
}

/** A snapshot contains the tree of etcd's API version 2. `0` has the members, and `1` the keys. */
interface OldNode {
  readonly Value?: string
  readonly Children?: Readonly<Record<string, OldNode>> | null
}

function nodeAt(root: OldNode | undefined, path: string): OldNode | undefined {
  return path.split('/').reduce((node, name) => node?.Children?.[name], root)
}

const changeTypes = { add: 0, remove: 1, update: 2, addLearner: 3 } as const

/** Returns the members after all entries. */
export function membersOf(
  database: Pick<EtcdSnapshot, 'members' | 'lastIndex'>,
  snapshot: RaftSnapshot | null,
  entries: readonly WalEntry[],
): EtcdMember[] {
  const described = new Map(database.members().map((member) => [member.id, member]))
  const ids = new Set(snapshot?.members.map(({ id }) => id) ?? described.keys())
  for (const member of snapshot?.members ?? []) {
    const { name = '', address = '' } = described.get(member.id) ?? {}
    const known = { ...member, name, address: member.address || address }
    if (known.address !== '') described.set(member.id, known)
  }
  for (const { index, data } of entries.filter(({ isOfMembers }) => isOfMembers)) {
    const change = new Fields(data)
    const [type, id] = [change.number(2), change.id(3)]
    const isAfterSnapshot = index > (snapshot?.index ?? 0)
    if (type === changeTypes.remove) {
      if (isAfterSnapshot) ids.delete(id)
      continue
    }
    const before = described.get(id)
    // `etcdctl snapshot restore` of etcd 3.4 describes the members only in the log.
    if (index > database.lastIndex || (before === undefined ? ids.has(id) : isAfterSnapshot)) {
      const member = changed(before, EtcdSnapshot.memberIn(id, change.bytes(4)), type)
      // The log also has the changes that etcd has rejected.
      const isTaken = [...ids].some((one) => {
        return one !== id && described.get(one)?.address === member?.address
      })
      if (member !== undefined && !isTaken) described.set(id, member)
    }
    if (isAfterSnapshot && type !== changeTypes.update && described.has(id)) ids.add(id)
  }
  return [...ids].map((id) => {
    const member = described.get(id)
    if (member === undefined) throw new Error(`the address of member ${id.toString(16)} is missing`)
    return member
  })
}

function changed(
  before: EtcdMember | undefined,
  given: EtcdMember,
  type: number,
): EtcdMember | undefined {
  if (type === changeTypes.update) return before && { ...before, address: given.address }
  // A promotion is an addition without an address.
  if (given.address === '') return before && { ...before, isLearner: false }
  return before ?? { ...given, isLearner: type === changeTypes.addLearner }
}
