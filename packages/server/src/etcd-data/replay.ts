/**
 * Applies the entries of etcd's log that its database lacks, as etcd does when it starts. etcd
 * saves its database only ten times a second, and answers clients before that. The entries are
 * `InternalRaftRequest` of etcd's api/etcdserverpb/raft_internal.proto.
 */
import { SessionMachine } from 'kontiki/internal/consensus/state-machine/index.js'
import {
  anonymous,
  clusterMember,
  type Principal,
  type StoreCommand,
  type StoreErrorCode,
  StoreMachine,
  ttlSecondsMax,
} from 'kontiki/internal/store/machine/index.js'
import { decode, type EtcdSnapshot, operationOf } from '../etcd/index.ts'
import { Fields } from './fields.ts'
import type { WalEntry } from './wal.ts'

/** The protobuf field numbers of a request, which has a header and one of the other fields. */
const requestFields = {
  id: 1,
  version2: 2,
  put: 4,
  delete: 5,
  transaction: 6,
  compaction: 7,
  grant: 8,
  revoke: 9,
  alarm: 10,
  header: 100,
  enableAccess: 1000,
  disableAccess: 1011,
} as const

/** Fields of requests to skip: reads, logins, lease checkpoints, members' versions and URLs. */
const skippedFields = [3, 11, 1012, 1013, 1102, 1106, 1107, 1202, 1300, 1301, 1302, 9900]

/** Errors that etcd returns in the same cases, so the replay skips a request that causes one. */
const errorsSharedWithEtcd: readonly StoreErrorCode[] = [
  'keyNotFound',
  'leaseNotFound',
  'leaseExists',
  'compacted',
  'futureRevision',
  'permissionDenied',
  'userEmpty',
]

/** The types of etcd's alarms. */
export const alarmTypes = { noSpace: 1, corrupt: 2 } as const

const alarmActions = { activate: 1, deactivate: 2 } as const

type Database = Pick<EtcdSnapshot, 'header' | 'content' | 'alarms'>

/** A command with its sender, or a description of an entry that cannot be replayed. */
type ReplayStep = { readonly command: StoreCommand; readonly by: Principal } | string

/** Returns a snapshot with the entries applied, or a text that names an unsupported entry. */
export function replay(
  database: Database,
  entries: readonly WalEntry[],
  quotaBytes: number,
): Iterable<Uint8Array> | string {
  const ofSpace = database.alarms().filter(({ alarm }) => alarm === alarmTypes.noSpace)
  const fullMembers = new Set(ofSpace.map(({ memberID }) => memberID))
  const steps = entries.flatMap((entry) => {
    const step = replayStepOf(entry, database, fullMembers)
    return step === null || (fullMembers.size > 0 && needsSpace(step)) ? [] : step
  })
  if (steps.length === 0) return database.content(quotaBytes)
  const store = new StoreMachine()
  const sessions = new SessionMachine(store)
  sessions.restore(database.content(Number.MAX_SAFE_INTEGER))
  for (const step of steps) {
    if (typeof step === 'string') return step
    const result = store.execute(step.command, 1, step.by)
    if (result.kind !== 'error' || errorsSharedWithEtcd.includes(result.code)) continue
    return `a request that Kontiki rejects (${result.code})`
  }
  store.execute({ kind: 'setQuota', quotaBytes }, 1, clusterMember)
  return sessions.snapshot()
}

/** Whether etcd rejects a step while NOSPACE is raised. etcd does not check nested transactions. */
function needsSpace(step: ReplayStep): boolean {
  if (typeof step === 'string') return false
  const { command } = step
  const parts =
    command.kind === 'transaction' ? [...command.success, ...command.failure] : [command]
  return parts.some(({ kind }) => kind === 'put' || kind === 'grantLease')
}

/** Applies an alarm request to `fullMembers`, the members that have the alarm NOSPACE. */
function applyAlarm(bytes: Uint8Array, fullMembers: Set<bigint>): ReplayStep | null {
  const { action, alarm, memberID } = decode('AlarmRequest', bytes)
  const isRaised = action === alarmActions.activate
  if (alarm === alarmTypes.corrupt && isRaised) return 'the alarm CORRUPT'
  if (alarm !== alarmTypes.noSpace) return null
  if (isRaised) fullMembers.add(memberID)
  if (action === alarmActions.deactivate) fullMembers.delete(memberID)
  return null
}

/** Translates an entry into a step. Returns null if the entry changes nothing. */
function replayStepOf(
  { isMembershipChange, data }: WalEntry,
  { header: { access } }: Database,
  fullMembers: Set<bigint>,
): ReplayStep | null {
  if (isMembershipChange) return null
  const request = new Fields(data)
  const field = request.present.find(
    (one) => one !== requestFields.id && one !== requestFields.header,
  )
  if (field === undefined || field === requestFields.version2 || skippedFields.includes(field))
    return null
  const bytes = request.bytes(field)
  const isEnabled = access?.isEnabled === true
  if (field === requestFields.alarm) return applyAlarm(bytes, fullMembers)
  // Access control is already in the state that this request asks for.
  if (field === (isEnabled ? requestFields.enableAccess : requestFields.disableAccess)) return null
  if (field >= requestFields.enableAccess) return 'a change of users or roles'
  if (field === requestFields.compaction) {
    const { revision } = decode('CompactionRequest', bytes)
    return { command: { kind: 'compact', revision }, by: clusterMember }
  }
  if (field === requestFields.grant) {
    const { ID: leaseId, TTL } = decode('LeaseGrantRequest', bytes)
    const command = { kind: 'grantLease', leaseId, ttlSeconds: Math.max(TTL, 1) } as const
    return TTL > ttlSecondsMax ? null : { command, by: clusterMember }
  }
  const command = commandOfRequest(field, bytes)
  if (command === null) return `an unknown request (${field})`
  // etcd rejects a request whose login predates the last change of users or roles.
  const sender = request.message(requestFields.header)
  const name = Buffer.from(sender.bytes(2)).toString()
  const isCurrent = sender.number(3) > (access?.revision ?? 0)
  return { command, by: isCurrent ? { kind: 'user', name, passwordRevision: 0 } : anonymous }
}

const noOperation = decode('RequestOp', new Uint8Array())

function commandOfRequest(field: number, bytes: Uint8Array): StoreCommand | null {
  const operation = (one: Partial<typeof noOperation>): StoreCommand => {
    return operationOf(Object.assign(Object.create(noOperation), one))
  }
  switch (field) {
    case requestFields.put:
      return operation({ request_put: decode('PutRequest', bytes) })
    case requestFields.delete:
      return operation({ request_delete_range: decode('DeleteRangeRequest', bytes) })
    case requestFields.transaction: {
      const transaction = operation({ request_txn: decode('TxnRequest', bytes) })
      return transaction.kind === 'transaction' ? { ...transaction, isLax: true } : null
    }
    case requestFields.revoke:
      return { kind: 'revokeLease', leaseId: decode('LeaseRevokeRequest', bytes).ID, term: null }
    default:
      return null
  }
}
