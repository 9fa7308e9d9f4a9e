/**
 * Carries out a membership change: reads the members, takes the next step, and repeats until the
 * goal is reached. It continues after changes of the leader and lost responses. The steps
 * themselves are in packages/kontiki/src/consensus/client/membership-plan.ts.
 */

import { KontikiError } from '../../base/errors.ts'
import type { ClientCore, MembershipStep } from '../../consensus/client/index.ts'
import type { ServerId } from '../../consensus/raft/index.ts'
import type { AdminAnswer, AdminQuestion, MembersAnswer } from '../../consensus/wire/index.ts'
import type { CallClock } from './clock.ts'
import { Deadline } from './deadline.ts'
import { type CallSettings, call } from './operations.ts'

/**
 * Sends one request. Rejects with a {@link KontikiError}, also if the response is not one of the
 * wanted kinds.
 */
export async function ask<Kind extends AdminAnswer['kind']>(
  core: ClientCore,
  question: AdminQuestion,
  wanted: readonly Kind[],
  settings: CallSettings,
): Promise<Extract<AdminAnswer, { readonly kind: Kind }>> {
  const { json } = await call(core, 'admin', { json: JSON.stringify(question) }, settings)
  let answer: AdminAnswer | null = null
  try {
    answer = JSON.parse(json) as AdminAnswer | null
  } catch {
    // The error is reported below.
  }
  if (wanted.some((kind) => kind === answer?.kind)) {
    return answer as Extract<AdminAnswer, { readonly kind: Kind }>
  }
  const problem = `the answer is not what was asked for: ${json.slice(0, 80)}`
  throw new KontikiError('BAD_ANSWER', 'unknown', problem)
}

/** Settings of an operation that may take several steps. */
export interface GuideSettings {
  /** Timeout of the whole operation. Default: none, as long as there is progress. */
  readonly timeoutMs?: number | undefined
  /** Fails the operation after this time without progress. Default: 30 s. */
  readonly stallTimeoutMs?: number
  /**
   * Stops before the next step when the signal is aborted. The servers complete a step that has
   * begun.
   */
  readonly signal?: AbortSignal | undefined
  /** Receives one line of text for each step and each wait. */
  readonly onProgress?: (line: string) => void
}

/** Interval between two steps: far shorter than an election, and a negligible load for a server. */
const stepIntervalMs = 50

/** How a runner repeats its requests. The right values depend on the network. */
export interface RetryPolicy {
  /** The timeout of each request. It detects a lost request, which the client never resends. */
  readonly requestTimeoutMs: number
  /** The pause before a refused step is repeated. Each leadership transfer blocks commands. */
  readonly pauseAfterRefusalMs: number
  /** The beginning of a timeout's message. By default, the message states the timeout. */
  readonly timeoutText?: string
}

/** Connections lose no requests, so a request may wait until a leader is elected. */
const overConnections: RetryPolicy = { requestTimeoutMs: 5000, pauseAfterRefusalMs: 0 }

const stallTimeoutDefaultMs = 30_000

/** Returns the next step for the members that the leader reported. */
export type NextStep = (view: MembersAnswer) => MembershipStep | Promise<MembershipStep>

export type WaitStep = Extract<MembershipStep, { readonly kind: 'wait' }>

/** Takes steps until the goal is reached, and returns the resulting members. */
export class StepRunner {
  readonly #core: ClientCore
  readonly #clock: CallClock
  readonly #next: NextStep
  readonly #settings: GuideSettings
  readonly #policy: RetryPolicy
  readonly #deadline: Deadline
  /** The last line that was passed to `onProgress`. */
  #lastProgressLine = ''
  /** The most progress that was seen in each stage of a learner's catch-up. */
  readonly #progressByStage = new Map<string, number>()
  /** The learner's full-disk error, kept until progress because a restarted transfer hides it. */
  #spaceProblem: string | null = null
  /** Why the leader last refused the current step, for the message of a later timeout. */
  #refusal: string | null = null
  /** What the change was last waiting for. */
  #lastProblem: string | null = null
  #lastProgressAt: number
  /** The outcome of the whole change, if it fails now. */
  #outcome: 'notApplied' | 'unknown' = 'notApplied'

  constructor(
    core: ClientCore,
    clock: CallClock,
    next: NextStep,
    settings: GuideSettings,
    policy: RetryPolicy = overConnections,
  ) {
    this.#policy = policy
    this.#clock = clock
    this.#lastProgressAt = clock.now()
    this.#core = core
    this.#next = next
    this.#settings = settings
    this.#deadline = Deadline.start(settings, clock)
  }

  async run(): Promise<MembersAnswer> {
    for (;;) {
      try {
        const view = await this.#ask({ kind: 'members' }, ['members'])
        const step = await this.#next(view)
        if (step.kind === 'done') return view
        await this.#takeStep(step)
      } catch (error) {
        this.#rethrowUnlessRetryable(error)
      }
      await this.#deadline.pause(stepIntervalMs)
    }
  }

  async #takeStep(step: Exclude<MembershipStep, { readonly kind: 'done' }>): Promise<void> {
    switch (step.kind) {
      case 'refuse':
        throw this.#failure('REFUSED', step.why)
      case 'wait':
        this.#reportProgress(step.why, step.progress)
        if (step.lacksSpace === true) this.#spaceProblem = `${step.why}; ${step.hint}`
        this.#throwIfTimedOut(this.#spaceProblem ?? `${step.why}; ${step.hint}`)
        return
      case 'transfer':
        this.#reportProgress(step.what)
        await this.#requestChange({ kind: 'transfer', to: step.to }, step.what)
        return
      case 'change':
        this.#reportProgress(step.what)
        await this.#requestChange(step.question, step.what)
    }
  }

  async #requestChange(question: AdminQuestion, what: string): Promise<void> {
    this.#throwIfTimedOut(this.#refusal ?? what)
    const outcomeBefore = this.#outcome
    this.#outcome = 'unknown'
    const answer = await this.#ask(question, ['changed', 'transferred', 'refused'])
    if (answer.kind !== 'refused') {
      this.#refusal = null
      this.#lastProgressAt = this.#clock.now()
      return
    }
    this.#refusal = `${what}: ${answer.message}`
    if (!answer.isTransient) {
      this.#outcome = outcomeBefore
      throw this.#failure('REFUSED', this.#refusal)
    }
    await this.#deadline.pause(this.#policy.pauseAfterRefusalMs)
    this.#throwIfTimedOut(this.#refusal)
  }

  #ask<Kind extends 'members' | 'changed' | 'transferred' | 'refused'>(
    question: AdminQuestion,
    wanted: readonly Kind[],
  ): ReturnType<typeof ask<Kind>> {
    const timeoutMs = Math.min(this.#deadline.settings.timeoutMs, this.#policy.requestTimeoutMs)
    return ask(this.#core, question, wanted, { timeoutMs, signal: this.#settings.signal })
  }

  /** Ignores a timeout or a lost response, so that the next leader is asked. Throws otherwise. */
  #rethrowUnlessRetryable(error: unknown): void {
    const isPassing =
      error instanceof KontikiError && (error.code === 'TIMEOUT' || error.code === 'ANSWER_LOST')
    if (!(error instanceof KontikiError) || error.cause === nonRetryableCause) throw error
    if (!isPassing) {
      // Cut this request's outcome from the message, because that of the whole change may differ.
      const problem = error.message.replace(/ \(sent .*?\)/, '')
      if (problem === error.message && error.outcome === this.#outcome) throw error
      throw new KontikiError(error.code, this.#outcome, problem, error.cause ?? error)
    }
    // The deadline can cut the last request short. That says nothing about the leader.
    const wasCutShort = this.#deadline.leftMs === 0 && this.#lastProblem !== null
    const why = this.#refusal ?? (wasCutShort ? `${this.#lastProblem}` : error.message)
    this.#reportProgress('waits for a leader')
    this.#throwIfTimedOut(why)
  }

  #reportProgress(line: string, progress?: WaitStep['progress']): void {
    if (line === this.#lastProgressLine) return
    this.#lastProgressLine = line
    this.#refusal = null
    if (
      progress === undefined ||
      progress.amount > (this.#progressByStage.get(progress.stage) ?? -1)
    ) {
      this.#lastProgressAt = this.#clock.now()
      this.#spaceProblem = null
      if (progress !== undefined) this.#progressByStage.set(progress.stage, progress.amount)
    }
    this.#settings.onProgress?.(line)
  }

  #throwIfTimedOut(why: string): void {
    const now = this.#clock.now()
    const { stallTimeoutMs = stallTimeoutDefaultMs, timeoutMs } = this.#settings
    const { timeoutText = `not done within ${timeoutMs} ms` } = this.#policy
    this.#lastProblem = why
    if (this.#deadline.leftMs === 0) throw this.#failure('TIMEOUT', `${timeoutText}: ${why}`)
    if (now - this.#lastProgressAt < stallTimeoutMs) return
    throw this.#failure('TIMEOUT', `no progress for ${stallTimeoutMs} ms: ${why}`)
  }

  #failure(code: 'REFUSED' | 'TIMEOUT', problem: string): KontikiError {
    return new KontikiError(code, this.#outcome, problem, nonRetryableCause)
  }
}

/** The `cause` of errors that end the operation, so that they are not retried. */
const nonRetryableCause = 'the guide gave up'

/**
 * Repeats the step of a leadership transfer until `to` is the leader or, if `to` is null, until the
 * leader has changed.
 */
export function planTransfer(to: ServerId | null, step: NextStep): NextStep {
  let first: ServerId | null = null
  return (view) => {
    first ??= view.leaderId
    const isDone = to === null ? view.leaderId !== first : view.leaderId === to
    return isDone ? { kind: 'done' } : step(view)
  }
}
