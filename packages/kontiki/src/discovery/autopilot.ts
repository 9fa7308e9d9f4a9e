/**
 * The decisions of a leader about its members, one step at a time. Each depends only on the present
 * members and on the cards of the instances, so the next leader continues where this one ends. A
 * voter loses its seat only if it is gone, so no step reduces the failures that a cluster survives.
 */
import { type MembershipGoal, nextMembershipStep } from '../client/index.ts'
import { type Milliseconds, majorityOf, type ServerId } from '../raft/index.ts'
import type { AdminQuestion, Member, MembersAnswer } from '../wire/index.ts'
import type { Card, Outlook } from './messages.ts'

export interface Situation {
  readonly view: MembersAnswer
  readonly size: number
  readonly replaceAfterMs: Milliseconds
  /** The running instances of this cluster, with the leader. */
  readonly running: readonly Card[]
  /** The last cards of instances that have closed. */
  readonly closed: readonly Card[]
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

interface Seat extends Member {
  readonly isLive: boolean
  /** It is not live, and the leader has waited long enough to know that. */
  readonly isSilent: boolean
  /** A newcomer has its name or its address, and cannot be added beside it. */
  readonly isInTheWay: boolean
  /** Why it is given up; null if it is not. */
  readonly gone: string | null
}

/** Returns the next step; null if there is nothing to do now. */
export function nextDecision(situation: Situation): Decision | null {
  const { view, size } = situation
  if (!view.isSettled) return null
  const { voters, learners, newcomers } = seatsOf(situation)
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
export function outlookFor(card: Card, situation: Situation): Outlook {
  const { view, size } = situation
  if (!view.isSettled) return { safeIndex: 0, mayLeave: false }
  const { voters, learners, newcomers } = seatsOf(situation)
  const seat = [...voters, ...learners].find((one) => isOf(card, one, situation))
  if (seat === undefined) return { safeIndex: 0, mayLeave: true }
  if (seat.gone !== null) {
    const candidates = learners.filter(({ gone, isSilent }) => gone === null && !isSilent)
    const hasSuccessor = candidates.length + newcomers.length > 0
    const isLeading = card.id === view.leaderId && handOver(view, voters) !== null
    return { safeIndex: 0, mayLeave: seat.part === 'voter' && !hasSuccessor && !isLeading }
  }
  const stored = voters.filter(isReliable).map(({ matchIndex }) => matchIndex)
  // One or two voters survive no failure, so there it is enough that all are present.
  const needed = Math.max(Math.min(size, 3), Math.min(voters.length, majorityOf(voters.length) + 1))
  const hasVacancy = voters.length < size || voters.some(({ gone }) => gone !== null)
  const isInPlace = seat.part === 'voter' || (!hasVacancy && seat.catchUp?.isCaughtUp === true)
  const safeIndex = stored.sort((one, other) => other - one)[needed - 1] ?? 0
  return { safeIndex: isInPlace ? safeIndex : 0, mayLeave: false }
}

function seatsOf(situation: Situation): { voters: Seat[]; learners: Seat[]; newcomers: Card[] } {
  const { view, running } = situation
  const newcomers = running.filter((card) => {
    return !card.isLeaving && !view.members.some((member) => isOf(card, member, situation))
  })
  const seats = view.members.map((member) => seatOf(member, newcomers, situation))
  return {
    voters: seats.filter(({ part }) => part === 'voter'),
    learners: seats.filter(({ part }) => part === 'learner'),
    newcomers,
  }
}

function seatOf(member: Member, newcomers: readonly Card[], situation: Situation): Seat {
  const { view, running, closed, replaceAfterMs } = situation
  const { id, address } = member
  const silentMs = member.silentMs ?? situation.awaitedMs(id)
  const isSilent = silentMs > 2 * view.electionTimeoutMaxMs
  const isLive = member.silentMs !== null && !isSilent
  const own = running.find((card) => isOf(card, member, situation))
  // A member that answers again has restarted since its last card.
  const hasClosed = !isLive && closed.some((card) => isOf(card, member, situation))
  const rival = newcomers.find((card) => card.id === id || card.address === address)
  const isInTheWay = isSilent && own === undefined && rival !== undefined
  const reasons = [
    (own?.isLeaving ?? hasClosed) && `${id} has closed`,
    isInTheWay && `another instance has the ${rival.id === id ? 'name' : 'address'} of ${id}`,
    isSilent && silentMs >= replaceAfterMs && `${id} is silent for ${replaceAfterMs / 1000} s`,
  ]
  const gone = reasons.find((reason) => reason !== false) ?? null
  return { ...member, isLive, isSilent, isInTheWay, gone }
}

/** Whether the card is that of the member, with the data directory that the cluster expects. */
function isOf({ id, incarnation }: Card, member: Member, situation: Situation): boolean {
  return id === member.id && (situation.incarnationOf(id) ?? incarnation) === incarnation
}

function isReliable({ isLive, gone }: Seat): boolean {
  return isLive && gone === null
}

function mostAdvanced(seats: readonly Seat[]): Seat | undefined {
  return seats.filter(isReliable).sort((one, other) => other.matchIndex - one.matchIndex)[0]
}

/** A leader that closes lets a voter that stays lead, which then replaces it. */
function handOver({ leaderId }: MembersAnswer, voters: readonly Seat[]): Decision | null {
  const heir = mostAdvanced(voters)
  if (heir === undefined || voters.some(({ id, gone }) => id === leaderId && !gone)) return null
  const text = `hands the leadership to ${heir.id}: ${leaderId} closes`
  return { question: { kind: 'transfer', to: heir.id }, text }
}

/** Records all new addresses in one step, because members can have exchanged them. */
function moves(view: MembersAnswer, seats: readonly Seat[]): Decision | null {
  const moved = seats.filter((seat) => seat.movedTo !== null && isReliable(seat))
  const addresses = seats.map((seat) => {
    return [seat.id, moved.includes(seat) ? (seat.movedTo as string) : seat.address] as const
  })
  const isUnique = new Set(addresses.map(([, address]) => address)).size === seats.length
  if (moved.length === 0 || !isUnique) return null
  const idsOf = (part: Member['part']): ServerId[] => {
    return seats.filter((seat) => seat.part === part).map(({ id }) => id)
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
