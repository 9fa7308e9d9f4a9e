/**
 * The decisions of a leader about its members, one step at a time. Each depends only on the present
 * members and on the infos of the instances, so the next leader continues where this one ends. A
 * voter loses its seat only if it is gone, so no step reduces the failures that a cluster survives.
 */
import { type MembershipGoal, nextMembershipStep } from '../client/index.ts'
import { type Milliseconds, majorityOf, type ServerId } from '../raft/index.ts'
import type { AdminQuestion, Member, MembersAnswer } from '../wire/index.ts'
import type { InstanceInfo, Readiness } from './messages.ts'

export interface AutopilotInput {
  readonly view: MembersAnswer
  readonly size: number
  readonly replaceAfterMs: Milliseconds
  /** The running instances of this cluster, with the leader. */
  readonly running: readonly InstanceInfo[]
  /** The last infos of instances that have closed. */
  readonly closed: readonly InstanceInfo[]
  /** Returns a member's incarnation in the configuration; null if it has none yet. */
  readonly incarnationOf: (id: ServerId) => number | null
  /** Returns for how long this leader has waited for the first answer of a member. */
  readonly awaitedMs: (id: ServerId) => Milliseconds
}

export interface Decision {
  readonly question: AdminQuestion
  /** The step and its reason, for the log. */
  readonly text: string
  /** The address of a learner that takes a seat. It may be closing together with the voter. */
  readonly successor?: string
}

interface MemberHealth extends Member {
  readonly isLive: boolean
  /** It is not live, and the leader has waited long enough to know that. */
  readonly isSilent: boolean
  /** A newcomer has its name or its address, and cannot be added beside it. */
  readonly isInTheWay: boolean
  /** Why it is given up; null if it is not. */
  readonly gone: string | null
}

/** Returns the next step; null if there is nothing to do now. */
export function nextDecision(input: AutopilotInput): Decision | null {
  const { view, size } = input
  if (!view.isSettled) return null
  const { voters, learners, newcomers } = assessMembers(input)
  if (voters.filter(({ isLive }) => isLive).length < majorityOf(voters.length)) return null
  const others = voters.length === 1 ? voters : voters.filter(({ id }) => id !== view.leaderId)
  const lost = others.filter(({ gone }) => gone !== null)
  const successor = mostAdvanced(learners.filter(({ catchUp }) => catchUp?.isCaughtUp === true))
  const [vacant] = [...lost].sort((one, other) => Number(one.isLive) - Number(other.isLive))
  if (successor !== undefined && vacant !== undefined && voters.length <= size) {
    const { id, address } = successor
    const exchange = step(view, { kind: 'replace', old: vacant.id, id, address }, vacant.gone)
    return exchange && { ...exchange, successor: successor.movedTo ?? address }
  }
  if (successor !== undefined && voters.length < size) {
    const why = `it has caught up, and ${voters.length} of ${size} seats are taken`
    return step(view, { kind: 'promote', id: successor.id }, why)
  }
  // Otherwise a voter keeps its seat until it has a successor: it may still return.
  const useless = [
    ...learners.filter(({ gone }) => gone !== null),
    ...lost.filter(({ isInTheWay }) => isInTheWay || voters.length > size),
  ]
  const removal = useless[0] && step(view, { kind: 'remove', id: useless[0].id }, useless[0].gone)
  const additions = newcomers.map(({ id, address }) => {
    return step(view, { kind: 'add', id, address, votes: false }, `it runs at ${address}`)
  })
  const addition = additions.find((one) => one !== null) ?? null
  return removal ?? handOver(view, voters) ?? moves(view, [...voters, ...learners]) ?? addition
}

/** Returns what the leader tells an instance of its cluster. */
export function readinessFor(info: InstanceInfo, input: AutopilotInput): Readiness {
  const { view, size } = input
  if (!view.isSettled) return { safeIndex: 0, mayLeave: false }
  const { voters, learners, newcomers } = assessMembers(input)
  const member = [...voters, ...learners].find((one) => isOf(info, one, input))
  if (member === undefined) return { safeIndex: 0, mayLeave: true }
  if (member.gone !== null) {
    const candidates = learners.filter(({ gone, isSilent }) => gone === null && !isSilent)
    const hasSuccessor = candidates.length + newcomers.length > 0
    const isLeading = info.id === view.leaderId && handOver(view, voters) !== null
    return { safeIndex: 0, mayLeave: member.part === 'voter' && !hasSuccessor && !isLeading }
  }
  const stored = voters.filter(isReliable).map(({ matchIndex }) => matchIndex)
  // One or two voters survive no failure, so there it is enough that all are present.
  const needed = Math.max(Math.min(size, 3), Math.min(voters.length, majorityOf(voters.length) + 1))
  const hasVacancy = voters.length < size || voters.some(({ gone }) => gone !== null)
  const isInPlace = member.part === 'voter' || (!hasVacancy && member.catchUp?.isCaughtUp === true)
  const safeIndex = stored.sort((one, other) => other - one)[needed - 1] ?? 0
  return { safeIndex: isInPlace ? safeIndex : 0, mayLeave: false }
}

function assessMembers(input: AutopilotInput): {
  voters: MemberHealth[]
  learners: MemberHealth[]
  newcomers: InstanceInfo[]
} {
  const { view, running } = input
  const newcomers = running.filter((info) => {
    return !info.isLeaving && !view.members.some((member) => isOf(info, member, input))
  })
  const members = view.members.map((member) => assessMember(member, newcomers, input))
  return {
    voters: members.filter(({ part }) => part === 'voter'),
    learners: members.filter(({ part }) => part === 'learner'),
    newcomers,
  }
}

function assessMember(
  member: Member,
  newcomers: readonly InstanceInfo[],
  input: AutopilotInput,
): MemberHealth {
  const { view, running, closed, replaceAfterMs } = input
  const { id, address } = member
  const silentMs = member.silentMs ?? input.awaitedMs(id)
  const isSilent = silentMs > 2 * view.electionTimeoutMaxMs
  const isLive = member.silentMs !== null && !isSilent
  const own = running.find((info) => isOf(info, member, input))
  // A member that answers again has restarted since its last info.
  const hasClosed = !isLive && closed.some((info) => isOf(info, member, input))
  const rival = newcomers.find((info) => info.id === id || info.address === address)
  const isInTheWay = isSilent && own === undefined && rival !== undefined
  const reasons = [
    (own?.isLeaving ?? hasClosed) && `${id} has closed`,
    isInTheWay && `another instance has the ${rival.id === id ? 'name' : 'address'} of ${id}`,
    isSilent && silentMs >= replaceAfterMs && `${id} is silent for ${replaceAfterMs / 1000} s`,
  ]
  const gone = reasons.find((reason) => reason !== false) ?? null
  return { ...member, isLive, isSilent, isInTheWay, gone }
}

/** Whether the info is that of the member, with the data directory that the cluster expects. */
function isOf({ id, incarnation }: InstanceInfo, member: Member, input: AutopilotInput): boolean {
  return id === member.id && (input.incarnationOf(id) ?? incarnation) === incarnation
}

function isReliable({ isLive, gone }: MemberHealth): boolean {
  return isLive && gone === null
}

function mostAdvanced(members: readonly MemberHealth[]): MemberHealth | undefined {
  return members.filter(isReliable).sort((one, other) => other.matchIndex - one.matchIndex)[0]
}

/** A leader that closes lets a voter that stays lead, which then replaces it. */
function handOver({ leaderId }: MembersAnswer, voters: readonly MemberHealth[]): Decision | null {
  const target = mostAdvanced(voters)
  if (target === undefined || voters.some(({ id, gone }) => id === leaderId && !gone)) return null
  const text = `hands the leadership to ${target.id}: ${leaderId} closes`
  return { question: { kind: 'transfer', to: target.id }, text }
}

/** Records all new addresses in one step, because members can have exchanged them. */
function moves(view: MembersAnswer, members: readonly MemberHealth[]): Decision | null {
  const moved = members.filter((member) => member.movedTo !== null && isReliable(member))
  const addresses = members.map((member) => {
    return [
      member.id,
      moved.includes(member) ? (member.movedTo as string) : member.address,
    ] as const
  })
  const isUnique = new Set(addresses.map(([, address]) => address)).size === members.length
  if (moved.length === 0 || !isUnique) return null
  const idsOf = (part: Member['part']): ServerId[] => {
    return members.filter((member) => member.part === part).map(({ id }) => id)
  }
  const same = { voters: idsOf('voter'), learners: idsOf('learner'), force: false }
  const places = moved.map(({ id, movedTo }) => `${id} at ${movedTo}`)
  return {
    question: {
      kind: 'change',
      basedOn: view.index,
      ...same,
      addresses: Object.fromEntries(addresses),
    },
    text: `records new addresses: ${places.join(', ')}`,
  }
}

/** Returns the step that an operator would take; null if it is not possible now. */
function step(view: MembersAnswer, goal: MembershipGoal, why: string | null): Decision | null {
  const next = nextMembershipStep(goal, view, false)
  return next.kind === 'change' ? { question: next.question, text: `${next.what}: ${why}` } : null
}
