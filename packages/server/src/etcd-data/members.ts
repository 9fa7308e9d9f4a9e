/**
 * Determines the members of a stopped etcd cluster. The database describes them, but can lack the
 * last changes, and can list members of an earlier cluster (etcd's issue 13196). Versions 3.5.1 to
 * 3.5.19 never save a promotion or a new address in the database (issue 19557). So the last Raft
 * snapshot, and the log after it, take precedence.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { EtcdSnapshot } from '../etcd/index.ts'
import { Fields } from './fields.ts'
import { crc32c, type WalEntry } from './wal.ts'

export type EtcdMember = ReturnType<EtcdSnapshot['members']>[number]

interface RaftSnapshot {
  readonly index: number
  /** The members, without names. They have addresses only if the snapshot has etcd's v2 tree. */
  readonly members: readonly EtcdMember[]
  /** Whether the snapshot has keys of etcd's v2 API. */
  readonly hasV2Keys: boolean
}

/** Returns the last intact Raft snapshot that the database has applied, or null. */
export function lastRaftSnapshot(directory: string, appliedIndex: number): RaftSnapshot | null {
  const names = readdirSync(directory).filter((name) => /^[\da-f-]{33}\.snap$/.test(name))
  for (const name of names.sort().reverse()) {
    const file = new Fields(readFileSync(join(directory, name)))
    const snapshot = file.message(2)
    const metadata = snapshot.message(2)
    const index = metadata.number(2)
    if (crc32c(file.bytes(2), 0) !== file.number(1) || index === 0 || index > appliedIndex) continue
    const [voters, learners] = [metadata.message(1).ids(1), metadata.message(1).ids(2)]
    const root: V2Node | undefined = JSON.parse(`${Buffer.from(snapshot.bytes(1))}` || '{}').Root
    const members = [...voters, ...learners].map((id) => {
      const json = nodeAt(root, `0/members/${id.toString(16)}/raftAttributes`)?.Value ?? '{}'
      return { ...EtcdSnapshot.memberIn(id, Buffer.from(json)), isLearner: learners.includes(id) }
    })
    return { index, members, hasV2Keys: Object.keys(nodeAt(root, '1')?.Children ?? {}).length > 0 }
  }
  return null
}

/** A node of etcd's v2 tree in a snapshot. The subtree `0` has the members, and `1` the keys. */
interface V2Node {
  readonly Value?: string
  readonly Children?: Readonly<Record<string, V2Node>> | null
}

function nodeAt(root: V2Node | undefined, path: string): V2Node | undefined {
  return path.split('/').reduce((node, name) => node?.Children?.[name], root)
}

const changeTypes = { add: 0, remove: 1, update: 2, addLearner: 3 } as const

interface MemberChange {
  readonly index: number
  readonly type: number
  readonly given: EtcdMember
}

function decodeMemberChange({ index, data }: WalEntry): MemberChange {
  const fields = new Fields(data)
  const json = fields.bytes(4).length > 0 ? fields.bytes(4) : Buffer.from('{}')
  return { index, type: fields.number(2), given: EtcdSnapshot.memberIn(fields.id(3), json) }
}

/**
 * Returns the members after all entries. The log also contains the changes that etcd rejected, so
 * each change is validated as in etcd, against the members at that point in the log.
 */
export function membersOf(
  database: Pick<EtcdSnapshot, 'members' | 'lastIndex'>,
  snapshot: RaftSnapshot | null,
  entries: readonly WalEntry[],
  learnersMax: number,
): EtcdMember[] {
  const stored = new Map(database.members().map((member) => [member.id, member]))
  const changes = entries
    .filter(({ isMembershipChange }) => isMembershipChange)
    .map(decodeMemberChange)
  const isWhole = changes[0]?.index === 1
  const first = snapshot?.members ?? (isWhole ? [] : [...stored.values()])
  const members = new Map(first.map((one) => [one.id, withAddress(one, stored, changes)]))
  // Without earlier addresses, a rejected address update is undetectable, so trust the database.
  const knowsPast = snapshot === null ? isWhole : first.some(({ address }) => address !== '')
  const removed = changes.filter(({ type }) => type === changeTypes.remove)
  const accepted = new Set([...stored.keys(), ...removed.map(({ given }) => given.id)])
  for (const { index, type, given } of changes) {
    if (index <= (snapshot?.index ?? 0)) continue
    const { id } = given
    const [before, isApplied] = [members.get(id), index <= database.lastIndex]
    const others = [...members.values()].filter((one) => one !== before)
    if (type === changeTypes.remove) members.delete(id)
    else if (type === changeTypes.update) {
      const isValid = (knowsPast || !isApplied) && !isAddressTaken(given, others)
      if (before && isValid)
        members.set(id, { ...given, name: before.name, isLearner: before.isLearner })
    } else if (given.address === '') {
      // etcd logs a promotion as an addition without an address.
      if (before) members.set(id, { ...before, isLearner: false })
    } else if (before === undefined) {
      const isLearner = type === changeTypes.addLearner
      const hasRoom = !isLearner || others.filter((one) => one.isLearner).length < learnersMax
      const isValid = accepted.has(id) || (!isApplied && hasRoom && !isAddressTaken(given, others))
      if (isValid)
        members.set(id, { ...(knowsPast ? given : (stored.get(id) ?? given)), isLearner })
    }
  }
  return [...members.values()].map((member) => {
    const { id, name, address } = member
    if (address === '') throw new Error(`the address of member ${id.toString(16)} is missing`)
    return { ...member, name: stored.get(id)?.name || name }
  })
}

/** Fills in a member's name and address. After a restore, etcd 3.4 has them only in its log. */
function withAddress(
  member: EtcdMember,
  stored: ReadonlyMap<bigint, EtcdMember>,
  changes: readonly MemberChange[],
): EtcdMember {
  const logged = changes.find(({ given }) => given.id === member.id && given.address !== '')?.given
  const described = stored.get(member.id) ?? logged ?? member
  const { name } = described
  return { ...(member.address === '' ? described : member), name, isLearner: member.isLearner }
}

function isAddressTaken(member: EtcdMember, others: readonly EtcdMember[]): boolean {
  const addressesOf = ({ address, otherAddresses = [] }: EtcdMember) => [address, ...otherAddresses]
  return others.flatMap(addressesOf).some((address) => addressesOf(member).includes(address))
}
