/**
 * A leader's automatic membership changes, one step at a time. Each step depends only on the
 * current members and the instances' reports, so a new leader can continue the work. A voter is
 * removed only if it is gone, so no step reduces the cluster's fault tolerance.
 *
 * If the instances differ in `size`, the largest counts. A running voter never loses its vote, so
 * after `size` is lowered, the number of voters falls only as voters stop.
 */
import { type MembershipGoal, nextMembershipStep } from '../../consensus/client/index.ts'
import { type LogIndex, majorityOf, type ServerId } from '../../consensus/raft/index.ts'
import type { AdminQuestion, MembersAnswer } from '../../consensus/wire/index.ts'
import {
  type Assessment,
  type AutopilotInput,
  assessCluster,
  blockingMemberOf,
  isReliable,
  isSameServer,
  type MemberHealth,
  memberAtAddress,
} from './member-health.ts'
import type { InstanceInfo, Readiness } from './messages.ts'

interface Decision {
  readonly question: AdminQuestion
  /** The step and its reason, for the log. */
  readonly text: string
  /** The learner that this step promotes. The runner first checks that it is still running. */
  readonly successor?: MemberHealth
}

/** Returns the next membership change; null if there is nothing to do now. */
export function nextDecision(input: AutopilotInput): Decision | null {
  const { view } = input
  if (!view.isSettled) return null
  const assessment = assessCluster(input)
  const { size, voters, learners, newcomers } = assessment
  if (voters.filter(({ isLive }) => isLive).length < majorityOf(voters.length)) return null
  const others = voters.length === 1 ? voters : voters.filter(({ id }) => id !== view.leaderId)
  // Remove silent voters first: a closing voter still responds, and the majority may need it.
  const lost = others
    .filter(({ gone }) => gone !== null)
    .sort((one, other) => Number(one.isLive) - Number(other.isLive))
  const successor = mostUpToDate(learners.filter(({ catchUp }) => catchUp?.isCaughtUp === true))
  const [vacant] = lost
  if (successor !== undefined && vacant !== undefined && voters.length <= size) {
    const { id, address } = successor
    const exchange = nextChange(view, { kind: 'replace', old: vacant.id, id, address }, vacant.gone)
    return exchange && { ...exchange, successor }
  }
  if (successor !== undefined && voters.length < size) {
    const why = `it has caught up, and there are only ${voters.length} of ${size} voters`
    const promotion = nextChange(view, { kind: 'promote', id: successor.id }, why)
    return promotion && { ...promotion, successor }
  }
  // A lost voter may return. Remove it unreplaced only if it is surplus or blocks a newcomer.
  const useless = [
    ...learners.filter(({ gone }) => gone !== null),
    ...lost.filter(({ blocksNewcomer }) => blocksNewcomer || voters.length > size),
  ]
  const removal =
    useless[0] && nextChange(view, { kind: 'remove', id: useless[0].id }, useless[0].gone)
  const additions = newcomers.map(({ id, address }) => {
    return nextChange(view, { kind: 'add', id, address, votes: false }, `it runs at ${address}`)
  })
  const addition = additions.find((one) => one !== null) ?? null
  return removal ?? handOver(view, voters) ?? addressUpdate(view, assessment) ?? addition
}

/** Describes the membership changes that are needed but not possible now, with the reasons. */
export function blockedSteps(input: AutopilotInput, expectsRestarts = false): string[] {
  const { size, members, voters, learners, newcomers } = assessCluster(input)
  const additions = newcomers.flatMap((info) => {
    const obstacle = blockingMemberOf(info, members)
    if (obstacle === undefined) return []
    const what = obstacle.id === info.id ? 'that name' : `the address ${obstacle.address}`
    return `cannot add ${info.id} at ${info.address}: the member ${obstacle.id} has ${what}`
  })
  const changes = members.flatMap(({ id, address, currentAddress }) => {
    const holder = currentAddress === address ? undefined : memberAtAddress(currentAddress, members)
    if (holder === undefined) return []
    return `cannot record ${id} at ${currentAddress}: the member ${holder.id} has ${holder.address}`
  })
  const candidate = learners.find(({ gone }) => gone === null)
  const why = candidate ? `${candidate.id} has not caught up` : 'there is no learner'
  const replacements = voters.flatMap(({ id, gone, hasLeft }) => {
    if (gone === null || (hasLeft && expectsRestarts)) return []
    return `cannot replace ${id} (${gone}): ${why}`
  })
  const promotions = voters.length < size ? [`has ${voters.length} of ${size} voters: ${why}`] : []
  return [...additions, ...changes, ...replacements, ...promotions]
}

/** Returns the leader's report on whether an instance is ready to serve, or may shut down. */
export function readinessFor(info: InstanceInfo, input: AutopilotInput): Readiness {
  const { view } = input
  const unsafe = { safeIndex: 0, workingIndex: 0, mayLeave: false, progress: 0 }
  if (!view.isSettled) return unsafe
  const { size: target, members, voters, learners, newcomers } = assessCluster(input)
  const member = members.find((one) => isSameServer(info, one, input))
  if (member === undefined) return { ...unsafe, mayLeave: true }
  if (member.gone !== null) {
    const candidates = learners.filter(({ gone, isSilent }) => gone === null && !isSilent)
    // A surplus voter waits for its removal, because committing that change may need its vote.
    const isSurplus = voters.length > target && voters.some(isReliable)
    const steps = newcomers.length + Number(isSurplus)
    const progress = candidates.reduce((sum, one) => sum + catchUpProgressOf(one, view), steps)
    const isLeading = info.id === view.leaderId && handOver(view, voters) !== null
    return { ...unsafe, progress, mayLeave: member.part === 'voter' && !progress && !isLeading }
  }
  const size = info.size || input.size
  const stored = voters.filter(isReliable).map(({ matchIndex }) => matchIndex)
  // Require a majority plus one. With one or two voters that is impossible, so require all.
  const needed = Math.max(Math.min(size, 3), Math.min(voters.length, majorityOf(voters.length) + 1))
  const hasVacancy = voters.length < size || voters.some(({ gone }) => gone !== null)
  const isInPlace = member.part === 'voter' || (!hasVacancy && member.catchUp?.isCaughtUp === true)
  const safeIndex = stored.sort((one, other) => other - one)[needed - 1] ?? 0
  const workingIndex = member.part === 'voter' ? workingIndexOf(voters, size, input) : 0
  return { ...unsafe, safeIndex: isInPlace ? safeIndex : 0, workingIndex }
}

/** Returns the highest index that all working voters store; 0 if they are no majority. */
function workingIndexOf(
  voters: readonly MemberHealth[],
  size: number,
  { hasFullDisk }: AutopilotInput,
): LogIndex {
  // A voter that a new leader has not heard yet counts as working, until it is silent.
  const working = voters.filter(({ id, isSilent }) => !isSilent && !hasFullDisk(id))
  const needed = majorityOf(Math.max(size, voters.length))
  if (working.filter(isReliable).length < needed) return 0
  return Math.min(...working.map(({ matchIndex }) => matchIndex))
}

/** Returns a learner's progress: a positive number that changes while it catches up. */
function catchUpProgressOf({ catchUp, matchIndex }: MemberHealth, view: MembersAnswer): number {
  if (catchUp?.isCaughtUp === true) return 1
  return 2 + matchIndex + (catchUp?.snapshot?.sentBytes ?? 0) + (view.preparedBytes ?? 0)
}

function mostUpToDate(members: readonly MemberHealth[]): MemberHealth | undefined {
  return members.filter(isReliable).sort((one, other) => other.matchIndex - one.matchIndex)[0]
}

/** Transfers the leadership away from a leader that is closing, so that it can be replaced. */
function handOver({ leaderId }: MembersAnswer, voters: readonly MemberHealth[]): Decision | null {
  const target = mostUpToDate(voters)
  if (target === undefined || voters.some(({ id, gone }) => id === leaderId && !gone)) return null
  const text = `hands the leadership to ${target.id}: ${leaderId} closes`
  return { question: { kind: 'transfer', to: target.id }, text }
}

/** Updates the addresses of all moved members at once, since two may have swapped addresses. */
function addressUpdate(
  view: MembersAnswer,
  { members, voters, learners }: Assessment,
): Decision | null {
  const moved = members.filter(({ address, currentAddress }) => {
    return currentAddress !== address && memberAtAddress(currentAddress, members) === undefined
  })
  const addresses = members.map((one) => [
    one.id,
    moved.includes(one) ? one.currentAddress : one.address,
  ])
  const isUnique = new Set(addresses.map(([, address]) => address)).size === members.length
  if (moved.length === 0 || !isUnique) return null
  const idsOf = (some: readonly MemberHealth[]): ServerId[] => some.map(({ id }) => id)
  const same = { voters: idsOf(voters), learners: idsOf(learners), force: false }
  const places = moved.map(({ id, currentAddress }) => `${id} at ${currentAddress}`)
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

/** Returns the next configuration change towards the goal; null if none is possible now. */
function nextChange(
  view: MembersAnswer,
  goal: MembershipGoal,
  why: string | null,
): Decision | null {
  const next = nextMembershipStep(goal, view, false)
  return next.kind === 'change' ? { question: next.question, text: `${next.what}: ${why}` } : null
}
