/** Changes the members or the leader in steps, each planned from the leader's current view. */
import { checkNames } from '../base/options.ts'
import { type CallClock, call, Deadline, type OperationSettings } from '../calls/index.ts'
import {
  type ClientCore,
  KontikiError,
  type MembershipStep,
  nextMembershipStep,
} from '../client/index.ts'
import type { AdminAnswer, AdminQuestion, MembersAnswer } from '../wire/index.ts'

export type NextStep = (view: MembersAnswer) => MembershipStep

/** Plans adding a member. One that is already listed must respond, as it may have lost its data. */
export function additionSteps(id: string, votes: boolean): NextStep {
  let wasListed: boolean | undefined
  let silentBeforeMs = 0
  return (view) => {
    const member = view.members.find((one) => one.id === id)
    wasListed ??= member !== undefined
    const step = nextMembershipStep({ kind: 'add', id, address: id, votes }, view, false)
    const silentMs = member?.silentMs ?? Infinity
    const hasAnswered = id === view.leaderId || silentMs < silentBeforeMs
    silentBeforeMs = silentMs
    if (step.kind !== 'done' || !wasListed || hasAnswered) return step
    const hint = 'if it has lost its storage, call removeServer first'
    return { kind: 'wait', why: `${id} is a member already, but does not answer; ${hint}`, hint }
  }
}

export function removalSteps(id: string): NextStep {
  return (view) => nextMembershipStep({ kind: 'remove', id }, view, false)
}

export function transferSteps(to: string | null): NextStep {
  let first: string | null = null
  return ({ leaderId }) => {
    first ??= leaderId
    if (to === null ? leaderId !== first : leaderId === to) return { kind: 'done' }
    return { kind: 'transfer', what: `moves the leadership to ${to ?? 'another voter'}`, to }
  }
}

const timeoutDefaultMs = 30_000
const pollEveryMs = 50

/** The timeout of each admin request. It detects a lost request, which the client never resends. */
const requestTimeoutMs = 2000

/** The pause before retrying a refused step, since each leadership transfer blocks commands. */
const pauseAfterRefusalMs = 1000

export async function takeSteps(
  client: ClientCore,
  clock: CallClock,
  next: NextStep,
  settings: OperationSettings,
): Promise<MembersAnswer> {
  checkNames('a change of the cluster', settings, ['timeoutMs', 'signal'])
  const deadline = Deadline.start(settings, clock, timeoutDefaultMs)
  let outcome: 'notApplied' | 'unknown' = 'notApplied'
  let why = 'no leader has answered'
  const ask = async (question: AdminQuestion): Promise<AdminAnswer | null> => {
    const timeoutMs = Math.min(deadline.settings.timeoutMs, requestTimeoutMs)
    try {
      const limits = { timeoutMs, signal: deadline.signal }
      return JSON.parse(
        (await call(client, 'admin', { json: JSON.stringify(question) }, limits)).json,
      )
    } catch (error) {
      const { code, message } = error as KontikiError
      if (code === 'TIMEOUT' || code === 'ANSWER_LOST') return null
      // Cut this request's outcome from the message. The outcome of the whole change may differ.
      throw new KontikiError(code, outcome, message.replace(/ \(sent .*?\)/, ''), error)
    }
  }
  for (; !deadline.isOver; await deadline.pause(pollEveryMs)) {
    const view = await ask({ kind: 'members' })
    if (view?.kind !== 'members') continue
    const step = next(view)
    if (step.kind === 'done') return view
    why = 'why' in step ? step.why : step.what
    if (step.kind === 'refuse') throw new KontikiError('REFUSED', outcome, why)
    if (step.kind === 'wait') continue
    const before: typeof outcome = outcome
    outcome = 'unknown'
    const answer = await ask(
      step.kind === 'change' ? step.question : { kind: 'transfer', to: step.to },
    )
    if (answer?.kind !== 'refused') continue
    why = `${why}: ${answer.message}`
    if (!answer.isTransient) throw new KontikiError('REFUSED', before, why)
    await deadline.pause(pauseAfterRefusalMs)
  }
  throw deadline.error(`the change was not completed: ${why}`, outcome)
}
