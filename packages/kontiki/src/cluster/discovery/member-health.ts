/** Combines the leader's view of its members with what the instances report about themselves. */
import type { Milliseconds, ServerId } from '../../consensus/raft/index.ts'
import type { Member, MembersAnswer } from '../../consensus/wire/index.ts'
import type { InstanceInfo } from './messages.ts'

export interface AutopilotInput {
  readonly view: MembersAnswer
  /** The leader's own `size` setting: the target number of voters. */
  readonly size: number
  readonly replaceAfterMs: Milliseconds
  /** The running instances of this cluster, including the leader, one for each data directory. */
  readonly running: readonly InstanceInfo[]
  /** The last reports of instances that have closed. */
  readonly closed: readonly InstanceInfo[]
  /** Returns a member's incarnation in the configuration; null if it has none yet. */
  readonly incarnationOf: (id: ServerId) => number | null
  /** Returns how long this leader has waited for the first answer of a member. */
  readonly awaitedMs: (id: ServerId) => Milliseconds
  readonly hasFullDisk: (id: ServerId) => boolean
}

export interface MemberHealth extends Member {
  readonly isLive: boolean
  /** The member has not answered the leader for two election timeouts. */
  readonly isSilent: boolean
  /** The address at which the member runs now, or else its address in the configuration. */
  readonly currentAddress: string
  /** The member is silent, and a new instance with its name or address waits for its removal. */
  readonly blocksNewcomer: boolean
  /** The member is closing or has closed, perhaps only for a restart. */
  readonly hasLeft: boolean
  /** Why the member should be replaced; null if there is no reason. */
  readonly gone: string | null
}

export interface Assessment {
  /** The target number of voters. */
  readonly size: number
  readonly members: readonly MemberHealth[]
  readonly voters: readonly MemberHealth[]
  readonly learners: readonly MemberHealth[]
  /** The running instances that are not members, and are not closing. */
  readonly newcomers: readonly InstanceInfo[]
}

export function assessCluster(input: AutopilotInput): Assessment {
  const { view, running } = input
  const staying = running.filter(({ isLeaving }) => !isLeaving)
  const newcomers = staying.filter(
    (info) => !view.members.some((one) => isSameServer(info, one, input)),
  )
  const each = view.members.map((member) => assessMember(member, input))
  const members = each.map((member) => {
    const rival = newcomers.find((info) => blockingMemberOf(info, each) === member)
    const isRunning = running.some((info) => isSameServer(info, member, input))
    if (rival === undefined || isRunning || !member.isSilent) return member
    const what = rival.id === member.id ? 'name' : 'address'
    const taken = `another instance has the ${what} of ${member.id}`
    const hasClosed = input.closed.some((info) => isSameServer(info, member, input))
    return { ...member, blocksNewcomer: true, gone: hasClosed ? member.gone : taken }
  })
  // Use the largest `size` setting. Otherwise an instance with a larger one would never be ready.
  const sizes = staying.map(({ size }) => size || input.size)
  const voters = members.filter(({ part }) => part === 'voter')
  // A new leader must not treat a voter as surplus before all members have reported their settings.
  const hasReported = (member: Member): boolean =>
    running.some((one) => isSameServer(one, member, input))
  if (members.some((one) => !one.isSilent && !hasReported(one))) sizes.push(voters.length)
  return {
    size: sizes.length > 0 ? Math.max(...sizes) : input.size,
    members,
    voters,
    learners: members.filter(({ part }) => part === 'learner'),
    newcomers,
  }
}

function assessMember(member: Member, input: AutopilotInput): MemberHealth {
  const { view, running, closed, replaceAfterMs } = input
  const { id, address, movedTo } = member
  const silentMs = member.silentMs ?? input.awaitedMs(id)
  const isSilent = silentMs > 2 * view.electionTimeoutMaxMs
  const isLive = member.silentMs !== null && !isSilent
  const own = running.find((info) => isSameServer(info, member, input))
  // A member that answers again has restarted since its last report.
  const hasClosed = !isLive && closed.some((info) => isSameServer(info, member, input))
  const hasLeft = own?.isLeaving ?? hasClosed
  const reasons = [
    hasLeft && `${id} has closed`,
    isSilent && silentMs >= replaceAfterMs && `${id} is silent for ${replaceAfterMs / 1000} s`,
  ]
  const gone = reasons.find((reason) => reason !== false) ?? null
  const currentAddress = (isLive ? movedTo : null) ?? own?.address ?? address
  return { ...member, isLive, isSilent, hasLeft, currentAddress, blocksNewcomer: false, gone }
}

/** Returns the member that prevents the addition of a newcomer; undefined if there is none. */
export function blockingMemberOf(
  { id, address }: InstanceInfo,
  members: readonly MemberHealth[],
): MemberHealth | undefined {
  return members.find((member) => member.id === id) ?? memberAtAddress(address, members)
}

/**
 * Returns the member that has `address` in the configuration. If that member has moved, it will
 * release the address, so the result is the member that blocks its new address, if any.
 */
export function memberAtAddress(
  address: string,
  members: readonly MemberHealth[],
): MemberHealth | undefined {
  const holder = members.find((member) => member.address === address)
  if (holder === undefined || holder.currentAddress === address) return holder
  const others = members.filter((member) => member !== holder)
  return memberAtAddress(holder.currentAddress, others)
}

/** Whether the instance is the member, with the data directory that the cluster expects. */
export function isSameServer(info: InstanceInfo, member: Member, input: AutopilotInput): boolean {
  const { id, incarnation } = info
  return id === member.id && (input.incarnationOf(id) ?? incarnation) === incarnation
}

export function isReliable({ isLive, gone }: MemberHealth): boolean {
  return isLive && gone === null
}
