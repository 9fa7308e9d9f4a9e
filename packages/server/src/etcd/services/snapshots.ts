/**
 * Snapshots in the format of etcd: a file of bbolt, followed by its SHA-256. These buckets contain
 * the state of a store:
 *
 * - `key`: each change by its revision and its number in that revision;
 * - `lease`: each lease by its id;
 * - `authUsers`, `authRoles`: each user and role by its name; `auth`: whether they are in effect;
 * - `members`: each member by its id, in JSON;
 * - `meta`: the revision of the last compaction, and the index of the last applied entry.
 */
import { createHash } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { ServerStreamingCall } from '@kontiki/grpc'
import {
  backupHashBytes,
  backupUnit,
  checkedDigest,
  damaged,
  partsOf,
  type ReadableFile,
} from 'kontiki/internal/api/open-client/index.js'
import { noBytes } from 'kontiki/internal/base/bytes.js'
import {
  SectionReader,
  SessionMachine,
  writeSection,
} from 'kontiki/internal/consensus/state-machine/index.js'
import {
  type AccessState,
  accessFeature,
  firstQuotaBytes,
  firstRevision,
  initialStoreFeatures,
  type KeyValue,
  type SnapshotHeader,
  StoreMachine,
  ttlSecondsMax,
  type User,
  writeStoreSnapshot,
} from 'kontiki/internal/store/machine/index.js'
import {
  type BoltItem,
  type BoltNode,
  BoltReader,
  type Buckets,
  layOut,
  pageBytes,
  writeBolt,
} from '../protocol/bbolt.ts'
import { decode, encode, type Message, type MessageName } from '../protocol/messages.ts'
import { permissionMessage, permissionOf } from './auth.ts'
import { ExpiryLeases } from './expiry-leases.ts'
import { keyValueOf } from './key-values.ts'

/** The length of a revision key: eight bytes, `_`, and eight bytes for the number of the change. */
const revisionKeyBytes = 17

/** The suffix of the revision key of a deletion (a tombstone). */
const deletionMark = 't'

/** The keys in the bucket `meta` for the last compaction. A scheduled one already hides history. */
const compactionKeys = ['finishedCompactRev', 'scheduledCompactRev']

const indexKey = 'consistent_index'
const authEnabledKey = 'authEnabled'
const accessRevisionKey = 'authRevision'

/** A member in the database of etcd. */
export interface StoredMember {
  /** etcd's id of the member, unsigned. */
  readonly id: bigint
  /** The member's name; empty until its server has started. */
  readonly name: string
  /** The `host:port` of its first peer URL. */
  readonly address: string
  /** The addresses of its other peer URLs, if it has any. */
  readonly otherAddresses?: readonly string[]
  readonly isLearner: boolean
}

/* Export: writing the store as an etcd snapshot. */

/** About this many bytes are encoded in one turn of the event loop, and sent in one message. */
const bytesPerTurn = 64 * 1024

/** The storage version that is reported, as in `Status`. The file has the layout of etcd 3.4. */
const version = '3.6.0'

/** Streams a snapshot of the current store, without copying it. Writes can continue meanwhile. */
export async function sendSnapshot(
  machine: StoreMachine,
  lastIndex: number,
  call: Pick<ServerStreamingCall, 'write' | 'drained'>,
  members: readonly StoredMember[] = [],
): Promise<void> {
  // Wait for a command that is partly applied: its expiries are visible, but its changes are not.
  while (machine.isExecuting) await nextTurn()
  const header = machine.snapshotHeader()
  const expiring = new ExpiryLeases(header, Date.now())
  const capture = (): Buckets => {
    const changes = machine.watches.records.capture(header.compactRevision)
    return bucketsOf(
      { ...header, leases: expiring.leases },
      lastIndex,
      expiring.attach(changes),
      members,
    )
  }
  // A bbolt file begins with its size, so read the changes twice: to measure, and to write.
  const [measured, written] = [capture(), capture()]
  const pause = (): Promise<void> => call.drained().then(() => nextTurn())
  const root = await findRootNode(measured, pause)
  const hash = createHash('sha256')
  let remaining_bytes = (root.page + root.pages) * pageBytes
  for (const pages of batchesOf(writeBolt(written, root), ({ length }) => length)) {
    const bytes = Buffer.concat(pages)
    hash.update(bytes)
    for (let at = 0; at < bytes.length; at += bytesPerTurn) {
      const blob = bytes.subarray(at, at + bytesPerTurn)
      remaining_bytes -= blob.length
      call.write(encode('SnapshotResponse', { remaining_bytes, blob, version }))
    }
    await pause()
  }
  call.write(encode('SnapshotResponse', { blob: hash.digest(), version }))
}

async function findRootNode(buckets: Buckets, pause: () => Promise<void>): Promise<BoltNode> {
  let root: BoltNode | undefined
  for (const nodes of batchesOf(layOut(buckets), ({ pages }) => pages * pageBytes)) {
    root = nodes.at(-1)
    await pause()
  }
  return root as BoltNode
}

function* batchesOf<Item>(
  items: Iterable<Item>,
  sizeOf: (item: Item) => number,
): Generator<Item[]> {
  let batch: Item[] = []
  let bytes = 0
  for (const item of items) {
    batch.push(item)
    bytes += sizeOf(item)
    if (bytes < bytesPerTurn) continue
    yield batch
    batch = []
    bytes = 0
  }
  if (batch.length > 0) yield batch
}

/** Returns the buckets of etcd 3.4. etcd's tools replace the members when they restore the file. */
function bucketsOf(
  header: SnapshotHeader,
  lastIndex: number,
  changes: Iterable<KeyValue>,
  members: readonly StoredMember[],
): Buckets {
  const { leases, compactRevision } = header
  const compaction = (compactRevision > 0 ? compactionKeys : []).map((name) => {
    return { key: Buffer.from(name), value: revisionKey(compactRevision, 0, '') }
  })
  return {
    alarm: [],
    ...accessBuckets(header.access),
    cluster: [],
    key: changeItems(changes),
    lease: leaseItems(leases),
    members: members.map(memberItem).sort(byKey),
    members_removed: [],
    meta: [{ key: Buffer.from(indexKey), value: encodeInt64(BigInt(lastIndex)) }, ...compaction],
  }
}

/** Returns the buckets of users and roles. etcd stores an scrypt hash, but cannot verify it. */
function accessBuckets(access: AccessState | undefined): Buckets {
  if (access === undefined) return { auth: [], authRoles: [], authUsers: [] }
  const users = [...access.users].map(([name, { passwordHash: password, roles }]) => {
    const options = { no_password: password === '' }
    return {
      key: Buffer.from(name),
      value: encode('StoredUser', { name, password, roles, options }),
    }
  })
  const roles = [...access.roles].map(([name, permissions]) => {
    const keyPermission = permissions.map(permissionMessage)
    return { key: Buffer.from(name), value: encode('StoredRole', { name, keyPermission }) }
  })
  return {
    auth: [
      { key: Buffer.from(authEnabledKey), value: Uint8Array.of(Number(access.isEnabled)) },
      { key: Buffer.from(accessRevisionKey), value: encodeInt64(BigInt(access.revision + 1)) },
    ],
    authRoles: roles.sort(byKey),
    authUsers: users.sort(byKey),
  }
}

/** Encodes a member as JSON. The id is inserted by hand, since JSON.stringify rejects bigints. */
function memberItem({ id, name, address, isLearner }: StoredMember): BoltItem {
  const others = JSON.stringify({ peerURLs: [`http://${address}`], isLearner, name }).slice(1)
  return { key: Buffer.from(id.toString(16)), value: Buffer.from(`{"id":${id},${others}`) }
}

function byKey(a: BoltItem, b: BoltItem): number {
  return Buffer.compare(a.key, b.key)
}

function encodeInt64(value: bigint): Buffer {
  const bytes = Buffer.alloc(8)
  bytes.writeBigInt64BE(value)
  return bytes
}

function revisionKey(revision: number, number: number, mark: string): Buffer {
  const key = Buffer.alloc(revisionKeyBytes + mark.length)
  key.writeBigInt64BE(BigInt(revision))
  key[8] = '_'.charCodeAt(0)
  key.writeUInt32BE(number, revisionKeyBytes - 4)
  if (mark !== '') key[revisionKeyBytes] = mark.charCodeAt(0)
  return key
}

function* changeItems(changes: Iterable<KeyValue>): Generator<BoltItem> {
  let revision = 0
  let number = 0
  for (const change of changes) {
    number = change.modRevision === revision ? number + 1 : 0
    revision = change.modRevision
    const isDeletion = change.createRevision === 0
    yield {
      key: revisionKey(revision, number, isDeletion ? deletionMark : ''),
      value: encode('KeyValue', isDeletion ? { key: change.key } : keyValueOf(change)),
    }
  }
}

function* leaseItems(leases: SnapshotHeader['leases']): Generator<BoltItem> {
  const seconds = new Map(leases.map(({ leaseId, ttlSeconds }) => [leaseId, ttlSeconds]))
  // bbolt needs the keys in ascending byte order, so sort the ids as unsigned numbers.
  for (const ID of new BigInt64Array(BigUint64Array.from(seconds.keys()).sort())) {
    yield { key: encodeInt64(ID), value: encode('StoredLease', { ID, TTL: seconds.get(ID) ?? 0 }) }
  }
}

/* Import: reading an etcd snapshot into a store. */

/** The largest accepted revision or index. Half of the safe integers remain for later changes. */
const revisionOrIndexMax = 2 ** 52

/** A snapshot or a database of etcd that was checked completely. */
export class EtcdSnapshot {
  /** Whether the file ends with a SHA-256. The database of a data directory does not. */
  readonly hasChecksum: boolean
  readonly header: SnapshotHeader
  readonly lastIndex: number
  readonly #file: ReadableFile
  readonly #checkedDigest: Buffer | null
  readonly #bolt: BoltReader

  /** Throws if the file is damaged. */
  constructor(file: ReadableFile) {
    this.hasChecksum = file.size % backupUnit === backupHashBytes
    if (!this.hasChecksum && file.size % backupUnit !== 0) throw damaged(file, 'it is incomplete')
    this.#checkedDigest = this.hasChecksum ? checkedDigest(file) : null
    this.#file = file
    this.#bolt = new BoltReader(file)
    if (!this.#bolt.has('key')) throw damaged(file, 'it has no bucket for the keys of etcd')
    const index = [...this.#bolt.items('meta')].find(({ key }) => key.toString() === indexKey)
    this.lastIndex = index === undefined ? 0 : this.#readUint64(Buffer.from(index.value))
    const compactRevision = this.#compactRevision()
    // Start at the compacted revision: a compaction removes the last change if it is a deletion.
    let revision = Math.max(firstRevision, compactRevision)
    for (const { modRevision } of this.#changes()) revision = Math.max(revision, modRevision)
    const others = { clientUrls: new Map(), quotaBytes: firstQuotaBytes, isFull: false }
    const access = this.#readAccessState()
    this.header = {
      features: { ...initialStoreFeatures, names: access === undefined ? [] : [accessFeature] },
      revision,
      compactRevision,
      leases: this.#leases(),
      access,
      ...others,
    }
  }

  /** The SHA-256 of the file. */
  get digest(): Buffer {
    return this.#checkedDigest ?? sha256Of('', this.#file)
  }

  /** Yields a Kontiki snapshot that contains this store and no client sessions. */
  *content(quotaBytes: number = this.header.quotaBytes): Generator<Uint8Array> {
    const empty = new SectionReader(new SessionMachine(new StoreMachine()).snapshot())
    yield* writeSection(empty.section())
    yield* writeSection(writeStoreSnapshot({ ...this.header, quotaBytes }, this.#changes()))
  }

  /** Returns the active alarms. They are not part of `content`. */
  alarms(): Message<'AlarmMember'>[] {
    return Array.from(this.#bolt.items('alarm'), ({ key }) => this.#decode('AlarmMember', key))
  }

  /** Returns the stored members. Before etcd 3.6, they may include those from before a restore. */
  members(): StoredMember[] {
    return Array.from(this.#bolt.items('members'), ({ key, value }) => {
      try {
        return EtcdSnapshot.memberIn(BigInt(`0x${key}`), value)
      } catch {
        throw damaged(this.#file, 'a member is not valid')
      }
    })
  }

  /** Reads the JSON with which etcd describes a member, in its database and in its log. */
  static memberIn(id: bigint, json: Uint8Array): StoredMember {
    const { name = '', peerURLs, isLearner } = JSON.parse(Buffer.from(json).toString())
    const urls: unknown[] = Array.isArray(peerURLs) ? peerURLs : []
    const [address = '', ...others] = urls.map((url) => `${url}`.replace(/^\w+:\/\//, ''))
    const member = { id, name: `${name}`, address, isLearner: isLearner === true }
    return others.length === 0 ? member : { ...member, otherAddresses: others }
  }

  #compactRevision(): number {
    const revisions = [...this.#bolt.items('meta')]
      .filter(({ key }) => compactionKeys.includes(key.toString()))
      .map(({ value }) => this.#revisionIn(Buffer.from(value)))
    return Math.max(-1, ...revisions)
  }

  #leases(): SnapshotHeader['leases'] {
    return Array.from(this.#bolt.items('lease'), ({ value }) => {
      const { ID, TTL } = this.#decode('StoredLease', value)
      if (ID !== 0n && TTL >= 0 && TTL <= ttlSecondsMax) return { leaseId: ID, ttlSeconds: TTL }
      throw damaged(this.#file, 'a lease is not valid')
    })
  }

  #readAccessState(): AccessState | undefined {
    const settings = [...this.#bolt.items('auth')]
    const setting = (name: string) => settings.find(({ key }) => key.toString() === name)?.value
    const isEnabled = setting(authEnabledKey)?.[0] === 1
    const users = Array.from(this.#bolt.items('authUsers'), ({ value }): [string, User] => {
      const { name, password, roles, options } = this.#decode('StoredUser', value)
      return [
        name,
        { passwordHash: options?.no_password ? '' : password, passwordRevision: 1, roles },
      ]
    })
    const roles = Array.from(this.#bolt.items('authRoles'), ({ value }) => {
      const { name, keyPermission } = this.#decode('StoredRole', value)
      return [name, keyPermission.flatMap((one) => permissionOf(one) ?? [])] as const
    })
    if (!isEnabled && users.length + roles.length === 0) return undefined
    const stored = this.#readUint64(Buffer.from(setting(accessRevisionKey) ?? encodeInt64(0n)))
    const revision = Math.max(1, stored - 1)
    // All servers need the same secret. It must not be derivable from the public digest.
    const secret = isEnabled ? sha256Of('secret', this.#file).toString('base64url') : ''
    return { isEnabled, revision, secret, users: new Map(users), roles: new Map(roles) }
  }

  *#changes(): Generator<KeyValue> {
    const compactRevision = this.#compactRevision()
    for (const item of this.#bolt.items('key')) {
      const modRevision = this.#revisionIn(item.key)
      // Skip the empty placeholder that etcd's `--bump-revision` adds and marks as compacted.
      if (item.value.length === 0 && modRevision <= compactRevision) continue
      const stored = this.#decode('KeyValue', item.value)
      const { key, value, version, create_revision: createRevision, lease: leaseId } = stored
      const isDeletion = item.key.length > revisionKeyBytes
      const isPut = stored.mod_revision === modRevision && createRevision > 0 && version > 0
      if (key.length === 0 || modRevision < firstRevision || !(isDeletion || isPut)) {
        throw damaged(this.#file, `a change in revision ${modRevision} is not valid`)
      }
      yield isDeletion
        ? { key, value: noBytes, createRevision: 0, modRevision, version: 0, leaseId: 0n }
        : { key, value, createRevision, modRevision, version, leaseId }
    }
  }

  #revisionIn(key: Buffer): number {
    const mark = key.toString('latin1', revisionKeyBytes)
    if (key.length === revisionKeyBytes || mark === deletionMark) return this.#readUint64(key)
    throw damaged(this.#file, 'a revision is not valid')
  }

  #readUint64(bytes: Buffer): number {
    const value = bytes.length < 8 ? Infinity : Number(bytes.readBigUInt64BE())
    if (value <= revisionOrIndexMax) return value
    throw damaged(this.#file, `a revision or an index is not a number up to ${revisionOrIndexMax}`)
  }

  #decode<Name extends MessageName>(name: Name, bytes: Uint8Array): Message<Name> {
    try {
      return decode(name, bytes)
    } catch {
      throw damaged(this.#file, 'a key, lease, user or role cannot be decoded')
    }
  }
}

function sha256Of(prefix: string, file: ReadableFile): Buffer {
  const hash = createHash('sha256').update(prefix)
  for (const part of partsOf(file, 0, file.size)) hash.update(part)
  return hash.digest()
}
