/**
 * Plans membership changes as a sequence of single steps (§4.2.1, §4.3): a new server catches up
 * before it gets a vote, and a leader transfers its leadership before it is removed. Each step
 * depends only on the current members as the leader reports them. So an operator can stop at any
 * time, and the same or another operator can continue by repeating the command.
 */
import { unreachable } from '../../base/assert.ts'
import type { ServerId } from '../raft/index.ts'
import type { ChangeQuestion, Member, MembersAnswer } from '../wire/index.ts'

/** The result that a membership change must reach. */
export type MembershipGoal =
  /** Adds a server. If `votes` is false, it remains a learner. */
  | {
      readonly kind: 'add'
      readonly id: ServerId
      readonly address: string
      readonly votes: boolean
    }
  | { readonly kind: 'promote'; readonly id: ServerId }
  | { readonly kind: 'remove'; readonly id: ServerId }
  /** Changes only the recorded address of a server. */
  | { readonly kind: 'update'; readonly id: ServerId; readonly address: string }
  /** Replaces `old` by `id` in one change, so that the number of voters never drops. */
  | {
      readonly kind: 'replace'
      readonly old: ServerId
      readonly id: ServerId
      readonly address: string
    }

/** The next step towards a goal. */
export type MembershipStep =
  | { readonly kind: 'done' }
  | WaitStep
  | { readonly kind: 'change'; readonly what: string; readonly question: ChangeQuestion }
  | { readonly kind: 'transfer'; readonly what: string; readonly to: ServerId | null }
  /** The goal cannot be reached in the current state. */
  | { readonly kind: 'refuse'; readonly why: string }

/** Wait, then read the members again. */
interface WaitStep {
  readonly kind: 'wait'
  readonly why: string
  readonly hint: string
  /**
   * Progress within a stage. Only a new maximum of `amount` counts, because a transfer can restart.
   * Without this field, each change of `why` counts as progress.
   */
  readonly progress?: { readonly stage: string; readonly amount: number }
  /** Whether `why` describes a disk that is too small for the snapshot. */
  readonly lacksSpace?: boolean
  /** Whether the goal is reached, except that the member has not answered its leader. */
  readonly isListedButSilent?: boolean
}

/**
 * Returns the next step towards the goal. With `force`, a change is made even if too few of the new
 * voters respond.
 */
export function nextMembershipStep(
  goal: MembershipGoal,
  view: MembersAnswer,
  force: boolean,
): MembershipStep {
  if (!view.isSettled) {
    const isChange = view.members.some(({ part }) => part === 'joining' || part === 'leaving')
    const why = isChange
      ? `a change of the members is being completed, under ${view.leaderId}`
      : `waits for ${view.leaderId}, which leads, to know what is committed`
    return { kind: 'wait', why, hint: 'perhaps too few voters answer' }
  }
  const plan = new StepPlanner(view, force)
  switch (goal.kind) {
    case 'add':
      return plan.add(goal.id, goal.address, goal.votes)
    case 'promote':
      return plan.promote(goal.id)
    case 'remove':
      return plan.remove(goal.id)
    case 'update':
      return plan.update(goal.id, goal.address)
    case 'replace':
      return plan.replace(goal.old, goal.id, goal.address)
    default:
      return unreachable(goal)
  }
}

/**
 * Returns the planner for one call that adds a server. A server that was listed before the call
 * must answer its leader, because it may have lost its data. `hint` is the remedy for that.
 */
export function planAddition(
  goal: MembershipGoal,
  force: boolean,
  hint: string,
): (view: MembersAnswer) => MembershipStep {
  let wasListed: boolean | undefined
  let silentBeforeMs = 0
  return (view) => {
    const member = view.members.find(({ id }) => id === goal.id)
    wasListed ??= member !== undefined
    const step = nextMembershipStep(goal, view, force)
    const silentMs = member?.silentMs ?? Infinity
    const hasAnswered = goal.id === view.leaderId || silentMs < silentBeforeMs
    silentBeforeMs = silentMs
    if (step.kind !== 'done' || !wasListed || hasAnswered) return step
    const why = `${goal.id} is a member already, but does not answer`
    return { kind: 'wait', why, hint, isListedButSilent: true }
  }
}

const doneStep: MembershipStep = { kind: 'done' }

/** Plans a step for a settled configuration, in which no member is joining or leaving. */
class StepPlanner {
  readonly #membership: MembersAnswer
  readonly #force: boolean
  readonly #voters: readonly ServerId[]
  readonly #learners: readonly ServerId[]

  constructor(view: MembersAnswer, force: boolean) {
    this.#membership = view
    this.#force = force
    this.#voters = idsOf(view, 'voter')
    this.#learners = idsOf(view, 'learner')
  }

  add(id: ServerId, address: string, votes: boolean): MembershipStep {
    const known = this.#findMember(id)
    if (known === null) return this.#addLearner(id, address)
    const elsewhere = refuseIfAddressDiffers(known, address)
    if (elsewhere !== null) return elsewhere
    if (known.part === 'voter') {
      return votes ? doneStep : refuse(`${id} has a vote already; remove it, and add it again`)
    }
    return votes ? this.promote(id) : doneStep
  }

  promote(id: ServerId): MembershipStep {
    const known = this.#findMember(id)
    if (known === null) return refuse(`${id} is not a member: ${this.#membersText()}`)
    if (known.part === 'voter') return doneStep
    return (
      this.#catchUpWaitStep(known) ??
      this.#changeStep(
        `gives ${id} a vote`,
        [...this.#voters, id],
        this.#learners.filter((other) => other !== id),
      )
    )
  }

  remove(id: ServerId): MembershipStep {
    const known = this.#findMember(id)
    if (known === null) return doneStep
    const isOther = (other: ServerId): boolean => other !== id
    const voters = this.#voters.filter(isOther)
    if (voters.length === 0) return refuse(`${id} is the only voter: the cluster would have none`)
    return (
      this.#transferIfLeader(id) ??
      this.#changeStep(`removes ${id}`, voters, this.#learners.filter(isOther))
    )
  }

  update(id: ServerId, address: string): MembershipStep {
    const known = this.#findMember(id)
    if (known === null) return refuse(`${id} is not a member: ${this.#membersText()}`)
    if (known.address === address) return doneStep
    const what = `records that ${id} is at ${address}`
    return (
      this.#refuseUsedAddress(address) ??
      this.#changeStep(what, this.#voters, this.#learners, { [id]: address })
    )
  }

  replace(old: ServerId, id: ServerId, address: string): MembershipStep {
    const leaving = this.#findMember(old)
    const coming = this.#findMember(id)
    if (old === id) return refuse(`${id} cannot replace itself; give the new server another name`)
    if (leaving === null && coming === null) {
      return refuse(`${old} is not a member: ${this.#membersText()}`)
    }
    // The old server is already removed, by an earlier attempt.
    if (leaving === null) return this.add(id, address, coming?.part === 'voter')
    if (coming?.part === 'voter') {
      // `id` is a voter already, so a replacement would only remove `old`, and lose one voter.
      return refuse(
        `${id} has a vote already, and ${old} is still a member; to have one less, remove ${old}`,
      )
    }
    const handOver = this.#transferIfLeader(old)
    if (handOver !== null) return handOver
    if (coming === null) return this.#addLearner(id, address)
    const elsewhere = refuseIfAddressDiffers(coming, address)
    if (elsewhere !== null) return elsewhere
    if (leaving.part === 'learner') return this.remove(old)
    return this.#catchUpWaitStep(coming) ?? this.#replaceVoter(old, id)
  }

  #replaceVoter(old: ServerId, id: ServerId): MembershipStep {
    const voters = this.#voters.map((voter) => (voter === old ? id : voter))
    const learners = this.#learners.filter((other) => other !== id)
    return this.#changeStep(`gives the vote of ${old} to ${id}`, voters, learners)
  }

  #addLearner(id: ServerId, address: string): MembershipStep {
    const learners = [...this.#learners, id]
    const what = `adds ${id} as a learner`
    return (
      this.#refuseUsedAddress(address) ??
      this.#changeStep(what, this.#voters, learners, { [id]: address })
    )
  }

  #refuseUsedAddress(address: string): MembershipStep | null {
    const neighbour = this.#membership.members.find((member) => member.address === address)
    return neighbour === undefined ? null : refuse(`${neighbour.id} is at ${address} already`)
  }

  /**
   * Waits until the learner has caught up, so that its vote does not delay commits. Returns null
   * once it has.
   */
  #catchUpWaitStep(member: Member): WaitStep | null {
    const { id, address, matchIndex, silentMs, catchUp, copyFailure } = member
    if (catchUp?.isCaughtUp === true) return null
    const { preparedBytes, lastLogIndex, term } = this.#membership
    const again = `run this command again to continue; until then ${id} stays a learner`
    const wait = (stage: string, amount: number, why: string, hint: string): WaitStep => {
      // The stage includes the term, because a new leader restarts the snapshot transfer.
      return { kind: 'wait', why, hint, progress: { stage: `${stage} in term ${term}`, amount } }
    }
    if (silentMs === null) {
      const hint = `start ${id} there with --join, and ${again}, which does no harm`
      return wait('contact', 0, `${id} has not answered yet at ${address}`, hint)
    }
    if (copyFailure !== undefined) {
      const { text, lacksSpace } = copyFailure
      return { ...wait('failure', 0, text, again), lacksSpace }
    }
    if (preparedBytes !== undefined) {
      // The count shows only that the copy advances: a database begins with single bytes.
      const why = `the leader is preparing a copy of its files for ${id}`
      return wait('preparation', preparedBytes, why, 'the disk of the leader may hang')
    }
    const hint = `check the log of ${id}, or start it if it has stopped, and ${again}`
    if (catchUp?.snapshot == null) {
      const why = `${id} has ${matchIndex} of ${lastLogIndex} entries`
      return wait('log', matchIndex, `${why}, in round ${catchUp?.round ?? 1}`, hint)
    }
    const { sentBytes, totalBytes } = catchUp.snapshot
    const why = `${id} has ${sentBytes} of ${totalBytes} bytes of the snapshot`
    return wait('snapshot', sentBytes, why, hint)
  }

  /**
   * Returns a leadership transfer if the server is the leader and there is another voter, otherwise
   * null.
   */
  #transferIfLeader(id: ServerId): MembershipStep | null {
    const { leaderId } = this.#membership
    if (leaderId !== id || this.#voters.every((voter) => voter === id)) return null
    return { kind: 'transfer', what: `has ${id} hand over the leadership`, to: null }
  }

  #changeStep(
    what: string,
    voters: readonly ServerId[],
    learners: readonly ServerId[],
    added: Readonly<Record<ServerId, string>> = {},
  ): MembershipStep {
    const { index, members } = this.#membership
    const staying = members.filter(({ id, address }) => {
      return address !== '' && (voters.includes(id) || learners.includes(id))
    })
    const addresses = {
      ...Object.fromEntries(staying.map(({ id, address }) => [id, address])),
      ...added,
    }
    const force = this.#force
    const question: ChangeQuestion = {
      kind: 'change',
      basedOn: index,
      voters,
      learners,
      addresses,
      force,
    }
    return { kind: 'change', what, question }
  }

  #findMember(id: ServerId): Member | null {
    return this.#membership.members.find((member) => member.id === id) ?? null
  }

  #membersText(): string {
    return `the members are ${this.#membership.members.map(({ id }) => id).join(', ')}`
  }
}

function idsOf({ members }: MembersAnswer, part: Member['part']): ServerId[] {
  return members.filter((member) => member.part === part).map(({ id }) => id)
}

function refuseIfAddressDiffers({ id, address }: Member, wanted: string): MembershipStep | null {
  if (address === wanted) return null
  const remedy = `if it has moved, run: kontiki member update ${id} ${wanted}`
  return refuse(`${id} is a member already, at ${address}; ${remedy}`)
}

function refuse(why: string): MembershipStep {
  return { kind: 'refuse', why }
}
