/**
 * etcd's alarms. The store itself raises and clears the quota alarm. Clients and the checksum
 * comparison raise the others. Until an alarm is disarmed, etcd's API refuses writes.
 *
 * The store replicates named lists of strings, which members use to publish their URLs. A raised
 * alarm is such a list under a name that no server can have. So it needs no new format.
 */
import { Status } from '@kontiki/grpc'
import { StoreError } from 'kontiki'
import type { Operation, StoreCommand, StoreMachine } from 'kontiki/internal/store/machine/index.js'
import { enums } from '../protocol/json.ts'
import type { Message } from '../protocol/messages.ts'
import type { EtcdBackend } from './backend.ts'
import { etcdError, throwEtcdError } from './errors.ts'
import { idOf } from './ids.ts'
import type { Requester } from './requester.ts'

export type Alarm = Message<'AlarmMember'>

/* The values of etcd's protobuf enums for alarms. */
const alarmActions = { get: 0, activate: 1, deactivate: 2 } as const
const alarmKinds = { any: 0, noSpace: 1, corrupt: 2 } as const

/** The prefix of an alarm's name, which continues with the alarm's kind and the member's id. */
const alarmNamePrefix = 'alarm '

/** The maximum number of alarm names. A name stays in the store after its alarm is cleared. */
const alarmNamesMax = 1000

/** Returns the alarms that this member has applied. `isFull`: the store has reached its quota. */
export function alarmsOf(
  { machine, leaderId, server }: EtcdBackend,
  isFull: boolean = machine.describe().isFull,
): Alarm[] {
  const raised = raisedAlarms(machine)
  // Alarms of etcd belong to members, so the quota's alarm is attributed to the leader.
  const ofQuota = { memberID: idOf(leaderId ?? server.id), alarm: alarmKinds.noSpace }
  const isListed = raised.some((one) => alarmListName(one) === alarmListName(ofQuota))
  return isFull && !isListed ? [ofQuota, ...raised] : raised
}

/** Returns `NOSPACE` or `CORRUPT`. */
export function kindOf({ alarm }: Alarm): string {
  return enums.AlarmMember?.alarm?.[alarm] ?? String(alarm)
}

/** Throws if a raised alarm, or this member's own quota, forbids the command. */
export function checkAlarms({ machine, ownQuotaBytes }: EtcdBackend, command: StoreCommand): void {
  if (ownQuotaBytes < Infinity) {
    // Only a smaller local quota is checked here. The store itself enforces the leader's quota.
    const { bytes, quotaBytes } = machine.describe()
    const needed = ownQuotaBytes < quotaBytes ? bytesAddedBy(command) : 0
    if (needed > 0 && bytes + needed > ownQuotaBytes) throwEtcdError(new StoreError('noSpace'))
  }
  for (const { alarm } of raisedAlarms(machine)) {
    if (alarm === alarmKinds.noSpace && bytesAddedBy(command) > 0)
      throwEtcdError(new StoreError('noSpace'))
    if (alarm === alarmKinds.corrupt && writeCommandKinds.has(command.kind)) {
      throw etcdError(Status.DATA_LOSS, 'corrupt cluster')
    }
  }
}

/** Lists, raises or clears alarms. Returns the affected ones. */
export async function handleAlarm(
  member: EtcdBackend,
  by: Requester,
  { action, memberID, alarm }: Message<'AlarmRequest'>,
): Promise<Alarm[]> {
  if (action !== alarmActions.get) await by.authorize('root')
  const { isFull } = await by.ask({ kind: 'stats' }, 'stats')
  const all = alarmsOf(member, isFull)
  const present = all.filter((one) => alarm === alarmKinds.any || one.alarm === alarm)
  if (action === alarmActions.get) return present
  if (alarm !== alarmKinds.noSpace && alarm !== alarmKinds.corrupt) return []
  const name = alarmListName({ memberID, alarm })
  const names = member.machine.clientUrls
  if (action === alarmActions.activate) {
    if (names.size >= alarmNamesMax && !names.has(name)) {
      throw etcdError(Status.RESOURCE_EXHAUSTED, 'too many different alarms')
    }
    await member.publishList(name, ['raised'])
    return [{ memberID, alarm }]
  }
  if (action !== alarmActions.deactivate) return []
  if (names.has(name)) await member.publishList(name, [])
  if (alarm === alarmKinds.noSpace) await by.propose({ kind: 'setAlarm', isFull: false }, 'done')
  const left = new Set(alarmsOf(member, false).map(alarmListName))
  return present.filter((one) => !left.has(alarmListName(one)))
}

export function raiseCorrupt(member: EtcdBackend, memberID: bigint): Promise<void> {
  return member.publishList(alarmListName({ memberID, alarm: alarmKinds.corrupt }), ['raised'])
}

function alarmListName({ alarm, memberID }: Alarm): string {
  return `${alarmNamePrefix}${alarm} ${BigInt.asUintN(64, memberID)}`
}

export function raisedAlarms({ clientUrls }: StoreMachine): Alarm[] {
  const raised: Alarm[] = []
  for (const [name, list] of clientUrls) {
    if (list.length === 0 || !name.startsWith(alarmNamePrefix)) continue
    const [, alarm, memberID] = /^alarm (\d) (\d+)$/.exec(name) ?? []
    if (memberID !== undefined) raised.push({ alarm: Number(alarm), memberID: BigInt(memberID) })
  }
  return raised
}

const writeCommandKinds: ReadonlySet<StoreCommand['kind']> = new Set([
  'put',
  'delete',
  'transaction',
  'compact',
  'grantLease',
  'revokeLease',
])

/** Estimates how many bytes a command can add; 0 only if it adds none. */
function bytesAddedBy(command: StoreCommand | Operation): number {
  if (command.kind === 'put') return 1 + command.key.length + (command.value?.length ?? 0)
  if (command.kind !== 'transaction') return command.kind === 'grantLease' ? 1 : 0
  const ofAll = (all: readonly Operation[]) => all.reduce((sum, one) => sum + bytesAddedBy(one), 0)
  return Math.max(ofAll(command.success), ofAll(command.failure))
}
