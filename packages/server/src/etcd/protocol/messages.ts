/**
 * The messages of etcd's API, and their encoding in protobuf. The table lists the supported
 * messages with their fields. The types, the encoder and the decoder follow from it:
 *
 *     encode('PutRequest', { key, value })     // fields can be left out
 *     decode('PutRequest', bytes).prev_kv      // false if the field is missing
 *
 * protobufjs does not fit here. It decodes every `int64` to a `Long`, but a revision is a `number`
 * and the id of a lease a `bigint`. Its limit of 100 levels, which applies to the whole process, is
 * below the 128 nested transactions that the server accepts. And its static code has no table of
 * fields, which the JSON gateway needs.
 */

import { GrpcError, Status } from '@kontiki/grpc'
import { ByteReader } from 'kontiki/internal/base/byte-reader.js'
import { ByteWriter } from 'kontiki/internal/base/byte-writer.js'
import { noBytes } from 'kontiki/internal/base/bytes.js'
import { isBytes } from 'kontiki/internal/base/realms.js'

/** The scalar field types, and the JavaScript type of each. */
interface Scalars {
  readonly bytes: Uint8Array
  readonly text: string
  readonly flag: boolean
  /** An integer or an enum. A received value is clamped to the range of safe integers. */
  readonly number: number
  /** A signed integer that needs all of its 64 bits. */
  readonly id: bigint
}

/**
 * Each field has its number and its type: a scalar or another message. packages/server/proto has
 * the same messages for users, and a test compares them.
 */
export const messages = {
  ResponseHeader: {
    cluster_id: [1, 'id'],
    member_id: [2, 'id'],
    revision: [3, 'number'],
    raft_term: [4, 'number'],
  },
  KeyValue: {
    key: [1, 'bytes'],
    create_revision: [2, 'number'],
    mod_revision: [3, 'number'],
    version: [4, 'number'],
    value: [5, 'bytes'],
    lease: [6, 'id'],
  },
  RangeRequest: {
    key: [1, 'bytes'],
    range_end: [2, 'bytes'],
    limit: [3, 'number'],
    revision: [4, 'number'],
    sort_order: [5, 'number'],
    sort_target: [6, 'number'],
    serializable: [7, 'flag'],
    keys_only: [8, 'flag'],
    count_only: [9, 'flag'],
    min_mod_revision: [10, 'number'],
    max_mod_revision: [11, 'number'],
    min_create_revision: [12, 'number'],
    max_create_revision: [13, 'number'],
  },
  RangeResponse: {
    header: [1, 'ResponseHeader'],
    kvs: [2, 'KeyValue', 'repeated'],
    more: [3, 'flag'],
    count: [4, 'number'],
  },
  RangeStreamResponse: {
    range_response: [1, 'RangeResponse'],
  },
  PutRequest: {
    key: [1, 'bytes'],
    value: [2, 'bytes'],
    lease: [3, 'id'],
    prev_kv: [4, 'flag'],
    ignore_value: [5, 'flag'],
    ignore_lease: [6, 'flag'],
  },
  PutResponse: {
    header: [1, 'ResponseHeader'],
    prev_kv: [2, 'KeyValue'],
  },
  DeleteRangeRequest: {
    key: [1, 'bytes'],
    range_end: [2, 'bytes'],
    prev_kv: [3, 'flag'],
  },
  DeleteRangeResponse: {
    header: [1, 'ResponseHeader'],
    deleted: [2, 'number'],
    prev_kvs: [3, 'KeyValue', 'repeated'],
  },
  RequestOp: {
    request_range: [1, 'RangeRequest'],
    request_put: [2, 'PutRequest'],
    request_delete_range: [3, 'DeleteRangeRequest'],
    request_txn: [4, 'TxnRequest'],
  },
  ResponseOp: {
    response_range: [1, 'RangeResponse'],
    response_put: [2, 'PutResponse'],
    response_delete_range: [3, 'DeleteRangeResponse'],
    response_txn: [4, 'TxnResponse'],
  },
  Compare: {
    result: [1, 'number'],
    target: [2, 'number'],
    key: [3, 'bytes'],
    version: [4, 'number'],
    create_revision: [5, 'number'],
    mod_revision: [6, 'number'],
    value: [7, 'bytes'],
    lease: [8, 'id'],
    range_end: [64, 'bytes'],
  },
  TxnRequest: {
    compare: [1, 'Compare', 'repeated'],
    success: [2, 'RequestOp', 'repeated'],
    failure: [3, 'RequestOp', 'repeated'],
  },
  TxnResponse: {
    header: [1, 'ResponseHeader'],
    succeeded: [2, 'flag'],
    responses: [3, 'ResponseOp', 'repeated'],
  },
  CompactionRequest: {
    revision: [1, 'number'],
    physical: [2, 'flag'],
  },
  CompactionResponse: {
    header: [1, 'ResponseHeader'],
  },

  // Watch
  Event: {
    type: [1, 'number'],
    kv: [2, 'KeyValue'],
    prev_kv: [3, 'KeyValue'],
  },
  WatchRequest: {
    create_request: [1, 'WatchCreateRequest'],
    cancel_request: [2, 'WatchCancelRequest'],
    progress_request: [3, 'WatchProgressRequest'],
  },
  WatchCreateRequest: {
    key: [1, 'bytes'],
    range_end: [2, 'bytes'],
    start_revision: [3, 'number'],
    progress_notify: [4, 'flag'],
    filters: [5, 'number', 'repeated'],
    prev_kv: [6, 'flag'],
    watch_id: [7, 'number'],
    fragment: [8, 'flag'],
  },
  WatchCancelRequest: {
    watch_id: [1, 'number'],
  },
  WatchProgressRequest: {},
  WatchResponse: {
    header: [1, 'ResponseHeader'],
    watch_id: [2, 'number'],
    created: [3, 'flag'],
    canceled: [4, 'flag'],
    compact_revision: [5, 'number'],
    cancel_reason: [6, 'text'],
    fragment: [7, 'flag'],
    events: [11, 'Event', 'repeated'],
  },

  // Lease
  LeaseGrantRequest: {
    TTL: [1, 'number'],
    ID: [2, 'id'],
  },
  LeaseGrantResponse: {
    header: [1, 'ResponseHeader'],
    ID: [2, 'id'],
    TTL: [3, 'number'],
  },
  LeaseRevokeRequest: {
    ID: [1, 'id'],
  },
  LeaseRevokeResponse: {
    header: [1, 'ResponseHeader'],
  },
  LeaseKeepAliveRequest: {
    ID: [1, 'id'],
  },
  LeaseKeepAliveResponse: {
    header: [1, 'ResponseHeader'],
    ID: [2, 'id'],
    TTL: [3, 'number'],
  },
  LeaseTimeToLiveRequest: {
    ID: [1, 'id'],
    keys: [2, 'flag'],
  },
  LeaseTimeToLiveResponse: {
    header: [1, 'ResponseHeader'],
    ID: [2, 'id'],
    TTL: [3, 'number'],
    grantedTTL: [4, 'number'],
    keys: [5, 'bytes', 'repeated'],
  },
  LeaseLeasesRequest: {},
  LeaseStatus: {
    ID: [1, 'id'],
  },
  LeaseLeasesResponse: {
    header: [1, 'ResponseHeader'],
    leases: [2, 'LeaseStatus', 'repeated'],
  },

  // Cluster and Maintenance
  Member: {
    ID: [1, 'id'],
    name: [2, 'text'],
    peerURLs: [3, 'text', 'repeated'],
    clientURLs: [4, 'text', 'repeated'],
    isLearner: [5, 'flag'],
  },
  MemberListRequest: {
    linearizable: [1, 'flag'],
  },
  MemberAddRequest: {
    peerURLs: [1, 'text', 'repeated'],
    isLearner: [2, 'flag'],
  },
  MemberAddResponse: {
    header: [1, 'ResponseHeader'],
    member: [2, 'Member'],
    members: [3, 'Member', 'repeated'],
  },
  MemberRemoveRequest: { ID: [1, 'id'] },
  MemberPromoteRequest: { ID: [1, 'id'] },
  MemberUpdateRequest: {
    ID: [1, 'id'],
    peerURLs: [2, 'text', 'repeated'],
  },
  MemberListResponse: { header: [1, 'ResponseHeader'], members: [2, 'Member', 'repeated'] },
  MemberRemoveResponse: { header: [1, 'ResponseHeader'], members: [2, 'Member', 'repeated'] },
  MemberUpdateResponse: { header: [1, 'ResponseHeader'], members: [2, 'Member', 'repeated'] },
  MemberPromoteResponse: { header: [1, 'ResponseHeader'], members: [2, 'Member', 'repeated'] },
  DowngradeRequest: {
    action: [1, 'number'],
    version: [2, 'text'],
  },
  DowngradeResponse: {},
  StatusRequest: {},
  StatusResponse: {
    header: [1, 'ResponseHeader'],
    version: [2, 'text'],
    dbSize: [3, 'number'],
    leader: [4, 'id'],
    raftIndex: [5, 'number'],
    raftTerm: [6, 'number'],
    raftAppliedIndex: [7, 'number'],
    errors: [8, 'text', 'repeated'],
    dbSizeInUse: [9, 'number'],
    isLearner: [10, 'flag'],
    storageVersion: [11, 'text'],
    dbSizeQuota: [12, 'number'],
    downgradeInfo: [13, 'DowngradeInfo'],
  },
  DowngradeInfo: { enabled: [1, 'flag'], targetVersion: [2, 'text'] },
  LockRequest: {
    name: [1, 'bytes'],
    lease: [2, 'id'],
  },
  LockResponse: {
    header: [1, 'ResponseHeader'],
    key: [2, 'bytes'],
  },
  UnlockRequest: {
    key: [1, 'bytes'],
  },
  UnlockResponse: {
    header: [1, 'ResponseHeader'],
  },
  CampaignRequest: {
    name: [1, 'bytes'],
    lease: [2, 'id'],
    value: [3, 'bytes'],
  },
  CampaignResponse: {
    header: [1, 'ResponseHeader'],
    leader: [2, 'LeaderKey'],
  },
  LeaderKey: {
    name: [1, 'bytes'],
    key: [2, 'bytes'],
    rev: [3, 'number'],
    lease: [4, 'id'],
  },
  ProclaimRequest: {
    leader: [1, 'LeaderKey'],
    value: [2, 'bytes'],
  },
  ProclaimResponse: {
    header: [1, 'ResponseHeader'],
  },
  ResignRequest: {
    leader: [1, 'LeaderKey'],
  },
  ResignResponse: {
    header: [1, 'ResponseHeader'],
  },
  LeaderRequest: {
    name: [1, 'bytes'],
  },
  LeaderResponse: {
    header: [1, 'ResponseHeader'],
    kv: [2, 'KeyValue'],
  },
  HealthCheckRequest: {
    service: [1, 'text'],
  },
  HealthCheckResponse: {
    status: [1, 'number'],
  },
  DefragmentRequest: {},
  DefragmentResponse: {
    header: [1, 'ResponseHeader'],
  },
  SnapshotRequest: {},
  SnapshotResponse: {
    remaining_bytes: [2, 'number'],
    blob: [3, 'bytes'],
    version: [4, 'text'],
  },
  /** A lease as it is stored in a snapshot file. */
  StoredLease: {
    ID: [1, 'id'],
    TTL: [2, 'number'],
  },
  MoveLeaderRequest: {
    targetID: [1, 'id'],
  },
  MoveLeaderResponse: {
    header: [1, 'ResponseHeader'],
  },
  HashRequest: {},
  HashResponse: {
    header: [1, 'ResponseHeader'],
    hash: [2, 'number'],
  },
  HashKVRequest: {
    revision: [1, 'number'],
  },
  HashKVResponse: {
    header: [1, 'ResponseHeader'],
    hash: [2, 'number'],
    compact_revision: [3, 'number'],
    hash_revision: [4, 'number'],
  },
  AlarmRequest: {
    action: [1, 'number'],
    memberID: [2, 'id'],
    alarm: [3, 'number'],
  },
  AlarmMember: {
    memberID: [1, 'id'],
    alarm: [2, 'number'],
  },
  AlarmResponse: {
    header: [1, 'ResponseHeader'],
    alarms: [2, 'AlarmMember', 'repeated'],
  },

  // Auth
  Permission: { permType: [1, 'number'], key: [2, 'bytes'], range_end: [3, 'bytes'] },
  UserAddOptions: { no_password: [1, 'flag'] },
  /** A user, and below it a role, as they are stored in a snapshot file. */
  StoredUser: {
    name: [1, 'text'],
    password: [2, 'text'],
    roles: [3, 'text', 'repeated'],
    options: [4, 'UserAddOptions'],
  },
  StoredRole: { name: [1, 'text'], keyPermission: [2, 'Permission', 'repeated'] },
  /** The response to each change of users and roles. */
  AuthChangeResponse: { header: [1, 'ResponseHeader'] },
  AuthEnableRequest: {},
  AuthDisableRequest: {},
  AuthStatusRequest: {},
  AuthStatusResponse: {
    header: [1, 'ResponseHeader'],
    enabled: [2, 'flag'],
    authRevision: [3, 'number'],
  },
  AuthenticateRequest: { name: [1, 'text'], password: [2, 'text'] },
  AuthenticateResponse: { header: [1, 'ResponseHeader'], token: [2, 'text'] },
  AuthUserAddRequest: {
    name: [1, 'text'],
    password: [2, 'text'],
    options: [3, 'UserAddOptions'],
    hashedPassword: [4, 'text'],
  },
  AuthUserGetRequest: { name: [1, 'text'] },
  AuthUserGetResponse: { header: [1, 'ResponseHeader'], roles: [2, 'text', 'repeated'] },
  AuthUserListRequest: {},
  AuthUserListResponse: { header: [1, 'ResponseHeader'], users: [2, 'text', 'repeated'] },
  AuthUserDeleteRequest: { name: [1, 'text'] },
  AuthUserChangePasswordRequest: {
    name: [1, 'text'],
    password: [2, 'text'],
    hashedPassword: [3, 'text'],
  },
  AuthUserGrantRoleRequest: { user: [1, 'text'], role: [2, 'text'] },
  AuthUserRevokeRoleRequest: { name: [1, 'text'], role: [2, 'text'] },
  AuthRoleAddRequest: { name: [1, 'text'] },
  AuthRoleGetRequest: { role: [1, 'text'] },
  AuthRoleGetResponse: { header: [1, 'ResponseHeader'], perm: [2, 'Permission', 'repeated'] },
  AuthRoleListRequest: {},
  AuthRoleListResponse: { header: [1, 'ResponseHeader'], roles: [2, 'text', 'repeated'] },
  AuthRoleDeleteRequest: { role: [1, 'text'] },
  AuthRoleGrantPermissionRequest: { name: [1, 'text'], perm: [2, 'Permission'] },
  AuthRoleRevokePermissionRequest: {
    role: [1, 'text'],
    key: [2, 'bytes'],
    range_end: [3, 'bytes'],
  },
} as const

type MessageTable = typeof messages

export type MessageName = keyof MessageTable

type ValueOf<Type> = Type extends keyof Scalars
  ? Scalars[Type]
  : Type extends MessageName
    ? Message<Type>
    : never

type FieldOf<Field> = Field extends readonly [number, infer Type, 'repeated']
  ? readonly ValueOf<Type>[]
  : Field extends readonly [number, infer Type]
    ? Type extends keyof Scalars
      ? Scalars[Type]
      : ValueOf<Type> | null
    : never

/** A received message. A missing field is 0, empty or false, or null if it is a message. */
export type Message<Name extends MessageName> = {
  readonly [Field in keyof MessageTable[Name]]: FieldOf<MessageTable[Name][Field]>
}

type GivenValue<Type> = Type extends keyof Scalars
  ? Scalars[Type]
  : Type extends MessageName
    ? Given<Type> | Uint8Array
    : never

type GivenField<Field> = Field extends readonly [number, infer Type, 'repeated']
  ? Iterable<GivenValue<Type>>
  : Field extends readonly [number, infer Type]
    ? GivenValue<Type> | null
    : never

/** A message to send. A nested message can also be passed already encoded. */
export type Given<Name extends MessageName> = {
  readonly [Field in keyof MessageTable[Name]]?: GivenField<MessageTable[Name][Field]>
}

export type Fields = Record<string, unknown>

export interface Field {
  readonly name: string
  readonly type: string
  /** The protobuf tag that precedes each value: the field number and the wire type. */
  readonly tag: number
  /** Whether the field is length-delimited. */
  readonly hasLength: boolean
  readonly isRepeated: boolean
  /** The value of a missing field. */
  readonly missing: unknown
}

interface MessageSchema {
  readonly fields: readonly Field[]
  readonly byTag: ReadonlyMap<number, Field>
  /** A message in which every field has its default value. */
  readonly empty: Readonly<Fields>
}

/** The wire types of protobuf, which are the lowest three bits of a tag. */
const wireTypes = { varint: 0, eightBytes: 1, withLength: 2, fourBytes: 5 } as const

const scalarDefaults: Readonly<Fields> = {
  bytes: noBytes,
  text: '',
  flag: false,
  number: 0,
  id: 0n,
}

/** The shared default of repeated fields. The decoder replaces it when it reads the first item. */
const noItems: readonly unknown[] = []

/** The maximum nesting depth of messages. 128 nested transactions need two levels each. */
export const depthMax = 300

const schemas: ReadonlyMap<string, MessageSchema> = new Map(
  Object.entries(messages).map(([name, fields]) => [name, schemaOf(fields)]),
)

function schemaOf(
  table: Readonly<Record<string, readonly [number, string, 'repeated'?]>>,
): MessageSchema {
  const fields = Object.entries(table).map(([name, [number, type, repeated]]): Field => {
    const hasLength = type !== 'number' && type !== 'id' && type !== 'flag'
    const tag = 8 * number + (hasLength ? wireTypes.withLength : wireTypes.varint)
    const isRepeated = repeated !== undefined
    const missing = isRepeated ? noItems : (scalarDefaults[type] ?? null)
    return { name, type, tag, hasLength, isRepeated, missing }
  })
  const byTag = new Map(fields.map((field) => [field.tag, field]))
  // Repeated numbers are usually packed: one tag and one length for all of them.
  for (const field of fields) {
    if (field.isRepeated && field.type === 'number') {
      byTag.set(field.tag + wireTypes.withLength, field)
    }
  }
  const empty = fields.map(({ name, missing }) => [name, missing])
  return { fields, byTag, empty: Object.fromEntries(empty) }
}

export function encode<Name extends MessageName>(name: Name, message: Given<Name>): Uint8Array {
  return writeFields(new ByteWriter(), name, message).finish()
}

function writeFields(writer: ByteWriter, name: string, message: Fields): ByteWriter {
  for (const field of (schemas.get(name) as MessageSchema).fields) {
    const value = message[field.name]
    if (isDefaultValue(field, value)) continue
    if (!field.isRepeated) writeField(writer, field, value)
    else for (const item of value as Iterable<unknown>) writeField(writer, field, item)
  }
  return writer
}

/** Yields each field and value of a message to send. `writeFields` inlines this loop for speed. */
export function* valuesOf(name: MessageName, message: Fields): Iterable<[Field, unknown]> {
  for (const field of fieldsOf(name)) {
    const value = message[field.name]
    if (isDefaultValue(field, value)) continue
    if (!field.isRepeated) yield [field, value]
    else for (const item of value as Iterable<unknown>) yield [field, item]
  }
}

/** Whether a value is the field's default, which is not encoded. An empty message is encoded. */
export function isDefaultValue({ missing }: Field, value: unknown): boolean {
  if (value === undefined || value === null || value === missing) return true
  return missing === noBytes && (value as Uint8Array).length === 0
}

export function writeField(writer: ByteWriter, { tag, type }: Field, value: unknown): void {
  writer.number(tag)
  if (isBytes(value)) writer.bytes(value)
  else if (type === 'text') writer.text(value as string)
  else if (type === 'flag') writer.byte(value === true ? 1 : 0)
  else if (type === 'id') writeInteger(writer, value as bigint)
  else if (type !== 'number') {
    const start = writer.beginBytes()
    writeFields(writer, type, value as Fields).endBytes(start)
  } else if ((value as number) >= 0) writer.number(value as number)
  else writeInteger(writer, BigInt(value as number))
}

/** Writes an integer of 64 bits. */
function writeInteger(writer: ByteWriter, value: bigint): void {
  let rest = BigInt.asUintN(64, value)
  for (; rest >= 0x80n; rest >>= 7n) writer.byte(Number(rest & 0x7fn) | 0x80)
  writer.byte(Number(rest))
}

/** Decodes a message. Byte fields are views of `bytes`. Throws etcd's error if it is malformed. */
export function decode<Name extends MessageName>(name: Name, bytes: Uint8Array): Message<Name> {
  const message = decodeFields(name, bytes, depthMax)
  if (message !== null) return message as Message<Name>
  throw new GrpcError(Status.INTERNAL, `grpc: error unmarshalling request: no valid ${name}`)
}

function decodeFields(name: string, bytes: Uint8Array, depthLeft: number): Fields | null {
  if (depthLeft === 0) return null
  const reader = new ByteReader(bytes)
  const plan = schemas.get(name) as MessageSchema
  // Missing fields inherit defaults from the prototype. Copying them would be four times slower.
  const message = Object.create(plan.empty) as Fields
  while (reader.remaining > 0) {
    const tag = reader.number()
    const field = plan.byTag.get(tag)
    if (field === undefined) skipUnknownField(reader, tag % 8)
    else if (!field.isRepeated) message[field.name] = readField(reader, field, depthLeft)
    else {
      const items = message[field.name] as unknown[]
      const added = tag === field.tag ? [readField(reader, field, depthLeft)] : readNumbers(reader)
      if (items.length === 0) message[field.name] = added
      else for (const item of added) items.push(item)
    }
  }
  return reader.hasFailed ? null : message
}

function readField(reader: ByteReader, { type }: Field, depthLeft: number): unknown {
  switch (type) {
    case 'bytes':
      return reader.bytes()
    case 'text':
      return reader.text()
    case 'flag':
      return readNumber(reader) !== 0
    case 'number':
      return readNumber(reader)
    case 'id':
      return BigInt(readInteger(reader))
    default: {
      const message = decodeFields(type, reader.bytes(), depthLeft - 1)
      if (message === null) reader.fail()
      return message
    }
  }
}

function readNumbers(reader: ByteReader): number[] {
  const packed = new ByteReader(reader.bytes())
  const numbers: number[] = []
  while (packed.remaining > 0) numbers.push(readNumber(packed))
  if (packed.hasFailed) reader.fail()
  return numbers
}

function readNumber(reader: ByteReader): number {
  const value = Number(readInteger(reader))
  return Math.min(Math.max(value, Number.MIN_SAFE_INTEGER), Number.MAX_SAFE_INTEGER)
}

/** Reads a signed 64-bit varint. Small values, the usual case, are returned without a BigInt. */
function readInteger(reader: ByteReader): number | bigint {
  let low = 0
  for (let weight = 1; weight < 2 ** 49; weight *= 128) {
    const byte = reader.byte()
    low += (byte & 0x7f) * weight
    if (byte < 0x80) return low
  }
  let value = BigInt(low)
  for (let shift = 49n; shift < 70n; shift += 7n) {
    const byte = reader.byte()
    value |= BigInt(byte & 0x7f) << shift
    if (byte < 0x80) return BigInt.asIntN(64, value)
  }
  return reader.fail()
}

export function isMessageName(name: string): name is MessageName {
  return schemas.has(name)
}

export function fieldsOf(name: MessageName): readonly Field[] {
  return (schemas.get(name) as MessageSchema).fields
}

/** Yields the fields and values of a message from this server. Nested messages stay encoded. */
export function* fieldsIn(name: MessageName, bytes: Uint8Array): Iterable<[Field, unknown]> {
  const reader = new ByteReader(bytes)
  const { byTag } = schemas.get(name) as MessageSchema
  while (reader.remaining > 0) {
    const field = byTag.get(reader.number()) as Field
    yield [field, isMessageName(field.type) ? reader.bytes() : readField(reader, field, 0)]
  }
}

/** Skips a field of a newer version of the API. */
function skipUnknownField(reader: ByteReader, encoding: number): void {
  if (encoding === wireTypes.varint) readInteger(reader)
  else if (encoding === wireTypes.eightBytes) reader.bytes(8)
  else if (encoding === wireTypes.withLength) reader.bytes()
  else if (encoding === wireTypes.fourBytes) reader.bytes(4)
  else reader.fail()
}
